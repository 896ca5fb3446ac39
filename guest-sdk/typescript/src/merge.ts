// Writes the result of an update, with the ignored fields and the unchanged bytes of the stored value.

import { TAG, decode } from "./cbor";
import { type Item, MAJOR, headOf, isSameBytes, joinBytes, splitItem } from "./cbor-items";
import type { Edits } from "./migration/edits";
import { type Fields, type Path, fieldsOf, idOf, itemsOf } from "./paths";
import { type Unseen, hasConvertedKey, isMoved, isRearranged, lacksItems, placesOf, sourcesOf, unseen, unseenOfConverted } from "./unseen";

/** An item that is written whole, and the stored one whose place it takes. */
export interface Replacement {
  item: Item;
  old: Item | undefined;
  path: Path;
}

export interface Merged {
  cbor: Uint8Array;
  replacements: Replacement[];
  /** The stored data that only `parse` has replaced or discarded. */
  replaced: Path[];
  /** The stored data that the reader has not seen, and that has no certain place in the result. */
  lost: Unseen[];
}

/**
 * `before` encodes what was read from `stored`, `edits` is how the two differ, and `after` encodes the result. `keeps` chooses among the
 * paths that would be `replaced`.
 */
export function merge(stored: Uint8Array, before: Uint8Array, after: Uint8Array, edits?: Edits, keeps?: (path: Path) => boolean): Merged {
  const merger = new Merger(keeps);
  merger.item(splitItem(stored), splitItem(before), splitItem(after), edits, undefined);
  const { chunks, replacements, replaced, lost } = merger;
  return { cbor: joinBytes(chunks), replacements, replaced, lost: lost.concat(merger.moved()) };
}

class Merger {
  readonly chunks: Uint8Array[] = [];
  readonly replacements: Replacement[] = [];
  readonly replaced: Path[] = [];
  readonly lost: Unseen[] = [];
  /** The parts that the function has taken out of their places. */
  readonly #removed: Parameters<typeof unseen>[] = [];
  readonly #keeps: ((path: Path) => boolean) | undefined;

  constructor(keeps: ((path: Path) => boolean) | undefined) {
    this.#keeps = keeps;
  }

  item(stored: Item | undefined, before: Item | undefined, after: Item, edits: Edits | undefined, path: Path): void {
    if (stored === undefined || before === undefined) return this.#replace(after, stored, path);
    if (isUnchanged(before, after, edits)) return void this.chunks.push(stored.bytes);
    const hasTag = (before.major === after.major ? stored : after).major === MAJOR.tag;
    const [sources, oldItems, items] = [itemsOf(stored), itemsOf(before), itemsOf(after)];
    if (sources && oldItems && items) {
      if (edits && !isSameBytes(before.bytes, after.bytes)) {
        if (lacksItems(sources, oldItems, edits)) this.lost.push({ path, isReplaced: true });
      } else if (edits && isRearranged(sources, oldItems, edits) && this.#stays(path)) {
        if (stored.major === MAJOR.tag) this.chunks.push(headOf(MAJOR.tag, TAG.set));
        return this.#storedList(sources, oldItems, edits, path);
      }
      if (hasTag) this.chunks.push(headOf(MAJOR.tag, TAG.set));
      return this.#list(sourcesOf(sources, oldItems, edits), oldItems, items, edits, path);
    }
    const [kept, old, fields] = [fieldsOf(stored), fieldsOf(before), fieldsOf(after)];
    if (!kept || !old || !fields || (edits && !edits.dropped) || hasConvertedKey(kept, old)) {
      if (isSameBytes(before.bytes, after.bytes)) {
        if (!isSameBytes(stored.bytes, after.bytes) && this.#stays(path)) return void this.chunks.push(stored.bytes);
      } else if (kept && old && fields) {
        for (const lost of unseenOfConverted(kept, old, fields, path)) this.lost.push(lost);
      } else {
        this.#removed.push([stored, before, edits, path]);
      }
      return this.#replace(after, stored, path);
    }
    if (hasTag) this.chunks.push(headOf(MAJOR.tag, TAG.map));
    this.#map(kept, old, fields, edits, path);
  }

  /** The unseen data of the removed records and lists that the result has at another place. */
  moved(): Unseen[] {
    const wanted = new Map<string, Unseen[]>();
    for (const part of this.replacements.length > 0 ? this.#removed : []) {
      const [, before] = part;
      const lost = before !== undefined && before.parts.length > 0 ? unseen(...part) : [];
      if (before !== undefined && lost.length > 0) wanted.set(idOf(before), lost);
    }
    const search = (item: Item): Unseen[] => (item.parts.length === 0 ? [] : (wanted.get(idOf(item)) ?? item.parts.flatMap(search)));
    return wanted.size === 0 ? [] : this.replacements.flatMap(({ item }) => search(item));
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
    for (const [id, { key, value }] of before) {
      if (!after.has(id)) this.#removed.push([stored.get(id)?.value, value, edits?.parts?.get(decode(key.bytes)), { parent, step: key }]);
    }
  }

  /** `sources` has the stored item for each that was read. */
  #list(sources: (Item | undefined)[], before: Item[], after: Item[], edits: Edits | undefined, parent: Path): void {
    const [known, places] = [placesOf(before), new Map<number, number | undefined>()];
    for (const [id, now] of placesOf(after)) {
      const old = known.get(id) ?? [];
      // Of items that look the same to the reader, nothing tells which one the function has removed.
      const isUnclear = now.length < old.length && placesOf(old.flatMap((at) => sources[at] ?? [])).size > 1;
      if (!isUnclear) now.forEach((at, rank) => places.set(at, old[rank]));
    }
    this.chunks.push(headOf(MAJOR.list, after.length));
    for (const [step, item] of after.entries()) {
      const place = places.get(step) ?? -1;
      const [source, inner] = [sources[place], edits?.parts?.get(place)];
      if (source && isMoved(source, inner, known)) this.#replace(item, source, { parent, step });
      else this.item(source, before[place], item, inner, { parent, step });
    }
    // A new item may be a changed one, which is written whole.
    const hasNew = after.some((_, at) => places.get(at) === undefined);
    const taken = new Set(places.values());
    for (const [step, item] of before.entries()) {
      if (taken.has(step)) continue;
      const part: Parameters<typeof unseen> = [sources[step], item, edits?.parts?.get(step), { parent, step }];
      if (hasNew) unseen(...part).forEach((lost) => this.lost.push(lost));
      else this.#removed.push(part);
    }
  }

  /** For a list that only `parse` has changed. All stored items stay in their order, and records get their defaults. */
  #storedList(stored: Item[], before: Item[], edits: Edits, parent: Path): void {
    const places = new Map(sourcesOf(stored, before, edits).map((source, at) => [source, at]));
    this.chunks.push(headOf(MAJOR.list, stored.length));
    for (const source of stored) {
      const step = places.get(source) ?? -1;
      const [item, inner] = [before[step], edits.parts?.get(step)];
      if (item && inner?.parts) this.item(source, item, item, inner, { parent, step });
      else this.chunks.push(source.bytes);
    }
  }

  /** For a stored field that neither the reader nor the result has. */
  #keepsField(key: Item, edits: Edits | undefined, parent: Path): boolean {
    const why = edits?.dropped?.get(decode(key.bytes));
    if (why === "unclear") this.lost.push({ path: { parent, step: key }, isReplaced: false });
    return why === undefined;
  }

  /** For stored data that `parse` has replaced, and the function has not changed. */
  #stays(path: Path): boolean {
    if (this.#keeps?.(path)) return true;
    this.replaced.push(path);
    return false;
  }

  #replace(item: Item, old: Item | undefined, path: Path): void {
    this.chunks.push(item.bytes);
    this.replacements.push({ item, old, path });
  }
}

/** Whether neither `parse` nor the function has changed it. */
function isUnchanged(before: Item | undefined, after: Item, edits: Edits | undefined): boolean {
  return edits === undefined && before !== undefined && isSameBytes(before.bytes, after.bytes);
}
