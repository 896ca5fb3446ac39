// Rate limiters, shared by all processes that use the same name and rate.

import { host } from "#host";

import { cacheHandle } from "./cache-handles";
import { call, checkText, invalid, milliseconds } from "./calls";
import type * as wit from "./host";
import { addLimiterStep } from "./warm-up/steps";

/** A key gains `count` units in each `period` of milliseconds, evenly. */
export interface Rate {
  count: number;
  period: number;
  /** How many units a key can save. The default is `count`. */
  capacity?: number;
}

export interface Decision {
  allowed: boolean;
  /** The whole units that the key has after the call. */
  remaining: number;
  /** The milliseconds until the key has the units for this cost, rounded up. 0 if the call is allowed. */
  retryAfter: number;
  /** The milliseconds after the call until the key has its full capacity, rounded up. */
  fullAfter: number;
}

const DEFAULT = { tag: "default" } as const;
const OPTIONS = { expire: DEFAULT, herd: DEFAULT, identity: DEFAULT, serializer: DEFAULT, compressor: DEFAULT };

/** A token bucket for each key. It is opened by its first call, so it can be created while a module is loaded. */
export class RateLimiter {
  readonly name: string;
  readonly #rate: wit.Rate | undefined;

  /** `name` is that of a cache, whose grants apply. Without `rate`, the limiter has the one that the platform gives that cache. */
  constructor(name: string, rate?: Rate) {
    this.name = name;
    this.#rate = rate === undefined ? undefined : convertRate(rate);
  }

  /** Takes `cost` units, if the key has them. A key begins with its full capacity. A refusal takes nothing. */
  async take(key: string, cost = 1): Promise<Decision> {
    return this.#limit(key, { tag: "take", val: units(cost, "cost") });
  }

  /** Decides as `take` would, and takes nothing. `remaining` and `fullAfter` describe the key as it is. */
  async peek(key: string, cost = 1): Promise<Decision> {
    return this.#limit(key, { tag: "peek", val: units(cost, "cost") });
  }

  /** Gives a key its full capacity. */
  async reset(key: string): Promise<void> {
    this.#limit(key, { tag: "reset" });
  }

  #limit(key: string, action: wit.LimitAction): Decision {
    const [name, options] = [checkText(this.name, "name of a rate limiter"), { rate: this.#rate }];
    checkText(key, "key");
    const open = () => host.Cache.open(name, OPTIONS);
    const { decision, fullAfter } = call(() => cacheHandle(`limiter ${name}`, open).limit(key, action, options));
    return { allowed: decision.allowed, remaining: decision.remaining, retryAfter: Number(decision.retryAfter), fullAfter: Number(fullAfter) };
  }
}

addLimiterStep(RateLimiter);

export function convertRate({ count, period, capacity = count }: Rate): wit.Rate {
  return { count: units(count, "count"), period: milliseconds(period, "period"), capacity: units(capacity, "capacity") };
}

/** The bindings would turn another number into a wrong one, such as a cost of 0. That includes the upper half of a `u32`. */
function units(given: number, what: string): number {
  if (Number.isInteger(given) && given >= 0 && given < 2 ** 31) return given;
  throw invalid(`\`${what}\` is ${String(given)}: give a whole number below 2^31 that is not negative`);
}
