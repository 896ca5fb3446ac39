// For the tests of guests. Under Node.js, locks and caches are in memory, and these functions control them.

import { instance } from "./instance";
import { store } from "./memory/store";
import { type Rate, convertRate } from "./rate-limiter";
import { resetImports } from "./testing/imports";
import { resetRequests } from "./testing/requests";

export { answerImports } from "./testing/imports";
export { answerRequests } from "./testing/requests";

/** Empties all locks, caches, rate limiters, settings and answers, and ends an outage. Call it before each test. */
export function reset(): void {
  store.reset();
  resetImports();
  resetRequests();
  for (const held of [instance.flights, instance.claims, instance.holdings, instance.queues]) held.clear();
}

/** Moves the clock of expiries, leases and rates forward. Only `sleep` moves it otherwise, so a slow test has the same result. */
export function advance(milliseconds: number): void {
  store.now += milliseconds;
}

/** Begins or ends an outage of the store. */
export function setOutage(isDown: boolean): void {
  store.isDown = isDown;
}

/** Gives `setting` a value, which has priority over the environment of the process. */
export function setSetting(name: string, value: string): void {
  store.settings.set(name, value);
}

/** Gives a rate to the limiters of this name that have none, as a platform would. */
export function setRate(name: string, rate: Rate): void {
  store.rates.set(name, convertRate(rate));
}

/** Takes the locks of this name from their holders, as the end of a lease would. */
export function breakLock(name: string): void {
  for (const holder of store.holders) if (holder.names.includes(name)) store.holders.delete(holder);
}
