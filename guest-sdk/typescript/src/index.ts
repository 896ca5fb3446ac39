// Locks and caches for a guest of bellwether. README.md is the manual.

export { Cache } from "./cache";
export type { CacheOptions, ComputeOptions, EntryOptions, Herd, Ttl, WriteOptions } from "./cache";
export { Float, Tagged } from "./cbor";
export * from "./errors";
export { main, withErrorText } from "./exports";
export type { Guard } from "./guard";
export { Lock, MultiLock, RwLock, Semaphore, withLock, withPermit, withReadLock, withWriteLock } from "./lock";
export type { LockOptions, NamedLockOptions, WaitOptions } from "./lock";
export type { ComputedEntry } from "./lookup";
export { setting } from "./settings";
