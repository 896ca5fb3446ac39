// An HTTP handler that repeats calls of the SDK. It takes the place of `src/component.ts` in what `bellwether new http` creates.

import { Cache } from "bellwether-guest";
import { serve } from "bellwether-guest/http";
import { Hono } from "hono";

// 11 kB as JSON, and 95 kB. `values.py` has the same.
const RECORDS = Array.from({ length: 100 }, (_, at) => ({
  id: 1000 + at,
  name: `Product number ${at}`,
  price: at + 0.99,
  in_stock: at % 3 > 0,
  tags: ["new", `group-${at % 7}`],
  note: null,
}));
const PAGE = Array.from({ length: 1980 }, (_, at) => `<li>Product number ${1000 + at} is in stock today.</li>\n`).join("");
const TEXT = JSON.stringify(RECORDS);

type Records = typeof RECORDS;

const catalogue = new Cache<Records>("catalogue");
const pages = new Cache<string>("pages");

function whole(records: Records | undefined): Records {
  if (records?.length !== RECORDS.length) throw new Error("the records are missing");
  return records;
}

function changeRecord(found: Records | undefined): Records {
  const records = whole(found);
  records[7].price += 1;
  return records;
}

const CALLS: Record<string, () => unknown> = {
  get: async () => whole(await catalogue.get("all")),
  set: () => catalogue.set("all", RECORDS),
  update: () => catalogue.update("all", changeRecord),
  "set-page": () => pages.set("list", PAGE),
  parse: () => JSON.parse(TEXT),
  print: () => JSON.stringify(RECORDS),
  "parse-print": () => JSON.stringify(changeRecord(JSON.parse(TEXT))),
  "print-page": () => JSON.stringify(PAGE),
};

const app = new Hono().get("/repeat/:call/:count", async (c) => {
  const call = CALLS[c.req.param("call")];
  for (let left = Number(c.req.param("count")); left > 0; left--) await call();
  return c.text("repeated");
});

export const incomingHandler = serve(app.fetch);
