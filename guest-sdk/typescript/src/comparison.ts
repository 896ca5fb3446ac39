// Compares a value with what is read back from its stored form.

import { Float, Tagged, ownBytes } from "./cbor";
import { isSameBytes } from "./cbor-items";
import { isAnnotation, privateReaders } from "./private-fields";
import { sharedTagOf } from "./shared-tags";
import { isWellFormed } from "./text";

type Parts = Record<string, unknown>;

/** Whether both have the same types and data. */
function isSame(given: unknown, read: unknown, seen = new Map<object, object>()): boolean {
  if (!isObject(given) || !isObject(read)) return Object.is(given, read);
  // A `parse` can build cycles.
  if (seen.get(given) === read) return true;
  seen.set(given, read);
  if (Object.getPrototypeOf(given) !== Object.getPrototypeOf(read)) return false;
  const isPlain = isPlainData(given);
  const a = isPlain ? given : dataOf(given);
  const b = isPlain ? read : dataOf(read);
  if (!isPlain && (!isObject(a) || !isObject(b) || a instanceof Uint8Array)) return isSameLeaf(a, b);
  if (!isPlain && isInstance(given) && !keepsPrivateData(given, read)) return false;
  const keys = keysOfBoth(a as Parts, b as Parts);
  for (let at = 0; at < keys.length; at++) {
    const key = keys[at] as string;
    const part = (a as Parts)[key];
    const other = (b as Parts)[key];
    if (!isSamePrimitive(part, other) && !isSame(part, other, seen)) return false;
  }
  return true;
}

/** Whether two results of `parse` are the same, apart from what it makes anew in each run, such as the time. `again` repeats the first run. */
export function isSameReading(first: unknown, other: unknown, again: () => unknown): boolean {
  const seen = new Set<object>();
  const agrees = (a: unknown, b: unknown, repeated: unknown): boolean => {
    if (isSame(a, b)) return true;
    if (isSame(a, repeated)) return false;
    const [one, two, three] = [dataOf(a), dataOf(b), dataOf(repeated)];
    if (!isObject(a) || !isObject(one) || !isObject(two) || !isObject(three) || one instanceof Uint8Array) return typeof a === typeof b;
    if (seen.has(a)) return true;
    seen.add(a);
    if (Object.getPrototypeOf(a) !== Object.getPrototypeOf(b)) return false;
    return Object.keys({ ...one, ...two }).every((key) => agrees(Reflect.get(one, key), Reflect.get(two, key), Reflect.get(three, key)));
  };
  return isSame(first, other) || agrees(first, other, again());
}

/** Whether two decoded values have the same data, whatever their types. */
export function isSameData(first: unknown, second: unknown): boolean {
  if (isSamePrimitive(first, second)) return true;
  const a = dataOf(first);
  const b = dataOf(second);
  if (!isObject(a) || !isObject(b) || a instanceof Uint8Array) return isSameLeaf(a, b);
  const keys = Object.keys(a);
  if (Array.isArray(a) !== Array.isArray(b) || keys.length !== Object.keys(b).length) return false;
  return keys.every((key) => Object.hasOwn(b, key) && isSameData(Reflect.get(a, key), Reflect.get(b, key)));
}

/**
 * How `read` contradicts `given`: with one class of the program for another, or else with other data. A type that has become its plain
 * form is no conflict. Nor is a property that only one of them has, because `parse` decides that.
 */
export function conflictOf(given: unknown, read: unknown): "data" | "class" | undefined {
  if (isPlainData(given) && isPlainData(read)) return conflictOfParts(given, read, false);
  // A tag can be read as the type that it stands for.
  if (given instanceof Tagged) {
    const tagged = taggedOf(read);
    return tagged && conflictOf(given.value, tagged.value);
  }
  if (isInstance(given) && isInstance(read) && !(read instanceof (Object.getPrototypeOf(given) as object).constructor)) return "class";
  const [a, b] = [dataOf(given), dataOf(read)];
  if (!isObject(a) || !isObject(b) || a instanceof Uint8Array) return isSameLeaf(a, b) ? undefined : "data";
  return conflictOfParts(a as Parts, b as Parts, given instanceof Map);
}

function conflictOfParts(a: Parts, b: Parts, needsAll: boolean): "data" | "class" | undefined {
  if (Array.isArray(a) ? !Array.isArray(b) || a.length !== b.length : Array.isArray(b)) return "data";
  const keys = Object.keys(a);
  let found: "data" | undefined;
  for (let at = 0; at < keys.length; at++) {
    const key = keys[at] as string;
    const part = a[key];
    if (part === undefined || !(needsAll || Object.hasOwn(b, key))) continue;
    const other = b[key];
    // This spares most leaves a call. Zero is left out because it equals -0.
    if (part === other && typeof part !== "object" && part !== 0) continue;
    const conflict = conflictOf(part, other);
    if (conflict === "class") return conflict;
    found ??= conflict;
  }
  return found;
}

/** Whether `read` has all that a form can lose of `given`. It may lack ordinary properties or have other data, because `parse` decides that. */
export function keepsTypes(given: unknown, read: unknown): boolean {
  if (typeof given === "string") return isWellFormed(given) || given === read;
  if (typeof given === "bigint" || given === undefined) return typeof read === typeof given;
  if (typeof given !== "object" || given === null || given instanceof Float) return true;
  const [givenTag, readTag] = [taggedOf(given), taggedOf(read)];
  if (givenTag && readTag) return keepsTypes(givenTag.value, readTag.value);
  const prototype: unknown = Object.getPrototypeOf(given);
  const isPlain = prototype === null || prototype === Object.prototype;
  if (typeof read !== "object" || read === null) return isPlain;
  if (!isPlain && Object.getPrototypeOf(read) !== prototype) return false;
  if (ArrayBuffer.isView(given)) return true;
  if (!isPlain && prototype !== Array.prototype && !keepsPrivateData(given, read)) return false;
  if (Array.isArray(given) && Object.keys(given).length < given.length) return false;
  if ((given instanceof Map || given instanceof Set) && !keepsTypes([...given], [...(read as Iterable<unknown>)])) return false;
  return Reflect.ownKeys(given).every((key) => {
    const part: unknown = Reflect.get(given, key);
    if (Object.hasOwn(read, key)) return (isPlain && part === undefined) || keepsTypes(part, Reflect.get(read, key));
    if (isAnnotation(given, key)) return true;
    if (typeof key !== "string" || !isWellFormed(key) || !Object.prototype.propertyIsEnumerable.call(given, key)) return false;
    return Array.isArray(given) ? /^\d+$/.test(key) : !(given instanceof Map || given instanceof Set || given instanceof Date);
  });
}

/** A `Tagged` itself, or the one from which a date or a set was read. */
function taggedOf(value: unknown): Tagged | undefined {
  if (value instanceof Tagged) return value;
  return isObject(value) ? sharedTagOf(value) : undefined;
}

function keepsPrivateData(given: object, read: object): boolean {
  const textOfData = (data: unknown) => JSON.stringify(data, (_, part: unknown) => (typeof part === "bigint" ? String(part) : part));
  return privateReaders(given).every((reader) => textOfData(reader.call(given)) === textOfData(reader.call(read)));
}

/** The outermost level of a value as a primitive, as bytes, or as an object whose data is in its properties. */
function dataOf(value: unknown): unknown {
  if (typeof value === "bigint") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== "object" || isPlainData(value)) return value ?? null;
  if (value instanceof Date || value instanceof Float) return value.valueOf();
  if (value instanceof Set) return [...value];
  if (value instanceof Map) return [...value.keys()].every((key) => typeof key === "string") ? Object.fromEntries(value) : [...value];
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  return ArrayBuffer.isView(value) ? ownBytes(value) : (value ?? null);
}

function keysOfBoth(a: object, b: object): string[] {
  const keys = Object.keys(a);
  const others = Object.keys(b);
  for (let at = 0; at < others.length; at++) if (keys[at] !== others[at]) return [...new Set([...keys, ...others])];
  return keys;
}

/** Whether it is an ordinary object or array. Most are, and need none of the tests for other types. */
function isPlainData(value: unknown): value is Parts {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Reflect.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === Array.prototype;
}

function isSamePrimitive(a: unknown, b: unknown): boolean {
  return typeof a !== "object" && Object.is(a, b);
}

function isSameLeaf(a: unknown, b: unknown): boolean {
  return a instanceof Uint8Array && b instanceof Uint8Array ? isSameBytes(a, b) : Object.is(a, b);
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

/** Whether it has a class of the program. */
function isInstance(value: unknown): value is object {
  if (Object.prototype.toString.call(value) !== "[object Object]") return false;
  const name = (Object.getPrototypeOf(value) as { constructor?: { name: string } } | null)?.constructor?.name;
  return name !== undefined && name !== "Object";
}
