// Handles of WASI that end together, and waits for them in the engine's event loop.

import type { Source } from "./wasi";

// These are the engine's own, because `trackTimers` runs later.
const { setTimeout: startTimer, clearTimeout: clearTimer } = globalThis as unknown as {
  setTimeout: (callback: () => void) => number;
  clearTimeout: (id: number) => void;
};

export class Handles {
  isClosed = false;
  readonly #handles: Disposable[] = [];
  #wait: { timer: number; end: () => void } | undefined;

  /** Keeps a handle until `close`. A child has to come after its parent. */
  add<H extends Disposable>(handle: H): H {
    this.#handles.push(handle);
    return handle;
  }

  /** Gives up the latest handle. */
  take(): Disposable | undefined {
    return this.#handles.pop();
  }

  /** Returns when the source is ready, or at `close`. There can be one wait at a time. */
  wait(source: Source): Promise<void> {
    return new Promise((end) => {
      const timer = whenReady(source, () => {
        this.#wait = undefined;
        end();
      });
      this.#wait = { timer, end };
    });
  }

  close(): void {
    this.isClosed = true;
    if (this.#wait !== undefined) clearTimer(this.#wait.timer);
    this.#wait?.end();
    this.#wait = undefined;
    while (this.#handles.length > 0) this.take()?.[Symbol.dispose]();
  }
}

/**
 * Starts a timer that fires when the source is ready.
 *
 * The event loop takes no pollables from JavaScript, and a `poll` of our own would block its timers and streams. But a timer knows its
 * pollable only by the number of the handle, and the canonical ABI gives a new handle the number that was freed last. So we replace the
 * timer's pollable with that of the source. The engine drops it after the callback, or when the timer is cleared.
 */
function whenReady(source: Source, callback: () => void): number {
  const probe = source.subscribe();
  const [key] = Object.getOwnPropertySymbols(probe) as [symbol];
  const number: unknown = Reflect.get(probe, key);
  probe[Symbol.dispose]();
  const timer = startTimer(callback);
  Reflect.set(probe, key, number);
  probe[Symbol.dispose]();
  // The bindings note each handle for the garbage collector until its first use.
  source.subscribe().ready();
  return timer;
}
