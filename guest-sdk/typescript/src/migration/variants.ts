// Finds the objects that an update has turned into another variant of a union. Their unknown fields belong to the former variant.
//
// A type with optional fields can have the old and the new fields together. A union cannot, so its `parse` strips some.

import { type Copy, type Parse, fieldsOf, isRecord } from "./data";

/** A field that only one of two values has. `path` leads to its object. */
interface Extra {
  path: unknown[];
  key: string;
  value: unknown;
}

/** Returns objects of `parsed`, which is a copy of `before`. */
export function replacedVariants(parse: Parse, parsed: unknown, before: Copy, after: Copy): Set<unknown> {
  // Most updates keep the keys of each object, and one copy shows that.
  if (haveSameKeys(parsed, after())) return new Set();
  return new Set([...stripped(parse, before, after), ...stripped(parse, after, before)].map(({ path }) => partAt(parsed, path)));
}

/** It skips lists, as `extrasOf` does. False may also stand for another order of the keys, or for a `Map`. */
function haveSameKeys(one: unknown, other: unknown): boolean {
  if (!isRecord(one) || !isRecord(other)) return !(one instanceof Map || other instanceof Map);
  const keys = Object.keys(one);
  const others = Object.keys(other);
  for (let at = 0; at < keys.length; at++) {
    const key = keys[at] as string;
    if (key !== others[at] || (typeof one[key] === "object" && !haveSameKeys(one[key], other[key]))) return false;
  }
  return keys.length === others.length;
}

/** The fields that `parse` returns as a part of `source`, but not as a part of `target`. */
function stripped(parse: Parse, source: Copy, target: Copy): Extra[] {
  const mixed = target();
  const extras = extrasOf(source(), mixed, []);
  if (extras.length === 0) return [];
  for (const { path, key, value } of extras) {
    // An assignment would take the key `__proto__` for the prototype.
    Object.defineProperty(partAt(mixed, path), key, { value, enumerable: true, writable: true, configurable: true });
  }
  const [alone, together] = [parse(source()), parse(mixed)];
  const has = (value: unknown, ...path: unknown[]) => partAt(value, path) !== undefined;
  return extras.filter(({ path, key }) => has(alone, ...path, key) && has(together, ...path) && !has(together, ...path, key));
}

/** It skips lists, because a changed item is written whole. */
function extrasOf(source: unknown, target: unknown, path: unknown[]): Extra[] {
  const [fields, others] = [fieldsOf(source), fieldsOf(target)];
  if (!fields || !others) return [];
  return [...fields].flatMap(([key, value]) => {
    if (others.has(key)) return extrasOf(value, others.get(key), [...path, key]);
    return isRecord(target) && typeof key === "string" ? [{ path, key, value }] : [];
  });
}

function partAt(value: unknown, path: unknown[]): unknown {
  return path.reduce((part, key): unknown => (part instanceof Map ? part.get(key) : Reflect.get(Object(part) as object, String(key))), value);
}
