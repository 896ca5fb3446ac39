import { TZDate } from "@date-fns/tz";
import { Hono } from "hono";
import { DateTime } from "luxon";

import { CALLS } from "./calls";
import { RELAYS, bills } from "./relays";

export const app = new Hono()
  .post("/call", async (c) => {
    const { name, server } = await c.req.json<Record<"name" | "server", string>>();
    return Response.json(await CALLS[name]?.(server));
  })
  .post("/relay", async (c) => {
    const { name, server, customer } = await c.req.json<Record<"name" | "server" | "customer", string>>();
    return RELAYS[name]?.(server, customer, c) ?? c.notFound();
  })
  .post("/bills", async (c) => Response.json(await bills.getMany(await c.req.json<string[]>())))
  .post("/day", (c) => c.text(String(DateTime.utc(2030, 7, 1).toISODate())))
  .post("/hours", async (c) => c.text(String(new TZDate(0, await c.req.json<string>()).getHours())));
