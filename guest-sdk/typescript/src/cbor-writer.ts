// Writes the items of CBOR into a buffer, each with its shortest head.
//
// A component interprets its JavaScript, so each call and each allocation counts. The usual items need one call and no allocation.

import { MAJOR } from "./cbor-types";
import { IS_DEFAULT_ENGINE } from "./engine/kind";
import { isWellFormed } from "./text";

/** Up to this length, a loop copies ASCII faster than the `TextEncoder`, which in other engines can be a library. */
const LOOPED_TEXT = IS_DEFAULT_ENGINE ? 6 : Infinity;
/** An object that serves as a table has many keys, and repeats none. */
const MAX_KNOWN_KEYS = 256;
const MAX_HEAD = 9;

// Not `Buffer`, which in a component is a library that encodes in JavaScript.
const UTF8 = new TextEncoder();

const NUMBER_BYTES = new Uint8Array(8);
const NUMBER = new DataView(NUMBER_BYTES.buffer);

export type Writer = ReturnType<typeof createWriter>;

/** No class, because the engine reaches the variables of a closure faster than fields. */
export function createWriter() {
  let capacity = 64;
  let buffer = new Uint8Array(capacity);
  let size = 0;
  const knownKeys = new Map<string, { encoded: Uint8Array; length: number }>();

  /** Removes the bytes from `start` on, and returns them. */
  function takeFrom(start: number): Uint8Array {
    const taken = buffer.slice(start, size);
    size = start;
    return taken;
  }

  function append(encoded: Uint8Array): void {
    const at = size;
    if ((size += encoded.length) > capacity) grow(0);
    buffer.set(encoded, at);
  }

  /** Returns its position. */
  function head(major: number, argument: number): number {
    const at = size;
    if (at + MAX_HEAD > capacity) grow(MAX_HEAD);
    if (argument < 24) {
      buffer[size++] = (major << 5) | argument;
    } else if (argument < 2 ** 32) {
      const count = argument < 2 ** 8 ? 1 : argument < 2 ** 16 ? 2 : 4;
      buffer[at] = (major << 5) | (24 + (count >> 1));
      for (let last = at + count; last > at; last--, argument >>= 8) buffer[last] = argument;
      size += 1 + count;
    } else {
      if (!(argument < 2 ** 64)) throw new RangeError(`${argument} does not fit into 64 bits: give a smaller tag`);
      NUMBER.setUint32(0, argument / 2 ** 32);
      NUMBER.setUint32(4, argument);
      number((major << 5) | 27, 8);
    }
    return at;
  }

  /** For an argument of up to 64 bits, which a number would round. */
  function bigHead(major: number, argument: bigint): void {
    if (argument < 2 ** 32) return void head(major, Number(argument));
    NUMBER.setBigUint64(0, argument);
    number((major << 5) | 27, 8);
  }

  /** Corrects the head at `start` of the last list or map. */
  function recount(start: number, count: number): void {
    const first = buffer[start] ?? 0;
    const info = first & 31;
    if (info < 24 && count < 24) return void (buffer[start] = first - info + count);
    const items = takeFrom(start + 1 + (info < 24 ? 0 : 1 << (info - 24)));
    size = start;
    head(first >> 5, count);
    append(items);
  }

  function bytes(value: Uint8Array): void {
    head(MAJOR.bytes, value.length);
    append(value);
  }

  /** Returns false if UTF-8 has changed the text. */
  function text(value: string): boolean {
    const length = value.length;
    // ASCII has one byte for each character, so its head is known and it can be encoded in place. With a long text, a failed try costs too much.
    if (length < 256) {
      const start = size + (length < 24 ? 1 : 2);
      if (start + length > capacity) grow(length + 2);
      let isAscii;
      if (length > LOOPED_TEXT) {
        isAscii = UTF8.encodeInto(value, buffer.subarray(start, start + length)).read === length;
      } else {
        let bits = 0;
        for (let at = 0; at < length; at++) bits |= buffer[start + at] = value.charCodeAt(at);
        isAscii = bits < 0x80;
      }
      if (isAscii) {
        buffer[size] = length < 24 ? 0x60 | length : 0x78;
        if (length >= 24) buffer[size + 1] = length;
        size = start + length;
        return true;
      }
    }
    const encoded = UTF8.encode(value);
    head(MAJOR.text, encoded.length);
    append(encoded);
    return isWellFormed(value);
  }

  /** The same for a text that is likely to recur. */
  function key(value: string): boolean {
    const at = size;
    const known = knownKeys.get(value);
    if (known !== undefined) {
      if ((size += known.length) > capacity) grow(0);
      buffer.set(known.encoded, at);
      return true;
    }
    if (!text(value)) return false;
    // A small value would not gain by it.
    if (at > 128 && knownKeys.size < MAX_KNOWN_KEYS) knownKeys.set(value, { encoded: buffer.slice(at, size), length: size - at });
    return true;
  }

  function float(value: number): void {
    if (Math.fround(value) !== value && !Object.is(value, NaN)) {
      NUMBER.setFloat64(0, value);
      return number(0xfb, 8);
    }
    NUMBER.setFloat32(0, value);
    const half = halfOf(NUMBER.getInt32(0));
    if (half === undefined) return number(0xfa, 4);
    NUMBER.setUint16(0, half);
    number(0xf9, 2);
  }

  /** Writes `first`, and `count` bytes of `NUMBER`. */
  function number(first: number, count: number): void {
    if (size + MAX_HEAD > capacity) grow(MAX_HEAD);
    buffer[size] = first;
    buffer.set(NUMBER_BYTES, size + 1);
    size += 1 + count;
  }

  function grow(more: number): void {
    const old = buffer;
    // The margin keeps a few fields after a large text from doubling the buffer.
    capacity = Math.max(2 * capacity, size + more + 1024);
    buffer = new Uint8Array(capacity);
    buffer.set(old);
  }

  return { position: () => size, takeFrom, append, head, bigHead, recount, bytes, text, key, float };
}

/** The 16 bits for a float of 32 bits, if they hold the same number. */
function halfOf(single: number): number | undefined {
  const sign = (single >> 16) & 0x8000;
  const exponent = ((single >> 23) & 0xff) - 127;
  const fraction = single & 0x7fffff;
  if (exponent === 128) return fraction === 0 ? sign | 0x7c00 : 0x7e00;
  if (exponent > 15 || (fraction & 0x1fff) !== 0) return undefined;
  if (exponent >= -14) return sign | ((exponent + 15) << 10) | (fraction >> 13);
  // Of the subnormal numbers, only powers of two are shortened. Other bytes would give a content another entry.
  if (fraction !== 0) return undefined;
  if (exponent === -127) return sign;
  return exponent >= -24 ? sign | (1 << (exponent + 24)) : undefined;
}
