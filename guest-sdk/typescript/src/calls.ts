// Calls of the host: their errors, handles and durations.

import { noteProgress } from "./background";
import { BellwetherError, CorruptError, DeniedError, InvalidError, LimitError, NotHeldError, StageError, UnavailableError } from "./errors";
import type { Failure, Result, Wait } from "./host";
import { isWellFormed } from "./text";

/** The longest duration. */
const ENDLESS = 2n ** 64n - 1n;

const ERRORS = {
  invalid: InvalidError,
  denied: DeniedError,
  limit: LimitError,
  unavailable: UnavailableError,
  "not-held": NotHeldError,
  stage: StageError,
  corrupt: CorruptError,
};

/** Performs a call of the host, and throws its failure as an error of this package. */
export function call<T>(perform: () => T): T {
  return unwrap(attempt(perform));
}

/** Performs a call of the host, and returns its failure. */
export function attempt<T>(perform: () => T): Result<T> {
  noteProgress();
  try {
    return { tag: "ok", val: perform() };
  } catch (thrown) {
    const payload = (thrown as { payload?: Failure } | undefined)?.payload;
    if (payload === undefined) throw thrown;
    return { tag: "err", val: payload };
  }
}

/** The result, or `undefined` after an error of a cache that must not cost the caller its value. */
export function orUndefined<R>(perform: () => R): R | undefined {
  try {
    return call(perform);
  } catch (error) {
    if (error instanceof BellwetherError) return undefined;
    throw error;
  }
}

/** The value of a result. Throws its failure as an error of this package. */
export function unwrap<T>(result: Result<T>): T {
  if (result.tag === "ok") return result.val;
  const { kind, message, transient, mayHaveHappened } = result.val;
  throw Object.assign(new ERRORS[kind](`${kind}: ${message}`), { transient, mayHaveHappened });
}

/** Throws as the bindings do. It is for the code that stands in for them. */
export function fail(payload: Failure): never {
  throw Object.assign(new Error(payload.message), { payload });
}

/** The failure of a request that has had no effect. */
export function failure(kind: Failure["kind"], message: string): Failure {
  return { kind, message, transient: kind === "unavailable", mayHaveHappened: false };
}

/** Opens a handle for one call. The garbage collector does not drop handles, and an instance that keeps many is not used again. */
export function callOnce<H extends Disposable, T>(open: () => H, perform: (handle: H) => T): T {
  const handle = call(open);
  try {
    return call(() => perform(handle));
  } finally {
    handle[Symbol.dispose]();
  }
}

/** An `InvalidError` in the form of those of the host. */
export function invalid(text: string): InvalidError {
  return new InvalidError(`invalid: ${text}`);
}

/** A key or a name for the host. Other values and halves of surrogate pairs have no bytes of their own, so two could be the same key. */
export function checkText(text: string, what: string): string {
  if (typeof text !== "string") throw invalid(`the ${what} has the type ${typeof text}: give a string`);
  if (!isWellFormed(text)) throw invalid(`the ${what} ${JSON.stringify(text)} has half of a surrogate pair: cut texts between characters`);
  return text;
}

export function checkTexts(texts: Iterable<string> | undefined, what: string): string[] {
  if (typeof texts === "string") throw invalid(`the ${what} ${JSON.stringify(texts)} is given in place of a list: give an array`);
  if (texts === undefined) return [];
  // Every call passes here, and the engine interprets `Array.from`.
  const all: string[] = Array.isArray(texts) ? (texts as string[]).slice() : Array.from(texts ?? []);
  for (let at = 0; at < all.length; at++) checkText(all[at] as string, what);
  return all;
}

/** A duration for the host. The bindings would turn a negative one into a very long one. */
export function milliseconds(duration: number, what: string): bigint {
  if (typeof duration !== "number" || !(duration >= 0)) throw invalid(`\`${what}\` is ${String(duration)}: give milliseconds, at least 0`);
  return duration >= 2 ** 64 ? ENDLESS : BigInt(Math.ceil(duration));
}

export function optionalMilliseconds(duration: number | undefined, what: string): bigint | undefined {
  return duration === undefined ? undefined : milliseconds(duration, what);
}

export function waitFor(time: number): Wait {
  if (time <= 0) return { tag: "none" };
  return time === Infinity ? { tag: "forever" } : { tag: "up-to", val: milliseconds(time, "wait") };
}
