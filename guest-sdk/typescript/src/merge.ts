// Writes the result of an update, with the ignored fields and the unchanged bytes of the stored value.

import { TAG, decode } from "./cbor";
import { type Item, MAJOR, headOf, isSameBytes, joinBytes, splitItem } from "./cbor-items";
import { indicesOf } from "./migration/data";
import type { Edits } from "./migration/edits";
import { type Fields, type Path, fieldsOf, idOf } from "./paths";

/** An item that is written whole, and the stored one whose place it takes. */
export interface Replacement {
  item: Item;
  old: Item | undefined;
}

export interface Merged {
  cbor: Uint8Array;
  replacements: Replacement[];
  /** The stored data that only `parse` has replaced or discarded. */
  replaced: Path[];
  /** The stored data that the reader has not seen, and that has no certain place in the result. */
  lost: Path[];
}

/**
 * `before` encodes what was read from `stored`, `edits` is how the two differ, and `after` encodes the result. `keeps` chooses among the
 * paths that would be `replaced`.
 */
export function merge(stored: Uint8Array, before: Uint8Array, after: Uint8Array, edits?: Edits, keeps?: (path: Path) => boolean): Merged {
  const merger = new Merger(keeps);
  merger.item(splitItem(stored), splitItem(before), splitItem(after), edits, undefined);
  const { chunks, replacements, replaced, lost } = merger;
  return { cbor: joinBytes(chunks), replacements, replaced, lost };
}

/** The stored data that a reader has not seen, because `parse` has ignored or replaced it. */
export function unseen(stored: Item | undefined, before: Item | undefined, edits: Edits | undefined, path?: Path): Path[] {
  if (stored === undefined || before === undefined || isSameBytes(stored.bytes, before.bytes)) return [];
  if (stored.major === MAJOR.list && before.major === MAJOR.list) {
    const sources = sourcesOf(stored.parts, before.parts, edits);
    if (edits && lacksItems(stored.parts, before.parts, sources)) return [path];
    return before.parts.flatMap((item, step) => unseen(sources[step], item, edits?.parts?.get(step), { parent: path, step }));
  }
  const [kept, old] = [fieldsOf(stored), fieldsOf(before)];
  if (!kept || !old || hasConvertedKey(kept, old)) return edits ? [path] : [];
  return [...kept].flatMap(([id, { key, value }]) => {
    const [name, inner] = [edits && decode(key.bytes), { parent: path, step: key }];
    if (old.has(id)) return unseen(value, old.get(id)?.value, edits?.parts?.get(name), inner);
    return edits?.dropped?.get(name) === "used" ? [] : [inner];
  });
}

class Merger {
  readonly chunks: Uint8Array[] = [];
  readonly replacements: Replacement[] = [];
  readonly replaced: Path[] = [];
  readonly lost: Path[] = [];
  readonly #keeps: ((path: Path) => boolean) | undefined;

  constructor(keeps: ((path: Path) => boolean) | undefined) {
    this.#keeps = keeps;
  }

  item(stored: Item | undefined, before: Item | undefined, after: Item, edits: Edits | undefined, path: Path): void {
    if (stored === undefined || before === undefined) return this.#replace(after, stored);
    if (isUnchanged(before, after, edits)) return void this.chunks.push(stored.bytes);
    if ([stored, before, after].every(({ major }) => major === MAJOR.list)) return this.#list(stored, before, after, edits, path);
    const [kept, old, fields] = [fieldsOf(stored), fieldsOf(before), fieldsOf(after)];
    if (!kept || !old || !fields || (edits && !edits.dropped) || hasConvertedKey(kept, old)) {
      const isByParse = isSameBytes(before.bytes, after.bytes) && !isSameBytes(stored.bytes, after.bytes);
      return isByParse && this.#stays(path) ? void this.chunks.push(stored.bytes) : this.#replace(after, stored);
    }
    if ((before.major === after.major ? stored : after).major === MAJOR.tag) this.chunks.push(headOf(MAJOR.tag, TAG.map));
    this.#map(kept, old, fields, edits, path);
  }

  #map(stored: Fields, before: Fields, after: Fields, edits: Edits | undefined, parent: Path): void {
    const ids = [...after.keys()];
    const isReordered = [...before.keys()].filter((id) => after.has(id)).some((id, at) => id !== ids[at]);
    const written = [...new Map(isReordered ? [...after, ...stored] : [...stored, ...after])].filter(([id, { key, value }]) =>
      after.has(id) ? stored.has(id) || !isUnchanged(before.get(id)?.value, value, edits) : !before.has(id) && this.#keepsField(key, edits, parent),
    );
    this.chunks.push(headOf(MAJOR.map, written.length));
    for (const [id, { key, value }] of written) {
      const field = after.get(id)?.value;
      this.chunks.push(key.bytes);
      if (field === undefined) this.chunks.push(value.bytes);
      else this.item(stored.get(id)?.value, before.get(id)?.value, field, edits?.parts?.get(decode(key.bytes)), { parent, step: key });
    }
  }

  #list(stored: Item, before: Item, after: Item, edits: Edits | undefined, parent: Path): void {
    const sources = sourcesOf(stored.parts, before.parts, edits);
    if (edits && lacksItems(stored.parts, before.parts, sources)) {
      if (!isSameBytes(before.bytes, after.bytes)) this.lost.push(parent);
      else if (this.#stays(parent)) return void this.chunks.push(stored.bytes);
    }
    const [known, places] = [placesOf(before.parts), new Map<number, number | undefined>()];
    for (const [id, now] of placesOf(after.parts)) {
      const old = known.get(id) ?? [];
      // Of items that look the same to the reader, nothing tells which one the function has removed.
      const isUnclear = now.length < old.length && placesOf(old.flatMap((at) => sources[at] ?? [])).size > 1;
      if (!isUnclear) now.forEach((at, rank) => places.set(at, old[rank]));
    }
    this.chunks.push(headOf(MAJOR.list, after.parts.length));
    for (const [step, item] of after.parts.entries()) {
      const place = places.get(step) ?? -1;
      const [source, inner] = [sources[place], edits?.parts?.get(place)];
      // `parse` has only moved the stored item, as by sorting the list.
      if (source && inner && !inner.parts && known.has(idOf(source))) this.#replace(item, source);
      else this.item(source, before.parts[place], item, inner, { parent, step });
    }
    // A new item may be a changed one, which is written whole.
    if (after.parts.every((_, at) => places.get(at) !== undefined)) return;
    const taken = new Set(places.values());
    for (const [step, item] of before.parts.entries()) {
      if (!taken.has(step)) unseen(sources[step], item, edits?.parts?.get(step), { parent, step }).forEach((path) => this.lost.push(path));
    }
  }

  /** For a stored field that neither the reader nor the result has. */
  #keepsField(key: Item, edits: Edits | undefined, parent: Path): boolean {
    const why = edits?.dropped?.get(decode(key.bytes));
    if (why === "unclear") this.lost.push({ parent, step: key });
    return why === "discarded" ? this.#stays({ parent, step: key }) : why === undefined;
  }

  /** For stored data that `parse` has replaced, and the function has not changed. */
  #stays(path: Path): boolean {
    if (this.#keeps?.(path)) return true;
    this.replaced.push(path);
    return false;
  }

  #replace(item: Item, old: Item | undefined): void {
    this.chunks.push(item.bytes);
    this.replacements.push({ item, old });
  }
}

/** For each item that was read, the stored one. */
function sourcesOf(stored: Item[], before: Item[], edits: Edits | undefined): (Item | undefined)[] {
  return edits?.origins?.map((from) => stored[from ?? -1]) ?? (stored.length === before.length ? stored : []);
}

/** Whether `parse` has left out a stored item, or changed it beyond recognition. */
function lacksItems(stored: Item[], before: Item[], sources: (Item | undefined)[]): boolean {
  const found = new Set(sources);
  const others = stored.filter((item) => !found.has(item));
  const known = others.length > 0 ? placesOf(before) : undefined;
  return others.some((item) => !known?.has(idOf(item)));
}

/** Whether neither `parse` nor the function has changed it. */
function isUnchanged(before: Item | undefined, after: Item, edits: Edits | undefined): boolean {
  return edits === undefined && before !== undefined && isSameBytes(before.bytes, after.bytes);
}

/** The indices of equal items. */
function placesOf(items: Item[]): Map<string, number[]> {
  return indicesOf(items.map(idOf));
}

/** Whether a key was read as another one, such as 1.0 or "1" as 1. The merged map would have both. */
function hasConvertedKey(stored: Fields, before: Fields): boolean {
  const lacking = (a: Fields, b: Fields) => [...a].flatMap(([id, { key }]) => (b.has(id) ? [] : [key]));
  const made = lacking(before, stored);
  return made.length > 0 && [...made, ...lacking(stored, before)].some(({ major }) => major !== MAJOR.text);
}
