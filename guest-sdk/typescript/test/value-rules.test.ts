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

// The cache warns once if the plain form changes a value. In that form:
// - A bigint of up to 64 bits is read as a number if that is safe, and a `Map` as an object if all its keys are strings.
// - An `ArrayBuffer` or a typed array is read as a `Uint8Array`, and `undefined` in an array or a `Map` as `null`.
// - A `Date` of the years 0 to 9999, a `Set` and a larger bigint are kept by the tags 0, 258, 2 and 3.
// A typed array gets the exact form if it would otherwise lose its numbers. If the cache's `parse` returns no typed array, `parse` may
// get the array's bytes instead, with a warning.
test("set usually stores the plain form", async () => {
  assert.deepEqual(await setAndGet(new Map([["a", 1]])), { a: 1 });
  assert.deepEqual(await setAndGet([7n, undefined]), [7, null]);
  assert.deepEqual(await setAndGet(Float32Array.of(1)), Float32Array.of(1));
  assert.deepEqual(await setAndGet(Float32Array.of(1), plain), Uint8Array.of(0, 0, 128, 63));
  assert.deepEqual(await setAndGet(new Map([[1, 2n ** 53n]])), new Map([[1, 2n ** 53n]]));

  const bytes = new Cache<any>("examples", { parse: (data: any) => [...data] });
  assert.deepEqual(await setAndGet(Float32Array.of(1), bytes), [0, 0, 128, 63]);
});

// `json` and `null` refuse that form. The cache then stores the plain form, warns once, and returns the changed value on a miss too.
test("computed value keeps its types, unless the serializer refuses the exact form", async () => {
  await cache.getOrCompute("map", () => new Map([["a", 1]]));
  assert.deepEqual(await cache.get("map"), new Map([["a", 1]]));
  assert.deepEqual(await json.getOrCompute("map", () => new Map([["a", 1]])), { a: 1 });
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
// pair. `update` stores them as `set` does. `set` refuses an instance whose getters or `toJSON` would lose private fields.
// As in JSON, a property of a plain object or an array is ignored if it is not enumerable. Such a property still counts as a loss if
// it is a method, the object's only data, or in `content`.
test("set stores what no form keeps with a loss, except private fields", async () => {
  assert.deepEqual(await setAndGet(new Point()), { x: 1 });
  // eslint-disable-next-line no-sparse-arrays -- the hole is the subject
  assert.deepEqual(await setAndGet([Buffer.of(1), [, 1], "\ud800"]), [Uint8Array.of(1), [null, 1], "\ufffd"]);
  assert.deepEqual(await setAndGet(Object.assign([1], { extra: 2 })), [1]);
  await assert.rejects(setAndGet(new Account()), { name: "EncodeError" });
});

// `parse` gets an instance as its properties. Where no form keeps a value, an `EncodeError` or a warning names the path and the type.
test("computed instance is stored only if parse restores it or the cache is plain", async () => {
  await cache.getOrCompute("point", () => new Point());
  assert.deepEqual(await cache.exists("point"), false);

  const points = new Cache("points", { parse: (data) => Object.assign(new Point(), data) });
  await points.getOrCompute("point", () => new Point());
  assert.deepEqual(await points.get("point"), new Point());
  assert.deepEqual(await plain.getOrCompute("point", () => new Point()), { x: 1 });
  assert.deepEqual(await json.getOrCompute("point", () => new Point()), { x: 1 });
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
test("array that looks like the exact form without its tags is reserved", async () => {
  await assert.rejects(setAndGet([null, 0, "typescript", 1, "data"]), { name: "DecodeError" });

  // An update reads its result back, and so gives it the exact form.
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

// - A result is an `EncodeError` if `parse` refuses it, or if it would lose data or come back as another class of the program.
// - A result that loses only its type, such as an instance without `parse` or a `Map` under `json`, is stored as by `set`, with one
//   warning.
// - A bigint for a plain integer or a missing entry stays plain unless `parse` needs the bigint, so `increment` can read it. The cache
//   warns if it is read as a number.
// Without a `parse`, the update does not read back ordinary objects and arrays, which come back unchanged.
test("update stores the form of a computed value, and reads it back through parse", async () => {
  const names = new Cache("names", { parse: (name: any) => name.trim() });
  assert.deepEqual(await names.update("ann", () => " Ann "), "Ann");
  await assert.rejects(names.update("ann", () => 7), { name: "EncodeError" });

  await cache.update("stock", () => new Map([["tea", 1]]));
  assert.deepEqual(await cache.get("stock"), new Map([["tea", 1]]));

  await cache.update("origin", () => new Point());
  assert.deepEqual(await cache.get("origin"), { x: 1 });

  await cache.update("count", () => 7n);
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
// - A field is lost if a member of a union reads it, and then rejects the value. Choosing the member by a tag avoids that.
// - The fields are lost if `parse` changes the items of a list, and no unchanged part such as an `id` tells the items apart. A string
//   that only changes its case counts as unchanged.
test("update guesses where it cannot tell which fields parse has ignored", async () => {
  const atTimes = (data: any) => ({ name: data.name ?? data.city });
  const loop = (data: any) => Object.fromEntries(Object.entries(data).filter(([key]) => key === "name"));
  const union = (data: any) => (typeof data.city === "number" ? { city: data.city } : { name: data.name });
  const initials = (team: any[]) => team.map((user) => ({ name: user.name[0] }));

  assert.deepEqual((await updated(ann, parseUser, toBo)).city, "Oslo");
  assert.deepEqual((await updated(ann, atTimes, toBo)).city, "Oslo");
  assert.deepEqual(await updated(ann, loop, toBo), { name: "Bo" });
  assert.deepEqual(await updated(ann, union, toBo), { name: "Bo" });
  assert.deepEqual(await updated([ann, { name: "Bo", city: "Rome" }], initials, (team) => team), [{ name: "A" }, { name: "B" }]);
});

// The option also covers the items that `parse` filters from an unchanged list, and a field that it reads and drops without any
// effect. Stored data stays only if `parse` gives the same result with it. Defaults and new names are stored either way.
// With the option, setting `plan` to "free" is no change to this reader, so "team" stays.
test("keepStored keeps the data that parse replaces with a fallback", async () => {
  const parseAccount = (data: any) => ({ plan: data.plan === "pro" ? "pro" : "free", visits: data.visits });
  const visit = (account: any) => ({ ...account, visits: account.visits + 1 });

  await cache.set("account", { plan: "team", visits: 0 });
  await new Cache("examples", { parse: parseAccount, keepStored: true }).update("account", visit);
  assert.deepEqual(await cache.get("account"), { plan: "team", visits: 1 });

  await new Cache("examples", { parse: parseAccount }).update("account", visit);
  assert.deepEqual(await cache.get("account"), { plan: "free", visits: 2 });
});

// So is a changed `Tagged`. The entire result is written whole if it would read back differently, as with a random default, or with a
// field that is stored under both its old and its new name.
test("changed list items, moved values and converted keys are written whole", async () => {
  const teams = new Cache("examples", { parse: (team: any) => team.map(parseUser) });

  await cache.set("team", [{ name: "Ann", city: "Oslo" }, { name: "Bo", city: "Rome" }]);
  await teams.update("team", ([ann, bo]) => [{ ...bo, visits: 1 }, ann]);
  assert.deepEqual(await cache.get("team"), [{ name: "Bo", visits: 1 }, { name: "Ann", visits: 0, city: "Oslo" }]);

  const byRole = (data: any) => Object.fromEntries(Object.keys(data).map((key) => [key, parseUser(data[key])]));
  assert.deepEqual(await updated({ guest: ann }, byRole, (old) => ({ owner: old.guest })), { owner: { name: "Ann", visits: 0 } });

  const byId = (data: any) => new Map((data instanceof Map ? [...data] : Object.entries(data)).map(([id, user]) => [+id, parseUser(user)]));
  assert.deepEqual(await updated({ "7": ann }, byId, (old) => old), new Map([[7, { name: "Ann", visits: 0 }]]));

  const renamed = (data: any) => ({ name: data.name ?? data.login });
  // A kept `login` would bring the name back, so `city` is lost too.
  assert.deepEqual(await updated({ ...ann, login: "ann" }, renamed, () => ({})), {});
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
  assert.deepEqual(await updated({ seats: "A,B" }, split, (show) => ({ ...show, sold: 1 })), { seats: ["A", "B"], sold: 1 });
});
