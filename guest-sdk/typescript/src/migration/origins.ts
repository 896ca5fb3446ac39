// Finds the stored item from which each item of a parsed list came. `parse` may have sorted or filtered the list, so positions prove nothing.

import { isSameData } from "../comparison";
import { fieldsOf, indicesOf, itemsOf, meaningOf } from "./data";

/** The leaves of an item by their paths. */
type Traits = Map<string, string>;

/** An item has no origin where that would be a guess, because it must not get the unknown fields of another one. */
export function originsOf(stored: unknown[], parsed: unknown[]): (number | undefined)[] {
  // Leaves have no fields to mix up.
  if (!stored.some((item) => fieldsOf(item) ?? itemsOf(item))) return parsed.map((_, at) => (stored.length === parsed.length ? at : undefined));
  const [old, now] = [stored.map((item) => traitsOf(item)), parsed.map((item) => traitsOf(item))];
  const origins = parsed.map((): number | undefined => undefined);
  for (const paths of identifyingPaths(old, now)) {
    const [sources, taken] = [groupsOf(old, paths), new Set(origins)];
    for (const [id, group] of groupsOf(now, paths)) {
      const [from, [first, ...others]] = [sources.get(id)?.filter((at) => !taken.has(at)), group.map((at) => parsed[at])];
      if (from?.length === group.length && others.every((item) => isSameData(first, item))) group.forEach((at, rank) => (origins[at] ??= from[rank]));
    }
    if (!origins.includes(undefined)) break;
  }
  return origins;
}

function traitsOf(value: unknown, path = "", traits: Traits = new Map()): Traits {
  const parts = fieldsOf(value) ?? itemsOf(value)?.entries();
  if (parts === undefined) traits.set(path, meaningOf(value));
  else for (const [key, part] of parts) traitsOf(part, `${path}.${String(key)}`, traits);
  // A text also identifies its item under a new name, or after it was tidied.
  if (typeof value === "string") traits.set(`=${value.trim().toLowerCase()}`, "");
  return traits;
}

/** Sets of paths at which `parse` has neither made up nor removed a leaf, with the best one first. */
function* identifyingPaths(stored: Traits[], parsed: Traits[]): Generator<Set<string>> {
  const spare = new Map<string, Map<string, number>>();
  for (const [path, leaf] of parsed.flatMap((traits) => [...traits])) {
    const counts = spare.get(path) ?? new Map<string, number>();
    spare.set(path, counts.set(leaf, (counts.get(leaf) ?? 0) - 1));
  }
  for (const [path, leaf] of stored.flatMap((traits) => [...traits])) {
    const counts = spare.get(path);
    counts?.set(leaf, (counts.get(leaf) ?? 0) + 1);
  }
  const total = (counts: number[]) => counts.reduce((sum, count) => sum + Math.abs(count), 0);
  // Only the items that `parse` has added or filtered out may account for a difference.
  const surplus = stored.length - parsed.length;
  const fits = (counts: number[]) => counts.every((count) => count * surplus >= 0) && total(counts) <= Math.abs(surplus);
  const paths = [...spare].flatMap(([path, counts]) => (fits([...counts.values()]) ? [path] : []));
  // Changed numbers can fit by chance, so only texts count beside an id.
  const id = paths.find((path) => /^\.(.*[._])?id$/i.test(path) && isId(path, stored) && isId(path, parsed));
  yield new Set(paths.filter((path) => id === undefined || path === id || path.startsWith("=")));
  // The text of an ignored field can fit by chance too. With an id or a name, the fields in their own places are enough.
  const fields = paths.filter((path) => !path.startsWith("="));
  const isName = (path: string) => isId(path, parsed) && parsed.every((traits) => Number.isNaN(Number(traits.get(path))));
  if (id !== undefined || fields.some(isName)) yield new Set(fields);
}

function isId(path: string, items: Traits[]): boolean {
  return items.every((traits) => traits.has(path)) && new Set(items.map((traits) => traits.get(path))).size === items.length;
}

/** The indices of the items that agree at all given paths. */
function groupsOf(items: Traits[], paths: Set<string>): Map<string, number[]> {
  return indicesOf(items.map((traits) => JSON.stringify([...traits].filter(([path]) => paths.has(path)).sort())));
}
