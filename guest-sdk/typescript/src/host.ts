// What the SDK needs of a host: `bellwether:sync` in the form that jco gives it. "#host" is the real one, or that in memory.

type Bytes = Uint8Array;
type Content = Bytes | undefined;
type Expire = bigint | undefined;

export interface Host {
  Cache: {
    open(name: string, options: CacheOptions | undefined): Cache;
    openVersion(name: string, version: string, options: CacheOptions | undefined): Cache;
  };
  Vacancy: {
    fillMany(fills: [Vacancy, Bytes][], expire: Expire): ({ tag: "ok"; val: boolean } | { tag: "err" })[];
    computationFailed(vacancy: Vacancy, why: string): Bytes | undefined;
  };
  Lock: {
    open(name: string, options: LockOptions): Lock;
    openAs(lockClass: string, name: string, note: string | undefined, options: LockOptions): Lock;
  };
  ReadWriteLock: { open(name: string, options: LockOptions): ReadWriteLock };
  Semaphore: { open(name: string, permits: number, options: LockOptions): Semaphore };
  MultiLock: { open(names: string[], options: LockOptions): MultiLock };
  /** The time in milliseconds, for deadlines. */
  now(): number;
  /** The entries within whose computations the caller is. */
  computing: {
    getStore(): readonly object[] | undefined;
    run<T>(flights: readonly object[], compute: () => T): T;
  };
}

export type Stage = { tag: "default" } | { tag: "none" } | { tag: "named"; val: string };

export interface CacheOptions {
  herd?: { herdTimeout: bigint; extendTimeout: bigint };
  expire?: bigint;
  identity: Stage;
  serializer: Stage;
  compressor: Stage;
}

export type TimeToLive = { tag: "absent" } | { tag: "persistent" } | { tag: "remaining"; val: bigint };

export type Outcome = { tag: "hit"; val: Bytes } | { tag: "vacant"; val: Vacancy } | { tag: "busy" } | { tag: "failed"; val: string };

export interface Cache extends Disposable {
  get(key: string, content: Content): Bytes | undefined;
  getMany(keys: string[], content: Content): (Bytes | undefined)[];
  set(key: string, value: Bytes, content: Content, expire: Expire): void;
  setTagged(key: string, value: Bytes, content: Content, expire: Expire, tags: string[]): void;
  setMany(entries: [string, Bytes][], content: Content, expire: Expire): void;
  setManyTagged(entries: [string, Bytes][], content: Content, expire: Expire, tags: string[]): void;
  exists(key: string, content: Content): boolean;
  ttl(key: string, content: Content): TimeToLive;
  delete(key: string, content: Content): boolean;
  deleteMany(keys: string[], content: Content): bigint;
  deletePattern(pattern: string): bigint;
  clear(): bigint;
  invalidateTag(tag: string): boolean;
  lookupTagged(key: string, content: Content, wait: bigint, tags: string[]): Outcome;
  lookupMany(keys: string[], content: Content, wait: bigint, tags: string[], unreadable: Uint32Array): Outcome[];
}

export interface Vacancy extends Disposable {
  fillTagged(value: Bytes, expire: Expire, tags: string[]): boolean;
  fail(why: string, expire: bigint): boolean;
}

export interface LockOptions {
  kind: "simple" | "quorum";
  lease?: bigint;
  renew: boolean;
  fair: boolean;
  retry: bigint;
}

export type Wait = { tag: "none" } | { tag: "up-to"; val: bigint } | { tag: "forever" };

export interface Guard extends Disposable {
  fence(): bigint;
  extend(by: bigint): void;
  renew(): void;
  remaining(): bigint | undefined;
  held(): boolean;
  release(): void;
  /** The guard of several locks does not have it. */
  handOver?(): string;
}

export interface MultiLock extends Disposable {
  acquire(wait: Wait): Guard | undefined;
}

export interface Lock extends MultiLock {
  isLocked(): boolean;
  adopt(token: string): Guard;
}

export interface ReadWriteLock extends Disposable {
  read(wait: Wait): Guard | undefined;
  write(wait: Wait): Guard | undefined;
  isLocked(): boolean;
}

export interface Semaphore extends MultiLock {
  available(): number;
}

/** The `payload` of what a failed call throws. */
export type Failure = { tag: "not-held" } | { tag: "invalid" | "denied" | "limit" | "unavailable" | "stage" | "corrupt"; val: string };
