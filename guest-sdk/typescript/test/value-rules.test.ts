// The rules for stored values, with their corner cases. docs/reference/values.md has the common cases.
//
// Entries outlive programs, so each stored form here is a promise.

/* eslint-disable @typescript-eslint/no-explicit-any -- each `parse` here reads unchecked data, as a user's does */

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { hasExactForm } from "../src/cbor";
import { Cache, Float } from "../src/index";
import { store } from "../src/memory/store";
import { reset } from "../src/testing";

const cache = new Cache<any>("examples");
const plain = new Cache<any>("examples", { plain: true });
const json = new Cache<any>("pages", { serializer: "json" });

const ann = { name: "Ann", city: "Oslo" };
const toBo = () => ({ name: "Bo" });
const parseUser = (data: any) => ({ name: data.name ?? data.login, visits: data.visits ?? 0 });

class Point {
  x = 1;
}

class Account {
  #points = 1;
  get points() {
    return this.#points;
  }
}

async function setAndGet(value: unknown, writer = cache) {
  await writer.set("key", value);
  return writer.get("key");
}

async function updated(stored: unknown, parse: (data: any) => any, fn: (old: any) => any) {
  await cache.set("key", stored);
  await new Cache("examples", { parse }).update("key", fn);
  return cache.get("key");
}

beforeEach(reset);

// In the plain form:
// - A bigint of up to 64 bits is read as a number if that is safe, and a `Map` as an object if all its keys are strings.
// - An `ArrayBuffer` or a typed array is read as a `Uint8Array`, and `undefined` in an array or a `Map` as `null`.
// - A `Date` of the years 0 to 9999, a `Set` and a larger bigint are kept by the tags 0, 258, 2 and 3.
// A typed array gets the exact form if it would otherwise lose its numbers.
test("set refuses a value that the plain form changes, unless the cache is plain", async () => {
  for (const [value, read] of [[new Map([["a", 1]]), { a: 1 }], [7n, 7], [[undefined], [null]], [new ArrayBuffer(1), Uint8Array.of(0)]]) {
    await assert.rejects(setAndGet({ value }), { name: "EncodeError", message: /^`value\.value.*plain: true/ });
    assert.deepEqual(await setAndGet(value, plain), read);
  }
  assert.deepEqual(await setAndGet(Float32Array.of(1)), Float32Array.of(1));
  assert.deepEqual(await setAndGet(Float32Array.of(1), plain), Uint8Array.of(0, 0, 128, 63));
  assert.deepEqual(await setAndGet(new Map([[1, 2n ** 53n]])), new Map([[1, 2n ** 53n]]));
});

// That is the plain form if `parse` restores the value, or makes the same of both.
test("set of a cache with parse stores the form of a computed value", async () => {
  const stock = new Map([["a", 1]]);
  const through = (value: unknown, parse: (data: any) => unknown) => setAndGet(value, new Cache("examples", { parse }));

  assert.deepEqual([await through(7n, BigInt), await cache.get("key")], [7n, 7]);
  assert.deepEqual(await through(stock, (data) => (data instanceof Map ? data : assert.fail())), stock);
  assert.deepEqual(await through(Float32Array.of(1), (data) => [...data]), [1]);
  await assert.rejects(through(stock, () => assert.fail()), { name: "EncodeError" });
  await assert.rejects(through(new Point(), (data) => data), { name: "EncodeError" });
});

// `json` and `null` refuse that form. The value is then returned with a warning, and not stored.
test("computed value keeps its types, or is not stored", async () => {
  const stock = new Map([["a", 1]]);
  await cache.getOrCompute("map", () => stock);
  assert.deepEqual(await cache.get("map"), stock);

  const emptying = new Cache("pages", { serializer: "json", parse: (data) => (data instanceof Map ? data : new Map()) });
  for (const writer of [json, emptying]) assert.deepEqual([await writer.getOrCompute("map", () => stock), await writer.exists("map")], [stock, false]);
});

test("instance that parse would read as another class is not stored", async () => {
  class Paid {
    constructor(readonly order: number) {}
  }
  class Refunded {
    constructor(readonly order: number) {}
  }
  const payments = new Cache<any>("examples", { parse: (data: any) => ({ note: data.note.trim(), payment: new Paid(data.payment.order) }) });
  const value = { note: " late", payment: new Refunded(7) };

  await assert.rejects(payments.set("key", value), /`value.payment` is an instance of Refunded/);
  await assert.rejects(payments.update("key", () => value), /`value.payment` is an instance of Refunded/);
  assert.deepEqual([await payments.getOrCompute("key", () => value), await payments.exists("key")], [value, false]);
  assert.deepEqual((await setAndGet({ ...value, payment: new Paid(7) }, payments)).payment, new Paid(7));
});

// A key that does not look like a name is likely to be data. The `cause` is the program's own error, and can show anything.
test("errors name places, and show no data", async () => {
  const messageOf = (call: Promise<unknown>) => call.then(() => assert.fail(), (error: Error) => error.message);
  assert.match(await messageOf(cache.set("key", { "ann@example.org": new Map([[4711, 7n]]) })), /^`value\.\*\[…\]` is a bigint/);

  const parse = (data: any) => {
    throw Object.assign(new Error(`got ${data.pin}`), { issues: [{ path: ["pin"] }] });
  };
  await cache.set("key", { pin: 4711 });
  assert.match(await messageOf(new Cache("examples", { parse }).get("key")), /^\D*another type at `value\.pin`\D*$/);

  await cache.set("key", 2n ** 63n - 1n);
  assert.match(await messageOf(cache.increment("key")), /^(?!.*\d{4}).*does not fit/);
});

// A value with a `Date`, a `Set` or a bigint of over 64 bits gets the exact form, also in `set`. Two exceptions keep a shared entry
// plain:
// - `set` and computations store the plain form if the value has a `Date` or a `Set` that was read from a plain entry.
// - `update` stores the plain form if the old entry is plain and already contains one of the three types.
test("date gets the exact form, unless it comes from a plain entry", async () => {
  const isExact = () => [...store.entries.values()].some(({ value }) => value && hasExactForm(value.cbor));

  await cache.set("key", new Date(0));
  assert.deepEqual(isExact(), true);

  const shared = await setAndGet(new Date(0), plain); // the form that Python's `set` writes
  await cache.set("key", shared);
  assert.deepEqual(isExact(), false);

  await cache.update("key", () => new Date(1000));
  assert.deepEqual(isExact(), false);
});

// No form keeps an instance of a class, a `Buffer`, a `DataView`, a sparse array, extra or hidden properties, or half of a surrogate
// pair. A `parse` restores an instance only if its getters and `toJSON` then give the same private fields.
// As in JSON, a property of a plain object or an array is ignored if it is not enumerable. Such a property still counts as a loss if
// it is a method, the object's only data, or in `content`.
test("set stores what no form keeps only if the cache is plain", async () => {
  // eslint-disable-next-line no-sparse-arrays -- the hole is the subject
  const values = [new Point(), Buffer.of(1), [, 1], "\ud800", Object.assign([1], { extra: 2 })];
  for (const value of [...values, new Account()]) await assert.rejects(setAndGet(value), { name: "EncodeError" });
  assert.deepEqual(await setAndGet(values, plain), [{ x: 1 }, Uint8Array.of(1), [null, 1], "\ufffd", [1]]);
});

// `parse` gets an instance as its properties. Where no form keeps a value, an `EncodeError` or a warning names the path and the type.
test("computed instance is stored only if parse restores it or the cache is plain", async () => {
  await cache.getOrCompute("point", () => new Point());
  assert.deepEqual(await cache.exists("point"), false);

  const points = new Cache("points", { parse: (data) => Object.assign(new Point(), data) });
  await points.getOrCompute("point", () => new Point());
  assert.deepEqual(await points.get("point"), new Point());
  assert.deepEqual(await plain.getOrCompute("point", () => new Point()), { x: 1 });
  assert.deepEqual([await json.getOrCompute("point", () => new Point()), await json.exists("point")], [new Point(), false]);
});

// `undefined` itself, functions, symbols and cycles are refused too. `json` also refuses bytes, NaN, infinities, and keys that are not
// strings.
test("object without data in properties is refused, and json refuses tags", async () => {
  await assert.rejects(setAndGet(new URL("https://example.com")), { name: "EncodeError" });
  await assert.rejects(setAndGet(new Date(0), json), { name: "EncodeError" });
});

// These changes happen on a miss too.
test("undefined properties, Floats, missing prototypes and shared objects always change", async () => {
  assert.deepEqual(await setAndGet({ a: undefined, b: new Float(1), c: Object.create(null) }), { b: 1, c: {} });

  const [first, second] = await setAndGet(Array(2).fill({}));
  assert.deepEqual(first === second, false);
});

// A serializer that drops tags turns the exact form into the five items `[null, …, "typescript", 1, …]`.
test("array that looks like the exact form without its tags gets the exact form", async () => {
  assert.deepEqual(await setAndGet([null, 0, "typescript", 1, "data"]), [null, 0, "typescript", 1, "data"]);
  await assert.rejects(setAndGet([null, 0, "typescript", 1, "data"], json), { name: "EncodeError" });

  await cache.update("other", () => [null, 0, "typescript", 1, "data"]);
  assert.deepEqual(await cache.get("other"), [null, 0, "typescript", 1, "data"]);
});

// A `Buffer`, an `ArrayBuffer` and a `DataView` count as their bytes. An instance counts as the name of its class and its properties.
// Data that the instance keeps elsewhere, as in a `WeakMap`, does not count.
test("contents are compared by their data", async () => {
  async function same(one: unknown, other: unknown) {
    await cache.clear();
    await cache.set("page", "text", { content: one });
    return cache.exists("page", { content: other });
  }
  assert.deepEqual(await same(new Map([["id", 7n]]), { id: 7 }), true);
  assert.deepEqual(await same({ a: 1, b: [undefined], c: undefined }, { b: [null], a: 1 }), true);
  assert.deepEqual(await same(Buffer.of(0), new ArrayBuffer(1)), true);
  assert.deepEqual(await same(Int8Array.of(1), Uint8Array.of(1)), false);
  assert.deepEqual(await same(new Set([1, 2]), new Set([2, 1])), false);
  assert.deepEqual(await same(new Point(), { x: 1 }), false);
  await assert.rejects(same(new Account(), {}), { name: "EncodeError" });

  const labelled = new Point();
  const labels = new WeakMap([[labelled, "home"]]);
  assert.ok(labels.has(labelled));
  assert.deepEqual(await same(labelled, new Point()), true);
});

// - A result is an `EncodeError` if `parse` refuses it, or if it would come back with other data or another class.
// - A bigint for a plain integer or a missing entry has to stay plain, so that `increment` can read it. It needs a `parse` that restores
//   it, or the option `plain`.
// Without a `parse`, the update does not read back ordinary objects and arrays, which come back unchanged.
test("update stores the form of a computed value, and reads it back through parse", async () => {
  const names = new Cache("names", { parse: (name: any) => name.trim() });
  assert.deepEqual(await names.update("ann", () => " Ann "), "Ann");
  await assert.rejects(names.update("ann", () => 7), { name: "EncodeError" });

  await cache.update("stock", () => new Map([["tea", 1]]));
  assert.deepEqual(await cache.get("stock"), new Map([["tea", 1]]));

  await assert.rejects(cache.update("origin", () => new Point()), { name: "EncodeError" });

  await plain.update("count", () => 7n);
  assert.deepEqual(await cache.increment("count"), 8);
});

test("update keeps the fields that parse ignores", async () => {
  const users = new Cache("examples", { parse: parseUser });

  await cache.set("user", { login: "Ann", city: "Oslo" });
  await users.update("user", (user) => ({ ...user, visits: 1 }));
  assert.deepEqual(await cache.get("user"), { name: "Ann", visits: 1, city: "Oslo" });

  await users.update("user", () => ({ name: "Bo", visits: 0 }), { replace: true });
  assert.deepEqual(await cache.get("user"), { name: "Bo", visits: 0 });
});

// - The fields stay if the result is another variant of a union that has the same fields. `replace: true` drops them.
// - A field that `parse` reads without effect stays too, as if a member of a union reads it and then rejects the value.
// - A change of a list fails if `parse` changes its items, and no unchanged part such as an `id` tells the items apart. A string that
//   only changes its case counts as unchanged.
test("update keeps a field that parse may have ignored, or fails", async () => {
  const atTimes = (data: any) => ({ name: data.name ?? data.city });
  const loop = (data: any) => Object.fromEntries(Object.entries(data).filter(([key]) => key === "name"));
  const union = (data: any) => (typeof data.city === "number" ? { city: data.city } : { name: data.name });
  const initials = (team: any[]) => team.map((user) => ({ name: user.name[0] }));

  assert.deepEqual((await updated(ann, parseUser, toBo)).city, "Oslo");
  assert.deepEqual((await updated(ann, atTimes, toBo)).city, "Oslo");
  assert.deepEqual(await updated(ann, loop, toBo), { name: "Bo", city: "Oslo" });
  assert.deepEqual(await updated(ann, union, toBo), { name: "Bo", city: "Oslo" });
  const both = [ann, { name: "Bo", city: "Rome" }];
  assert.deepEqual(await updated(both, initials, (team) => team), both);
  await assert.rejects(updated(both, initials, (team) => team.slice(1)), { name: "EncodeError" });
});

// That also covers the items that `parse` filters from an unchanged list.
// Stored data stays only if `parse` gives the same result with it. Defaults and new names are stored either way.
// Setting `plan` to "free" is no change to this reader, so "team" stays.
test("update keeps the data that parse replaces with a fallback", async () => {
  const parseAccount = (data: any) => ({ plan: data.plan === "pro" ? "pro" : "free", visits: data.visits });
  const visit = (account: any) => ({ ...account, visits: account.visits + 1 });

  await cache.set("account", { plan: "team", visits: 0 });
  await new Cache("examples", { parse: parseAccount }).update("account", visit);
  assert.deepEqual(await cache.get("account"), { plan: "team", visits: 1 });

  await new Cache("examples", { parse: parseAccount, keepStored: false }).update("account", visit);
  assert.deepEqual(await cache.get("account"), { plan: "free", visits: 2 });
});

// So is the entire result if it would read back differently, as with a field that is stored under both its old and its new name.
test("changed list items, moved values and converted keys are written whole, which fails if they have unknown fields", async () => {
  const byRole = (data: any) => Object.fromEntries(Object.keys(data).map((key) => [key, parseUser(data[key])]));
  const byId = (data: any) => new Map((data instanceof Map ? [...data] : Object.entries(data)).map(([id, user]) => [+id, parseUser(user)]));
  const renamed = (data: any) => ({ name: data.name ?? data.login });
  const updates = [
    (user: object) => updated([user], (team) => team.map(parseUser), ([user]) => [{ ...user, visits: 1 }]),
    (user: object) => updated({ guest: user }, byRole, (old) => ({ owner: old.guest })),
    (user: object) => updated({ "7": user }, byId, (old) => old.set(8, parseUser({ name: "Bo" }))),
  ];
  for (const update of updates) {
    await update({ name: "Ann" });
    await assert.rejects(update(ann), /city`.*replace: true/);
  }
  // A kept `login` would bring the name back.
  await assert.rejects(updated({ ...ann, login: "ann" }, renamed, () => ({})), /`login`.*replace: true/);
});

// That holds for the float 1.0, and also if `parse` converts a number, a time, a UUID or bytes. Any other conversion counts as a
// fallback.
// A changed field gets the form of JavaScript. For a stored `{ a: 1.0, b: 1.0 }`, the result `{ ...old, b: 2 }` stores 1.0 and 2. With
// `b: new Float(2)`, it stores 1.0 and 2.0.
// `parse` may return something that `set` could not store, such as a default `Date` under `json`. Only what the update's function has
// changed is then stored, without defaults.
test("unchanged field keeps its stored form", async () => {
  const parseShow = (data: any) => ({ start: new Date(data.start ?? 0), sold: data.sold });

  await cache.set("show", { start: "2026-01-02T19:00:00Z", sold: 0 });
  await new Cache("examples", { parse: parseShow }).update("show", (show) => ({ ...show, sold: 1 }));
  assert.deepEqual(await cache.get("show"), { start: "2026-01-02T19:00:00Z", sold: 1 });

  await json.set("show", { sold: 0 });
  await new Cache("pages", { serializer: "json", parse: parseShow }).update("show", (show) => ({ ...show, sold: 1 }));
  assert.deepEqual(await json.get("show"), { sold: 1 });

  const split = (data: any) => ({ ...data, seats: String(data.seats).split(",") });
  assert.deepEqual(await updated({ seats: "A,B" }, split, (show) => ({ ...show, sold: 1 })), { seats: "A,B", sold: 1 });
});
