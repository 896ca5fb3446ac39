// Applies the difference between two encodings of a value to its stored bytes. All SDKs have this rule.

import { TAG } from "./cbor";
import { type Item, MAJOR, headOf, isSameBytes, joinBytes, splitItem } from "./cbor-items";

/** An item that is written whole, and the stored one whose place it takes. */
export interface Replacement {
  item: Item;
  old: Item | undefined;
}

type Fields = Map<string, { key: Item; value: Item }>;

/** Engines limit the number of arguments in a call. */
const MAX_ARGUMENTS = 4096;

/** `before` encodes what was read from `stored`, and `after` what has become of that. */
export function merge(stored: Uint8Array, before: Uint8Array, after: Uint8Array): { cbor: Uint8Array; replacements: Replacement[] } {
  const merger = new Merger();
  merger.item(splitItem(stored), splitItem(before), splitItem(after));
  return { cbor: joinBytes(merger.chunks), replacements: merger.replacements };
}

class Merger {
  readonly chunks: Uint8Array[] = [];
  readonly replacements: Replacement[] = [];

  /** Returns whether `after` differs from `before`. Maps learn that from their fields, so no byte is compared at each level. */
  item(stored: Item | undefined, before: Item | undefined, after: Item): boolean {
    if (stored === undefined || before === undefined) return this.#replace(after, stored);
    const start = this.chunks.length;
    if (this.#changed(stored, before, after)) return true;
    this.chunks.length = start;
    this.chunks.push(stored.bytes);
    return false;
  }

  #changed(stored: Item, before: Item, after: Item): boolean {
    const [kept, old, fields] = [fieldsOf(stored), fieldsOf(before), fieldsOf(after)];
    if (kept && old && fields && !hasConvertedKey(kept, old)) {
      const hasOtherType = before.major !== after.major;
      if ((hasOtherType ? after : stored).major === MAJOR.tag) this.chunks.push(headOf(MAJOR.tag, TAG.map));
      return this.#map(kept, old, fields) || hasOtherType;
    }
    if (isSameBytes(before.bytes, after.bytes)) return false;
    const areLists = [stored, before, after].every(({ major }) => major === MAJOR.list);
    return areLists && stored.parts.length === before.parts.length ? this.#list(stored, before, after) : this.#replace(after, stored);
  }

  #map(stored: Fields, before: Fields, after: Fields): boolean {
    const ids = [...after.keys()];
    const isReordered = [...before.keys()].filter((id) => after.has(id)).some((id, at) => id !== ids[at]);
    const head = this.chunks.push(new Uint8Array()) - 1;
    let [size, isChanged] = [0, isReordered || before.size !== after.size];
    for (const [id, { key, value }] of new Map(isReordered ? [...after, ...stored] : [...stored, ...after])) {
      const [kept, old, field] = [stored.get(id)?.value, before.get(id)?.value, after.get(id)?.value];
      // The function has removed the field, or has left alone a default that was never stored.
      if (old && (!field || (!kept && isSameBytes(old.bytes, field.bytes)))) continue;
      size++;
      this.chunks.push(key.bytes);
      if (field === undefined) this.chunks.push(value.bytes);
      else isChanged = this.item(kept, old, field) || isChanged;
    }
    this.chunks[head] = headOf(MAJOR.map, size);
    return isChanged;
  }

  #list(stored: Item, before: Item, after: Item): true {
    const known = new Map<string, { items: (Item | undefined)[]; used: number }>();
    for (const [at, id] of before.parts.map(idOf).entries()) {
      const equals = known.get(id) ?? { items: [], used: 0 };
      equals.items.push(stored.parts[at]);
      known.set(id, equals);
    }
    // Of items that look the same to the reader, nothing tells which one the function has removed.
    const counts = new Map<string, number>();
    for (const id of after.parts.map(idOf)) counts.set(id, (counts.get(id) ?? 0) + 1);
    for (const [id, { items }] of known) {
      if ((counts.get(id) ?? 0) < items.length && new Set(items.map((item) => item && idOf(item))).size > 1) known.delete(id);
    }
    this.chunks.push(headOf(MAJOR.list, after.parts.length));
    for (const item of after.parts) {
      const equals = known.get(idOf(item));
      const kept = equals?.items[equals.used++];
      if (kept === undefined) this.#replace(item, undefined);
      else this.chunks.push(kept.bytes);
    }
    return true;
  }

  #replace(item: Item, old: Item | undefined): true {
    this.chunks.push(item.bytes);
    this.replacements.push({ item, old });
    return true;
  }
}

/** `undefined` if it is no map, or has a key twice. */
function fieldsOf(item: Item): Fields | undefined {
  const map = item.major === MAJOR.tag && item.argument === TAG.map ? item.parts[0] : item;
  if (map?.major !== MAJOR.map) return undefined;
  const fields: Fields = new Map();
  map.parts.forEach((key, at) => {
    const value = map.parts[at + 1];
    if (at % 2 === 0 && value !== undefined) fields.set(idOf(key), { key, value });
  });
  return 2 * fields.size === map.parts.length ? fields : undefined;
}

/** Whether a key was read as another one, such as 1.0 or "1" as 1. The merged map would have both. */
function hasConvertedKey(stored: Fields, before: Fields): boolean {
  const lacking = (a: Fields, b: Fields) => [...a].flatMap(([id, { key }]) => (b.has(id) ? [] : [key]));
  const made = lacking(before, stored);
  return made.length > 0 && [...made, ...lacking(stored, before)].some(({ major }) => major !== MAJOR.text);
}

/** A text that only equal items share. The length of a stored text need not have its shortest form. */
function idOf({ major, argument, bytes }: Item): string {
  let id = String(major);
  for (let at = major === MAJOR.text ? bytes.length - argument : 0; at < bytes.length; at += MAX_ARGUMENTS) {
    id += String.fromCharCode(...bytes.subarray(at, at + MAX_ARGUMENTS));
  }
  return id;
}
