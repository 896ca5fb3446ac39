// The types and numbers of CBOR that its readers and writers share.

// This class is part of the API, and programs that use cborg themselves pass its instances.
import { Tagged } from "cborg";

import { DecodeError } from "./errors";
import { DATE_TAG, SET_TAG } from "./shared-tags";

export { Tagged };

/** A number that is stored as a float even if it is whole. Other languages distinguish 1.0 from 1. */
export class Float extends Number {}

/** A simple value of CBOR other than a boolean, `null` and `undefined`. Only serializers meet one: the SDKs mark their exact forms with it. */
export class Simple {
  readonly value: number;

  constructor(value: number) {
    const isValid = value === (value & 255) && (value < 20 || value >= 32);
    if (!isValid) throw new RangeError(`${value} is no simple value of CBOR: give 0 to 19, or 32 to 255`);
    this.value = value;
  }
}

export const MAJOR = { unsigned: 0, negative: 1, bytes: 2, text: 3, list: 4, map: 5, tag: 6, simple: 7 };

/** The host's limit for arrays, maps and tags within each other. */
export const MAX_DEPTH = 128;

export const TAG = { date: DATE_TAG, bignum: 2, negativeBignum: 3, arrayBuffer: 64, set: SET_TAG, map: 259 };

/** The tags that are read as types of JavaScript in the plain form too. */
export const SHARED_TAGS = [TAG.date, TAG.set, TAG.bignum, TAG.negativeBignum];

/**
 * The start of version 1 of the exact form: `[simple(0), 29(0), "typescript", 1, …`, and the value follows. A reader that does not know
 * the form fails on it, where it would otherwise return its tags: in TypeScript and Rust on the simple value, and in Python on the reference
 * to no shared value.
 */
export const EXACT = Uint8Array.of(0x85, 0xe0, 0xd8, 0x1d, 0x00, 0x6a, ...Array.from("typescript", (letter) => letter.charCodeAt(0)), 0x01);

/** By their tags in RFC 8746, for little-endian machines. */
export const TYPED_ARRAYS = new Map<number, { new (buffer: ArrayBuffer): unknown; name: string; BYTES_PER_ELEMENT: number }>([
  [68, Uint8ClampedArray],
  [69, Uint16Array],
  [70, Uint32Array],
  [71, BigUint64Array],
  [72, Int8Array],
  [77, Int16Array],
  [78, Int32Array],
  [79, BigInt64Array],
  [85, Float32Array],
  [86, Float64Array],
]);

/** The same bytes, not copied. Those of the bindings belong to another realm, so they are no `instanceof Uint8Array`. */
export function ownBytes(bytes: ArrayBufferView): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function refuseBytes(why: string): never {
  throw new DecodeError(`a value could not be decoded: ${why}`);
}
