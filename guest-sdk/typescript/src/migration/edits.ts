// What `parse` has changed in a stored value. A `set` would store that, so an update does too.

import { isSameData } from "../comparison";
import { type Copy, type Parse, fieldsOf, isRecord, itemsOf, meaningOf } from "./data";
import { type Fate, type Field, type IsReading, fatesOf } from "./ignored";
import { originsOf } from "./origins";
import { replacedVariants } from "./variants";

/** A part has no edits if `parse` has only ignored fields in it, or given its data another type. Edits without details replace the part. */
export interface Edits {
  /** By the key or the index in the parsed value. */
  parts?: Map<unknown, Edits>;
  /** Of a map: the stored fields that have to go, and why. */
  dropped?: Map<unknown, Fate>;
  /** Of a list: for each parsed item, the index of the stored one. */
  origins?: (number | undefined)[];
}

/** Decides about a stored field that the parsed map lacks. */
type Decide = (field: Field, parsedOwner: unknown) => Fate;

/** `before` is what `parse` has made of `stored`, and `after` what the function has made of that. `isBefore` recognizes the first. */
export function editsOf(parse: Parse, stored: Copy, before: Copy, after: Copy, keepsRead: boolean, isBefore?: IsReading): Edits | undefined {
  const [old, parsed] = [stored(), before()];
  const missing = new Map<Field, unknown>();
  let edits: Edits | undefined;
  if (!onlyLacksFields(old, parsed, missing)) {
    missing.clear();
    edits = compare(old, parsed, (field, parsedOwner) => (missing.set(field, parsedOwner), "ignored"));
  }
  if (missing.size === 0) return edits;
  const replaced = replacedVariants(parse, parsed, before, after);
  const dropped = new Map<object, Map<unknown, Fate>>();
  const fates = fatesOf([...missing.keys()], parse, old, stored, keepsRead, isBefore);
  if (replaced.size + fates.size === 0) return edits;
  for (const [field, parsedOwner] of missing) {
    const fate = replaced.has(parsedOwner) ? "used" : (fates.get(field) ?? "ignored");
    if (fate !== "ignored") dropped.set(field.owner, (dropped.get(field.owner) ?? new Map<unknown, Fate>()).set(field.key, fate));
  }
  return dropped.size === 0 ? edits : compare(old, parsed, ({ owner, key }) => dropped.get(owner)?.get(key) ?? "ignored");
}

/** The usual case of `compare`, in a fraction of its time: both are the same plain data, except for the fields that it adds to `missing`. */
function onlyLacksFields(stored: unknown, parsed: unknown, missing: Map<Field, unknown>): boolean {
  if (Array.isArray(stored)) {
    if (!Array.isArray(parsed) || stored.length !== parsed.length) return false;
    for (let at = 0; at < stored.length; at++) {
      if ((stored[at] !== parsed[at] || stored[at] === 0) && !onlyLacksFields(stored[at], parsed[at], missing)) return false;
    }
    return true;
  }
  if (!isRecord(stored) || !isRecord(parsed)) return Object.is(stored, parsed);
  const keys = Object.keys(stored);
  let shared = 0;
  for (let at = 0; at < keys.length; at++) {
    const key = keys[at] as string;
    const part = stored[key];
    if (!Object.hasOwn(parsed, key)) missing.set({ owner: stored, key, isCopied: false }, parsed);
    else if ((part === parsed[key] && part !== 0) || onlyLacksFields(part, parsed[key], missing)) shared++;
    else return false;
  }
  return shared === Object.keys(parsed).length;
}

function compare(stored: unknown, parsed: unknown, decide: Decide): Edits | undefined {
  if (Object.is(stored, parsed)) return undefined;
  const parts = new Map<unknown, Edits>();
  const note = (key: unknown, edits: Edits | undefined) => edits && parts.set(key, edits);
  const [oldFields, fields] = [fieldsOf(stored), fieldsOf(parsed)];
  if (oldFields && fields) {
    const [added, dropped] = [new Set<unknown>(), new Map<unknown, Fate>()];
    for (const [key, part] of fields) {
      if (!oldFields.has(key)) added.add(part);
      note(key, oldFields.has(key) ? compare(oldFields.get(key), part, decide) : {});
    }
    for (const [key, part] of oldFields) {
      const fate = fields.has(key) ? "ignored" : decide({ owner: stored as object, key, isCopied: added.has(part) }, parsed);
      if (fate !== "ignored") dropped.set(key, fate);
    }
    return parts.size + dropped.size === 0 ? undefined : { parts, dropped };
  }
  if (isSameData(stored, parsed)) return undefined;
  const [oldItems, items] = [itemsOf(stored), itemsOf(parsed)];
  if (!oldItems || !items) return isRespelled(stored, parsed) ? undefined : {};
  const origins = originsOf(oldItems, items);
  origins.forEach((from, at) => note(at, from === undefined ? {} : compare(oldItems[from], items[at], decide)));
  return parts.size === 0 && oldItems.length === items.length && origins.every((from, at) => from === at) ? undefined : { parts, origins };
}

/** Whether only the type differs. Any other conversion, such as of "today" to a date, may have another result tomorrow. */
function isRespelled(stored: unknown, parsed: unknown): boolean {
  if (typeof stored === "string" && typeof parsed === "string") return false;
  if (Array.isArray(stored)) return parsed instanceof Uint8Array && isSameData(stored, [...parsed]);
  if (typeof parsed === "number" || parsed instanceof Date) {
    const number = Number(parsed);
    // The `Duration` and the `SystemTime` of Rust, as seconds or milliseconds.
    if (isRecord(stored)) return [number, number / 1000].some((seconds) => Math.abs(seconds - Number(stored.secs ?? stored.secs_since_epoch)) <= 1);
    if (typeof stored === "string" && stored !== "" && number === (parsed instanceof Date ? Date.parse(stored) : Number(stored))) return true;
  }
  const [old, meaning] = [meaningOf(stored), meaningOf(parsed)];
  const isInSeconds = parsed instanceof Date && Math.abs(Number(old) * 1000 - parsed.getTime()) < 1;
  return old !== "" && (old === meaning || isInSeconds);
}
