// Changes of an entry that lose no update of another caller.
//
// Nothing here awaits. A revision has the process's turn on its key, and another promise that waited for that turn would block the instance.

import { call, invalid } from "./calls";
import type { DateTexts } from "./cbor";
import { BellwetherError, EncodeError } from "./errors";
import { Guard } from "./guard";
import type * as wit from "./host";
import type { Values } from "./values";

/** The function of `update` returns this to leave the entry as it is. */
export const KEEP: unique symbol = Symbol("KEEP");

/** The function of `update` returns this to delete the entry. */
export const DELETE: unique symbol = Symbol("DELETE");

/** What the function of `update` can return. */
export type Change<T> = T | typeof KEEP | typeof DELETE;

/** The entry that a call changes. */
export interface Target {
  revise(): [Uint8Array | undefined, wit.Revision];
  readonly options: wit.FillOptions;
}

/** One attempt to change an entry. */
export interface Step {
  change: wit.Change;
  /** In place of those of the target. */
  options?: wit.FillOptions;
}

export function update<T, R>(target: Target, values: Values<T>, compute: (value: T | undefined) => R, guard: Guard | undefined): R {
  if (typeof compute !== "function") throw invalid("`update` got no function: give one that returns the new value");
  if (guard !== undefined && !(guard instanceof Guard)) throw invalid("`guard` is no guard: give that of `withLock`, or await `acquire`");
  const { result, encoded, stored } = commit(target, (stored) => {
    const dates: DateTexts = new Map();
    const result = compute(stored && values.read(stored, dates));
    checkResult(result, stored);
    const encoded = result === KEEP || result === DELETE ? undefined : values.writeGiven(result, stored, dates);
    if (guard !== undefined) checkHeld(guard);
    return { result, encoded, stored, change: encoded ? { tag: "set", val: encoded.cbor } : { tag: result === KEEP ? "keep" : "delete" } };
  });
  if (encoded !== undefined) values.warnOf(encoded, stored);
  return result;
}

/** Commits a change, and decides again after each conflict. Returns the last decision. The host has the pauses and the deadline. */
export function commit<D extends Step>(target: Target, decide: (stored: Uint8Array | undefined) => D): D & { sum?: bigint } {
  const [first, revision] = target.revise();
  try {
    for (let stored = first; ; ) {
      const decision = decide(stored);
      const outcome = call(() => revision.commit(decision.change, decision.options ?? target.options));
      if (outcome.tag !== "conflict") return outcome.tag === "sum" ? { ...decision, sum: outcome.val } : decision;
      stored = outcome.val;
    }
  } finally {
    revision[Symbol.dispose]();
  }
}

function checkResult(result: unknown, stored: Uint8Array | undefined): void {
  if (result === undefined) throw invalid("the function of `update` returned nothing: return the new value, `KEEP` or `DELETE`");
  if (typeof result === "object" && result !== null && "then" in result && typeof result.then === "function") {
    // Nobody awaits it, and its rejection would hide this error under Node.js.
    if (result instanceof Promise) result.catch(() => undefined);
    throw invalid("the function of `update` returned a promise: await other work before the call, and give a function that is not async");
  }
  // Integers are the major types 0 and 1 of CBOR.
  const wasInteger = stored?.[0] !== undefined && stored[0] >> 5 <= 1;
  if (wasInteger && Number.isInteger(result) && !Number.isSafeInteger(result)) {
    throw new EncodeError(`an integer would become the number ${Number(result)}, which may be rounded: return a bigint, or a \`Float\``);
  }
}

function checkHeld(guard: Guard): void {
  try {
    Guard.remainingNow(guard);
  } catch (error) {
    // The caller takes the flag to be about its write, which was not sent.
    if (error instanceof BellwetherError) Object.assign(error, { mayHaveHappened: false });
    throw error;
  }
}
