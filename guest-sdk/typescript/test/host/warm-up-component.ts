// A plugin that reports what the warm-up has left. Its caches and its lock have the name that the warm-up uses.

import { hooks } from "./warm-up-hooks";

import { Cache as Bindings } from "bellwether:sync/cache@1.4.0";

import { host } from "../../src/component-host";
import { Cache, RateLimiter, sleep, withErrorText, withLock } from "../../src/index";
import { instance } from "../../src/instance";
import { progress } from "../../src/warm-up/steps";

const NAME = "bellwether-warm-up";
const callsOfHooks = hooks.calls;
const cache = new Cache<number>(NAME);
const limiter = new RateLimiter(NAME, { count: 5, period: 3_600_000 });
const early = await new Cache("early").get("key").then(String, String);

const REPORTS: Record<string, () => unknown> = {
  build: () => ({ ...progress, callsOfHooks }),
  early: () => early,
  random: () => [Math.random(), crypto.randomUUID()],
  leftovers: () => ({
    hasHook: Symbol.for("bellwether.withStandIn") in globalThis,
    // The bindings have a realm of their own, which only their `Function` reaches.
    register: Bindings.constructor("return FinalizationRegistry.prototype.register.name")(),
    held: instance.flights.size + instance.claims.size + instance.holdings.size + instance.queues.size,
  }),
  async clock() {
    const began = host.now();
    await sleep(20);
    return host.now() > began;
  },
  async store() {
    const missing = (await cache.get(NAME)) === undefined;
    const computed = await cache.getOrCompute(NAME, () => 7);
    const updated = await withLock(NAME, (guard) => cache.update(NAME, (value = 0) => value + 1, { guard }));
    const isExclusive = await withLock(NAME, () => withLock(NAME, () => false, { wait: 0 }).catch(() => true));
    return { missing, computed, updated, sum: await cache.increment(NAME), isExclusive, units: (await limiter.take("key")).remaining };
  },
};

export const greet = withErrorText(async (name: string) => JSON.stringify(await REPORTS[name]?.()));
