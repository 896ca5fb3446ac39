// Rate limiters in memory.

import type * as wit from "../host";
import { MAX_TIME, checkAvailable, checkKey, refuse, store } from "./store";

export function limit(cache: string, key: string, action: wit.LimitAction, rate = store.rates.get(cache)): wit.LimitOutcome {
  const cost = action.tag === "reset" ? 0 : action.val;
  checkKey(key);
  if (rate === undefined) refuse(`the limiter ${JSON.stringify(cache)} has no rate: give it one, or call \`setRate\` in place of the platform`);
  const [count, period, capacity] = [BigInt(rate.count), rate.period, BigInt(rate.capacity)];
  if ([count, period, capacity].includes(0n)) refuse("the count, period or capacity of the rate is 0: give at least 1");
  if (capacity * period > MAX_TIME * count) refuse("the capacity takes over 100 years to refill: give a smaller one, or a higher rate");
  if (cost > capacity) refuse(`the cost ${cost} is above the capacity ${capacity}: give a smaller cost, or a larger capacity`);
  checkAvailable();
  const buckets = store.buckets.get(cache) ?? new Map<string, bigint>();
  const id = `${count} ${period} ${capacity} ${key}`;
  if (action.tag === "reset") buckets.delete(id);
  // A millisecond has `count` ticks, so a unit takes `period` ticks, and nothing is rounded.
  const now = BigInt(Math.floor(store.now)) * count;
  const fullAt = buckets.get(id) ?? now;
  const saved = capacity * period - (fullAt > now ? fullAt - now : 0n);
  const left = saved - BigInt(cost) * period;
  const allowed = left >= 0n;
  const kept = allowed && action.tag === "take" ? left : saved;
  if (kept < saved) store.buckets.set(cache, buckets.set(id, now + capacity * period - kept));
  const timeOf = (ticks: bigint) => (ticks + count - 1n) / count;
  const decision = { allowed, remaining: Number(kept / period), retryAfter: allowed ? 0n : timeOf(-left) };
  return { decision, fullAfter: timeOf(capacity * period - kept) };
}
