// What the SDK uses of a host: a part of `bellwether:sync@1.4.0`, in the form that jco gives it. "#host" is the real one, or that in memory.

type Bytes = Uint8Array;

export interface Host {
  Cache: { open(name: string, options: CacheOptions): Cache };
  Vacancy: { fill(values: [Vacancy, Bytes][], options: FillOptions): Result<Filling>[] };
  Lock: { open(target: Target, options: LockOptions): Lock };
  /** The time in milliseconds, for deadlines. */
  now(): number;
  sleep(time: number): Promise<void>;
  /** False for a build without `cacheEngine`, in whose bindings a negative `s64` traps (ComponentizeJS#343). */
  passesNegatives(): boolean;
  setting(name: string): string | undefined;
  /** The remedy for a setting without a value. */
  howToSet(name: string): string;
  /** The entries within whose computations the caller is. */
  computing: {
    getStore(): readonly object[] | undefined;
    run<T>(flights: readonly object[], compute: () => T): T;
  };
}

export type Wait = { tag: "none" } | { tag: "up-to"; val: bigint } | { tag: "forever" };

export type Expiry = { tag: "default" } | { tag: "never" } | { tag: "after"; val: bigint };

/** The `payload` of what a failed call throws. */
export interface Failure {
  kind: "invalid" | "denied" | "limit" | "unavailable" | "not-held" | "stage" | "corrupt";
  message: string;
  transient: boolean;
  mayHaveHappened: boolean;
}

export type Result<T> = { tag: "ok"; val: T } | { tag: "err"; val: Failure };

export type Stage = { tag: "default" } | { tag: "none" } | { tag: "named"; val: string };

export type Herd = { tag: "default" } | { tag: "off" } | { tag: "on"; val: { herdTimeout: bigint; extendTimeout: bigint } };

export interface CacheOptions {
  version?: string;
  expire: Expiry;
  herd: Herd;
  identity: Stage;
  serializer: Stage;
  compressor: Stage;
}

export interface EntryOptions {
  content?: Bytes;
}

export interface LookupOptions extends EntryOptions {
  wait: Wait;
  tags: string[];
  unreadable: Uint32Array;
}

export interface FillOptions {
  expire?: bigint;
  tags: string[];
}

export type TimeToLive = { tag: "absent" } | { tag: "persistent" } | { tag: "remaining"; val: bigint };

export type Reading = { tag: "hit"; val: Bytes } | { tag: "miss" } | { tag: "deferred" };

export type Outcome = { tag: "hit"; val: Bytes } | { tag: "vacant"; val: Vacancy } | { tag: "busy" } | { tag: "failed"; val: string };

export type Filling = "stored" | "outdated" | "without-store";

export type ValueForm = "any" | "json" | "bytes";

export interface Cache extends Disposable {
  valueForm(): ValueForm;
  useJson(): void;
  get(keys: string[], options: EntryOptions & { joined: boolean }): Result<Reading>[];
  lookup(keys: string[], options: LookupOptions): Outcome[];
  set(entries: [string, Bytes][], options: EntryOptions & FillOptions): void;
  ttl(keys: string[], options: EntryOptions): TimeToLive[];
  delete(keys: string[], options: EntryOptions): bigint;
  deletePattern(pattern: string): bigint;
  clear(): bigint;
  invalidateTag(tag: string): boolean;
  revise(key: string, options: EntryOptions): [Bytes | undefined, Revision];
  apply(key: string, operation: Operation, options: EntryOptions & FillOptions): Applied;
  limit(key: string, action: LimitAction, options: { rate?: Rate }): LimitOutcome;
}

export type Operation = { tag: "touch" } | { tag: "increment"; val: bigint } | { tag: "set-if-absent"; val: Bytes };

export type Applied = { tag: "done" | "skipped" } | { tag: "sum"; val: bigint };

export type Change = { tag: "keep" | "delete" | "touch" } | { tag: "set"; val: Bytes } | { tag: "increment"; val: bigint };

export type CommitOutcome = { tag: "done" } | { tag: "sum"; val: bigint } | { tag: "conflict"; val: Bytes | undefined };

export interface Revision extends Disposable {
  commit(change: Change, options: FillOptions): CommitOutcome;
  requireHeld(guard: Guard): void;
}

export interface Rate {
  count: number;
  period: bigint;
  capacity: number;
}

export interface Decision {
  allowed: boolean;
  remaining: number;
  retryAfter: bigint;
}

export type LimitAction = { tag: "take" | "peek"; val: number } | { tag: "reset" };

export interface LimitOutcome {
  decision: Decision;
  fullAfter: bigint;
}

export interface Vacancy extends Disposable {
  fail(why: string, pause: bigint | undefined): { value?: Bytes };
}

export type Target =
  | { tag: "one"; val: string }
  | { tag: "all"; val: string[] }
  | { tag: "read" | "write"; val: string }
  | { tag: "permit"; val: { name: string; permits: number } };

export interface LockOptions {
  lease: Expiry;
  renew: boolean;
  fair: boolean;
  quorum: boolean;
  retry: bigint;
  lockClass?: { name: string; note?: string };
}

export interface Lock extends Disposable {
  acquire(wait: Wait): Guard | undefined;
  available(): number;
  adopt(token: string): Guard;
}

export interface Guard extends Disposable {
  fence(): bigint;
  extend(by: bigint): void;
  renew(): void;
  remaining(): bigint | undefined;
  release(): void;
  handOver(): string;
}
