// Writes the result of an update, with the ignored fields and the unchanged bytes of the stored value.

import { TAG, decode } from "./cbor";
import { type Item, MAJOR, charactersOf, headOf, isSameBytes, joinBytes, splitItem } from "./cbor-items";
import { indicesOf } from "./migration/data";
import type { Edits } from "./migration/edits";

/** An item that is written whole, and the stored one whose place it takes. */
export interface Replacement {
  item: Item;
  old: Item | undefined;
}

type Fields = Map<string, { key: Item; value: Item }>;

/** `before` encodes what was read from `stored`, `edits` is how the two differ, and `after` encodes the result. */
export function merge(stored: Uint8Array, before: Uint8Array, after: Uint8Array, edits?: Edits): { cbor: Uint8Array; replacements: Replacement[] } {
  const merger = new Merger();
  merger.item(splitItem(stored), splitItem(before), splitItem(after), edits);
  return { cbor: joinBytes(merger.chunks), replacements: merger.replacements };
}

class Merger {
  readonly chunks: Uint8Array[] = [];
  readonly replacements: Replacement[] = [];

  item(stored: Item | undefined, before: Item | undefined, after: Item, edits: Edits | undefined): void {
    if (stored === undefined || before === undefined) return this.#replace(after, stored);
    if (isUnchanged(before, after, edits)) return void this.chunks.push(stored.bytes);
    if ([stored, before, after].every(({ major }) => major === MAJOR.list)) return this.#list(stored.parts, before.parts, after.parts, edits);
    const [kept, old, fields] = [fieldsOf(stored), fieldsOf(before), fieldsOf(after)];
    if (!kept || !old || !fields || (edits && !edits.dropped) || hasConvertedKey(kept, old)) return this.#replace(after, stored);
    if ((before.major === after.major ? stored : after).major === MAJOR.tag) this.chunks.push(headOf(MAJOR.tag, TAG.map));
    this.#map(kept, old, fields, edits);
  }

  #map(stored: Fields, before: Fields, after: Fields, edits: Edits | undefined): void {
    const ids = [...after.keys()];
    const isReordered = [...before.keys()].filter((id) => after.has(id)).some((id, at) => id !== ids[at]);
    const written = [...new Map(isReordered ? [...after, ...stored] : [...stored, ...after])].filter(([id, { key, value }]) =>
      after.has(id) ? stored.has(id) || !isUnchanged(before.get(id)?.value, value, edits) : !before.has(id) && !edits?.dropped?.has(decode(key.bytes)),
    );
    this.chunks.push(headOf(MAJOR.map, written.length));
    for (const [id, { key, value }] of written) {
      const field = after.get(id)?.value;
      this.chunks.push(key.bytes);
      if (field === undefined) this.chunks.push(value.bytes);
      else this.item(stored.get(id)?.value, before.get(id)?.value, field, edits?.parts?.get(decode(key.bytes)));
    }
  }

  #list(stored: Item[], before: Item[], after: Item[], edits: Edits | undefined): void {
    const sources = edits?.origins?.map((from) => stored[from ?? -1]) ?? (stored.length === before.length ? stored : []);
    const [known, places] = [placesOf(before), new Map<number, number | undefined>()];
    for (const [id, now] of placesOf(after)) {
      const old = known.get(id) ?? [];
      // Of items that look the same to the reader, nothing tells which one the function has removed.
      const isUnclear = now.length < old.length && placesOf(old.flatMap((at) => sources[at] ?? [])).size > 1;
      if (!isUnclear) now.forEach((at, rank) => places.set(at, old[rank]));
    }
    this.chunks.push(headOf(MAJOR.list, after.length));
    for (const [at, item] of after.entries()) {
      const place = places.get(at) ?? -1;
      this.item(sources[place], before[place], item, edits?.parts?.get(place));
    }
  }

  #replace(item: Item, old: Item | undefined): void {
    this.chunks.push(item.bytes);
    this.replacements.push({ item, old });
  }
}

/** Whether neither `parse` nor the function has changed it. */
function isUnchanged(before: Item | undefined, after: Item, edits: Edits | undefined): boolean {
  return edits === undefined && before !== undefined && isSameBytes(before.bytes, after.bytes);
}

/** The indices of equal items. */
function placesOf(items: Item[]): Map<string, number[]> {
  return indicesOf(items.map(idOf));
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
  return String(major) + charactersOf(bytes, major === MAJOR.text ? bytes.length - argument : 0);
}
