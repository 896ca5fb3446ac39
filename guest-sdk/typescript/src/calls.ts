// Calls of the host: their errors, handles and durations.

import { CorruptError, DeniedError, InvalidError, LimitError, NotHeldError, StageError, UnavailableError } from "./errors";
import type { Failure } from "./host";

/** The longest duration. The host takes it for a wait without an end. */
export const ENDLESS = 2n ** 64n - 1n;

const ERRORS = {
  invalid: InvalidError,
  denied: DeniedError,
  limit: LimitError,
  unavailable: UnavailableError,
  stage: StageError,
  corrupt: CorruptError,
};

/** Performs a call of the host, and throws its failure as an error of this package. */
export function call<T>(perform: () => T): T {
  try {
    return perform();
  } catch (thrown) {
    const failure = (thrown as { payload?: Failure } | undefined)?.payload;
    if (failure === undefined) throw thrown;
    throw failure.tag === "not-held" ? new NotHeldError() : new ERRORS[failure.tag](`${failure.tag}: ${failure.val}`);
  }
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

/** A duration for the host. The bindings would turn a negative one into a very long one. */
export function milliseconds(duration: number, what: string): bigint {
  if (typeof duration !== "number" || !(duration >= 0)) throw invalid(`\`${what}\` is ${String(duration)}: give milliseconds, at least 0`);
  return duration >= 2 ** 64 ? ENDLESS : BigInt(Math.ceil(duration));
}

export function optionalMilliseconds(duration: number | undefined, what: string): bigint | undefined {
  return duration === undefined ? undefined : milliseconds(duration, what);
}
