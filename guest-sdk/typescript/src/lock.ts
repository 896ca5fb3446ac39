// Locks that exclude each other across processes, machines and languages.

import { host } from "#host";

import { type Target, acquire, tryAcquire } from "./acquire";
import { callOnce, checkTexts, invalid, milliseconds } from "./calls";
import { Guard } from "./guard";
import type * as wit from "./host";
import { addLockStep } from "./warm-up/steps";

/** The options of a lock. All users of a name should use the same. Times are milliseconds. */
export interface LockOptions {
  /**
   * A `quorum` lock is confirmed by a majority of the replicas. It survives a failover if the promoted replica has
   * confirmed it. Default: `simple`.
   */
  kind?: "simple" | "quorum";
  /** How long the lock stays held without being renewed; null to hold it until it is released. Default: 30,000. */
  lease?: number | null;
  /** Whether the host renews the lease for as long as the guard lives. Default: true. */
  renew?: boolean;
  /** Whether waiters are served in the order of their arrival. Default: false. */
  fair?: boolean;
  /** The longest pause between two attempts, in case a notification is lost. Less than the lease. Default: 200. */
  retry?: number;
}

/** The options of a `Lock`. */
export interface NamedLockOptions extends LockOptions {
  /** A class that the platform has registered. It adds behaviour, such as recording the holder. */
  class?: string;
  /** The purpose of the lock, for its class. */
  note?: string;
}

export interface WaitOptions {
  /** How many milliseconds to wait before `BusyError` is thrown. Default: as long as it takes. */
  wait?: number;
}

type Work<T> = (guard: Guard) => T | PromiseLike<T>;

/** Runs `work` under a lock, or under several. Throws `NotHeldError` if one was lost meanwhile. */
export function withLock<T>(name: string, work: Work<T>, options?: NamedLockOptions & WaitOptions): Promise<T>;
export function withLock<T>(names: readonly string[], work: Work<T>, options?: LockOptions & WaitOptions): Promise<T>;
export async function withLock<T>(name: string | readonly string[], work: Work<T>, options: LockOptions & WaitOptions = {}): Promise<T> {
  const lock = typeof name === "string" ? new Lock(name, options) : new MultiLock(name, options);
  return (await lock.acquire(options.wait)).run(work);
}

/** Runs `work` as one of the readers of an `RwLock`. */
export async function withReadLock<T>(name: string, work: Work<T>, options: LockOptions & WaitOptions = {}): Promise<T> {
  return (await new RwLock(name, options).read(options.wait)).run(work);
}

/** Runs `work` as the writer of an `RwLock`. */
export async function withWriteLock<T>(name: string, work: Work<T>, options: LockOptions & WaitOptions = {}): Promise<T> {
  return (await new RwLock(name, options).write(options.wait)).run(work);
}

/** Runs `work` with one of the permits of a `Semaphore`. */
export async function withPermit<T>(name: string, permits: number, work: Work<T>, options: LockOptions & WaitOptions = {}): Promise<T> {
  return (await new Semaphore(name, permits, options).acquire(options.wait)).run(work);
}

/** A lock with one way to acquire it. It has a handle only during a call, so it can be created while a module is loaded. */
abstract class Acquirable {
  protected readonly target: Target;

  constructor(target: Target) {
    this.target = target;
  }

  /** Acquires it. Throws `BusyError` if that was not possible within `wait`. */
  acquire(wait = Infinity): Promise<Guard> {
    return acquire(this.target, wait);
  }

  /** Acquires it; `undefined` if that was not possible within `wait`. */
  tryAcquire(wait = 0): Promise<Guard | undefined> {
    return tryAcquire(this.target, wait);
  }
}

/** A named lock. */
export class Lock extends Acquirable {
  constructor(name: string, options: NamedLockOptions = {}) {
    const lockClass = options.class === undefined ? undefined : { name: options.class, note: options.note };
    super(targetOf({ tag: "one", val: name }, [id("lock", name)], { ...convert(options), lockClass }));
  }

  /** Whether anybody holds the lock now. */
  async isLocked(): Promise<boolean> {
    return available(this.target) === 0;
  }

  /** Takes over a lock from `Guard.handOver`. The lease continues unchanged; the fence is new and larger. */
  async adopt(token: string): Promise<Guard> {
    return callOnce(this.target.open, (lock) => new Guard(lock.adopt(token), this.target.ids));
  }
}

/** Several locks, of which a caller gets all or none. Each excludes a `Lock` of the same name. Their order does not matter. */
export class MultiLock extends Acquirable {
  constructor(names: readonly string[], options: LockOptions = {}) {
    const sorted = [...new Set(names)].sort();
    const ids = sorted.map((name) => id("lock", name));
    super(targetOf({ tag: "all", val: sorted }, ids, convert(options)));
  }
}

/** A fixed number of permits. It is always fair, and excludes other types of locks with its name. */
export class Semaphore extends Acquirable {
  constructor(name: string, permits: number, options: LockOptions = {}) {
    // The bindings would wrap it around.
    if (permits !== permits >>> 0) throw invalid(`a semaphore cannot have ${permits} permits: give a whole number, at least 1`);
    super(targetOf({ tag: "permit", val: { name, permits } }, [id("semaphore", name)], convert(options)));
  }

  /** The number of free permits. Others may already be waiting for them. */
  async available(): Promise<number> {
    return available(this.target);
  }
}

/** A lock for many readers or one writer. It is always fair, and excludes other types of locks with its name. */
export class RwLock {
  readonly #reader: Target;
  readonly #writer: Target;

  constructor(name: string, options: LockOptions = {}) {
    const [ids, given] = [[id("read-write lock", name)], convert(options)];
    this.#reader = targetOf({ tag: "read", val: name }, ids, given);
    this.#writer = targetOf({ tag: "write", val: name }, ids, given);
  }

  /** Acquires it together with other readers. Never read again while you hold it: a writer may be waiting in between. */
  read(wait = Infinity): Promise<Guard> {
    return acquire(this.#reader, wait);
  }

  /** The same, with `undefined` in place of `BusyError`. */
  tryRead(wait = 0): Promise<Guard | undefined> {
    return tryAcquire(this.#reader, wait);
  }

  /** Acquires it alone. */
  write(wait = Infinity): Promise<Guard> {
    return acquire(this.#writer, wait);
  }

  /** The same, with `undefined` in place of `BusyError`. */
  tryWrite(wait = 0): Promise<Guard | undefined> {
    return tryAcquire(this.#writer, wait);
  }

  /** Whether anybody holds the lock now, as a reader or as the writer. */
  async isLocked(): Promise<boolean> {
    return available(this.#writer) === 0;
  }
}

addLockStep(withLock, host);

function targetOf(target: wit.Target, ids: string[], options: wit.LockOptions): Target {
  const isAlwaysFair = target.tag !== "one" && target.tag !== "all";
  const open = () => {
    checkTexts(target.tag === "all" ? target.val : [target.tag === "permit" ? target.val.name : target.val], "name of a lock");
    return host.Lock.open(target, options);
  };
  return { ids, fair: options.fair || isAlwaysFair, open };
}

function available(target: Target): number {
  return callOnce(target.open, (lock) => lock.available());
}

function id(type: string, name: string): string {
  return `${type} ${JSON.stringify(name)}`;
}

function convert({ kind = "simple", lease = 30_000, renew = true, fair = false, retry = 200 }: LockOptions): wit.LockOptions {
  // Without the check, a misspelled "quorum" would give a simple lock.
  if (!["simple", "quorum"].includes(kind)) throw invalid(`${JSON.stringify(kind)} is no kind of lock: choose "simple" or "quorum"`);
  return {
    lease: lease === null ? { tag: "never" } : { tag: "after", val: milliseconds(lease, "lease") },
    renew: renew && lease !== null,
    fair,
    quorum: kind === "quorum",
    retry: milliseconds(retry, "retry"),
  };
}
