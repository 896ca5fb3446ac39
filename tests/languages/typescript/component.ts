// Writes plain values of `wit/values.json`, or reads those that an SDK has written. It takes the place of `src/component.ts` in what
// `bellwether new guest` creates. The arguments are `write`, `read LANGUAGE` or `count`.

import { Cache, Uuid, main, withLock } from "bellwether-guest";
import { getArguments } from "wasi:cli/environment@0.2.10";

export const VALUES: Record<string, unknown> = {
  null: null,
  boolean: true,
  zero: 0,
  negative: -1000,
  "largest-safe-integer": Number.MAX_SAFE_INTEGER,
  "unsafe-integer": 2n ** 53n + 1n,
  "largest-i64": 2n ** 63n - 1n,
  "smallest-i64": -(2n ** 63n),
  "largest-u64": 2n ** 64n - 1n,
  half: 0.5,
  tenth: 0.1,
  "empty-text": "",
  text: "Grüß 🐑",
  "empty-bytes": new Uint8Array(),
  bytes: Uint8Array.of(0, 255),
  "empty-list": [],
  list: [1, "a", null, Uint8Array.of(1)],
  "empty-map": {},
  // Not in the canonical order, which content must not depend on.
  record: { note: null, id: 7 },
  "integer-keys": new Map([[1, "a"]]),
};

// Each language has another form for these.
const [DATE, UUID] = ["2026-01-02T03:04:00.000Z", "00000000-0000-0000-0000-000000000007"];

const cache = new Cache("values");

async function write(): Promise<void> {
  await cache.set("typescript:typed", [new Date(DATE), new Uuid(UUID), new Set([1, 2])]);
  for (const [name, value] of Object.entries(VALUES)) {
    await cache.set(`typescript:${name}`, value);
    await cache.set("typescript", name, { content: value });
  }
}

async function read(language: string): Promise<void> {
  const [date, id, set] = (await cache.get(`${language}:typed`)) as [Date | string, Uuid | Uint8Array, Iterable<number>];
  const typed = [new Date(date).toISOString(), String(id instanceof Uuid ? id : new Uuid(id)), [...set]];
  expect(`the typed values of ${language}`, typed, [DATE, UUID, [1, 2]]);
  for (const [name, value] of Object.entries(VALUES)) {
    expect(`the value \`${name}\` of ${language}`, await cache.get(`${language}:${name}`), value);
    expect(`the entry of ${language} with the content \`${name}\``, await cache.get(language, { content: value }), name);
  }
  console.log(`${Object.keys(VALUES).length} values read`);
}

async function count(): Promise<void> {
  const counters = new Cache<number>("values");
  for (let round = 0; round < 50; round++) {
    await counters.increment("sum");
    await withLock("turns", async (guard) => {
      await counters.update("sum", (sum) => (sum ?? 0) + 1, { guard });
      await counters.set("turns", ((await counters.get("turns")) ?? 0) + 1);
    });
  }
}

function expect(what: string, found: unknown, expected: unknown): void {
  if (describe(found) !== describe(expected)) throw new Error(`${what} is ${describe(found)}, not ${describe(expected)}`);
}

// A text that shows the types, and does not depend on the order of keys.
function describe(value: unknown): string {
  const pairs = (entries: [unknown, unknown][]) => entries.map((pair) => pair.map(describe).join(": ")).sort();
  if (value instanceof Uint8Array) return `bytes(${value.join()})`;
  if (value instanceof Map) return `Map(${pairs([...value])})`;
  if (Array.isArray(value)) return `[${value.map(describe)}]`;
  if (typeof value === "object" && value !== null) return `{${pairs(Object.entries(value))}}`;
  return typeof value === "bigint" ? `${value}n` : String(JSON.stringify(value));
}

export const run = main(() => {
  const [, command, language] = getArguments();
  if (command === "count") return count();
  if (command === "write") return write();
  if (command === "read" && language !== undefined) return read(language);
  throw new Error("give the arguments `write`, `read LANGUAGE` or `count`");
});
