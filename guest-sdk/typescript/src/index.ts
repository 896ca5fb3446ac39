// Locks and caches for a guest of bellwether. README.md is the manual.

export { Cache } from "./cache";
export type { CacheOptions, ComputeOptions, EntryOptions, Herd, ResultOptions, Ttl, UpdateOptions, WriteOptions } from "./cache";
export { Float, Tagged } from "./cbor";
export * from "./errors";
export { main, withErrorText } from "./exports";
export type { Guard } from "./guard";
export { Lock, MultiLock, RwLock, Semaphore, withLock, withPermit, withReadLock, withWriteLock } from "./lock";
export type { LockOptions, NamedLockOptions, WaitOptions } from "./lock";
export type { ComputedEntry } from "./lookup";
export { RateLimiter } from "./rate-limiter";
export type { Decision, Rate } from "./rate-limiter";
export { setting } from "./settings";
export { sleep } from "./sleep";
export { DELETE, KEEP } from "./update";
export type { Change } from "./update";
export { Uuid } from "./uuid";
