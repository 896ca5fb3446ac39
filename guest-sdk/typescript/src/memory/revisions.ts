// Revisions and other changes of entries in memory.

import { fail, failure } from "../calls";
import { add } from "../counter";
import type * as wit from "../host";
import { type Entry, refuse, store } from "./store";

/** Takes the place of the host's deadline, because the clock does not move by itself. */
const MAX_CONFLICTS = 100;

/** How a value has come about. */
export interface Origin {
  readonly hasStalePeriod: boolean;
  readonly isComputed: boolean;
  readonly hasDefaultExpiry?: boolean;
}

/** What a revision needs of its cache. */
export interface Access {
  readonly form: wit.ValueForm;
  readonly hasExpiry: boolean;
  read(): Entry;
  send(cbor: Uint8Array): Uint8Array;
  check(options: wit.FillOptions): void;
  /** The entry keeps the expiry of `old`, if that is given. */
  write(cbor: Uint8Array, options: wit.FillOptions, origin: Origin, old: Entry["value"]): void;
  remove(): void;
}

export function revise(access: Access): [Uint8Array | undefined, wit.Revision] {
  let [seen, conflicts, isOpen] = [{ ...access.read() }, 0, true];
  let guard: wit.Guard | undefined;
  const revision: wit.Revision = {
    commit(change, options) {
      if (!isOpen) refuse("the revision has ended");
      isOpen = false;
      access.check(options);
      // This fails if the lock is lost.
      guard?.remaining();
      if (change.tag === "keep") return { tag: "done" };
      const entry = access.read();
      if (entry.value === seen.value && entry.writes === seen.writes) return perform(access, entry.value, change, options);
      if (++conflicts >= MAX_CONFLICTS) fail(failure("unavailable", "the entry keeps changing: do not write it in the function of `update`"));
      [seen, isOpen] = [{ ...entry }, true];
      return { tag: "conflict", val: entry.value && access.send(entry.value.cbor) };
    },
    requireHeld(given) {
      guard = given;
    },
    [Symbol.dispose]() {
      isOpen = false;
    },
  };
  return [seen.value && access.send(seen.value.cbor), revision];
}

export function apply(access: Access, operation: wit.Operation, options: wit.FillOptions): wit.Applied {
  access.check(options);
  const stored = access.read().value;
  const hasEnded = stored !== undefined && stored.expires <= store.now && !stored.isComputed && operation.tag !== "touch";
  const old = hasEnded ? undefined : stored;
  if (operation.tag === (old === undefined ? "touch" : "set-if-absent")) return { tag: "skipped" };
  if (operation.tag === "touch") return perform(access, old, operation, { ...options, tags: [] });
  return perform(access, old, operation.tag === "set-if-absent" ? { tag: "set", val: operation.val } : operation, options);
}

function perform(access: Access, old: Entry["value"], change: wit.Change, { expire, tags }: wit.FillOptions): wit.CommitOutcome & wit.Applied {
  const options = { expire, tags: tags.length > 0 ? tags : (old?.tags ?? []) };
  // An update gives no entry a stale period. Only an entry that has one stays a value that lookups refresh.
  const hasStalePeriod = old !== undefined && old.expires < old.staleUntil;
  const origin = { hasStalePeriod, isComputed: hasStalePeriod && old.isComputed };
  const lasting = old?.hasDefaultExpiry === true ? undefined : old;
  if (change.tag === "delete") access.remove();
  if (change.tag === "set") access.write(change.val, options, origin, expire === undefined ? lasting : undefined);
  if (change.tag === "touch" && old !== undefined && (expire !== undefined || access.hasExpiry)) {
    // Only the expiry changes, so a refresh goes on.
    const { claim } = access.read();
    access.write(old.cbor, options, { hasStalePeriod, isComputed: old.isComputed }, undefined);
    access.read().claim = claim;
  }
  if (change.tag !== "increment") return { tag: "done" };
  const { sum, cbor } = add(old?.cbor, change.val, access.form);
  access.write(cbor, options, origin, lasting);
  return { tag: "sum", val: sum };
}
