// An HTTP handler that repeats calls of the SDK. It takes the place of `src/component.ts` in what `bellwether new http` creates.

import { Cache } from "bellwether-guest";
import { serve } from "bellwether-guest/http";
import { Hono } from "hono";
import * as z from "zod";

interface Product {
  id: number;
  name: string;
  price: number;
  in_stock: boolean;
  tags: string[];
  note: string | null;
}

/** An update cannot keep the unknown fields of a changed item in a list, so these records are in an object. */
type ById = Record<string, Product>;

const made = new Map<number, Product[]>();

/** Each has about 110 bytes as JSON. They are made at their first use, so that new instances stay small. `values.py` has the same. */
function records(count: number): Product[] {
  const record = (at: number) => ({
    id: 1000 + at,
    name: `Product number ${at}`,
    price: at + 0.99,
    in_stock: at % 3 > 0,
    tags: ["new", `group-${at % 7}`],
    note: null,
  });
  const found = made.get(count) ?? Array.from({ length: count }, (_, at) => record(at));
  made.set(count, found);
  return found;
}

const PAGE = Array.from({ length: 1980 }, (_, at) => `<li>Product number ${1000 + at} is in stock today.</li>\n`).join("");
const KEYS = Array.from({ length: 1000 }, (_, at) => `product-${at}`);

const schema = z.record(
  z.string(),
  z.object({ id: z.number(), name: z.string(), price: z.number(), in_stock: z.boolean(), tags: z.array(z.string()), note: z.string().nullable() }),
);

const catalogue = new Cache<Product[]>("catalogue");
const single = new Cache<Product>("catalogue");
const parsed = new Cache<ById>("catalogue", { parse: (value) => schema.parse(value) });
const pages = new Cache<string>("pages");

function present<T>(found: T | undefined): T {
  if (found === undefined) throw new Error("the records are missing");
  return found;
}

function changeRecord(found: Product[] | undefined): Product[] {
  present(found?.at(-1)).price += 1;
  return present(found);
}

function changeById(found: ById | undefined): ById {
  present(found?.["product-7"]).price += 1;
  return present(found);
}

function byId(more: object): ById {
  return Object.fromEntries(records(100).map((record, at) => [KEYS[at], { ...record, ...more }]));
}

function callsFor(size: string, count: number): Record<string, () => unknown> {
  return {
    [`get${size}`]: async () => present(await catalogue.get(`all${size}`)),
    [`set${size}`]: () => catalogue.set(`all${size}`, records(count)),
    [`update${size}`]: () => catalogue.update(`all${size}`, changeRecord),
    [`json${size}`]: () => JSON.parse(JSON.stringify(records(count))),
  };
}

const CALLS: Record<string, () => unknown> = {
  ...callsFor("", 100),
  ...callsFor("-100b", 1),
  ...callsFor("-1mb", 9000),
  "update-parsed": () => parsed.update("known", (found) => (found ? changeById(found) : byId({}))),
  // A later release has added a field to each record.
  "update-unknown-fields": () => parsed.update("unknown", changeById).catch(() => parsed.setIfAbsent("unknown", byId({ color: "red" })).then(isNew)),
  "get-batch": async () => present((await single.getMany(KEYS)).at(-1)),
  "set-batch": () => single.setMany(records(1000).map((record, at) => [KEYS[at], record])),
  "json-batch": () => records(1000).map((record) => JSON.parse(JSON.stringify(record))),
  "set-page": () => pages.set("list", PAGE),
  "json-page": () => JSON.parse(JSON.stringify(PAGE)),
};

function isNew(wasAbsent: boolean): void {
  if (!wasAbsent) throw new Error("the update has failed");
}

const app = new Hono().get("/repeat/:call/:count", async (c) => {
  const call = CALLS[c.req.param("call")];
  for (let left = Number(c.req.param("count")); left > 0; left--) await call();
  return c.text("repeated");
});

export const incomingHandler = serve(app.fetch);
