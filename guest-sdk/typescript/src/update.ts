// Changes of an entry that lose no update of another caller.
//
// Nothing here awaits. A revision has the process's turn on its key, and another promise that waited for that turn would block the instance.

import { call, invalid, optionalMilliseconds } from "./calls";
import { encodeValue } from "./cbor";
import { isInteger } from "./cbor-items";
import { conflictOf } from "./comparison";
import { EncodeError, StageError } from "./errors";
import { Guard } from "./guard";
import type * as wit from "./host";
import { StoredValue } from "./stored-value";
import type { Sent, Values } from "./values";

/** The function of `update` returns this to leave the entry as it is. */
export const KEEP: unique symbol = Symbol("KEEP");

/** The function of `update` returns this to delete the entry. */
export const DELETE: unique symbol = Symbol("DELETE");

/** What the function of `update` can return. */
export type Change<T> = T | typeof KEEP | typeof DELETE;

/** The entry that a call changes. */
export interface Target {
  revise(): [Uint8Array | undefined, wit.Revision];
  apply(operation: wit.Operation): wit.Applied;
  readonly options: wit.FillOptions;
}

/** One attempt to change an entry. */
export interface Step {
  change: wit.Change;
  /** In place of those of the target. */
  options?: wit.FillOptions;
}

interface Rules<T> {
  guard?: Guard;
  replace?: boolean;
  /** The expiry of a new value, in place of that of the target. */
  expireOf?: (value: T) => number | undefined;
}

export function update<T, R>(target: Target, values: Values<T>, compute: (value: T | undefined) => R, rules: Rules<T> = {}): R {
  const { guard, replace = false, expireOf } = rules;
  if (typeof compute !== "function") throw invalid("`update` got no function: give one that returns the new value");
  if (guard !== undefined && !(guard instanceof Guard)) throw invalid("`guard` is no guard: give that of `withLock`, or await `acquire`");
  /** The value that the host is given, while it has not asked for another. */
  let sent: Sent<T> | undefined;
  const decide = (stored: Uint8Array | undefined, revision: wit.Revision): Step & { result: R } => {
    sent = undefined;
    const old = new StoredValue(values, stored, replace);
    const result = compute(old.value);
    checkResult(result, stored);
    const written = result === KEEP || result === DELETE ? undefined : old.replace(result);
    const options = written && expireOf && { ...target.options, expire: optionalMilliseconds(expireOf(written.value), "expire") };
    if (guard !== undefined) revision.requireHeld(Guard.handleOf(guard));
    if (written === undefined) return { result, change: { tag: result === KEEP ? "keep" : "delete" } };
    sent = written;
    // If `parse` changes data, the caller gets what readers get, as from a computation.
    const returned = !written.isAsGiven && conflictOf(result, written.value) ? (written.value as unknown as R) : result;
    return { result: returned, options, change: { tag: "set", val: written.cbor } };
  };
  try {
    return commit(target, decide).result;
  } catch (error) {
    // The host does not know what a serializer of the platform's own can store.
    if (!(error instanceof StageError) || error.mayHaveHappened || !sent?.isExact || needsTags(sent.value)) throw error;
    values = values.withoutExactForm();
    return commit(target, decide).result;
  }
}

/** Commits a change, and decides again after each conflict. Returns the last decision. The host has the pauses and the deadline. */
export function commit<D extends Step>(target: Target, decide: (stored: Uint8Array | undefined, revision: wit.Revision) => D): D {
  const [first, revision] = target.revise();
  try {
    for (let stored = first; ; ) {
      const decision = decide(stored, revision);
      const outcome = call(() => revision.commit(decision.change, decision.options ?? target.options));
      if (outcome.tag !== "conflict") return decision;
      stored = outcome.val;
    }
  } finally {
    revision[Symbol.dispose]();
  }
}

/** Whether even its plain form has tags, which a serializer without the exact form might change without a word. */
function needsTags(value: unknown): boolean {
  return encodeValue(value, "plain").ownTag !== undefined;
}

function checkResult(result: unknown, stored: Uint8Array | undefined): void {
  if (result === undefined) throw invalid("the function of `update` returned nothing: return the new value, `KEEP` or `DELETE`");
  if (typeof result === "object" && result !== null && "then" in result && typeof result.then === "function") {
    // Nobody awaits it, and its rejection would hide this error under Node.js.
    if (result instanceof Promise) result.catch(() => undefined);
    throw invalid("the function of `update` returned a promise: await other work before the call, and give a function that is not async");
  }
  if (isInteger(stored) && Number.isInteger(result) && !Number.isSafeInteger(result)) {
    throw new EncodeError("an integer would become a number beyond 2^53, which may be rounded: return a bigint, or a `Float`");
  }
}
