// Waits for a lock without blocking the promises that could release it.

import { host } from "#host";

import { call, milliseconds, waitFor } from "./calls";
import { BusyError, LimitError, UnavailableError } from "./errors";
import { Guard } from "./guard";
import type * as wit from "./host";
import { type Holding, SLICE, Signal, holdsAnything, instance, pause } from "./instance";
import { shortened } from "./text";

/** How often a waiter asks for a lock that this instance holds. Its lease can end, and others can release a permit. */
const POLL = 25;

/** After how many milliseconds of a wait for a lock that this instance holds, the waiter may be its holder. */
const SUSPICIOUS = 500;

let hasWarned = false;

/** One way to acquire a lock. */
export interface Target {
  /** The type and name of each lock. */
  ids: readonly string[];
  fair: boolean;
  open: () => wit.Lock;
}

export async function acquire(target: Target, wait: number): Promise<Guard> {
  const guard = await tryAcquire(target, wait);
  if (guard !== undefined) return guard;
  throw new BusyError(`somebody else still holds the ${target.ids.join(", ")} after ${wait} ms: try again, or wait longer`);
}

export async function tryAcquire(target: Target, wait: number): Promise<Guard | undefined> {
  const deadline = host.now() + Number(milliseconds(wait, "wait"));
  const id = target.ids.join();
  const warnOfOwnLock = watchOwnLock(target);
  const queue = instance.queues.get(id) ?? [];
  const turn = new Signal();
  instance.queues.set(id, queue);
  queue.push(turn);
  let handle: wit.Lock | undefined;
  try {
    while (queue[0] !== turn) {
      if (host.now() >= deadline) return undefined;
      await turn.wait(wait === Infinity ? Infinity : deadline - host.now());
    }
    const opened = (handle = call(target.open));
    let hasFailed = false;
    // A slice loses its place in the queue of a fair lock. Slices therefore grow, until one is long enough to reach the front.
    for (let slice = SLICE; ; slice = target.fair ? 2 * slice : SLICE) {
      const began = host.now();
      const remaining = wait === Infinity ? Infinity : deadline - began;
      const isHeldHere = holdingOf(target) !== undefined;
      // The host refuses a long wait for a lock that this instance holds.
      const ownSlice = hasFailed ? SLICE : 0;
      const blocking = Math.min(isHeldHere ? ownSlice : holdsAnything() ? slice : Infinity, remaining);
      let failure: Error | undefined;
      try {
        const guard = call(() => opened.acquire(waitFor(blocking)));
        if (guard !== undefined) return new Guard(guard, target.ids);
      } catch (error) {
        // While the store is away or full, the host keeps trying until the wait is over, and so do the slices. An error that comes before
        // the end of its slice, such as a rejected password, would not pass.
        const mayPass = (error instanceof UnavailableError || error instanceof LimitError) && host.now() - began >= blocking - 1;
        if (!mayPass) throw error;
        failure = error;
        hasFailed = true;
      }
      const rest = deadline - host.now();
      if (rest <= 0 && failure !== undefined) throw failure;
      if (rest <= 0) return undefined;
      warnOfOwnLock?.();
      await (isHeldHere ? instance.released.wait(Math.min(POLL, rest)) : pause(Math.min(SLICE / 4, rest)));
    }
  } finally {
    handle?.[Symbol.dispose]();
    queue.splice(queue.indexOf(turn), 1);
    queue[0]?.notify();
    if (queue.length === 0 && instance.queues.get(id) === queue) instance.queues.delete(id);
  }
}

function holdingOf(target: Target): Holding | undefined {
  return [...instance.holdings].find(({ ids }) => ids.some((held) => blocks(held, target)));
}

/** Locks of different types exclude each other if they have the same name, which is the quoted part of an id. */
function blocks(held: string, target: Target): boolean {
  const name = held.slice(held.indexOf('"'));
  return target.ids.some((id) => id.slice(id.indexOf('"')) === name);
}

/** The host sees only timers during such a wait, so it cannot name the lock. It is no error, because the holder can be another promise. */
function watchOwnLock(target: Target): (() => void) | undefined {
  const holding = hasWarned ? undefined : holdingOf(target);
  if (holding === undefined) return undefined;
  const began = host.now();
  return () => {
    if (hasWarned || host.now() - began < SUSPICIOUS || !instance.holdings.has(holding)) return;
    hasWarned = true;
    const held = holding.ids.filter((id) => blocks(id, target)).join(", ");
    const share = held.startsWith("semaphore") ? "of which it holds a permit" : "which it holds";
    const problem = `the guest is waiting for the ${held}, ${share} itself, unless it has lost it`;
    const remedy = "If this code waits for its own guard, release that first. A wait for another promise or guest is no mistake.";
    console.warn(shortened(`${problem}. ${remedy}\n${new BusyError().stack?.trimEnd()}`));
  };
}
