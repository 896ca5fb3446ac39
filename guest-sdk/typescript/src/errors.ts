// Errors of locks and caches. The texts of the host name the problem and the remedy.

/** Why a call on a lock or a cache failed. */
export abstract class BellwetherError extends Error {
  /** Whether the call is worth repeating after a pause. */
  readonly transient: boolean = false;
  /** Whether the store may have carried out the request all the same. */
  readonly mayHaveHappened: boolean = false;
}

/** The call can never work as it was made: a malformed name, option, key or value. */
export class InvalidError extends BellwetherError {
  override readonly name = "InvalidError";
}

/** The call is outside what the platform granted this guest. */
export class DeniedError extends BellwetherError {
  override readonly name = "DeniedError";
}

/** A quota or a size was exceeded. */
export class LimitError extends BellwetherError {
  override readonly name = "LimitError";
}

/** The store did not answer in time, or refused. */
export class UnavailableError extends BellwetherError {
  override readonly name = "UnavailableError";
  override readonly transient: boolean = true;
  override readonly mayHaveHappened: boolean = true;
}

/** The guard no longer holds its lock. */
export class NotHeldError extends BellwetherError {
  override readonly name = "NotHeldError";

  constructor() {
    super("the guard no longer holds its lock");
  }
}

/** A stage of the cache failed. The text says which one, on which entry, and why. */
export class StageError extends BellwetherError {
  override readonly name = "StageError";
}

/** The stored bytes are damaged, not from bellwether, from a later version, or written through other stages. */
export class CorruptError extends BellwetherError {
  override readonly name = "CorruptError";
}

/** A value has no form in CBOR or would come back changed, or an update would lose stored data. Nothing was written. */
export class EncodeError extends BellwetherError {
  override readonly name = "EncodeError";
}

/** An entry holds a value that JavaScript cannot represent, or that the cache's `parse` refused. */
export class DecodeError extends BellwetherError {
  override readonly name = "DecodeError";
}

/** Other callers failed to compute the value while this one waited, or so recently that it is too soon to try again. */
export class ComputationFailedError extends BellwetherError {
  override readonly name = "ComputationFailedError";

  constructor(why: string) {
    super(`computing the value failed recently: ${why}`);
  }
}

/** Somebody else still held the lock, or was still computing the value, when the wait ended. */
export class BusyError extends BellwetherError {
  override readonly name = "BusyError";
}
