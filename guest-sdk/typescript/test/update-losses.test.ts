// An update keeps the stored data that `parse` has replaced, and fails if it would lose some.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Cache, type CacheOptions } from "../src/index";
import { reset } from "../src/testing";

beforeEach(reset);

const raw = new Cache("values");
const count = (old) => ({ ...old, n: old.n + 1 });
const isKnown = (plan) => ["free", "pro"].includes(plan);
const planOf = (plan) => (isKnown(plan) ? plan : "free");
const account = ({ id, plan }) => ({ id, plan: planOf(plan) });
const unique = (all) => [...new Set(all)];
const byRank = (all) => [...all].sort((a, b) => a.id - b.id);
const field = (parse) => (read) => ({ n: read.n, f: parse(read.f) });

/** The stored value after an update. */
async function updated(value: unknown, change, options: CacheOptions, replace?: boolean): Promise<unknown> {
  await raw.set("key", value);
  await new Cache(raw.name, options).update("key", change, { replace });
  return raw.get("key");
}

/** The message of an update that has to fail, and to leave the entry unchanged. */
async function refusal(value: unknown, change, options: CacheOptions): Promise<string> {
  const error = await updated(value, change, options).then(() => assert.fail("the update has succeeded"), (error: Error) => error);
  assert.deepEqual([error.name, await raw.get("key")], ["EncodeError", value]);
  return error.message;
}

const FALLBACKS: Record<string, [unknown, (read) => unknown, unknown]> = {
  "a text": ["team", planOf, "free"],
  "a text that is tidied": [" Ann@x.org", (text) => text.trim().toLowerCase(), "ann@x.org"],
  "null": [null, (all) => all ?? [], []],
  "a sorted list": [[2, 1, 2], (all) => [...all].sort(), [1, 2, 2]],
  "a sorted list of records": [[{ id: 2 }, { id: 1 }], byRank, [{ id: 1 }, { id: 2 }]],
  "a sorted list with a new item": [["c", "b"], (all) => [...new Set([...all, "a"])].sort(), ["a", "b", "c"]],
  "a list without its duplicates": [["a", "b", "a"], unique, ["a", "b"]],
  "a sorted list in an item": [[{ id: 1, all: [2, 1] }], ([{ id, all }]) => [{ id, all: [...all].sort() }], [{ id: 1, all: [1, 2] }]],
  "a number": [7, (n) => Math.min(n, 5), 5],
  "an object": [{ tier: "team" }, (plan) => (isKnown(plan) ? plan : null), null],
  "a nested field": [{ id: 1, plan: "team" }, account, { id: 1, plan: "free" }],
  "a field that is replaced in place": [{ plan: "team" }, (read) => Object.assign(read, { plan: planOf(read.plan) }), { plan: "free" }],
  "a list that is filtered in place": [["pro", "team"], (all) => (all.splice(0, Infinity, ...all.filter(isKnown)), all), ["pro"]],
  "an item": [["pro", "team", "free"], (plans) => plans.map(planOf), ["pro", "free", "free"]],
  "a filtered item": [["pro", "team"], (plans) => plans.filter(isKnown), ["pro"]],
  "a field of an item": [[{ id: 1, plan: "team" }], (all) => all.map(account), [{ id: 1, plan: "free" }]],
  "a field under a key that is no name": [
    { "team@example.org": { id: 1, plan: "team" } },
    (all) => Object.fromEntries(Object.keys(all).map((key) => [key, account(all[key])])),
    { "team@example.org": { id: 1, plan: "free" } },
  ],
  "a field beside a date": [{ at: new Date(0), plan: "team" }, ({ at, plan }) => ({ at, plan: planOf(plan) }), { at: new Date(0), plan: "free" }],
};

for (const [name, [f, parse, fallback]] of Object.entries(FALLBACKS)) {
  test(`update keeps the stored data of ${name}, unless keepStored is false`, async () => {
    for (const keepStored of [undefined, true, false]) {
      const expected = { n: 1, f: keepStored === false ? fallback : f, x: 1 };
      assert.deepEqual(await updated({ n: 0, f, x: 1 }, count, { parse: field(parse), keepStored }), expected);
    }
  });
}

test("update follows one whose result `parse` tidies", async () => {
  const cache = new Cache(raw.name, { parse: field((text) => text.trim().toLowerCase()) });
  await cache.update("key", () => ({ n: 0, f: "Ann@x.org" }));
  assert.deepEqual([await cache.update("key", count), await raw.get("key")], [{ n: 1, f: "ann@x.org" }, { n: 1, f: "Ann@x.org" }]);
});

test("update stores the defaults in a list that `parse` sorts, and keeps its order", async () => {
  const parse = (all) => byRank(all).map(({ id, role = "guest" }) => ({ id, role }));
  assert.deepEqual(await updated([{ id: 2, x: 2 }, { id: 1 }], (old) => old, { parse }), [{ id: 2, x: 2, role: "guest" }, { id: 1, role: "guest" }]);
});

test("update refuses to drop the duplicates of a list in a changed item, unless keepStored is false", async () => {
  const [old, parse, change] = [[{ n: 0, f: ["a", "a"] }], (all) => all.map(field(unique)), (all) => all.map(count)];
  assert.match(await refusal(old, change, { parse }), /`\[\]\.f`.*keepStored: false/);
  assert.deepEqual(await updated(old, change, { parse, keepStored: false }), [{ n: 1, f: ["a"] }]);
});

const LEFT_OUT: Record<string, [(read) => unknown, object]> = {
  "becomes undefined": [({ plan }) => ({ plan: isKnown(plan) ? plan : undefined }), {}],
  "is deleted in place": [(read) => (isKnown(read.plan) || delete read.plan, read), {}],
  "is left out beside a default": [({ plan }) => ({ id: 1, ...(isKnown(plan) && { plan }) }), { id: 1 }],
};

for (const [name, [parse, rest]] of Object.entries(LEFT_OUT)) {
  test(`update keeps a field that ${name}, unless keepStored is false`, async () => {
    for (const keepStored of [undefined, true, false]) {
      const f = keepStored === false ? rest : { ...rest, plan: "team" };
      assert.deepEqual(await updated({ n: 0, f: { plan: "team" } }, count, { parse: field(parse), keepStored }), { n: 1, f });
    }
  });
}

const HARMLESS: Record<string, [unknown, (read) => unknown, ((old) => unknown)?]> = {
  "a known value": ["pro", planOf],
  "a fallback that the function replaces": ["team", planOf, (old) => ({ ...old, f: "pro" })],
  "a default": [{}, ({ role = "guest" }) => ({ role })],
  "a former name": [{ login: " al" }, (read) => ({ name: (read.name ?? read.login).trim() })],
  "many former names": [
    Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`KEY${at}`, at])),
    (all) => Object.fromEntries(Object.entries(all).map(([key, n]) => [key.toLowerCase(), n])),
  ],
  "another type": ["1.50", Number],
  "another order": [["b", "a", "b"], (all) => [...all].sort()],
  "a new time in each reading": [{}, () => ({ at: Math.random() })],
  "a result that `parse` tidies": ["a", (text) => text.trim(), (old) => ({ ...old, f: " b" })],
  "a removed item": [[{ id: 1, plan: "team", x: 1 }], (all) => all.map(account), (old) => ({ ...old, f: [] })],
  "a changed item without unknown fields": [[{ id: 1 }], (all) => all.map(account), (old) => ({ ...old, f: [{ id: 1, plan: "pro" }] })],
};

for (const [name, [f, parse, change = count]] of Object.entries(HARMLESS)) {
  test(`update succeeds with ${name}`, async () => assert.equal((await updated({ n: 0, f, x: 1 }, change, { parse: field(parse) })).x, 1));
}

test("update refuses a `parse` that changes its own result again", async () => {
  const parse = field((cents) => cents / 100);
  assert.match(await refusal({ n: 0, f: 500 }, count, { parse, keepStored: false }), /changes its own result again, at `f`/);
  assert.match(await refusal({ n: 0, f: 0 }, () => ({ n: 0, f: 5 }), { parse }), /own result again, at `f`/);
  assert.deepEqual(await updated({ n: 0, f: 500 }, count, { parse }), { n: 1, f: 500 });
});

test("update refuses a `parse` that changes its own result only once more", async () => {
  const whole = (cents) => (Number.isInteger(cents) ? cents / 100 : assert.fail("no integer"));
  for (const parse of [whole, (cents) => Math.round(cents / 100)]) {
    assert.match(await refusal({ n: 0, f: 500 }, count, { parse: field(parse), keepStored: false }), /own result again, at `f`/);
  }
});

test("update does not take a derived field or the time for drift", async () => {
  assert.equal((await updated({ n: 1 }, count, { parse: ({ n }) => ({ n, twice: 2 * n, at: performance.now() }) })).n, 2);
});

test("update refuses only the data that would be read differently", async () => {
  const parse = ({ points, bonus = 0, plan }) => ({ points: points + bonus, plan: planOf(plan) });
  const message = await refusal({ points: 10, bonus: 2, plan: "team" }, (old) => old, { parse });
  assert.match(message, /cannot keep the stored data at `points` .*keepStored: false/);
});

test("update keeps a replaced field of an item that moves", async () => {
  const [a, b] = [{ id: 1, plan: "team" }, { id: 2, plan: "pro" }];
  assert.deepEqual(await updated([a, b], (all) => all.reverse(), { parse: (all) => all.map(account) }), [b, a]);
});

const [one, two] = [{ id: 1, plan: "pro", x: 1 }, { id: 2, plan: "pro", x: 2 }];
const each = (parse) => (all) => Object.fromEntries(Object.keys(all).map((key) => [key, all[key] && parse(all[key])]));
const lists = each((all) => all.map(account));
const asSet = (all) => new Set([...all].map(account));
const byId = (all) => new Map((all instanceof Map ? [...all] : Object.entries(all)).map(([id, item]) => [Number(id), account(item)]));

const LOSSES: Record<string, [unknown, (read) => unknown, (old) => unknown, string]> = {
  "a changed item": [[{ id: 1, plan: "team", x: 1 }], (all) => all.map(account), ([one]) => [{ ...one, id: 2 }], "`[].plan`, `[].x`"],
  "one of two items that look alike": [[{ id: 1, x: 1 }, { id: 1, x: 2 }], (all) => all.map(account), ([one]) => [one], "`[].x`"],
  "a changed list that `parse` filters": [{ f: ["team"] }, ({ f }) => ({ f: f.filter(isKnown) }), () => ({ f: ["pro"] }), "`f`"],
  "a value that reads back differently": [{ a: 1, old: 2, x: 1 }, (read) => ({ a: read.a ?? read.old }), () => ({}), "`old`, `x`"],
  "a changed item of a set": [new Set([one]), asSet, ([one]) => new Set([{ ...one, id: 3 }]), "`[].x`"],
  "a changed map whose keys `parse` converts": [{ 1: one }, byId, (all) => all.set(3, { id: 3, plan: "pro" }), "`*.x`"],
  "a record that moves to another key": [{ guest: one }, each(account), ({ guest }) => ({ owner: guest }), "`guest.x`"],
  "a record that leaves null in its place": [{ now: one, last: null }, each(account), ({ now }) => ({ now: null, last: now }), "`now.x`"],
  "a record that moves to another list": [{ open: [one], done: [] }, lists, ({ open }) => ({ open: [], done: open }), "`open[].x`"],
};

for (const [name, [old, parse, change, paths]] of Object.entries(LOSSES)) {
  test(`update refuses to lose the data of ${name}, unless it replaces the value`, async () => {
    for (const keepStored of [undefined, true]) {
      const message = await refusal(old, change, { parse, keepStored });
      assert.ok(message.includes(`cannot keep the stored data at ${paths} `) && message.includes("replace: true"), message);
    }
    assert.deepEqual(await updated(old, change, { parse }, true), change(parse(old)));
  });
}

test("keepStored that is false accepts the loss of what `parse` has replaced, but not of unknown fields", async () => {
  const [parse, change] = [(all) => all.map(account), ([one]) => [{ ...one, id: 2 }]];
  assert.deepEqual(await updated([{ id: 1, plan: "team" }], change, { parse, keepStored: false }), [{ id: 2, plan: "free" }]);
  assert.match(await refusal([{ id: 1, plan: "team", x: 1 }], change, { parse, keepStored: false }), /data at `\[\]\.x` /);
  assert.deepEqual(await updated(["team"], () => ["pro"], { parse: (all) => all.filter(isKnown), keepStored: false }), ["pro"]);
});

test("update that only removes or adds records succeeds, also in a set or under converted keys", async () => {
  const three = { id: 3, plan: "pro" };
  assert.deepEqual(await updated(new Set([one, two]), ([, two]) => new Set([two]), { parse: asSet }), new Set([two]));
  assert.deepEqual(await updated(new Set([one]), (all) => all.add(three), { parse: asSet }), new Set([one, three]));
  assert.deepEqual(await updated({ a: one }, () => ({ b: three }), { parse: each(account) }), { b: three });
  assert.deepEqual(await updated({ 1: one, 3: three }, (all) => (all.delete(1), all), { parse: byId }), new Map([[3, three]]));
});

const named = (name: string, length: number) => Object.fromEntries(Array.from({ length }, (_, at) => [name + String(at), at]));
const flags = (length: number) => (read) => ({ n: read.n + Object.keys(named("flag", length)).filter((flag) => flag in read).length });

test("update keeps any number of unknown fields beside those whose presence counts", async () => {
  const stored = await updated({ n: 0, ...named("flag", 40), ...named("x", 500) }, (old) => ({ n: old.n + 1 }), { parse: flags(40) });
  assert.deepEqual(stored, { n: 41, ...named("x", 500) });
});

test("update fails if it cannot tell which fields count", async () => {
  assert.match(await refusal({ n: 0, ...named("flag", 100), x: 1 }, count, { parse: flags(100) }), /cannot keep the stored data/);
});

test("error of an update is short, however many fields it is about", async () => {
  const value = Object.fromEntries(Object.keys(named("plan", 99)).map((key) => [key, "team"]));
  const message = await refusal([value], ([old]) => [{ ...old, n: "pro" }], { parse: (all) => all.map(each(planOf)) });
  assert.ok(message.includes("and more") && message.length < 500, message);
});
