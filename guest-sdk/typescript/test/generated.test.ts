// The rule for all values and contents: the right value, or an error that names the cause.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";

import * as cborg from "cborg";
import fc from "fast-check";

import { decode, encode } from "../src/cbor";
import { Cache, Float, Tagged } from "../src/index";
import { reset } from "../src/testing";

fc.configureGlobal({ seed: 1, numRuns: 500 });
beforeEach(reset);

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
const text = fc.oneof(fc.string({ unit: "binary", maxLength: 5 }), fc.constantFrom("__proto__", "constructor", "0", "\ufeff"));
const edge = fc.constantFrom(0n, 2n ** 53n, -(2n ** 53n), 2n ** 64n, -(2n ** 64n));
const integer = fc.oneof(fc.bigInt(), edge.chain((middle) => fc.bigInt(middle - 2n, middle + 2n)));
const date = fc.date({ min: new Date("0000-01-01T00:00:00Z"), max: new Date("9999-12-31T23:59:59.999Z"), noInvalidDate: true });
const typedArray = fc.oneof(
  ...[fc.uint8Array, fc.uint8ClampedArray, fc.uint16Array, fc.uint32Array, fc.int8Array, fc.int16Array, fc.int32Array].map((make) => make()),
  ...[fc.bigInt64Array, fc.bigUint64Array, fc.float32Array, fc.float64Array].map((make) => make()),
);
const bytes = fc.oneof(typedArray, typedArray.map((array) => array.subarray(1)), typedArray.map((array) => array.buffer));
const leaf = fc.oneof(fc.constant(null), fc.boolean(), fc.maxSafeInteger(), fc.double(), fc.float(), integer, text, date, bytes);

/** Values of the given leaves, in all kinds of containers. */
function valuesOf(leaves: fc.Arbitrary<unknown>, keys = text, maxDepth = 3): fc.Arbitrary<unknown> {
  return fc.letrec((tie) => {
    const [item, few] = [fc.oneof({ arbitrary: tie("value"), weight: 5 }, fc.constant(undefined)), { maxLength: 3 }];
    const value = fc.oneof(
      { maxDepth },
      leaves,
      fc.array(item, few),
      fc.array(fc.tuple(keys, tie("value")), few).map(Object.fromEntries),
      fc.array(fc.tuple(fc.oneof(keys, item), item), few).map((pairs) => new Map(pairs)),
      fc.array(item, few).map((items) => new Set(items)),
      item.map((content) => new Tagged(1, content)),
    );
    return { value };
  }).value;
}

class Customer {
  constructor(readonly name: string) {}
}

class Account {
  readonly kind = "account";
  #id = 1;
  get id() {
    return this.#id;
  }
}

const cycle: Record<string, unknown> = {};
cycle.self = [cycle];

/** Each with the words that its error needs. */
const REFUSED: [unknown, string][] = [
  [new Customer("Ann"), "an instance of Customer"],
  [new Account(), "an instance of Account"],
  [new (class Stock extends Map {})(), "an instance of Stock"],
  [new (class Row extends Array {})(), "an instance of Row"],
  [Object.create({ inherited: 1 }), "a prototype of its own"],
  [new Response("page"), "Response"],
  [new URL("https://example.com"), "URL"],
  [new RangeError("down"), "RangeError"],
  [/a/, "RegExp"],
  [Promise.resolve(1), "Promise"],
  [new DataView(new ArrayBuffer(1)), "DataView"],
  [new String("a"), "String"],
  [new Date(NaN), "a Date that is invalid"],
  [new Date(8.64e15), "years 0 to 9999"],
  [() => 1, "a function"],
  [Symbol("a"), "a symbol"],
  ["a\ud83d", "surrogate"],
  [{ "\udc11": 1 }, "surrogate"],
  [new Array(2), "sparse"],
  [/a/.exec("a"), "would be lost"],
  [{ [Symbol("owner")]: 1 }, "Symbol(owner)"],
  [Object.defineProperty({}, "secret", { value: 1 }), "`secret` would be lost"],
  [Object.assign(new Map(), { owner: 1 }), "`owner` would be lost"],
  [cycle, ".self[0]` is a circular reference"],
  [JSON.parse("[".repeat(129) + "]".repeat(129)), "128 deep"],
];

test("hit and miss equal what was computed", () =>
  fc.assert(
    fc.asyncProperty(valuesOf(leaf), async (value) => {
      reset();
      const cache = new Cache("values");
      assert.deepEqual([await cache.getOrCompute("key", () => value), await cache.get("key")], [value, value]);
    }),
  ));

test("contents have the same bytes only if they are equal", () => {
  // Few leaves that look alike, so that the same and similar contents are frequent.
  const alike = [null, 0, -0, "0", false, new Date(0), new Date(0).toISOString(), ...[Uint8Array, Int8Array, Uint16Array].map((type) => new type())];
  const seen = new Map<string, unknown>();
  const contents = valuesOf(fc.constantFrom<unknown>(...alike, new ArrayBuffer(0)), fc.constantFrom("0", "a"), 2);
  const property = fc.property(contents, (content) => {
    const key = hex(encode(content, "content"));
    if (!seen.has(key)) seen.set(key, content);
    assert.ok(isDeepStrictEqual(seen.get(key), content));
  });
  fc.assert(property, { numRuns: 5000 });
});

test("content does not depend on the order of insertion", () => {
  const contentOf = (keys: string[]) => {
    const map = new Map(keys.map((key) => [key, 1]));
    return encode([map, Object.fromEntries(map), new Set(keys)], "content");
  };
  fc.assert(fc.property(fc.uniqueArray(text), (keys) => assert.deepEqual(contentOf(keys), contentOf([...keys].reverse()))));
});

test("plain data has the bytes that released versions gave it", () => {
  // They called cborg, which sorts keys unless it is told not to.
  const plain = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.oneof(fc.constant(null), fc.boolean(), fc.maxSafeInteger(), fc.double().filter((number) => number !== 0), text, fc.uint8Array()),
      fc.bigInt(2n ** 53n, 2n ** 64n - 1n),
      fc.array(tie("value")),
      fc.dictionary(text, fc.option(tie("value"), { nil: undefined })),
      fc.array(fc.tuple(fc.integer(), tie("value")), { minLength: 1 }).map((pairs) => new Map(pairs)),
    ),
  })).value;
  const property = fc.property(plain, (value) => {
    assert.equal(hex(encode(value, "content")), hex(cborg.encode(value, { ignoreUndefinedProperties: true })));
    assert.equal(hex(encode(value)), hex(cborg.encode(value, { ignoreUndefinedProperties: true, mapSorter: undefined })));
  });
  fc.assert(property);
  assert.equal(hex(encode([7n, new Float(1), -0, Buffer.of(1), new Tagged(258, [])], "content")), "8507f93c00f980004101d9010280");
});

test("types that CBOR does not tell apart have their registered tags", () => {
  const value = [10n, new Map([["a", 1]]), new Set([1]), Uint16Array.of(1), new ArrayBuffer(1), undefined];
  assert.equal(hex(encode(value)), "86c2410ad90103a1616101d901028101d845420100d8404100f7");
  assert.equal(hex(encode(new Date(1))), `c0781d${hex(Buffer.from("1970-01-01T00:00:00.001+00:00"))}`);
  const exact = new Tagged(0, "2020-01-01T00:00:00.000001+02:00");
  assert.deepEqual(decode(encode(exact)), exact);
});

test("values of another realm are stored", () => {
  const source = "({ list: [new Uint8Array(1), new Uint32Array(1)], map: new Map([[1, new Date(0)]]) })";
  assert.deepEqual(decode(encode(runInNewContext(source))), { list: [new Uint8Array(1), new Uint32Array(1)], map: new Map([[1, new Date(0)]]) });
});

test("other values and contents are refused, with their place and their type", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  const cache = new Cache("values");
  const onlyAsValues: typeof REFUSED = [[Buffer.of(1), "a Buffer"], [new Tagged(258, []), "the tag 258"]];
  for (const [odd, words] of [...REFUSED, ...onlyAsValues]) {
    const value = { rows: [odd] };
    const isNamed = (error: Error) => error.name === "EncodeError" && error.message.includes(words);
    await assert.rejects(cache.set("key", value), isNamed, words);
    if (!onlyAsValues.some(([other]) => other === odd)) await assert.rejects(cache.get("key", { content: value }), isNamed, words);
    warn.mock.resetCalls();
    assert.equal(await cache.getOrCompute("key", () => value), value);
    assert.ok(String(warn.mock.calls[0]?.arguments[0]).includes(words), words);
    assert.equal(await cache.exists("key"), false);
  }
  await assert.rejects(cache.set("key", { rows: [{ owner: new Account() }] }), /`value\.rows\[0\]\.owner` is an instance of Account/);
});

test("parse restores a class, and also gets the computed value", async (t) => {
  const customers = new Cache("customers", { parse: (value) => new Customer((value as Customer).name.toUpperCase()) });
  const load = () => customers.getOrCompute("key", () => new Customer("Ann"));
  assert.deepEqual([await load(), await load(), await customers.get("key")], Array(3).fill(new Customer("ANN")));
  const warn = t.mock.method(console, "warn", () => undefined);
  assert.deepEqual(await customers.getOrCompute("other", () => ({}) as Customer), {});
  assert.match(warn.mock.calls[0].arguments[0], /"customers" cannot store a value.*another type/);
});

test("miss has the form of a hit where the form changes", async () => {
  const value = Object.assign(Object.create(null), { price: new Float(1), note: undefined });
  const load = () => new Cache("values").getOrCompute("key", () => value);
  assert.deepEqual([await load(), await load()], [{ price: 1 }, { price: 1 }]);
});
