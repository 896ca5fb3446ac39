// The state of locks and caches in memory, and the checks that both share.

import { fail, failure } from "../calls";
import type { Expiry, Rate, Target } from "../host";

const MAX_NAME = 512;
const MAX_KEY = 16 * 1024;

/** 100 years in milliseconds, as the host counts them. */
export const MAX_TIME = 100n * 366n * 86_400_000n;

export interface Entry {
  readonly cache: string;
  readonly key: string;
  /** `isComputed`: a lookup can bring the value back. `hasDefaultExpiry`: nobody has chosen its expiry, so an update removes that. */
  value?: { cbor: Uint8Array; tags: string[]; expires: number; staleUntil: number; isComputed: boolean; hasDefaultExpiry: boolean };
  /** Lets a revision notice a value that has come and gone. */
  writes?: number;
  failure?: { why: string; until: number; tags: string[] };
  /** The caller that is computing it. `invalidated` has the tags that were invalidated since it began. */
  claim?: { until: number; tags: string[]; invalidated: Set<string>; isVoided?: boolean };
}

export interface Holder {
  readonly type: Target["tag"];
  readonly names: string[];
  /** The end of the lease, as far as nobody renews it. */
  expires: number;
  isRenewed: boolean;
  token?: string;
}

export const store = {
  now: 0,
  isDown: false,
  lastFence: 0n,
  entries: new Map<string, Entry>(),
  holders: new Set<Holder>(),
  /** For each cache, the ticks at which the keys of its limiters are full again. */
  buckets: new Map<string, Map<string, bigint>>(),
  rates: new Map<string, Rate>(),
  settings: new Map<string, string>(),

  reset(): void {
    this.isDown = false;
    this.entries.clear();
    this.holders.clear();
    this.buckets.clear();
    this.rates.clear();
    this.settings.clear();
  },
};

export function refuse(why: string): never {
  fail(failure("invalid", why));
}

const IS_DOWN = "the store is down: end the outage with `setOutage(false)`";

export function checkAvailable(): void {
  if (store.isDown) fail(failure("unavailable", IS_DOWN));
}

/** A host repeats a deletion that an outage has failed. So the deletion takes effect, although its call fails. */
export function deleting<T>(perform: () => T): T {
  if (!store.isDown) return perform();
  store.isDown = false;
  try {
    perform();
  } finally {
    store.isDown = true;
  }
  fail({ ...failure("unavailable", IS_DOWN), mayHaveHappened: true });
}

export function checkLimit(what: string, count: number, most: number): void {
  if (count > most) fail(failure("limit", `there are ${count} ${what}: give at most ${most}`));
}

export function checkSize(what: string, text: string, most: number): void {
  if (text === "") refuse(`the ${what} is empty: give at least one character`);
  checkLimit(`bytes in the ${what}`, new TextEncoder().encode(text).length, most);
}

export function checkKey(key: string): void {
  checkSize("key", key, MAX_KEY);
}

export function checkName(what: string, name: string): void {
  checkSize(what, name, MAX_NAME);
  if (/\p{Cc}/u.test(name)) refuse(`the ${what} ${JSON.stringify(name)} has a control character`);
}

export function checkTime(what: string, time: bigint | undefined): void {
  if (time === 0n) refuse(`the ${what} is 0: give at least 1 ms`);
  if (time !== undefined && time > MAX_TIME) refuse(`the ${what} is over 100 years: give a shorter one`);
}

/** The time of an expiry, if its case has one. */
export function timeOf(expiry: Expiry): bigint | undefined {
  return expiry.tag === "after" ? expiry.val : undefined;
}
