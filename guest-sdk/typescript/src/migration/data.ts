// Decoded values as trees of maps, lists and leaves.

import { Tagged } from "../cbor";
import { Uuid } from "../uuid";

/** The `parse` of a cache. It returns `undefined` for a value that it refuses. */
export type Parse = (value: unknown) => unknown;

/** Decodes a value anew, because `parse` may change or freeze what it gets. */
export type Copy = () => unknown;

export function isRecord(value: unknown): value is Record<PropertyKey, unknown> {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

/** `undefined` if it is no map, or has a key that another copy of it would not share. */
export function fieldsOf(value: unknown): Map<unknown, unknown> | undefined {
  if (isRecord(value)) return new Map(Object.entries(value));
  return value instanceof Map && [...value.keys()].every((key) => key !== Object(key)) ? value : undefined;
}

/** The items of a list or a set, or the pairs of a `Map`. */
export function itemsOf(value: unknown): unknown[] | undefined {
  return Array.isArray(value) || value instanceof Set || value instanceof Map ? [...(value as Iterable<unknown>)] : undefined;
}

/** All objects in a value. Those of two copies have the same order. */
export function objectsOf(value: unknown, found = new Set<object>()): Set<object> {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || found.has(value)) return found;
  found.add(value);
  const parts: unknown[] = Array.isArray(value) ? value : (itemsOf(value) ?? Object.values(value));
  // A component interprets this, so a leaf costs no call and no iterator.
  for (let at = 0; at < parts.length; at++) if (typeof parts[at] === "object") objectsOf(parts[at], found);
  return found;
}

/** A text that the usual spellings of one number, time or UUID share. */
export function meaningOf(leaf: unknown): string {
  if (leaf instanceof Date || typeof leaf === "boolean") return String(Number(leaf));
  if (leaf instanceof Tagged) return meaningOf(leaf.value);
  if (leaf instanceof Uint8Array) return leaf.length === 16 ? String(new Uuid(leaf)) : leaf.join();
  if (typeof leaf !== "string") return leaf === Object(leaf) ? "" : String(leaf);
  if (/^-?\d+\.\d+$/.test(leaf)) return String(Number(leaf));
  const time = /^\d{4}-\d\d-\d\d/.test(leaf) ? Date.parse(leaf) : NaN;
  return Number.isNaN(time) ? leaf : String(time);
}

/** The indices at which each text occurs. */
export function indicesOf(ids: string[]): Map<string, number[]> {
  const indices = new Map(ids.map((id) => [id, [] as number[]]));
  ids.forEach((id, at) => indices.get(id)?.push(at));
  return indices;
}
