// The calls with which the SDK warms itself. `run.ts` says why.
//
// A module adds its step when it is loaded, and passes in its own class. So a bundle has no step for a module that its project does not use.

import type { Cache } from "../cache";
import type { withLock } from "../lock";
import type { RateLimiter } from "../rate-limiter";

/** Only the build of a component runs them. */
export const steps: (() => Promise<unknown>)[] = [];

/** For tests, because a step fails without a word. */
export const progress = { completedSteps: 0 };

const NAME = "bellwether-warm-up";

export function addCacheStep(type: typeof Cache): void {
  steps.push(async () => {
    const cache = new type(NAME);
    // They have to be plain data, because a cache can refuse other values.
    const values = [41, { name: NAME, price: 2.5, sizes: [1, 1000], isSold: true, note: null }];
    for (const value of values) {
      // The answers are a hit and a miss in turn.
      await cache.getOrCompute(NAME, () => value);
      await cache.getOrCompute(NAME, () => value);
      await cache.get(NAME);
      await cache.set(NAME, value, { expire: 1000 });
    }
    for (const value of values) await cache.update(NAME, () => value);
    await cache.increment(NAME);
  });
}

export function addLockStep(run: typeof withLock, clock: { now: () => number }): void {
  steps.push(async () => {
    const { now } = clock;
    // The engine's clock traps during a build.
    clock.now = () => 0;
    try {
      await run(NAME, () => undefined);
    } finally {
      clock.now = now;
    }
  });
}

export function addLimiterStep(type: typeof RateLimiter): void {
  steps.push(() => new type(NAME, { count: 1, period: 1000 }).take(NAME));
}
