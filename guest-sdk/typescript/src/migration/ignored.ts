// Tells the stored fields that `parse` ignores from those that it reads, by running it on copies of the value.
//
// The copies have getters, because `structuredClone` refuses a `Proxy`.

import { isSameReading } from "../comparison";
import { type Copy, type Parse, isRecord, objectsOf } from "./data";

/** A field of a map in the stored value. */
export interface Field {
  owner: object;
  key: unknown;
}

/** Parses a copy. `prepare` first gets a function that finds the objects of the stored value in that copy. */
type Trial = (prepare: (twinOf: (owner: object) => object) => void) => unknown;

/** Each name that is tried alone costs runs of `parse`. */
const MAX_NAMES = 32;

/** The name of a field that no program knows. */
const PROBE = "bellwether:probe";

export function ignoredAmong(fields: Field[], parse: Parse, stored: unknown, copy: Copy): Field[] {
  const places = new Map(Array.from(objectsOf(stored), (object, at) => [object, at]));
  const trial: Trial = (prepare) => {
    const value = copy();
    const twins = [...objectsOf(value)];
    prepare((owner) => twins[places.get(owner) ?? -1] ?? {});
    return parse(value);
  };
  const uses = usesOf(fields, trial);
  const blind = blindUsesOf(new Set(Array.from(uses.keys(), ({ owner }) => owner)), trial);
  return withoutEffect(fields.filter((field) => (uses.get(field) ?? 0) <= (blind.get(field.owner) ?? 0)), trial);
}

/** How often `parse` reads, assigns or deletes each field. */
function usesOf(fields: Field[], trial: Trial): Map<Field, number> {
  const [uses, counters] = [new Map<Field, number>(), new Map<Field, () => number>()];
  trial((twinOf) => {
    const maps = new Map<object, (key: unknown) => number>();
    for (const field of fields) {
      const twin = twinOf(field.owner);
      if (twin instanceof Map && !maps.has(twin)) maps.set(twin, watchMap(twin));
      counters.set(field, maps.get(twin)?.bind(undefined, field.key) ?? watch(twin, String(field.key)));
    }
  });
  for (const [field, counter] of counters) if (counter() > 0) uses.set(field, counter());
  return uses;
}

/**
 * How often `parse` copies or deletes any field of each object, as in `schema.parse({ ...stored })`. That is no use of the field. An object
 * whose unknown fields reach the result is left out, because `parse` has removed its missing fields on purpose.
 */
function blindUsesOf(owners: Set<object>, trial: Trial): Map<object, number> {
  if (owners.size === 0) return new Map();
  const counters: [object, () => number][] = [];
  const result = trial((twinOf) => {
    for (const owner of [...owners].filter(isRecord)) {
      const probe = { [PROBE]: counters.length };
      const twin = Object.assign(twinOf(owner), { [PROBE]: probe });
      // A loop that examines the entries reads neither a symbol nor the inside of the probe.
      const [spread, cloned] = [watch(twin, Symbol()), watch(probe, PROBE)];
      counters.push([owner, () => spread() || cloned() || Number(!Object.hasOwn(twin, PROBE))]);
    }
  });
  const counts = counters.map(([owner, counter]) => [owner, counter()] as const);
  const passed = new Set(Array.from(objectsOf(result), (object): unknown => Reflect.get(object, PROBE)));
  return new Map(result === undefined ? [] : counts.filter((_, at) => !passed.has(at)));
}

/** The fields without which `parse` has the same result. No getter sees `in`, or what happens to a copy. */
function withoutEffect(fields: Field[], trial: Trial): Field[] {
  if (fields.length === 0) return [];
  const without = (some: Field[]) => trial((twinOf) => some.forEach(({ owner, key }) => remove(twinOf(owner), key)));
  const expected = without([]);
  const isSpare = (some: Field[]) => isSameReading(expected, without(some), () => without([]));
  if (isSpare(fields)) return fields;
  const names = [...new Set(fields.map(({ key }) => key))].slice(0, MAX_NAMES);
  return names.map((name) => fields.filter(({ key }) => key === name)).filter(isSpare).flat();
}

function remove(map: object, key: unknown): void {
  if (map instanceof Map) map.delete(key);
  else Reflect.deleteProperty(map, String(key));
}

/** Returns a function that counts the uses so far. */
function watch(object: object, key: string | symbol): () => number {
  let [value, uses] = [Reflect.get(object, key) as unknown, 0];
  const [get, set] = [() => (uses++, value), (given: unknown) => (uses++, (value = given))];
  Object.defineProperty(object, key, { get, set, enumerable: true, configurable: true });
  return () => uses + Number(!Object.hasOwn(object, key));
}

/** The same for all keys of a `Map`. A loop over it uses each. */
function watchMap(map: Map<unknown, unknown>): (key: unknown) => number {
  const asked = new Set<unknown>();
  const spy = (name: PropertyKey, note: (key: unknown) => unknown) => {
    const method = Reflect.get(map, name) as (...given: unknown[]) => unknown;
    Object.defineProperty(map, name, { value: (...given: unknown[]) => (note(given[0]), method.apply(map, given)) });
  };
  let loops = 0;
  for (const name of ["get", "has", "delete"]) spy(name, (key) => asked.add(key));
  for (const name of ["keys", "values", "entries", "forEach", "clear", Symbol.iterator]) spy(name, () => loops++);
  return (key) => loops + Number(asked.has(key));
}
