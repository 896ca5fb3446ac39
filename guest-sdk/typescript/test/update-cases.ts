// The cases of updates and rate limiters, which run both in memory and in a component.

import * as sdk from "../src/index";
import { Cache, DELETE, InvalidError, KEEP, Lock, RateLimiter, withLock } from "../src/index";
import { equal, rejects } from "./assert";
import { type Case, warningsOf } from "./cases";

const [MINUTE, HOUR] = [60_000, 3_600_000];
const minutesLeft = async (cache: Cache, key: string) => Math.ceil(((await cache.ttl(key)) ?? NaN) / MINUTE);
const ascii = (text: string) => Uint8Array.from(text, (letter) => letter.charCodeAt(0));

function refuse(): never {
  // The bindings mark their own errors with this property.
  throw Object.assign(new RangeError("refused"), { payload: {} });
}

function eachCall(name: string): Promise<unknown>[] {
  const [cache, limiter] = [new Cache(name), new RateLimiter(name, { count: 1, period: 1 })];
  return [cache.update("key", refuse), cache.increment("key"), cache.touch("key"), cache.setIfAbsent("key", 1), limiter.take("key")];
}

export const UPDATE_CASES: Record<string, Case> = {
  async "update leaves out a property that is not enumerable"(name) {
    const cache = new Cache(name);
    const warnings = await warningsOf(async () => void (await cache.update("key", () => Object.defineProperty({ a: 1 }, "_request_id", { value: "7" }))));
    equal([await cache.get("key"), warnings], [{ a: 1 }, []]);
  },

  async "update sets, keeps and deletes, and tells null from a missing entry"(name) {
    const [cache, seen] = [new Cache(name), [] as unknown[]];
    for (const result of [KEEP, DELETE, null, KEEP, 0, DELETE, KEEP]) equal(await cache.update("key", (old) => (seen.push(old), result)), result);
    equal(seen, [undefined, undefined, undefined, null, null, 0, undefined]);
    await cache.update("key", () => new Set([1]), { content: 1 });
    equal([await cache.get("key"), await cache.get("key", { content: 1 })], [undefined, new Set([1])]);
  },

  async "update takes the expiry from its result"(name) {
    const cache = new Cache<number>(name);
    const options = { expire: (minutes: number) => (minutes === 0 ? undefined : minutes * MINUTE) };
    const left = async (result: number | typeof KEEP) => (await cache.update("key", () => result, options), minutesLeft(cache, "key"));
    equal([await left(5), await left(9), await left(0), await left(KEEP)], [5, 9, 9, 9]);
    await rejects(left(-1), InvalidError, /`expire`/);
    equal(await cache.get("key"), 0);
  },

  async "update stores what its `parse` reads back, and keeps what that strips"(name) {
    const parse = (read: unknown) => {
      const { cents } = read as { cents: unknown };
      return typeof cents === "bigint" && cents >= 0n ? { cents } : refuse();
    };
    const [newer, older] = [new Cache(name), new Cache(name, { parse })];
    await newer.getOrCompute("key", () => ({ cents: 100n, cart: new Map([["tea", ascii("a")]]) }));
    equal(await older.update("key", (old) => ({ cents: (old?.cents ?? 0n) - 30n })), { cents: 70n });
    await rejects(older.update("key", () => ({ cents: -1n })), sdk.EncodeError, /cannot be read back/);
    equal(await newer.get("key"), { cents: 70n, cart: new Map([["tea", ascii("a")]]) });
  },

  async "update stores defaults, folds a former field once, and keeps an ignored one"(name) {
    let day = 1;
    const migrate = (read: unknown) => {
      const { points, bonus = 0, began = day } = read as { points: number; bonus?: number; began?: number };
      return { points: points + bonus, began };
    };
    for (const parse of [migrate, (read: unknown) => migrate(structuredClone(read))]) {
      await new Cache(name).set("key", { points: 100, bonus: 10, admin: true });
      for (day = 1; day < 4; day++) await new Cache(name, { parse, keepStored: false }).update("key", (old) => old ?? KEEP);
      equal(await new Cache(name).get("key"), { points: 110, admin: true, began: 1 });
    }
  },

  async "update with `replace` keeps only the expiry and the tags"(name) {
    const [cache, users] = [new Cache(name), new Cache(name, { parse: (read) => ({ id: (read as { id: number }).id }) })];
    await cache.set("key", { id: 1, admin: true }, { expire: 2 * MINUTE, tags: ["users"] });
    await users.update("key", (old) => ({ id: (old?.id ?? 0) + 1 }), { replace: true });
    equal([await cache.get("key"), await minutesLeft(cache, "key")], [{ id: 2 }, 2]);
    await cache.invalidateTag("users");
    equal(await cache.exists("key"), false);
  },

  async "update keeps a Map that `set` refuses, and `plain` makes an object of it"(name) {
    const [cache, cart] = [new Cache(name), new Map([["tea", 1n]])];
    await rejects(cache.set("key", { cart }), sdk.EncodeError, /`value.cart` is a Map.*plain: true/);
    await cache.update("key", () => cart);
    equal(await cache.get("key"), cart);
    await new Cache(name, { plain: true }).update("key", () => cart);
    equal(await cache.get("key"), { tea: 1 });
  },

  async "update that cannot keep the data behind a fallback fails, and gives up its turn"(name) {
    const parse = (read: unknown) => (read as string[]).filter((plan) => plan === "pro");
    await new Cache(name).set("key", ["team"]);
    await rejects(new Cache(name, { parse }).update("key", () => ["pro"]), sdk.EncodeError, /keepStored: false/);
    await new Cache(name, { parse }).update("key", (old) => old ?? KEEP);
    equal(await new Cache(name).get("key"), ["team"]);
  },

  async "update computes again after a write in between"(name) {
    const [cache, seen] = [new Cache<number>(name), [] as number[]];
    const writes = [() => cache.set("key", 5), () => cache.delete("key"), () => cache.set("key", 7)];
    const result = await cache.update("key", (old = 0) => (seen.push(old), writes.shift()?.(), old + 1));
    equal([seen, result, await cache.get("key")], [[0, 5, 0, 7], 8, 8]);
  },

  async "update that fails changes nothing, and gives up its turn at once"(name) {
    const [cache, start] = [new Cache(name), Date.now()];
    await cache.set("key", 1);
    await rejects(cache.update("key", refuse), RangeError);
    await rejects(cache.update("key", () => undefined), InvalidError, /returned nothing/);
    await rejects(cache.update("key", async () => refuse()), InvalidError, /promise/);
    await rejects(cache.update("key", () => [KEEP]), sdk.EncodeError);
    await rejects(cache.update("key", () => 2, { expire: 0 }), InvalidError);
    await rejects(cache.update("key", () => 2, { guard: new Lock(name) as never }), InvalidError, /no guard/);
    await rejects(new Cache<number>(name, { parse: refuse }).update("key", () => 2), sdk.DecodeError);
    equal([await cache.increment("key"), Date.now() - start < 2000], [2, true]);
  },

  async "updates of many promises under a guard do not wait for each other"(name) {
    const [cache, start] = [new Cache<number>(name), Date.now()];
    const sums = await withLock(name, (guard) => Promise.all([1, 2, 3].map((by) => cache.update("key", (old = 0) => old + by, { guard }))));
    equal([sums, Date.now() - start < 2000], [[1, 3, 6], true]);
  },

  async "update under a lost lock writes nothing"(name, pass) {
    const [cache, guard] = [new Cache(name), await new Lock(name, { lease: 50, retry: 10, renew: false }).acquire()];
    await pass(80);
    await rejects(cache.update("key", () => 1, { guard }), sdk.NotHeldError);
    await rejects(guard.release(), sdk.NotHeldError);
    await rejects(withLock(name, (guard) => cache.update("key", () => (guard.release(), 1), { guard })), sdk.NotHeldError);
    equal(await cache.exists("key"), false);
  },

  async "expiry and tags stay unless the caller changes them"(name) {
    const cache = new Cache(name, { expire: HOUR });
    const steps: [() => Promise<unknown>, unknown, number][] = [
      [() => cache.touch("key"), false, NaN],
      [() => cache.increment("key", 1, { expire: 2 * MINUTE, tags: ["old"] }), 1, 2],
      [() => cache.increment("key", -3, { expire: 9 * MINUTE }), -2, 2],
      [() => cache.increment("key", 1, { expire: 9 * MINUTE }), -1, 2],
      [() => cache.update("key", () => 5, { expire: 3 * MINUTE, tags: ["new"] }), 5, 3],
      [() => cache.update("key", () => 6), 6, 3],
      [() => cache.touch("key", { expire: 4 * MINUTE }), true, 4],
      [() => cache.touch("key"), true, 60],
      [() => cache.invalidateTag("old").then(() => cache.setIfAbsent("key", 7, { expire: MINUTE })), false, 60],
      [() => cache.get("key"), 6, 60],
      [() => cache.invalidateTag("new").then(() => cache.setIfAbsent("key", null, { expire: MINUTE })), true, 1],
      [() => cache.setIfAbsent("key", 8), false, 1],
      [() => cache.delete("key").then(() => cache.increment("key", -1, { expire: 5 * MINUTE })), -1, 5],
    ];
    for (const [at, [step, ...expected]] of steps.entries()) equal([at, await step(), await minutesLeft(cache, "key")], [at, ...expected]);
  },

  async "update sees a stale value but no failure, and voids a running fill"(name, pass) {
    const cache = new Cache(name, { herd: { herdTimeout: MINUTE, extendTimeout: MINUTE }, expire: HOUR });
    await cache.set("stale", 1, { expire: 10 });
    await pass(30);
    await rejects(cache.getOrCompute("failed", refuse, { failures: MINUTE }), RangeError);
    await cache.getOrCompute("filled", () => cache.increment("filled").then(() => 9));
    equal([await cache.update("stale", (old) => Number(old) + 1), await cache.increment("failed"), await cache.get("filled")], [2, 1, 1]);
  },

  async "computed value expires unless the cache says never, and touch removes no expiry"(name) {
    const cache = new Cache(name);
    await cache.getOrCompute("a", () => 1);
    await new Cache(name, { expire: null }).getOrCompute("b", () => 1);
    equal([await cache.touch("a"), await cache.touch("none"), await minutesLeft(cache, "a"), await cache.ttl("b")], [true, false, 24 * 60, Infinity]);
  },

  async "changed value loses the default expiry, and keeps a chosen one"(name) {
    const cache = new Cache(name);
    for (const key of ["counter", "record", "touched"]) await cache.getOrCompute(key, () => 1);
    await cache.touch("touched", { expire: MINUTE });
    equal([await cache.increment("counter"), await cache.update("record", (old) => Number(old) + 1), await cache.increment("touched")], [2, 2, 2]);
    equal([await cache.ttl("counter"), await cache.ttl("record"), await minutesLeft(cache, "touched")], [Infinity, Infinity, 1]);
  },

  async "counter and marker have no stale period"(name, pass) {
    const cache = new Cache(name, { herd: { herdTimeout: MINUTE, extendTimeout: MINUTE } });
    await cache.set("begun", 5, { expire: 10 });
    await cache.increment("counter", 1, { expire: MINUTE });
    await cache.touch("counter", { expire: 10 });
    await cache.setIfAbsent("marker", "first", { expire: 10 });
    await pass(30);
    equal([await cache.exists("counter"), await cache.exists("marker"), await cache.increment("begun")], [false, false, 1]);
  },

  async "lookup replaces a computed number but no counter"(name) {
    const [cache, texts] = [new Cache(name), new Cache<string>(name, { parse: (value) => (typeof value === "string" ? value : refuse()) })];
    await cache.increment("counter", 300);
    await cache.getOrCompute("computed", () => 300);
    for (const key of ["counter", "computed"]) equal(await texts.getOrCompute(key, () => "text"), "text");
    equal([await cache.get("counter"), await cache.get("computed")], [300, "text"]);
  },

  async "counter is never rounded, and does not overflow"(name) {
    for (const serializer of [undefined, "json", null]) {
      for (const [sign, last] of [[1, 2n ** 63n - 1n], [-1, -(2n ** 63n)]] as const) {
        const [cache, key] = [new Cache(name, { serializer }), `${serializer}${sign}`];
        const [safe, odd] = [sign * Number.MAX_SAFE_INTEGER, BigInt(sign) * (2n ** 53n + 1n)];
        equal(await cache.increment(key, safe), safe);
        await rejects(cache.increment(key, sign), InvalidError, /^\D*bigint/);
        if (serializer !== null) await rejects(cache.update(key, (old) => Number(old) + 2 * sign), sdk.EncodeError, /^(?!.*\d{4}).*rounded/);
        equal([await cache.increment(key, BigInt(2 * sign)), await cache.get(key)], [odd, serializer === null ? ascii(String(odd)) : odd]);
        await rejects(cache.increment(key, sign), InvalidError, /bigint/);
        equal(await cache.increment(key, last - odd), last);
        await rejects(cache.increment(key, BigInt(sign)), InvalidError);
        equal(await cache.increment(key, 0n), last);
      }
    }
  },

  async "counter refuses what is no integer"(name) {
    const cache = new Cache(name);
    for (const by of [0.5, NaN, 2 ** 53, 2n ** 63n, "1", null, { expire: 1 }]) await rejects(cache.increment("key", by as number), InvalidError);
    equal(await cache.exists("key"), false);
    for (const value of ["1", null, 1.5, new sdk.Float(1), 2n ** 63n, ascii("1")]) {
      await cache.set("key", value);
      for (const by of [1, -1]) await rejects(cache.increment("key", by), InvalidError);
    }
  },

  async "limiter admits its capacity, and a refusal takes nothing"(name) {
    const limiter = new RateLimiter(name, { count: 1, period: HOUR, capacity: 3 });
    for (const [cost, ...expected] of [[0, true, 3, 0], [2, true, 1, 0], [3, false, 1, 120], [1, true, 0, 0], [1, false, 0, 60]] as const) {
      const { allowed, remaining, retryAfter } = await limiter.take("key", cost);
      equal([allowed, remaining, Math.ceil(retryAfter / MINUTE)], expected);
    }
    equal((await limiter.take("other")).remaining, 2);
    equal((await new RateLimiter(name, { count: 2 ** 31 - 1, period: HOUR }).take("key")).remaining, 2 ** 31 - 2);
    await new Cache(name).clear();
    equal(await limiter.take("key"), { allowed: true, remaining: 2, retryAfter: 0, fullAfter: HOUR });
  },

  async "limiter refuses bad rates, keys and costs"(name) {
    const take = async (rate?: sdk.Rate, key = "key", cost = 0) => new RateLimiter(name, rate).take(key, cost);
    const rate = { count: 2, period: HOUR, capacity: 2 };
    for (const bad of [{ count: 0 }, { period: 0 }, { capacity: 0 }, { count: 1.5 }, { period: Infinity }, { capacity: 2_000_000 }]) {
      await rejects(take({ ...rate, ...bad }), InvalidError);
    }
    for (const cost of [3, -1, 0.5, NaN, 2 ** 31, 2 ** 32]) await rejects(take(rate, "key", cost), InvalidError);
    await rejects(take({ ...rate, count: 2 ** 31 }), InvalidError, /2\^31/);
    await rejects(take(rate, ""), InvalidError);
    await rejects(take(), InvalidError);
  },

  async "limiter peeks without taking, and resets one key"(name) {
    const limiter = new RateLimiter(name, { count: 1, period: HOUR, capacity: 3 });
    const outline = ({ allowed, remaining, retryAfter, fullAfter }: sdk.Decision) =>
      [allowed, remaining, Math.ceil(retryAfter / MINUTE), Math.ceil(fullAfter / MINUTE)];
    equal(outline(await limiter.peek("key")), [true, 3, 0, 0]);
    equal(outline(await limiter.take("key", 2)), [true, 1, 0, 120]);
    equal(outline(await limiter.peek("key")), [true, 1, 0, 120]);
    equal(outline(await limiter.peek("key", 2)), [false, 1, 60, 120]);
    await limiter.take("other", 3);
    await limiter.reset("key");
    equal(outline(await limiter.peek("key", 3)), [true, 3, 0, 0]);
    equal(outline(await limiter.take("other", 0)), [true, 0, 0, 180]);
    for (const cost of [4, -1, 0.5]) await rejects(limiter.peek("key", cost), InvalidError);
    await rejects(limiter.reset(""), InvalidError);
  },

  async "update of a stale value discards its refresh"(name, pass) {
    const cache = new Cache<number>(name, { herd: { herdTimeout: MINUTE, extendTimeout: MINUTE }, expire: HOUR });
    await cache.getOrCompute("key", () => 1, { expire: 10 });
    await pass(30);
    await cache.getOrCompute("key", async () => {
      equal([await cache.increment("key"), await cache.update("key", (old = 0) => old + 1)], [2, 3]);
      return 9;
    });
    equal(await cache.increment("key"), 4);
  },
};

export const UPDATE_OUTAGE_CASES: Record<string, Case> = {
  async "outage fails updates and limiters"(name) {
    await Promise.all(eachCall(name).map((call) => rejects(call, sdk.UnavailableError)));
  },
};
