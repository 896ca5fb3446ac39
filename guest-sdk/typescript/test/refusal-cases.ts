// The calls that a host refuses, from the list that all SDKs share. They run both in memory and in a component.

import rows from "../../../tests/languages/refusals.json";
import { Cache, DeniedError, InvalidError, MultiLock, RateLimiter, Semaphore, StageError, withLock } from "../src/index";
import { equal, rejects } from "./assert";
import type { Case } from "./cases";

type Row = Record<string, never>;

const many = (count: number) => Array.from({ length: count }, (_, at) => `n${at}`);
const stage = (name: string | undefined) => (name === "none" ? null : name);
const nothing = () => undefined;

async function perform(row: Row): Promise<unknown> {
  const { name = "a", key = "k", version, expire, content, lease } = row;
  const cache = new Cache(name, { version, serializer: stage(row.serializer), identity: stage(row.identity) });
  const options = { expire, content, tags: typeof row.tags === "number" ? many(row.tags) : row.tags };
  const calls: Record<string, () => Promise<unknown>> = {
    lock: () => withLock(name, nothing, { lease }),
    extend: () => withLock(name, (guard) => guard.extend(row.by)),
    "multi-lock": async () => (await new MultiLock(many(row.names)).acquire()).release(),
    semaphore: async () => (await new Semaphore(name, row.permits).acquire()).release(),
    set: () => cache.set(key, "value_bytes" in row ? new Uint8Array(row.value_bytes) : 1, options),
    get: () => cache.get(key),
    compute: () => cache.getOrCompute(key, () => 1, options),
    increment: () => cache.increment(key),
    take: () => new RateLimiter(name, { count: 1, period: 1000 }).take(key),
    "invalidate-tag": () => cache.invalidateTag(row.tag),
    "get-many": () => cache.getMany(many(row.keys)),
    "delete-pattern": () => cache.deletePattern(row.pattern),
  };
  return calls[row.call]();
}

function caseOf(text: string): Case {
  return async () => {
    const row = JSON.parse(text, (_, part) => (part?.times === undefined ? part : part.repeat.repeat(part.times)));
    await new Cache("a").clear();
    equal(await perform(row).then(() => "ok", (error) => error.message.split(":")[0]), row.result);
  };
}

export const REFUSAL_CASES: Record<string, Case> = {
  ...Object.fromEntries(rows.map((row) => JSON.stringify(row)).map((text) => [`refusal ${text}`, caseOf(text)])),

  async "refusal of one entry stores none of its batch"(name) {
    const cache = new Cache(name, { serializer: "json" });
    await rejects(cache.setMany([["good", 1], ["", 1]]), InvalidError);
    await rejects(cache.setMany([["good", 1], ["bad", -(2n ** 63n) - 1n]]), StageError, /integer under/);
    equal(await cache.exists("good"), false);
  },

  async "refusal of a large content leaves the computed value"(name) {
    const load = (value: number) => new Cache(name).getOrCompute("key", () => value, { content: new Uint8Array(2 ** 20) });
    equal([await load(1), await load(2)], [1, 2]);
  },

  async "refusal of herd timeouts, leases and patterns"(name) {
    const herd = (herdTimeout: number, extendTimeout: number) => new Cache(name, { expire: 1000, herd: { herdTimeout, extendTimeout } });
    for (const cache of [herd(0, 1), herd(1, 0), herd(3_162_240_000_000, 1)]) await rejects(cache.set("key", 1), InvalidError);
    await rejects(withLock(name, nothing, { lease: 10, retry: 1 }), InvalidError);
    await rejects(withLock(name, (guard) => guard.extend(60_000), { lease: 30 * 86_400_000 }), DeniedError);
    const cache = new Cache(name);
    await rejects(cache.deletePattern(""), InvalidError);
    await cache.setMany(Object.entries({ b: 1, "-": 1 }));
    equal([await cache.deletePattern("[]"), await cache.deletePattern("[c-a]"), await cache.deletePattern("[a-]")], [0, 1, 1]);
  },
};
