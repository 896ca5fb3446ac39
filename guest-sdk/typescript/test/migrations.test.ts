// With `keepStored: false`, and to a reader of the same type, an update is a `get` and a `set`. It also keeps the fields that this
// reader ignores.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import * as fc from "fast-check";

import { Cache, type CacheOptions } from "../src/index";
import { reset } from "../src/testing";

beforeEach(reset);

let day = 1;
const raw = new Cache("values");
const same = (value) => value;
const count = (old) => ({ ...old, n: old.n + 1 });
const onlyCount = ({ n }) => ({ n });

const line = ({ id, amount, extra = 0, added = day }) => ({ id, amount: amount + extra, added });
const payment = (read) => (read.kind === "card" ? { kind: "card", digits: read.digits } : { kind: "cash" });
const account = (read) => ({
  name: (read.name ?? read.login).trim(),
  points: read.points + (read.bonus ?? 0),
  began: typeof read.began === "number" ? read.began : day,
  note: read.note,
  home: { since: read.home.since ?? day },
  lines: read.lines.map(line),
  payment: payment(read.payment),
});
const withLines = (change) => (read) => ({ ...account(read), lines: change(account(read).lines) });

class Account {
  points = 0;
}

const READERS = {
  "renames, folds and defaults": account,
  "makes an instance": (read) => Object.assign(new Account(), account(read)),
  "freezes its argument": (read) => account(Object.freeze(read)),
  "spreads its argument": (read) => account({ ...read }),
  "clones its argument": (read) => account(structuredClone(read)),
  "works in place": (read) => (Object.assign(read, account(read)), delete read.bonus, delete read.login, read),
  "sorts a list": withLines((lines) => lines.sort((a, b) => a.amount - b.amount)),
  "filters a list by the day": withLines((lines) => lines.filter(({ id }) => id !== day)),
};

const CHANGES = [
  same,
  (old) => (old.points++, old),
  (old) => ({ ...old, name: " Bo " }),
  (old) => ({ ...old, note: old.note ? undefined : "new" }),
  (old) => ({ ...old, began: undefined }),
  (old) => ({ ...old, lines: old.lines.slice(1).reverse() }),
  (old) => ({ ...old, lines: [{ id: 100 + day, amount: 1 }, ...old.lines] }),
  (old) => ({ ...old, payment: { kind: "cash" } }),
];

const small = fc.nat(3);
const storedLine = fc.record({ amount: small, extra: small, added: small }, { requiredKeys: ["amount"] });
const storedAccount = fc
  .tuple(
    fc.constantFrom({ name: " Al" }, { login: "al" }),
    fc.record({ bonus: small, began: fc.constantFrom(0, null, "today") }, { requiredKeys: [] }),
    fc.array(storedLine, { maxLength: 5 }),
  )
  .map(([name, rest, lines]) => ({
    ...name,
    ...rest,
    points: 100,
    x: "top",
    home: { x: "home" },
    lines: lines.map((line, id) => ({ ...line, id, x: id })),
    payment: { kind: "card", digits: 1234, x: "card" },
  }));

for (const [name, parse] of Object.entries(READERS)) {
  test(`update equals a get and a set if \`parse\` ${name}`, () => {
    const cache = new Cache("values", { parse, keepStored: false });
    const property = fc.asyncProperty(storedAccount, fc.array(fc.constantFrom(...CHANGES), { maxLength: 5 }), async (first, changes) => {
      day = 1;
      await raw.setMany(Object.entries({ updated: first, set: first }));
      for (const change of changes) {
        await cache.update("updated", change);
        await cache.set("set", change(await cache.get("set")));
        day++;
        assert.deepEqual(await cache.get("updated"), await cache.get("set"));
        const { x, login, home, lines, payment } = await raw.get("updated");
        assert.deepEqual([x, login, home.x, payment.x], ["top", undefined, "home", payment.kind === "card" ? "card" : undefined]);
        for (const { id, x } of lines) assert.equal(x, id < 100 ? id : undefined);
      }
    });
    return fc.assert(property, { seed: 1, numRuns: 40 });
  });
}

const each = (parse) => (list) => list.map(parse);
const STORED: Record<string, [unknown, CacheOptions["parse"], typeof same, unknown]> = {
  "drops a field that was read without effect": [{ n: 1, bonus: 0, x: 1 }, ({ n, bonus = 0 }) => ({ n: n + bonus }), same, { n: 1, x: 1 }],
  "drops a field that `parse` takes out of a copy": [{ old: 1, x: 1 }, (read) => ({ ...read, old: undefined }), same, { x: 1 }],
  "drops a field whose presence counts": [{ n: 1, vip: 0, x: 1 }, (read) => ({ n: read.n + Number("vip" in read) }), same, { n: 2, x: 1 }],
  "drops entries that `parse` filters": [{ a: 1, b: 0 }, (read) => Object.fromEntries(Object.entries(read).filter(([, n]) => n > 0)), same, { a: 1 }],
  "keeps fields that `parse` deletes as unknown": [
    { n: 1, x: 1 },
    (read) => (Object.keys(read).forEach((key) => key === "n" || Reflect.deleteProperty(read, key)), read),
    count,
    { n: 2, x: 1 },
  ],
  "keeps unknown fields beside a random one": [{ n: 1, x: 1 }, ({ n }) => ({ n, id: Math.random() }), onlyCount, { n: 1, x: 1 }],
  "keeps unknown fields if optional ones change": [{ is: "a", a: 1, x: 1 }, ({ is, a, b }) => ({ is, a, b }), () => ({ is: "b", b: 1 }), { is: "b", b: 1, x: 1 }],
  "passes nothing to a variant with more fields": [{ kind: "cash", x: 1 }, payment, () => ({ kind: "card", digits: 1 }), { kind: "card", digits: 1 }],
  "passes nothing to a variant without a tag": [{ a: 1, x: 1 }, ({ a, b }) => (a ? { a } : { b }), () => ({ b: 1 }), { b: 1 }],
  "knows items by a renamed text": [[{ a: "P", x: 1 }, { a: "Q", x: 2 }], each(({ a, b = a }) => ({ b })), same, [{ b: "P", x: 1 }, { b: "Q", x: 2 }]],
  "knows items by their id if an ignored text equals a default": [
    [{ id: 1, unit: "g", x: "kg" }, { id: 2, x: "t" }],
    each(({ id, unit = "kg" }) => ({ id, unit })),
    same,
    [{ id: 1, unit: "g", x: "kg" }, { id: 2, unit: "kg", x: "t" }],
  ],
  "knows filtered items if an ignored text names another item": [
    [{ name: "al", boss: "bo" }, { name: "bo" }, { name: "cy" }],
    (list) => list.slice(0, 2).map(({ name }) => ({ name })),
    same,
    [{ name: "al", boss: "bo" }, { name: "bo" }],
  ],
  "does not guess where items came from": [
    [{ old: 2, x: 2 }, { old: 1, x: 1 }],
    (list) => list.map(({ old, n = old * 10 }) => ({ n })).sort((a, b) => a.n - b.n),
    same,
    [{ n: 10 }, { n: 20 }],
  ],
  "keeps the keys of a Map that `parse` does not ask for": [
    new Map([[1, 1], [2, 2], [3, 3]]),
    (map) => new Map([[1, map.get(1) + (map.get(2) ?? 0)]]),
    same,
    new Map([[1, 3], [3, 3]]),
  ],
  "keeps the text of a number": [{ n: 1, price: "1.50" }, ({ n, price }) => ({ n, price: Number(price) }), count, { n: 2, price: "1.50" }],
  "applies only its change if `parse` refuses its own result": [{ n: 1, csv: "a,b" }, ({ n, csv }) => ({ n, all: csv.split(",") }), count, { n: 2, csv: "a,b" }],
};

for (const [name, [old, parse, change, expected]] of Object.entries(STORED)) {
  test(`update ${name}`, async () => {
    await raw.set("key", old);
    await new Cache("values", { parse, keepStored: false }).update("key", change);
    assert.deepEqual(await raw.get("key"), expected);
  });
}

const TIME = { secs_since_epoch: 1_700_000_000, nanos_since_epoch: 123_456_789 };
const CONVERSIONS: Record<string, [unknown, typeof same]> = {
  "a SystemTime of Rust": [TIME, (it) => (it instanceof Date ? it : new Date(it.secs_since_epoch * 1000 + it.nanos_since_epoch / 1e6))],
  "a Duration of Rust": [{ secs: 90, nanos: 5 }, (it) => it.secs ?? it],
  "a Duration of Rust in milliseconds": [{ secs: 90, nanos: 0 }, (it) => (typeof it === "number" ? it : it.secs * 1000)],
  "a list of bytes": [[1, 2, 3], (it) => Uint8Array.from(it)],
  "a padded number": ["007", Number],
  "a date of HTTP": ["Wed, 01 Jan 2020 00:00:00 GMT", (it) => new Date(it)],
};

for (const [name, [field, convert]] of Object.entries(CONVERSIONS)) {
  test(`update keeps the stored form of ${name} that \`parse\` converts`, async () => {
    await raw.set("key", { n: 1, field });
    await new Cache("values", { parse: ({ n, field }) => ({ n, field: convert(field) }) }).update("key", count);
    assert.deepEqual(await raw.get("key"), { n: 2, field });
  });
}
