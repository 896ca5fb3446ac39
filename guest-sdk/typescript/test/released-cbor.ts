// The encoder and the decoder of the released versions, which share a store with this one. Do not change what they do.

import * as cborg from "cborg";
import { Tagged, Token, Type } from "cborg";

import { Float } from "../src/cbor";
import { DecodeError, EncodeError } from "../src/errors";
import { textOf } from "../src/text";

const SORTED: cborg.EncodeOptions = {
  ignoreUndefinedProperties: true,
  typeEncoders: {
    // Other languages have no `undefined`. As in JSON, an array has null in its place.
    undefined: () => new Token(Type.null, null),
    number: (value: number) => (Object.is(value, -0) ? new Token(Type.float, value) : null),
    Object: (value: object) => (value instanceof Float ? new Token(Type.float, value.valueOf()) : refuseOpaque(value)),
  },
};

/** cborg writes an object as its properties. All objects that hide their data would be the same value, and the same content. */
function refuseOpaque(value: object): null {
  const prototype: unknown = Object.getPrototypeOf(value);
  // A plain object of any realm has a prototype without one of its own.
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  if (isPlain || value instanceof Tagged || (Object.keys(value).length > 0 && !(Symbol.toStringTag in value))) return null;
  throw new Error(`a ${value.constructor.name} does not have its data in properties: convert it to a string or a plain object`);
}

// A value from the cache then has its properties in the order of the computed one.
const IN_ORDER: cborg.EncodeOptions = { ...SORTED, mapSorter: undefined };

const DECODING: cborg.DecodeOptions = {
  allowBigInt: true,
  useMaps: true,
  tags: new Proxy({}, { get: (_, tag) => (content: () => unknown) => new Tagged(Number(tag), content()) }),
};

export function encode(value: unknown): Uint8Array {
  return encodeWith(value, IN_ORDER);
}

/** The same with sorted keys, so that equal content has equal bytes. */
export function encodeContent(content: unknown): Uint8Array {
  return encodeWith(content, SORTED);
}

function encodeWith(value: unknown, options: cborg.EncodeOptions): Uint8Array {
  if (value === undefined) throw new EncodeError("undefined stands for a missing entry, and cannot be stored: use null");
  try {
    return cborg.encode(value, options);
  } catch (cause) {
    throw new EncodeError(`a value could not be encoded: ${textOf(cause)}`, { cause });
  }
}

export function decode(cbor: Uint8Array): unknown {
  try {
    return withObjects(cborg.decode(cbor, DECODING));
  } catch (cause) {
    throw new DecodeError(`a value could not be decoded: ${textOf(cause)}`, { cause });
  }
}

/** Turns each map whose keys are all texts into an object. cborg makes either only objects or only maps. */
function withObjects(value: unknown): unknown {
  if (typeof value !== "object") return value;
  if (Array.isArray(value)) return value.map(withObjects);
  if (value instanceof Tagged) return new Tagged(value.tag, withObjects(value.value));
  if (!(value instanceof Map)) return value;
  const entries = Array.from(value, ([key, item]) => [withObjects(key), withObjects(item)] as const);
  return entries.every(([key]) => typeof key === "string") ? Object.fromEntries(entries) : new Map(entries);
}
