// An update says which stored data it loses, and `keepStored` keeps what `parse` has replaced.

import assert from "node:assert/strict";
import { beforeEach, mock, test } from "node:test";

import { Cache, type CacheOptions } from "../src/index";
import { reset } from "../src/testing";

beforeEach(reset);
const warn = mock.method(console, "warn", () => undefined);

let caches = 0;
const count = (old) => ({ ...old, n: old.n + 1 });
const isKnown = (plan) => ["free", "pro"].includes(plan);
const planOf = (plan) => (isKnown(plan) ? plan : "free");
const account = ({ id, plan }) => ({ id, plan: planOf(plan) });
const field = (parse) => (read) => ({ n: read.n, f: parse(read.f) });

/** The stored value and the warnings after an update of each given value, in a cache that has not warned yet. */
async function updated(values: unknown[], change, options: CacheOptions): Promise<[unknown, string[]]> {
  const raw = new Cache(`values-${caches++}`);
  warn.mock.resetCalls();
  for (const value of values) {
    await raw.set("key", value);
    await new Cache(raw.name, options).update("key", change);
  }
  return [await raw.get("key"), warn.mock.calls.map((call) => String(call.arguments[0]))];
}

const FALLBACKS: Record<string, [unknown, (read) => unknown, unknown, string]> = {
  "a text": ["team", planOf, "free", "f"],
  "a number": [7, (n) => Math.min(n, 5), 5, "f"],
  "an object": [{ tier: "team" }, (plan) => (isKnown(plan) ? plan : null), null, "f"],
  "a nested field": [{ id: 1, plan: "team" }, account, { id: 1, plan: "free" }, "f.plan"],
  "a field that becomes undefined": [{ plan: "team" }, ({ plan }) => ({ plan: isKnown(plan) ? plan : undefined }), {}, "f.plan"],
  "a field that is left out beside a default": [{ plan: "team" }, ({ plan }) => ({ id: 1, ...(isKnown(plan) && { plan }) }), { id: 1 }, "f.plan"],
  "an item": [["pro", "team", "free"], (plans) => plans.map(planOf), ["pro", "free", "free"], "f[]"],
  "a filtered item": [["pro", "team"], (plans) => plans.filter(isKnown), ["pro"], "f"],
  "a field of an item": [[{ id: 1, plan: "team" }], (all) => all.map(account), [{ id: 1, plan: "free" }], "f[].plan"],
  "a field under a key that is no name": [
    { "team@example.org": { id: 1, plan: "team" } },
    (all) => Object.fromEntries(Object.keys(all).map((key) => [key, account(all[key])])),
    { "team@example.org": { id: 1, plan: "free" } },
    "f.*.plan",
  ],
  "a field beside a date": [{ at: new Date(0), plan: "team" }, ({ at, plan }) => ({ at, plan: planOf(plan) }), { at: new Date(0), plan: "free" }, "f.plan"],
};

for (const [name, [f, parse, fallback, path]] of Object.entries(FALLBACKS)) {
  test(`update warns of a fallback for ${name}`, async () => {
    const [stored, [warning, ...others]] = await updated([{ n: 0, f, x: 1 }], count, { parse: field(parse) });
    assert.deepEqual([stored, others], [{ n: 1, f: fallback, x: 1 }, []]);
    assert.ok(warning.includes(`\`${path}\``) && warning.includes("keepStored: true") && !warning.includes("team"), warning);
  });

  test(`keepStored keeps the stored data in place of a fallback for ${name}`, async () => {
    const kept = name.includes("default") ? { ...(f as object), id: 1 } : f;
    assert.deepEqual(await updated([{ n: 0, f, x: 1 }], count, { parse: field(parse), keepStored: true }), [{ n: 1, f: kept, x: 1 }, []]);
    assert.deepEqual(await updated([{ n: 0, f }], count, { parse: field(parse), keepStored: false }), [{ n: 1, f: fallback }, []]);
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
  test(`update does not warn of ${name}`, async () => assert.deepEqual((await updated([{ n: 0, f, x: 1 }], change, { parse: field(parse) }))[1], []));
}

test("update warns of a `parse` that changes its own result again", async () => {
  const parse = field((cents) => cents / 100);
  const [stored, warnings] = await updated([{ n: 0, f: 500 }], count, { parse });
  assert.deepEqual(stored, { n: 1, f: 5 });
  assert.match(warnings.join(), /changes its own result again, at `f`/);
  assert.match((await updated([{ n: 0, f: 0 }], () => ({ n: 0, f: 5 }), { parse }))[1].join(), /own result again, at `f`/);
  assert.deepEqual((await updated([{ n: 0, f: 500 }], count, { parse, keepStored: true }))[0], { n: 1, f: 500 });
});

test("update warns of a `parse` that changes its own result only once more", async () => {
  const whole = (cents) => (Number.isInteger(cents) ? cents / 100 : assert.fail("no integer"));
  for (const parse of [whole, (cents) => Math.round(cents / 100)]) {
    assert.match((await updated([{ n: 0, f: 500 }], count, { parse: field(parse) }))[1].join(), /own result again, at `f`/);
  }
});

test("update does not take a derived field or the time for drift", async () => {
  const [, warnings] = await updated([{ n: 1 }], count, { parse: ({ n }) => ({ n, twice: 2 * n, at: performance.now() }) });
  assert.deepEqual(warnings, []);
});

test("keepStored gives up only the data that would be read differently", async () => {
  const parse = ({ points, bonus = 0, plan }) => ({ points: points + bonus, plan: planOf(plan) });
  const [stored, warnings] = await updated([{ points: 10, bonus: 2, plan: "team" }], (old) => old, { parse, keepStored: true });
  assert.deepEqual(stored, { points: 12, plan: "team" });
  assert.match(warnings.join(), /cannot keep the stored data at `points` /);
});

test("keepStored keeps a field of an item that moves", async () => {
  const [a, b] = [{ id: 1, plan: "team" }, { id: 2, plan: "pro" }];
  assert.deepEqual(await updated([[a, b]], (all) => all.reverse(), { parse: (all) => all.map(account), keepStored: true }), [[b, a], []]);
});

const LOSSES: Record<string, [unknown, (read) => unknown, (old) => unknown, string]> = {
  "a changed item": [[{ id: 1, plan: "team", x: 1 }], (all) => all.map(account), ([one]) => [{ ...one, id: 2 }], "`[].plan`, `[].x`"],
  "one of two items that look alike": [[{ id: 1, x: 1 }, { id: 1, x: 2 }], (all) => all.map(account), ([one]) => [one], "`[].x`"],
  "a changed list that `parse` filters": [{ f: ["team"] }, ({ f }) => ({ f: f.filter(isKnown) }), () => ({ f: ["pro"] }), "`f`"],
  "a value that reads back differently": [{ a: 1, old: 2, x: 1 }, (read) => ({ a: read.a ?? read.old }), () => ({}), "`old`, `x`"],
};

for (const [name, [old, parse, change, paths]] of Object.entries(LOSSES)) {
  test(`update warns that it cannot keep the data of ${name}`, async () => {
    for (const keepStored of [undefined, true]) {
      const [, warnings] = await updated([old], change, { parse, keepStored });
      assert.ok(warnings.length === 1 && warnings[0].includes(`cannot keep the stored data at ${paths} `), warnings.join());
    }
  });
}

const named = (name: string, length: number) => Object.fromEntries(Array.from({ length }, (_, at) => [name + String(at), at]));
const flags = (length: number) => (read) => ({ n: read.n + Object.keys(named("flag", length)).filter((flag) => flag in read).length });

test("update keeps any number of unknown fields beside those whose presence counts", async () => {
  const [stored, warnings] = await updated([{ n: 0, ...named("flag", 40), ...named("x", 500) }], count, { parse: flags(40) });
  assert.deepEqual([stored, warnings], [{ n: 41, ...named("x", 500) }, []]);
});

test("update warns if it cannot tell which fields count", async () => {
  const [, warnings] = await updated([{ n: 0, ...named("flag", 100), x: 1 }], count, { parse: flags(100) });
  assert.match(warnings.join(), /cannot keep the stored data/);
});

test("update gives few warnings, however many values and fields they are about", async () => {
  const parse = (read) => Object.fromEntries(Object.entries(read).map(([key, plan]) => [key, planOf(plan)]));
  assert.equal((await updated(Array(1000).fill({ plan: "team" }), (old) => old, { parse }))[1].length, 1);
  const values = Array.from({ length: 99 }, (_, at) => Object.fromEntries([..."abcdefghijklmnopqrstuvwxyz"].map((key) => [key + String(at), "team"])));
  const [, warnings] = await updated(values, (old) => old, { parse });
  assert.ok(warnings.length === 5 && warnings.every((warning) => warning.length < 500), warnings.join("\n"));
});
