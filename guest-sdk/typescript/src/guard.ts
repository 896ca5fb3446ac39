// Held locks.

import { call, callOnce, milliseconds } from "./calls";
import { NotHeldError } from "./errors";
import type * as wit from "./host";
import { type Holding, instance } from "./instance";

/** A held lock. Nothing but `release`, `handOver`, `run` and the end of the instance gives it back. */
export class Guard {
  /** Larger than that of every earlier holder. Send it with each write to what the lock protects, and have smaller ones refused. */
  readonly fence: bigint;
  #handle: wit.Guard | undefined;
  readonly #holding: Holding;

  constructor(handle: wit.Guard, ids: readonly string[]) {
    this.fence = handle.fence();
    this.#handle = handle;
    this.#holding = { ids };
    instance.holdings.add(this.#holding);
  }

  /** Runs `work`, and releases the lock. Throws `NotHeldError` if the lock was lost meanwhile, unless `work` throws. */
  async run<T>(work: (guard: Guard) => T | PromiseLike<T>): Promise<T> {
    let result: T;
    try {
      result = await work(this);
    } catch (thrown) {
      // The error of the work says more than that of the release.
      await this.release().catch(() => undefined);
      throw thrown;
    }
    if (this.#handle !== undefined) await this.release();
    return result;
  }

  /** Extends the remaining time. Does nothing without a lease. */
  async extend(by: number): Promise<void> {
    call(() => this.#open().extend(milliseconds(by, "by")));
  }

  /** Resets the remaining time to a full lease. */
  async renew(): Promise<void> {
    call(() => this.#open().renew());
  }

  /** The remaining time by the store's clock; `undefined` without a lease. */
  async remaining(): Promise<number | undefined> {
    const remaining = call(() => this.#open().remaining());
    return remaining === undefined ? undefined : Number(remaining);
  }

  /** Asks the store whether this guard still holds the lock. */
  async held(): Promise<boolean> {
    try {
      await this.remaining();
      return true;
    } catch (error) {
      if (error instanceof NotHeldError) return false;
      throw error;
    }
  }

  /** Releases the lock. Throws `NotHeldError` if it was lost before. */
  async release(): Promise<void> {
    this.#end((handle) => handle.release());
  }

  /** Gives up the guard of a `Lock` without releasing it. Another guest takes the lock over by passing the token to `adopt`. */
  async handOver(): Promise<string> {
    return this.#end((handle) => handle.handOver());
  }

  /** For `update`. It is static because the package exports only the type of an instance. */
  static handleOf(guard: Guard): wit.Guard {
    return guard.#open();
  }

  #open(): wit.Guard {
    if (this.#handle === undefined) throw new NotHeldError();
    return this.#handle;
  }

  #end<T>(last: (handle: wit.Guard) => T): T {
    try {
      return callOnce(() => this.#open(), last);
    } finally {
      this.#handle = undefined;
      instance.holdings.delete(this.#holding);
      instance.released.notify();
    }
  }
}
