// Finds the stored data that a reader has not seen, because `parse` has ignored or replaced it.

import { decode } from "./cbor";
import { type Item, MAJOR, isSameBytes } from "./cbor-items";
import { indicesOf, meaningOf } from "./migration/data";
import type { Edits } from "./migration/edits";
import { type Fields, type Path, fieldsOf, idOf, itemsOf } from "./paths";

export interface Unseen {
  path: Path;
  /** False for a field that `parse` has ignored. */
  isReplaced: boolean;
}

/** `before` encodes what was read from `stored`, and `edits` is how the two differ. */
export function unseen(stored: Item | undefined, before: Item | undefined, edits: Edits | undefined, path?: Path): Unseen[] {
  if (stored === undefined || before === undefined || isSameBytes(stored.bytes, before.bytes)) return [];
  const [storedItems, items] = [itemsOf(stored), itemsOf(before)];
  if (storedItems && items) {
    if (edits && lacksItems(storedItems, items, edits)) return [{ path, isReplaced: true }];
    const sources = sourcesOf(storedItems, items, edits);
    const inner = items.flatMap((item, step) => unseen(sources[step], item, edits?.parts?.get(step), { parent: path, step }));
    return edits && isRearranged(storedItems, items, edits) ? [{ path, isReplaced: true }, ...inner] : inner;
  }
  const [kept, old] = [fieldsOf(stored), fieldsOf(before)];
  if (!kept || !old || hasConvertedKey(kept, old)) return edits ? [{ path, isReplaced: true }] : [];
  return [...kept].flatMap(([id, { key, value }]) => {
    const [name, inner] = [edits && decode(key.bytes), { parent: path, step: key }];
    if (old.has(id)) return unseen(value, old.get(id)?.value, edits?.parts?.get(name), inner);
    return edits?.dropped?.get(name) === "used" ? [] : [{ path: inner, isReplaced: false }];
  });
}

/** The same for a map whose keys `parse` has converted, without the items that the result has removed. */
export function unseenOfConverted(stored: Fields, before: Fields, after: Fields, parent: Path): Unseen[] {
  const meaning = (key: Item) => meaningOf(decode(key.bytes));
  const read = new Map([...before].flatMap(([id, { key, value }]) => (after.has(id) ? [[meaning(key), value] as const] : [])));
  return [...stored.values()].flatMap(({ key, value }) => unseen(value, read.get(meaning(key)), undefined, { parent, step: key }));
}

/** For each item that was read, the stored one. */
export function sourcesOf(stored: Item[], before: Item[], edits: Edits | undefined): (Item | undefined)[] {
  return edits?.origins?.map((from) => stored[from ?? -1]) ?? (stored.length === before.length ? stored : []);
}

/** Whether `parse` has left out a stored item, or changed it beyond recognition. */
export function lacksItems(stored: Item[], before: Item[], edits: Edits): boolean {
  const found = new Set(sourcesOf(stored, before, edits));
  const others = stored.filter((item) => !found.has(item));
  const known = others.length > 0 ? placesOf(before) : undefined;
  return others.some((item) => !known?.has(idOf(item)));
}

/** Whether the list that was read lacks some stored items or their order, as after a filter, a sort or the removal of duplicates. */
export function isRearranged(stored: Item[], before: Item[], edits: Edits): boolean {
  const [sources, known] = [sourcesOf(stored, before, edits), placesOf(before)];
  let found = 0;
  for (const [at, item] of before.entries()) {
    const next = stored[found];
    if (next === undefined) break;
    if (isSameBytes(next.bytes, item.bytes) || (sources[at] === next && !isMoved(next, edits.parts?.get(at), known))) found++;
  }
  return found < stored.length;
}

/** Whether `parse` has put another item in the place of a stored one, which is elsewhere among the `known` items. */
export function isMoved(source: Item, edits: Edits | undefined, known: Map<string, number[]>): boolean {
  return edits !== undefined && !edits.parts && known.has(idOf(source));
}

/** The indices of equal items. */
export function placesOf(items: Item[]): Map<string, number[]> {
  return indicesOf(items.map(idOf));
}

/** Whether a key was read as another one, such as 1.0 or "1" as 1. The merged map would have both. */
export function hasConvertedKey(stored: Fields, before: Fields): boolean {
  const lacking = (a: Fields, b: Fields) => [...a].flatMap(([id, { key }]) => (b.has(id) ? [] : [key]));
  const made = lacking(before, stored);
  return made.length > 0 && [...made, ...lacking(stored, before)].some(({ major }) => major !== MAJOR.text);
}
