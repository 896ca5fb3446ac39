// Prints what an SDK does with computed values. Each line of a released SDK has to be a line of the present one.

import { isDeepStrictEqual } from "node:util";

import { Cache, Float, Tagged } from "bellwether-guest";

class Customer {
  id = 7;
}

// In memory, the released SDKs ignore the serializer. So only the values that a host's `json` took are tried with it.
const FOR_JSON: Record<string, unknown> = {
  null: null,
  record: { name: "tea", price: 1.5, sold: true, sizes: [1, 2] },
  "64 bits": 2n ** 64n - 1n,
  "small bigint": 7n,
  Float: new Float(2),
  "undefined property": { name: "tea", note: undefined },
  "undefined item": [1, undefined],
  "object without a prototype": Object.assign(Object.create(null), { id: 7 }),
  "Map with text keys": new Map([["tea", 3]]),
  instance: [new Customer()],
  "result of match": "a-7".match(/\d/),
};

const FOR_CBOR: Record<string, unknown> = {
  ...FOR_JSON,
  bytes: new Uint8Array([255]),
  ArrayBuffer: new ArrayBuffer(2),
  Float32Array: new Float32Array([1.5]),
  "large bigint": 10n ** 30n,
  NaN: NaN,
  "negative zero": -0,
  "Map with number keys": new Map([[1, "a"]]),
  Set: new Set([1, 2]),
  Date: new Date(1_709_168_523_004),
  "tagged date": new Tagged(0, "2024-02-29T01:02:03Z"),
  "tagged day": new Tagged(1004, "2024-02-29"),
  "tagged UUID": new Tagged(37, new Uint8Array(16)),
  "tagged set": new Tagged(258, [1]),
  "tagged object": new Tagged(27, ["Point", 1, 2]),
  "unknown tag": new Tagged(4711, "a"),
};

async function compute(subject: string, cache: Cache<unknown>, value: unknown): Promise<void> {
  let computations = 0;
  const call = () => cache.getOrCompute(subject, () => (computations++, value));
  const [miss, hit] = [await call(), await call()];
  if (computations === 1) console.log(`${subject} is cached`);
  if (isDeepStrictEqual(miss, hit)) console.log(`${subject} is the same in each call`);
}

async function set(subject: string, cache: Cache<unknown>, value: unknown): Promise<void> {
  await cache.set(subject, value);
  await cache.get(subject);
  console.log(`${subject} can be set`);
}

for (const [serializer, values] of Object.entries({ cbor: FOR_CBOR, json: FOR_JSON })) {
  const shop = new Cache<unknown>("shop", { serializer });
  for (const [name, value] of Object.entries(values)) {
    for (const use of [compute, set]) await use(`${name} under ${serializer}`, shop, value).catch(console.error);
  }
}
