// Locks in memory.

import type * as wit from "../host";
import { type Holder, checkAvailable, checkName, checkTime, fail, harmless, refuse, store } from "./store";

const MAX_NAMES = 100;

export const locks: Pick<wit.Host, "Lock" | "MultiLock" | "ReadWriteLock" | "Semaphore"> = {
  Lock: { open: openLock, openAs: (_class, name, _note, options) => openLock(name, options) },
  MultiLock: {
    open(names, options) {
      if (names.length === 0) refuse("there are no names of locks");
      if (names.length > MAX_NAMES) fail({ tag: "limit", val: `there are more than ${MAX_NAMES} names of locks` });
      check(names, options);
      return { ...harmless, acquire: () => (holders(names, "lock").length > 0 ? undefined : hold("lock", names, options)) };
    },
  },
  ReadWriteLock: {
    open(name, options) {
      check([name], options, "a read-write lock");
      const isLocked = () => holders([name], "read", "write").length > 0;
      return {
        ...harmless,
        read: () => (holders([name], "write").length > 0 ? undefined : hold("read", [name], options)),
        write: () => (isLocked() ? undefined : hold("write", [name], options)),
        isLocked,
      };
    },
  },
  Semaphore: {
    open(name, permits, options) {
      check([name], options, "a semaphore");
      if (permits === 0) refuse("a semaphore needs at least 1 permit");
      const available = () => Math.max(0, permits - holders([name], "permit").length);
      return { ...harmless, acquire: () => (available() === 0 ? undefined : hold("permit", [name], options)), available };
    },
  },
};

function openLock(name: string, options: wit.LockOptions): wit.Lock {
  check([name], options);
  const isLocked = () => holders([name], "lock").length > 0;
  return {
    ...harmless,
    acquire: () => (isLocked() ? undefined : hold("lock", [name], options)),
    isLocked,
    adopt(token) {
      const earlier = holders([name], "lock").find((holder) => holder.token === token) ?? fail({ tag: "not-held" });
      store.holders.delete(earlier);
      return hold("lock", [name], options, earlier.expires);
    },
  };
}

/** `onlySimple` names a type of lock that cannot have a quorum. */
function check(names: string[], { kind, lease, retry }: wit.LockOptions, onlySimple?: string): void {
  for (const name of names) checkName("lock name", name);
  checkTime("lease", lease);
  checkTime("retry", retry);
  if (lease !== undefined && retry >= lease) refuse("`retry` is not less than the lease");
  if (kind === "quorum" && lease === undefined) refuse("a quorum lock needs a lease");
  if (kind === "quorum" && onlySimple !== undefined) refuse(`${onlySimple} cannot have a quorum`);
}

function isAlive(holder: Holder): boolean {
  return store.holders.has(holder) && (holder.isRenewed || holder.expires > store.now);
}

function holders(names: string[], ...types: Holder["type"][]): Holder[] {
  checkAvailable();
  return [...store.holders].filter((holder) => isAlive(holder) && types.includes(holder.type) && holder.names.some((n) => names.includes(n)));
}

function hold(type: Holder["type"], names: string[], options: wit.LockOptions, expires?: number): wit.Guard {
  const lease = Number(options.lease ?? Infinity);
  const holder: Holder = { type, names, expires: expires ?? store.now + lease, isRenewed: options.renew };
  const fence = ++store.lastFence;
  store.holders.add(holder);
  const held = () => {
    checkAvailable();
    return isAlive(holder);
  };
  const current = () => {
    if (!held()) fail({ tag: "not-held" });
    if (holder.isRenewed) holder.expires = Math.max(holder.expires, store.now + lease);
    return holder;
  };
  return {
    fence: () => fence,
    extend(by) {
      checkTime("extension", by);
      current().expires += Number(by);
    },
    renew() {
      current().expires = store.now + lease;
    },
    remaining: () => (current().expires === Infinity ? undefined : BigInt(Math.ceil(holder.expires - store.now))),
    held,
    release() {
      store.holders.delete(current());
    },
    handOver() {
      if (type !== "lock" || names.length > 1) refuse("only the guard of a single lock can be handed over");
      current().isRenewed = false;
      return (holder.token = `token-${fence}`);
    },
    [Symbol.dispose]() {
      if (holder.token === undefined) store.holders.delete(holder);
    },
  };
}
