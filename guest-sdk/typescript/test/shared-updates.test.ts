// The examples of `wit/updates.json`, which the tests of all languages run.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { rows } from "../../../wit/updates.json";
import { Cache } from "../src/index";
import { reset } from "../src/testing";

beforeEach(reset);

const item = ({ id, n }) => ({ id, n });
const listOf = (parse) => (read) => ({ n: read.n, items: read.items.map(parse) });

function wide(read) {
  for (let at = 0; at < 40; at++) assert.equal(typeof (read[`a${at}`] ?? 0), "number");
  return { id: read.id };
}

const TYPES = {
  Item: item,
  Nested: (read) => ({ n: read.n, item: item(read.item) }),
  List: listOf(item),
  Map: ({ n, items }) => ({ n, items: Object.fromEntries(Object.keys(items).map((key) => [key, item(items[key])])) }),
  Defaults: ({ n, role = "guest" }) => ({ n, role }),
  Renamed: (read) => ({ n: read.n ?? read.count }),
  Account: ({ n, plan }) => ({ n, plan: plan === "pro" ? plan : "free" }),
  WideList: listOf(wide),
};

const CHANGES = {
  none: () => undefined,
  count: (old) => old.n++,
  "count-item": (old) => old.item.n++,
  "count-first": ({ items }) => (items[0] ?? items.a).n++,
  "remove-first": ({ items }) => (Array.isArray(items) ? items.shift() : delete items.a),
  reverse: ({ items }) => items.reverse(),
  add: ({ items }) => (items[Array.isArray(items) ? items.length : "z"] = { id: 9, n: 0 }),
  upgrade: (old) => (old.plan = "pro"),
};

function repeated(value, length: number | undefined) {
  if (length === undefined) return value;
  return { ...value, items: Array.from({ length }, (_, at) => JSON.parse(JSON.stringify(value.items[0]).replaceAll('"#"', String(at)))) };
}

for (const { name, type, stored, change, result, typescript = result, repeat } of rows) {
  test(`update gives the shared example ${name}`, async () => {
    const raw = new Cache("values");
    const check = async (keepStored: boolean | undefined, expected) => {
      await raw.set("key", repeated(stored, repeat));
      const update = new Cache("values", { parse: TYPES[type], keepStored }).update("key", (old) => (CHANGES[change](old), old));
      const fails = typeof expected === "string";
      await (fails ? assert.rejects(update, (error: Error) => error.name === "EncodeError" && error.message.includes(`\`${expected}\``)) : update);
      assert.deepEqual(await raw.get("key"), repeated(fails ? stored : expected, repeat));
    };
    // A field that `parse` reads without effect looks like an unknown value of an enum. So it stays, unless the option drops it.
    await check(undefined, type === "WideList" ? { ...stored, n: 1 } : typescript);
    if (type === "WideList") await check(false, result);
  });
}
