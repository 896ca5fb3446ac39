// An update stores what it returns, and keeps the stored form of what it does not change.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { fail, failure } from "../src/calls";
import { decodeItem, encodeItem, hasExactForm } from "../src/cbor";
import { Cache, type CacheOptions, Float, Tagged } from "../src/index";
import { store } from "../src/memory/store";
import { PYTHON_EXACT } from "../src/python-form";
import { reset } from "../src/testing";
import { type Target, update } from "../src/update";
import { Values } from "../src/values";

beforeEach(reset);

const ONE = new Float(1);
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
const stored = () => [...store.entries.values()][0].value ?? assert.fail("nothing is stored");
const count = (old) => ({ ...old, n: old.n + 1 });
const onlyCount = ({ n }) => ({ n });

/** The stored bytes after an update of the given ones. */
async function updated(cbor: Uint8Array, change, options: CacheOptions = {}): Promise<Uint8Array> {
  const cache = new Cache("values", options);
  await cache.set("key", 0);
  stored().cbor = cbor;
  await cache.update("key", change);
  return stored().cbor;
}

const strip = { parse: onlyCount };
const coerce = { parse: ({ n, due }) => ({ n, due: new Date(due) }) };
const due = "2026-01-02T03:04:00.123456Z";
const rows = { parse: (rows) => rows.map(onlyCount) };
const nested = (inner: unknown, depth = 127) => (depth === 0 ? inner : { in: nested(inner, depth - 1) });
const MERGES = {
  "keeps a whole float": [{ n: 1, f: ONE }, count, { n: 2, f: ONE }],
  "sees a change in place": [{ a: { n: 1, f: ONE } }, (old) => (old.a.n++, old), { a: { n: 2, f: ONE } }],
  "keeps unknown fields in their order": [{ x: ONE, n: 1 }, count, { x: ONE, n: 2 }, strip],
  "keeps unknown fields under `plain`": [{ x: ONE, n: 1 }, count, { x: ONE, n: 2 }, { ...strip, plain: true }],
  "removes and adds fields": [{ a: 1, f: ONE }, ({ f }) => ({ f, b: 2 }), { f: ONE, b: 2 }],
  "follows a new order of keys": [{ a: 1, f: ONE }, ({ a, f }) => ({ f, a }), { f: ONE, a: 1 }],
  "stores a default": [{ n: 1 }, count, { n: 2, role: "guest" }, { parse: (read) => ({ role: "guest", ...read }) }],
  "keeps the text of a date": [{ n: 1, due }, count, { n: 2, due }, coerce],
  "keeps the text of a date under json": [{ n: 1, due }, count, { n: 2, due }, { ...coerce, serializer: "json" }],
  "moves items": [[{ n: 1, x: 1 }, { n: 1, x: 2 }, { n: 2, x: 3 }], ([a, b, c]) => [c, a, b, b], [{ n: 2, x: 3 }, { n: 1, x: 1 }, { n: 1, x: 2 }, { n: 1 }], rows],
  "writes a filtered list whole": [[null, ONE], (old) => [...old, 2], [1, 2], { parse: (read) => read.filter(Boolean), keepStored: false }],
  "writes a renamed field whole": [{ old: 1 }, count, { n: 2 }, { parse: ({ old, n }) => ({ n: old ?? n }) }],
  "leaves integers plain under `plain`": [{ n: 1, f: ONE }, (old) => ({ ...old, n: 2n }), { n: 2, f: ONE }, { plain: true }],
  "reaches the greatest depth": [nested({ n: 1, f: ONE }), () => nested({ n: 2, f: 1 }), nested({ n: 2, f: ONE })],
};

for (const [name, [old, change, expected, options]] of Object.entries(MERGES)) {
  test(`update ${name}`, async () => assert.equal(hex(await updated(encodeItem(old), change, options)), hex(encodeItem(expected))));
}

test("update merges maps and lists without a length", async () => {
  assert.equal(hex(await updated(Buffer.from("bf616e0161789ff93c00ffff", "hex"), count)), "a2616e0261789ff93c00ff");
});

test("update of a long list takes linear time", async () => {
  const [old, start] = [Array(100_000).fill(ONE), process.cpuUsage()];
  assert.equal(hex(await updated(encodeItem(old), (list) => [2, ...list])), hex(encodeItem([2, ...old])));
  assert.ok(process.cpuUsage(start).user < 10_000_000);
});

test("update keeps unknown fields into and within the exact form", async () => {
  const first = await updated(encodeItem({ n: 1, x: ONE }), () => ({ n: new Map([["f", ONE]]) }), strip);
  const second = await updated(first, (old) => (old.n.set("g", 2), old), strip);
  assert.deepEqual((decodeItem(second) as unknown[])[4], { n: new Tagged(259, new Map([["f", ONE], ["g", 2]])), x: ONE });
});

test("update keeps Python's form, or fails if Python would misread a new item in it", async () => {
  const python = (n: number) => Buffer.concat([PYTHON_EXACT, encodeItem({ n, f: ONE, price: new Tagged(27, ["decimal.Decimal", "1.5"]) })]);
  assert.equal(hex(await updated(python(1), count)), hex(python(2)));
  const [change, parse] = [() => ({ price: "2.5" }), ({ price }) => ({ price })];
  await assert.rejects(updated(python(1), change, { parse }), { name: "EncodeError", message: /at `price`.*name their `type`.*plain: true/ });
  assert.equal(hex(stored().cbor), hex(python(1)));
  assert.deepEqual(decodeItem(await updated(python(1), change, { parse, plain: true })), { n: 1, f: ONE, price: "2.5" });
  assert.deepEqual(decodeItem(await updated(python(1), ({ n }) => ({ n }))), { n: 1 });
});

test("update and computation take the exact form if `parse` replaces the plain one", async () => {
  const cache = new Cache("values", { parse: (read) => (typeof read === "bigint" ? read : 0n) });
  assert.deepEqual([await cache.getOrCompute("key", () => 100n), await cache.update("key", () => 70n), await cache.get("key")], [100n, 70n, 70n]);
});

class Reserved {
  n = 1;
}

class Paid {
  n = 1;
}

test("update that no form gives back fails, and changes nothing", async () => {
  const cases: [unknown, CacheOptions][] = [
    [new Paid(), { parse: () => new Reserved() }],
    [new Map([["a", 1]]), { serializer: "json", parse: (read) => (read instanceof Map ? read : new Map()) }],
    ["a\ud83d", {}],
    [new Paid(), {}],
    [Buffer.of(7), {}],
    [2n, {}],
    [new Map([["a", 1]]), { serializer: "json" }],
  ];
  for (const [result, options] of cases) {
    await assert.rejects(updated(encodeItem(1), () => result, options), { name: "EncodeError" });
    assert.equal(hex(stored().cbor), "01");
  }
});

test("update under `plain` stores the data of a value that loses its class", async () => {
  for (const serializer of [undefined, "json"]) {
    assert.deepEqual(decodeItem(await updated(encodeItem(1), () => new Paid(), { serializer, plain: true })), { n: 1 });
    assert.deepEqual(decodeItem(await updated(encodeItem(1), () => new Map([["a", 1n]]), { serializer, plain: true })), { a: 1 });
  }
  assert.equal(hex(await updated(encodeItem(1), () => Buffer.of(7), { plain: true })), "4107");
});

test("update returns what `parse` makes of its result, if that has other data", async () => {
  const cache = new Cache("values", { parse: (read) => String(read).trim() });
  assert.deepEqual([await cache.update("key", () => " a"), await cache.get("key")], ["a", "a"]);
});

test("update accepts a class that `parse` stamps anew each time", async () => {
  let stamp = 0;
  const parse = ({ n }) => Object.assign(new Paid(), { n, stamp: stamp++ });
  assert.equal((decodeItem(await updated(encodeItem({ n: 1 }), (old) => (old.n++, old), { parse })) as Paid).n, 2);
});

test("update keeps a bigint that takes the place of an integer in a field", async () => {
  const cache = new Cache("values");
  for (const parse of [undefined, ({ b }) => ({ b })]) {
    await cache.set("key", { b: 5, x: 1 });
    for (const b of [6n, 7n]) {
      await new Cache("values", { parse }).update("key", (old) => ({ ...old, b: BigInt(old.b) + 1n }));
      assert.deepEqual(await cache.get("key"), { b, x: 1 });
    }
  }
});

test("update with a bigint leaves a counter, if the cache reads it as one or is plain", async () => {
  await assert.rejects(new Cache("values").update("key", () => 1n), /`value` is a bigint.*`parse`.*plain: true/);
  for (const options of [{ parse: BigInt }, { plain: true }]) {
    const cache = new Cache<number | bigint>("values", options);
    for (const sum of [2, 4]) {
      await cache.update("key", (old = 0) => BigInt(old) + 1n);
      assert.equal(await cache.increment("key"), sum);
    }
    await cache.clear();
  }
});

test("update names the field and the option if the platform's serializer refuses the exact form", () => {
  let written: unknown;
  const commit = ({ val }) => (hasExactForm(val) ? fail(failure("stage", "no tags")) : ((written = decodeItem(val)), { tag: "done" }));
  const target = { revise: () => [undefined, { commit, [Symbol.dispose]: () => undefined }] } as unknown as Target;
  const run = (value: unknown) => update(target, new Values("values", {}, () => true), () => value, undefined);
  assert.throws(() => run({ stock: new Map([["a", 1]]) }), /`value.stock` is a Map.*plain: true/);
  assert.equal(written, undefined);
  assert.throws(() => run(new Date(0)), { name: "StageError" });
});
