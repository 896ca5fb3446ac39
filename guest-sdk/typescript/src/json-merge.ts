// The usual cases of `merge.ts` on plain data, where encoding three values would take most of an update's time.
//
// It is only for a `parse` that has done nothing but ignore fields. It leaves each case in which stored data might be lost to `merge.ts`.

import { indicesOf, isRecord } from "./migration/data";

/** The result of an update with the ignored fields of `stored`, from which `before` was read. `undefined` for a case of `merge.ts`. */
export function mergeJson(stored: unknown, before: unknown, after: unknown): unknown {
  // Removed data that the reader has not seen may have moved into a new part.
  let [removesUnseen, addsPart, isUnclear] = [false, false, false];
  const text = JSON.stringify;
  const added = (part: unknown) => ((addsPart = true), part);
  const remove = (old: unknown, read: unknown) => (removesUnseen ||= text(old) !== text(read));

  function item(old: unknown, read: unknown, now: unknown): unknown {
    if (read === now || text(read) === text(now)) return old;
    if (Array.isArray(old) && Array.isArray(read) && Array.isArray(now)) return list(old, read, now);
    if (isRecord(old) && isRecord(read) && isRecord(now)) return record(old, read, now);
    remove(old, read);
    return added(now);
  }

  function list(old: unknown[], read: unknown[], now: unknown[]): unknown[] {
    const places = indicesOf(read.map((part) => text(part)));
    const counts = new Map(Array.from(places, ([id, { length }]) => [id, length]));
    const merged = now.map((part) => {
      const place = places.get(text(part))?.shift();
      return place === undefined ? added(part) : old[place];
    });
    for (const [id, left] of places) {
      // Of items that look the same to the reader, nothing tells which one the function has removed.
      if (left.length > 0 && left.length !== counts.get(id)) isUnclear = true;
      for (const place of left) remove(old[place], read[place]);
    }
    return merged;
  }

  function record(old: Record<string, unknown>, read: Record<string, unknown>, now: Record<string, unknown>): unknown {
    const keys = Object.keys(now);
    // Most records keep their keys, and most of their fields.
    if (text(keys) === text(Object.keys(read))) {
      const same = { ...old };
      for (let at = 0, key = keys[0]; key !== undefined; key = keys[++at]) same[key] = item(old[key], read[key], now[key]);
      return same;
    }
    const staying = Object.keys(read).filter((key) => Object.hasOwn(now, key) || (remove(old[key], read[key]), false));
    const kept = Object.keys(old).filter((key) => Object.hasOwn(now, key) || !Object.hasOwn(read, key));
    const order = [...new Set(staying.some((key, at) => key !== keys[at]) ? [...keys, ...kept] : [...kept, ...keys])];
    const part = (key: string) => (!Object.hasOwn(now, key) ? old[key] : Object.hasOwn(read, key) ? item(old[key], read[key], now[key]) : added(now[key]));
    const merged = Object.fromEntries(order.map((key) => [key, part(key)]));
    // An object puts the keys that are integers first.
    if (Object.keys(merged).some((key, at) => key !== order[at])) isUnclear = true;
    return merged;
  }

  const merged = item(stored, before, after);
  return isUnclear || (removesUnseen && addsPart) ? undefined : merged;
}
