// What the promises of one instance share.
//
// A call of the host blocks all of them. If one has a lock or a vacancy, a long wait of another could keep it from ever giving that back.
// So a wait is then cut into slices, and the others run in between.

import { track } from "./background";
import type { Vacancy } from "./host";

/** How long one slice of a wait blocks the instance, in milliseconds. */
export const SLICE = 10;

/** Something that promises can wait for. */
export class Signal {
  readonly #waiters = new Set<() => void>();

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  /** Returns at the next `notify`, or after `timeout`. Leaves no timer behind, which would outlive the call of the component. */
  wait(timeout = Infinity): Promise<void> {
    const woken = new Promise<void>((resolve) => {
      const wake = () => {
        if (timer !== undefined) clearTimeout(timer);
        this.#waiters.delete(wake);
        resolve();
      };
      // A longer delay overflows, and the timer would fire at once.
      const timer = timeout === Infinity ? undefined : setTimeout(wake, Math.min(Math.ceil(timeout), 2 ** 31 - 1));
      this.#waiters.add(wake);
    });
    // A wait with an end is work, however long its timer is.
    return timeout === Infinity ? woken : track(woken);
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
  }
}

/** The computation of one entry by a promise of this instance. */
export interface Flight {
  /** Later computations have higher numbers. */
  readonly number: number;
  /** Whether the entry was changed during the computation. */
  isOutdated?: boolean;
  readonly ended: Signal;
  /** Whether its caller has waited for a computation that failed. */
  readonly isRetry: boolean;
  vacancy: Vacancy | undefined;
  /** The value for the promises that waited. Without it, they ask the host again. */
  shared?: Uint8Array;
  failure?: string;
}

/** A lock that a promise of this instance holds. */
export interface Holding {
  /** The type and name of each of its locks. */
  readonly ids: readonly string[];
}

export const instance = {
  /** The latest computation of each entry. */
  flights: new Map<string, Flight>(),
  /** The computations that have a vacancy. */
  claims: new Set<Flight>(),
  holdings: new Set<Holding>(),
  released: new Signal(),
  /** The promises that wait for each lock, in the order of their arrival. Only the first asks the host. */
  queues: new Map<string, Signal[]>(),
};

/** Whether a wait has to be cut into slices. */
export function holdsAnything(): boolean {
  return instance.holdings.size > 0 || instance.claims.size > 0;
}

/** Lets the other promises run, also those that wait for a timer or for the network. */
export function pause(time: number): Promise<void> {
  return track(new Promise((resolve) => setTimeout(resolve, time)));
}
