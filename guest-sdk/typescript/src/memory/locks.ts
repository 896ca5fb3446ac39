// Locks in memory.

import { fail, failure } from "../calls";
import type * as wit from "../host";
import { type Holder, checkAvailable, checkName, checkSize, checkTime, refuse, store, timeOf } from "./store";

const MAX_NAMES = 100;
const MAX_NOTE = 1024;
const MAX_LEASE = 30 * 86_400_000;
const MIN_RETRY = 10;

export const locks: Pick<wit.Host, "Lock"> = { Lock: { open } };

function open(target: wit.Target, options: wit.LockOptions): wit.Lock {
  const type = target.tag;
  const [names, permits] = target.tag === "permit" ? [[target.val.name], target.val.permits] : [[target.val].flat(), 1];
  check(type, names, options);
  if (permits === 0) refuse("a semaphore needs at least 1 permit");
  const hasOnlyOwnType = () => holders(names).every((holder) => holder.type === type);
  const available = () => (hasOnlyOwnType() ? Math.max(0, permits - holders(names).length) : 0);
  const isFree = () => (type === "read" ? hasOnlyOwnType() : available() > 0);
  return {
    acquire: () => (isFree() ? hold(type, names, options) : undefined),
    available,
    adopt(token) {
      const earlier = holders(names).find((holder) => holder.token === token) ?? notHeld();
      store.holders.delete(earlier);
      return hold(type, names, options, earlier.expires);
    },
    [Symbol.dispose]() {
      // Only guards hold something.
    },
  };
}

function check(type: Holder["type"], names: string[], options: wit.LockOptions): void {
  const [lease, { quorum, retry }] = [timeOf(options.lease), options];
  if (names.length === 0) refuse("there are no names of locks");
  if (names.length > MAX_NAMES) fail(failure("limit", `there are more than ${MAX_NAMES} names of locks`));
  for (const name of names) checkLockName(name);
  if (options.lockClass?.note) checkSize("note", options.lockClass.note, MAX_NOTE);
  checkTime("lease", lease);
  checkTime("retry", retry);
  if (lease !== undefined && Math.max(Number(retry), MIN_RETRY) >= lease) refuse("`retry` is not less than the lease: give a longer lease");
  if (lease !== undefined) checkLease(Number(lease));
  if (quorum && lease === undefined) refuse("a quorum lock needs a lease");
  if (quorum && type !== "one") refuse("only a single lock can have a quorum");
}

function checkLease(lease: number): void {
  if (lease > MAX_LEASE) fail(failure("denied", "a lease of over 30 days, the default `max_lease`, is not granted: give a shorter one"));
}

function checkLockName(name: string): void {
  checkName("lock name", name);
  const what = `the lock name ${JSON.stringify(name)}`;
  const reserved = /^cache:|:bellwether:/.exec(name)?.[0];
  if (reserved !== undefined) refuse(`${what} has the reserved part "${reserved}": choose another name`);
  if (name.includes("}") && !/^[^{]*\{[^}]+\}/.test(name)) refuse(`${what} has a "}" but no hash tag such as "{a}": leave the brace out`);
}

function notHeld(): never {
  fail(failure("not-held", "the lock is not held"));
}

function isAlive(holder: Holder): boolean {
  return store.holders.has(holder) && (holder.isRenewed || holder.expires > store.now);
}

function holders(names: string[]): Holder[] {
  checkAvailable();
  return [...store.holders].filter((holder) => isAlive(holder) && holder.names.some((n) => names.includes(n)));
}

function hold(type: Holder["type"], names: string[], options: wit.LockOptions, expires?: number): wit.Guard {
  const lease = Number(timeOf(options.lease) ?? Infinity);
  const holder: Holder = { type, names, expires: expires ?? store.now + lease, isRenewed: options.renew };
  const fence = ++store.lastFence;
  store.holders.add(holder);
  const current = () => {
    checkAvailable();
    if (!isAlive(holder)) notHeld();
    if (holder.isRenewed) holder.expires = Math.max(holder.expires, store.now + lease);
    return holder;
  };
  return {
    fence: () => fence,
    extend(by) {
      checkTime("extension", by);
      if (current().expires !== Infinity) checkLease(holder.expires - store.now + Number(by));
      holder.expires += Number(by);
    },
    renew() {
      current().expires = store.now + lease;
    },
    remaining: () => (current().expires === Infinity ? undefined : BigInt(Math.ceil(holder.expires - store.now))),
    release() {
      store.holders.delete(current());
    },
    handOver() {
      if (type !== "one") refuse("only the guard of a single lock can be handed over");
      current().isRenewed = false;
      return (holder.token = `token-${fence}`);
    },
    [Symbol.dispose]() {
      if (holder.token === undefined) store.holders.delete(holder);
    },
  };
}
