// Sells a ticket for each show on stdin, and prints its price. `npm run build` generates `shop.d.ts`.

import { createInterface } from "node:readline";

import createClient from "openapi-fetch";

import type { paths } from "./shop.js";

const client = createClient<paths>({
  baseUrl: process.env.SHOP_URL,
  headers: { Authorization: `Bearer ${process.env.SHOP_TOKEN}` },
});

async function sell(show: string): Promise<number> {
  const { data, error } = await client.POST("/sell", { body: { show } });
  // Only `urn:bellwether:refused` is worth a retry. After a timeout or a trap, the ticket may be sold.
  if (error) throw new Error(`${error.type}: ${error.detail}`);
  if ("err" in data) throw new Error(`the plugin has sold no ticket: ${data.err}`);
  return data.ok;
}

for await (const show of createInterface(process.stdin)) console.log(await sell(show));
