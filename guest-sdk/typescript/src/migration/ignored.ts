// Tells the stored fields that `parse` ignores from those that it reads, by running it on copies of the value.
//
// The copies have getters, because `structuredClone` refuses a `Proxy`.

import { isSameReading } from "../comparison";
import { type Copy, type Parse, isRecord, objectsOf } from "./data";

/** A field of a map in the stored value. */
export interface Field {
  owner: object;
  key: unknown;
  /** Whether the parsed map has its value under a new key. */
  isCopied: boolean;
}

/** What `parse` does with a field that it does not return. */
export type Fate = "ignored" | "used" | "unclear";

/** Whether a result of `parse` is certainly the one for the whole stored value. That saves a run of `parse`. */
export type IsReading = (value: unknown) => boolean;

/** Parses a copy. `prepare` first gets a function that finds the objects of the stored value in that copy. */
type Trial = (prepare: (twinOf: (owner: object) => object) => void) => unknown;

/**
 * A search ends after so many names with an effect, because each costs runs of `parse`. Any number of records and of other names is
 * searched to the end. Fields that `parse` reads mostly have an effect, so their search ends earlier.
 */
const MAX_EFFECTS = { unread: 64, read: 8 };

/** The name of a field that no program knows. */
const PROBE = "bellwether:probe";

/**
 * A field that the result lacks is ignored. With `keepsRead`, so is a field that is read without effect. An unknown value of an enum can be
 * one.
 */
export function fatesOf(fields: Field[], parse: Parse, stored: unknown, copy: Copy, keepsRead: boolean, isWhole?: IsReading): Map<Field, Fate> {
  const places = new Map(Array.from(objectsOf(stored), (object, at) => [object, at]));
  const trial: Trial = (prepare) => {
    const value = copy();
    const twins = [...objectsOf(value)];
    prepare((owner) => twins[places.get(owner) ?? -1] ?? {});
    return parse(value);
  };
  const hasEffect = effectTest(trial, isWhole);
  // The usual case: a later release has added fields.
  if (keepsRead && !fields.some(({ isCopied }) => isCopied) && !hasEffect(fields)) return new Map();
  const uses = usesOf(fields, trial);
  const blind = blindUsesOf(new Set(Array.from(uses.keys(), ({ owner }) => owner)), trial);
  const isRead = (field: Field) => (uses.get(field) ?? 0) > (blind.get(field.owner) ?? 0);
  const fates = new Map(fields.map((field): [Field, Fate] => [field, "used"]));
  const sort = (some: Field[], limit: number) => {
    const open = [byName(some)];
    for (let names = open.pop(), effects = 0; names?.length; names = open.pop()) {
      const [group, half] = [names.flat(), names.length >> 1];
      if (!hasEffect(group)) group.forEach((field) => fates.set(field, "ignored"));
      else if (half === 0) effects++;
      else if (effects < limit) open.push(names.slice(half), names.slice(0, half));
      else group.forEach((field) => fates.set(field, "unclear"));
    }
  };
  sort(fields.filter((field) => !isRead(field)), MAX_EFFECTS.unread);
  if (keepsRead) sort(fields.filter((field) => isRead(field) && !field.isCopied), MAX_EFFECTS.read);
  return fates;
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

/** Tests whether `parse` has another result without some fields. No getter sees `in`, or what happens to a copy. */
function effectTest(trial: Trial, isWhole: IsReading | undefined): (fields: Field[]) => boolean {
  const without = (some: Field[]) => trial((twinOf) => some.forEach(({ owner, key }) => remove(twinOf(owner), key)));
  let expected: unknown;
  return (fields) => {
    const found = without(fields);
    return !isWhole?.(found) && !isSameReading((expected ??= without([])), found, () => without([]));
  };
}

function byName(fields: Field[]): Field[][] {
  const groups = new Map(fields.map(({ key }) => [key, [] as Field[]]));
  for (const field of fields) groups.get(field.key)?.push(field);
  return [...groups.values()];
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
