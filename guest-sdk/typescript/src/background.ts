// Work that goes on after a response, or after the function of a program has returned.
//
// The engine stops as soon as the promise of an export is settled. So the export has to know of that work, and to wait for it.

import { reportOf } from "./text";

/**
 * How many milliseconds of timers, one after the other, a call waits for at its end. A timer for work looks like a time limit that nobody
 * has cleared, as in `Promise.race`, and each wait keeps the instance from the next request.
 */
const GRACE = 250;

/**
 * For how many steps of all promises nothing has to happen until the work counts as done. A timer would show that for certain, but it
 * makes a short request slower by a third.
 */
const QUIET_STEPS = 64;

/** Promises, and the ids of timers. */
const awaited = new Set<unknown>();
const intervals = new Set<unknown>();
/** The ids of timers beyond the grace. */
const longTimers = new Set<unknown>();
/** The waits for the next part of a reply, whose readers may have given up. */
const reads = new Set<unknown>();

let onIdle: (() => void) | undefined;
let [quietSteps, hasEnded, hasWarned, awaitsAll] = [0, false, false, false];
/** How much of the grace is used; `undefined` before its start. It counts delays, so the load of the machine does not decide what is dropped. */
let spent: number | undefined;

/** Begins a call that ends with `finishWork`. */
export function beginWork(): void {
  [hasEnded, spent, awaitsAll] = [false, undefined, false];
}

/** The same promise. `finishWork` waits for it. */
export function track<T>(work: Promise<T>): Promise<T> {
  const end = () => forget(work);
  remember(work, awaited);
  work.then(end, end);
  return work;
}

/** The same promise. `finishWork` waits for it only after `awaitAllWork`. */
export function noteRead(read: Promise<void>): Promise<void> {
  (awaitsAll ? awaited : reads).add(read);
  void read.then(() => forget(read));
  return read;
}

/** For a response whose client has left. Its producer notices that only after its present timer or read, and has to reach its `finally`. */
export function awaitAllWork(): void {
  awaitsAll = true;
  for (const among of [longTimers, reads]) {
    for (const work of among) awaited.add(work);
    among.clear();
  }
}

/** Tells `finishWork` that some promise is still at work. */
export function noteProgress(): void {
  quietSteps = 0;
}

/** Returns when no work is left. */
export async function finishWork(): Promise<void> {
  spent = 0;
  for (noteProgress(); quietSteps < QUIET_STEPS || awaited.size > 0; quietSteps++) {
    await (awaited.size > 0 ? new Promise<void>((resolve) => (onIdle = resolve)) : undefined);
  }
  hasEnded = true;
  if (intervals.size + longTimers.size > 0 && !hasWarned) {
    hasWarned = true;
    console.warn(`the call ends before an interval, or timers of over ${GRACE} ms: clear them, or await their work, as with \`waitUntil\``);
  }
  intervals.clear();
  longTimers.clear();
}

/** Replaces the engine's timers with ones for which `finishWork` waits. */
export function trackTimers(): void {
  type Start = (callback: (...args: unknown[]) => void, delay?: number, ...args: unknown[]) => number;
  const timers = globalThis as unknown as { setTimeout: Start; setInterval: Start } & Record<"clearTimeout" | "clearInterval", typeof forget>;
  const { setTimeout: once, setInterval: repeat, clearTimeout: clear } = timers;
  const tracked = (start: Start): Start => {
    return (callback, delay = 0, ...args) => {
      const due = (spent ?? 0) + (delay > 1 ? Math.ceil(delay) : 1);
      const id = start(() => {
        if (spent !== undefined && awaited.has(id)) spent = Math.max(spent, due);
        if (start === once) forget(id);
        try {
          callback(...args);
        } catch (thrown) {
          console.error(`a timer failed: ${reportOf(thrown)}`);
          // The guest traps, as a process of Node.js ends: some promise may never be settled now.
          throw thrown;
        }
      }, delay);
      remember(id, start === repeat ? intervals : due > GRACE && !awaitsAll ? longTimers : awaited);
      return id;
    };
  };
  timers.setTimeout = tracked(once);
  timers.setInterval = tracked(repeat);
  timers.clearTimeout = timers.clearInterval = (id) => {
    forget(id);
    clear(id);
  };
}

function remember(work: unknown, among: Set<unknown>): void {
  if (hasEnded) console.warn("a timer or a request starts after the end of the call, and is dropped: await its work, as with `waitUntil`");
  among.add(work);
}

function forget(work: unknown): void {
  noteProgress();
  intervals.delete(work);
  longTimers.delete(work);
  reads.delete(work);
  if (awaited.delete(work) && awaited.size === 0) onIdle?.();
}
