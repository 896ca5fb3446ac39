// The resources of `bellwether:sync@1.0.0` as conversions to 0.2.1, for a component whose world includes only that version.

import * as caches from "bellwether:sync/cache@0.2.1";
import * as locks from "bellwether:sync/lock@0.2.1";
import { MultiLock } from "bellwether:sync/multi-lock@0.2.1";
import { ReadWriteLock } from "bellwether:sync/read-write-lock@0.2.1";
import { Semaphore } from "bellwether:sync/semaphore@0.2.1";
import type { Error as OldFailure } from "bellwether:sync/types@0.2.1";

import { ENDLESS, attempt, fail, failure, refuseOldWorld, timeOf, valueFormOf } from "../calls";
import type * as wit from "../host";

export const contract: wit.Contract = {
  Cache: { open: openCache },
  Vacancy: { fill },
  Lock: { open: openLock },
};

/** Performs a call of the host, and fails as 1.0 does. */
function call<T>(perform: () => T): T {
  try {
    return perform();
  } catch (thrown) {
    const old = (thrown as { payload?: OldFailure } | undefined)?.payload;
    if (old === undefined) throw thrown;
    return fail(convert(old));
  }
}

function convert(old: OldFailure): wit.Failure {
  return { ...failure(old.tag, old.tag === "not-held" ? "" : old.val), mayHaveHappened: old.tag === "unavailable" };
}

function openCache(name: string, { version, expire, herd, identity, serializer, compressor }: wit.CacheOptions): wit.Cache {
  // This version leaves either all options to the platform, or neither the expiry nor the herd protection.
  const hasOwn = [expire, herd, identity, serializer, compressor].some(({ tag }) => tag !== "default");
  if (hasOwn && (expire.tag === "default" || herd.tag === "default")) refuseOldWorld("caches with `inherit`", "1.0.0");
  const own = { expire: timeOf(expire), herd: herd.tag === "on" ? herd.val : undefined, identity, serializer, compressor };
  const options = hasOwn ? own : undefined;
  const open = () => (version === undefined ? caches.Cache.open(name, options) : caches.Cache.openVersion(name, version, options));
  const cache = call(open);
  return {
    valueForm: () => valueFormOf(serializer),
    get: (keys, { content }) =>
      Array.from(
        call(() => cache.getMany(keys, content)),
        (val) => ({ tag: "ok", val: val === undefined ? { tag: "miss" } : { tag: "hit", val } }),
      ),
    lookup(keys, { content, wait, tags, unreadable }) {
      const time = wait.tag === "forever" ? ENDLESS : (timeOf(wait) ?? 0n);
      return call(() => cache.lookupMany(keys, content, time, tags, unreadable)).map((outcome, at) =>
        outcome.tag === "vacant" ? { tag: "vacant", val: new Vacancy(outcome.val, () => answers(open, keys[at] ?? "")) } : outcome,
      );
    },
    set: (entries, { content, expire, tags }) => call(() => cache.setManyTagged(entries, content, expire, tags)),
    ttl: (keys, { content }) => keys.map((key) => call(() => cache.ttl(key, content))),
    delete: (keys, { content }) => call(() => cache.deleteMany(keys, content)),
    deletePattern: (pattern) => call(() => cache.deletePattern(pattern)),
    clear: () => call(() => cache.clear()),
    invalidateTag: (tag) => call(() => cache.invalidateTag(tag)),
    [Symbol.dispose]: () => cache[Symbol.dispose](),
  };
}

/** Whether the store answers. This opens the cache again, because the handle of the lookup may have been closed meanwhile. */
function answers(open: () => caches.Cache, key: string): boolean {
  let cache: caches.Cache | undefined;
  const result = attempt(() => call(() => (cache = open()).exists(key, undefined)));
  cache?.[Symbol.dispose]();
  return result.tag === "ok";
}

class Vacancy implements wit.Vacancy {
  readonly handle: caches.Vacancy;
  readonly #storeAnswers: () => boolean;
  #isConsumed = false;

  constructor(handle: caches.Vacancy, storeAnswers: () => boolean) {
    this.handle = handle;
    this.#storeAnswers = storeAnswers;
  }

  /** 0.2.1 does not say why a value was not stored. If the store answers, it has refused the value. */
  filling(isStored: boolean): wit.Filling {
    if (isStored) return "stored";
    return this.#storeAnswers() ? "outdated" : "without-store";
  }

  fail(why: string, pause: bigint | undefined): { value?: Uint8Array } {
    if (pause !== undefined) {
      call(() => this.handle.fail(why, pause));
      return {};
    }
    this.#isConsumed = true;
    return { value: call(() => caches.Vacancy.computationFailed(this.handle, why)) };
  }

  [Symbol.dispose](): void {
    if (!this.#isConsumed) this.handle[Symbol.dispose]();
  }
}

function fill(values: [Vacancy, Uint8Array][], { expire, tags }: wit.FillOptions): wit.Result<wit.Filling>[] {
  // Only the function for one value takes tags.
  if (tags.length > 0) {
    return values.map(([vacancy, cbor]) => attempt(() => vacancy.filling(call(() => vacancy.handle.fillTagged(cbor, expire, tags)))));
  }
  const fills = values.map(([{ handle }, cbor]): [caches.Vacancy, Uint8Array] => [handle, cbor]);
  return call(() => caches.Vacancy.fillMany(fills, expire)).map((result, at) =>
    result.tag === "ok" ? { tag: "ok", val: values[at]?.[0].filling(result.val) ?? "stored" } : { tag: "err", val: convert(result.val) },
  );
}

function openLock(target: wit.Target, { lease, renew, fair, quorum, retry, lockClass }: wit.LockOptions): wit.Lock {
  const options: locks.Options = { kind: quorum ? "quorum" : "simple", lease: timeOf(lease), renew, fair, retry };
  switch (target.tag) {
    case "one": {
      const lock = call(() =>
        lockClass === undefined ? locks.Lock.open(target.val, options) : locks.Lock.openAs(lockClass.name, target.val, lockClass.note, options),
      );
      const adopt = (token: string) => guardOf(call(() => lock.adopt(token)));
      return { ...lockOf(lock, (wait) => lock.acquire(wait), () => Number(!lock.isLocked())), adopt };
    }
    case "all": {
      const lock = call(() => MultiLock.open(target.val, options));
      return lockOf(lock, (wait) => lock.acquire(wait));
    }
    case "permit": {
      const semaphore = call(() => Semaphore.open(target.val.name, target.val.permits, options));
      return lockOf(semaphore, (wait) => semaphore.acquire(wait), () => semaphore.available());
    }
    default: {
      const lock = call(() => ReadWriteLock.open(target.val, options));
      return lockOf(lock, (wait) => lock[target.tag](wait), () => Number(!lock.isLocked()));
    }
  }
}

function lockOf(handle: Disposable, acquire: (wait: wit.Wait) => wit.Guard | MultiGuard | undefined, available?: () => number): wit.Lock {
  return {
    acquire(wait) {
      const guard = call(() => acquire(wait));
      return guard && guardOf(guard);
    },
    available: () => (available === undefined ? onlyForOne("be counted") : call(available)),
    adopt: () => onlyForOne("be adopted"),
    [Symbol.dispose]: () => handle[Symbol.dispose](),
  };
}

type MultiGuard = Omit<wit.Guard, "handOver">;

function guardOf(guard: wit.Guard | MultiGuard): wit.Guard {
  return {
    fence: () => guard.fence(),
    extend: (by) => call(() => guard.extend(by)),
    renew: () => call(() => guard.renew()),
    remaining: () => call(() => guard.remaining()),
    release: () => call(() => guard.release()),
    handOver: () => ("handOver" in guard ? call(() => guard.handOver()) : onlyForOne("be handed over")),
    [Symbol.dispose]: () => guard[Symbol.dispose](),
  };
}

function onlyForOne(what: string): never {
  fail(failure("invalid", `only a single lock can ${what}`));
}
