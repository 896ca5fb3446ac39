// The rule for all values and contents: the right value, or an error that names the cause.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { runInNewContext } from "node:vm";

import * as cborg from "cborg";
import * as fc from "fast-check";

import { decode, encodeContent, hasExactForm } from "../src/cbor";
import { Cache, Float, Tagged } from "../src/index";
import { store } from "../src/memory/store";
import { reset } from "../src/testing";

fc.configureGlobal({ seed: 1, numRuns: 500 });
beforeEach(reset);

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
const storedBytes = () => [...store.entries.values()][0].value?.cbor ?? assert.fail("nothing is stored");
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

/** cborg is the reference for contents and for the plain form. It refuses dates, sets and bigints of over 64 bits. */
const SORTED: cborg.EncodeOptions = {
  ignoreUndefinedProperties: true,
  typeEncoders: {
    undefined: () => new cborg.Token(cborg.Type.null, null),
    number: (value: number) => (Object.is(value, -0) ? new cborg.Token(cborg.Type.float, value) : null),
  },
};
const plainForm = (value: unknown) => cborg.encode(value, { ...SORTED, mapSorter: undefined });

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

function outcomeOf<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** Values that would lose something, and that only the option `plain` stores. Each with the words that the error or the warning needs. */
const CHANGED: [unknown, string][] = [
  [new Account(), "an instance of Account"],
  [new (class Stock extends Map {})(), "an instance of Stock"],
  [new (class Row extends Array {})(), "an instance of Row"],
  [Object.assign(Object.create({ inherited: 1 }), { own: 1 }), "a prototype of its own"],
  ["a\ud83d", "surrogate"],
  [{ "\udc11": 1 }, "surrogate"],
  [new Array(2), "sparse"],
  [/a/.exec("a"), "would be lost"],
  [{ [Symbol("owner")]: 1 }, "Symbol(owner)"],
  [Object.defineProperty({}, "secret", { value: 1 }), "`secret` would be lost"],
  [Object.assign(new Map(), { owner: 1 }), "`owner` would be lost"],
];

/** The same, but they are right as content. */
const CHANGED_AS_VALUES: typeof CHANGED = [
  [new Customer("Ann"), "an instance of Customer"],
  [Buffer.of(1), "a Buffer"],
  [new DataView(new ArrayBuffer(1)), "DataView"],
];

const REFUSED: typeof CHANGED = [
  [Object.create({ inherited: 1 }), "a prototype of its own"],
  [new Response("page"), "Response"],
  [new URL("https://example.com"), "URL"],
  [new RangeError("down"), "RangeError"],
  [/a/, "RegExp"],
  [Promise.resolve(1), "Promise"],
  [new String("a"), "String"],
  [new Date(NaN), "a Date that is invalid"],
  [new Date(8.64e15), "years 0 to 9999"],
  [() => 1, "a function"],
  [Symbol("a"), "a symbol"],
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

test("update stores what it returns, beside what it keeps", () =>
  fc.assert(
    fc.asyncProperty(valuesOf(leaf), valuesOf(leaf), valuesOf(leaf), async (kept, first, second) => {
      reset();
      const cache = new Cache<object>("values");
      await cache.getOrCompute("key", () => ({ kept }));
      for (const change of [{ field: first }, { field: second, id: 7n }]) {
        const expected = { kept, ...change };
        assert.deepEqual([await cache.update("key", (old) => ({ ...old, ...change })), await cache.get("key")], [expected, expected]);
      }
    }),
  ));

test("update under `plain` is read as a `set` is, whatever form the entry had", () =>
  fc.assert(
    fc.asyncProperty(valuesOf(leaf), valuesOf(leaf), async (kept, field) => {
      reset();
      const cache = new Cache<object>("values", { plain: true });
      await new Cache("values").getOrCompute("key", () => ({ kept }));
      await cache.set("other", { ...(await cache.get("key")), field });
      await cache.update("key", (old) => ({ ...old, field }));
      assert.deepEqual(await cache.get("key"), await cache.get("other"));
    }),
  ));

test("every write refuses what has no form or would change, and leaves the entry", async () => {
  const cache = new Cache("values");
  await cache.set("key", []);
  for (const [odd, words] of [...REFUSED, ...CHANGED, ...CHANGED_AS_VALUES]) {
    const writes = [cache.update("key", () => [odd]), cache.set("key", [odd]), cache.setMany([["key", 1], ["new", [odd]]]), cache.setIfAbsent("new", [odd])];
    await Promise.all(writes.map((write) => assert.rejects(write, (error: Error) => error.name === "EncodeError" && error.message.includes(words))));
    assert.deepEqual(await cache.getMany(["key", "new"]), [[], undefined], words);
  }
});

test("computed value has the plain form or the exact one", () =>
  fc.assert(
    fc.asyncProperty(valuesOf(leaf), async (value) => {
      reset();
      await new Cache("values").getOrCompute("key", () => value);
      if (!hasExactForm(storedBytes())) assert.equal(hex(storedBytes()), hex(plainForm(value)));
    }),
  ));

/** Whether the plain form turns numbers in it into bytes. */
function hasNumbers(value: unknown): boolean {
  if (ArrayBuffer.isView(value)) return ![Uint8Array, Uint8ClampedArray, DataView].some((type) => value instanceof type);
  return typeof value === "object" && value !== null && (value instanceof Map ? [...value] : Object.values(value)).some(hasNumbers);
}

const CHANGED_VALUES = [...CHANGED, ...CHANGED_AS_VALUES].map(([value]) => value);

test("`set` keeps a value or refuses it, and stores the exact form only for dates, sets, large bigints and typed arrays", () => {
  const property = fc.asyncProperty(valuesOf(leaf), async (value) => {
    reset();
    const [cache, plain] = [new Cache("values"), hasNumbers(value) ? undefined : outcomeOf(() => plainForm(value))];
    if (plain !== undefined && !isDeepStrictEqual(decode(plain), value)) return assert.rejects(cache.set("key", value), /plain: true/);
    await cache.set("key", value);
    if (plain === undefined) assert.ok(hasExactForm(storedBytes()));
    else assert.equal(hex(storedBytes()), hex(plain));
    assert.deepEqual(await cache.get("key"), value);
  });
  return fc.assert(property);
});

test("`set` keeps every value if the cache has a `parse`", () =>
  fc.assert(
    fc.asyncProperty(valuesOf(leaf), async (value) => {
      const cache = new Cache("values", { parse: (read) => read });
      await cache.set("key", value);
      assert.deepEqual(await cache.get("key"), value);
    }),
  ));

test("option `plain` stores the plain form of every value that has one", () => {
  const odd = fc.constantFrom(...CHANGED_VALUES, new Tagged(258, []), new Tagged(2, Uint8Array.of(1)));
  const property = fc.asyncProperty(fc.oneof(valuesOf(leaf), fc.array(odd)), async (value) => {
    reset();
    const [cache, plain] = [new Cache("values", { plain: true }), outcomeOf(() => hex(plainForm(value)))];
    fc.pre(plain !== undefined);
    assert.deepEqual(await cache.getOrCompute("key", () => value), await cache.get("key"));
    assert.equal(hex(storedBytes()), plain);
    await cache.set("key", value);
    assert.equal(hex(storedBytes()), plain);
  });
  return fc.assert(property);
});

test("exact form keeps its bytes", async () => {
  await new Cache("values").getOrCompute("key", () => [10n, new Map([["a", 1]]), new Set([1]), Uint16Array.of(1), new ArrayBuffer(1), undefined]);
  const head = `85e0d81d006a${hex(Buffer.from("typescript"))}01`;
  assert.equal(hex(storedBytes()), `${head}86c2410ad90103a1616101d901028101d845420100d8404100f7`);
  await new Cache("values").set("key", new Date(1));
  assert.equal(hex(storedBytes()), `${head}c0781d${hex(Buffer.from("1970-01-01T00:00:00.001+00:00"))}`);
});

test("contents have the same bytes only if their data is equal", () => {
  // Few leaves that look alike, so that the same and similar contents are frequent.
  const alike = [null, 0, -0, "0", false, new Date(0), new Date(0).toISOString(), ...[Uint8Array, Int8Array, Uint16Array].map((type) => new type())];
  const dataOf = (item: unknown): unknown => {
    if (Array.isArray(item)) return item.map(dataOf);
    if (item instanceof Set) return { set: dataOf([...item]) };
    if (item instanceof Tagged) return { tagged: dataOf(item.value) };
    if (item instanceof Map) return new Map(Array.from(item, ([key, value]) => [dataOf(key), dataOf(value)]));
    return item?.constructor === Object ? dataOf(new Map(Object.entries(item))) : (item ?? null);
  };
  const seen = new Map<string, unknown>();
  const contents = valuesOf(fc.constantFrom<unknown>(...alike), fc.constantFrom("0", "a"), 2);
  const property = fc.property(contents, (content) => {
    const bytes = outcomeOf(() => encodeContent(content));
    if (bytes === undefined) return assert.throws(() => encodeContent(content), /two equal keys/);
    if (!seen.has(hex(bytes))) seen.set(hex(bytes), dataOf(content));
    assert.ok(isDeepStrictEqual(seen.get(hex(bytes)), dataOf(content)));
  });
  fc.assert(property, { numRuns: 5000 });
});

test("content does not depend on the order of keys", () => {
  const contentOf = (keys: string[]) => {
    const map = new Map(keys.map((key) => [key, 1]));
    return encodeContent([map, Object.fromEntries(map)]);
  };
  fc.assert(fc.property(fc.uniqueArray(text), (keys) => assert.deepEqual(contentOf(keys), contentOf([...keys].reverse()))));
});

test("content has the bytes that cborg gives it", () => {
  const binary = fc.uint8Array().chain((array) => fc.constantFrom<unknown>(array, array.buffer, Buffer.from(array), new DataView(array.buffer)));
  const plain = fc.letrec((tie) => {
    const item = fc.option(tie("value"), { nil: undefined });
    const value = fc.oneof(
      { maxDepth: 3 },
      fc.oneof(fc.constant(null), fc.boolean(), fc.maxSafeInteger(), fc.double(), fc.bigInt(-(2n ** 64n), 2n ** 64n - 1n), text, binary),
      fc.array(item),
      fc.dictionary(text, item),
      fc.oneof(fc.array(fc.tuple(fc.integer(), item)), fc.array(fc.tuple(text, item))).map((pairs) => new Map<unknown, unknown>(pairs)),
    );
    return { value };
  }).value;
  fc.assert(fc.property(plain, (value) => assert.equal(hex(encodeContent(value)), hex(cborg.encode(value, SORTED)))));
  assert.equal(hex(encodeContent([7n, new Float(1), -0, Buffer.of(1), new Tagged(258, [])])), "8507f93c00f980004101d9010280");
});

test("content whose data is in a prototype is refused", () => {
  const hidden = Object.create(Object.create(null, { id: { value: 1 } }));
  assert.throws(() => encodeContent(hidden), /a prototype of its own/);
  assert.equal(hex(encodeContent(Object.create(Object.create(null)))), "a0");
});

test("values of another realm are stored", async () => {
  const source = "({ list: [new Uint8Array(1), new Uint32Array(1)], map: new Map([[1, new Date(0)]]) })";
  await new Cache("values").set("key", runInNewContext(source));
  assert.deepEqual(await new Cache("values").get("key"), { list: [new Uint8Array(1), new Uint32Array(1)], map: new Map([[1, new Date(0)]]) });
});

test("other values and contents are refused, with their place and their type", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  const cache = new Cache("values");
  const onlyAsValues: typeof REFUSED = [...CHANGED_AS_VALUES, [new Tagged(258, []), "the tag 258"]];
  for (const [odd, words] of [...REFUSED, ...CHANGED, ...onlyAsValues]) {
    // A `Date` needs the exact form, which does not keep the `Tagged`.
    const value = { rows: [odd], when: new Date(0) };
    const isNamed = (error: Error) => error.name === "EncodeError" && error.message.includes(words);
    await assert.rejects(cache.set("key", value), isNamed, words);
    if (!onlyAsValues.some(([other]) => other === odd)) await assert.rejects(cache.get("key", { content: value }), isNamed, words);
    for (const computed of odd instanceof Tagged ? [value] : [value, { rows: [odd] }]) {
      warn.mock.resetCalls();
      assert.equal(await cache.getOrCompute("key", () => computed), computed);
      assert.ok(String(warn.mock.calls[0]?.arguments[0]).includes(words), words);
      assert.equal(await cache.exists("key"), false);
    }
  }
  await assert.rejects(cache.get("key", { content: { rows: [{ owner: new Account() }] } }), /`content\.rows\[0\]\.owner` is an instance of Account/);
});

test("`parse` that does not restore a value does not change it", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  const cache = new Cache("values", { parse: (value) => value });
  for (const [odd, words] of [...CHANGED, ...CHANGED_AS_VALUES]) {
    const value = { rows: [odd] };
    assert.equal(await cache.getOrCompute("key", () => value), value, words);
    assert.ok(String(warn.mock.calls.at(-1)?.arguments[0]).includes(words), words);
  }
  const rich = { id: 7n, stock: new Map([["apple", undefined]]) };
  assert.deepEqual([await cache.getOrCompute("key", () => rich), await cache.get("key")], [rich, rich]);
});

test("`parse` that restores a value keeps its plain form", async () => {
  const stock = { items: new Map([["apple", 3]]), internal: 1 };
  const cases: [unknown, (value: never) => unknown, unknown][] = [
    [stock, ({ items }: typeof stock) => ({ items: new Map(Object.entries(items)) }), { items: stock.items }],
    [7n, BigInt, 7n],
    [new Customer("Ann"), ({ name }: Customer) => ({ name }), { name: "Ann" }],
  ];
  for (const [value, parse, expected] of cases) {
    reset();
    assert.deepEqual(await new Cache("values", { parse: (read) => parse(read as never) }).getOrCompute("key", () => value), expected);
    assert.equal(hex(storedBytes()), hex(plainForm(value)));
  }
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
