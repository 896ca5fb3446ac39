// Writes the items of CBOR into a buffer, each with its shortest head.
//
// A component interprets its JavaScript, so each call and each allocation counts. The usual items need one call and no allocation.

import { MAJOR } from "./cbor-types";
import { IS_DEFAULT_ENGINE } from "./engine/kind";
import { isWellFormed } from "./text";

/** Up to this length, a loop copies ASCII faster than the `TextEncoder`, which in other engines can be a library. */
const SHORT_TEXT = IS_DEFAULT_ENGINE ? 8 : 23;
/** An object that serves as a table has many keys, and repeats none. */
const MAX_KNOWN_KEYS = 256;
const MAX_HEAD = 9;

// Not `Buffer`, which in a component is a library that encodes in JavaScript.
const UTF8 = new TextEncoder();

const NUMBER_BYTES = new Uint8Array(8);
const NUMBER = new DataView(NUMBER_BYTES.buffer);

export class Writer {
  /** The number of bytes so far. */
  size = 0;
  #buffer = new Uint8Array(64);
  /** The length of the buffer, whose getter is a call. */
  #capacity = 64;
  readonly #keys = new Map<string, { bytes: Uint8Array; length: number }>();

  /** A copy, without the spare room. */
  slice(start = 0, end = this.size): Uint8Array {
    return this.#buffer.slice(start, end);
  }

  append(bytes: Uint8Array): void {
    const at = this.size;
    if ((this.size = at + bytes.length) > this.#capacity) this.#grow(0);
    this.#buffer.set(bytes, at);
  }

  head(major: number, argument: number): void {
    const at = this.size;
    let buffer = this.#buffer;
    if (at + MAX_HEAD > this.#capacity) buffer = this.#grow(MAX_HEAD);
    if (argument < 24) {
      buffer[at] = (major << 5) | argument;
      this.size = at + 1;
    } else if (argument < 2 ** 32) {
      const count = argument < 2 ** 8 ? 1 : argument < 2 ** 16 ? 2 : 4;
      buffer[at] = (major << 5) | (24 + (count >> 1));
      for (let last = at + count; last > at; last--, argument >>>= 8) buffer[last] = argument;
      this.size = at + 1 + count;
    } else {
      if (!(argument < 2 ** 64)) throw new RangeError(`${argument} does not fit into 64 bits: give a smaller tag`);
      NUMBER.setUint32(0, argument / 2 ** 32);
      NUMBER.setUint32(4, argument);
      this.#number((major << 5) | 27, 8);
    }
  }

  /** For an argument of up to 64 bits, which a number would round. */
  bigHead(major: number, argument: bigint): void {
    if (argument < 2 ** 32) return this.head(major, Number(argument));
    NUMBER.setBigUint64(0, argument);
    this.#number((major << 5) | 27, 8);
  }

  /** Corrects the head at `start` of the last list or map. */
  recount(start: number, count: number): void {
    const first = this.#buffer[start] ?? 0;
    const info = first & 31;
    if (info < 24 && count < 24) return void (this.#buffer[start] = first - info + count);
    const items = this.slice(start + 1 + (info < 24 ? 0 : 1 << (info - 24)));
    this.size = start;
    this.head(first >> 5, count);
    this.append(items);
  }

  bytes(bytes: Uint8Array): void {
    this.head(MAJOR.bytes, bytes.length);
    this.append(bytes);
  }

  /** Returns false if UTF-8 has changed the text. */
  text(text: string): boolean {
    const length = text.length;
    if (length <= SHORT_TEXT) {
      const start = this.size + 1;
      let buffer = this.#buffer;
      if (start + length > this.#capacity) buffer = this.#grow(length + 1);
      let bits = 0;
      for (let at = 0; at < length; at++) bits |= buffer[start + at] = text.charCodeAt(at);
      if (bits < 0x80) {
        buffer[start - 1] = 0x60 | length;
        this.size = start + length;
        return true;
      }
    }
    if (IS_DEFAULT_ENGINE && length < 256) {
      // ASCII has one byte for each character, so its head is known and it can be encoded in place. With a long text, a failed try costs too much.
      const before = this.size;
      this.head(MAJOR.text, length);
      const start = this.size;
      const buffer = (this.size = start + length) > this.#capacity ? this.#grow(0) : this.#buffer;
      if (UTF8.encodeInto(text, buffer.subarray(start, start + length)).read === length) return true;
      this.size = before;
    }
    const bytes = UTF8.encode(text);
    this.head(MAJOR.text, bytes.length);
    this.append(bytes);
    return isWellFormed(text);
  }

  /** The same for a text that is likely to recur. */
  key(text: string): boolean {
    const at = this.size;
    const known = this.#keys.get(text);
    if (known !== undefined) {
      if ((this.size = at + known.length) > this.#capacity) this.#grow(0);
      this.#buffer.set(known.bytes, at);
      return true;
    }
    if (!this.text(text)) return false;
    // A small value would not gain by it.
    if (at > 128 && this.#keys.size < MAX_KNOWN_KEYS) this.#keys.set(text, { bytes: this.slice(at), length: this.size - at });
    return true;
  }

  float(value: number): void {
    if (Math.fround(value) !== value && !Number.isNaN(value)) {
      NUMBER.setFloat64(0, value);
      return this.#number(0xfb, 8);
    }
    NUMBER.setFloat32(0, value);
    const half = halfOf(NUMBER.getInt32(0));
    if (half === undefined) return this.#number(0xfa, 4);
    NUMBER.setUint16(0, half);
    this.#number(0xf9, 2);
  }

  /** Writes `first`, and `count` bytes of `NUMBER`. */
  #number(first: number, count: number): void {
    const at = this.size;
    const buffer = at + MAX_HEAD > this.#capacity ? this.#grow(MAX_HEAD) : this.#buffer;
    buffer[at] = first;
    buffer.set(NUMBER_BYTES, at + 1);
    this.size = at + 1 + count;
  }

  #grow(more: number) {
    // The margin keeps a few fields after a large text from doubling the buffer.
    this.#capacity = Math.max(2 * this.#capacity, this.size + more + 1024);
    const buffer = new Uint8Array(this.#capacity);
    buffer.set(this.#buffer);
    return (this.#buffer = buffer);
  }
}

/** The 16 bits for a float of 32 bits, if they hold the same number. */
function halfOf(single: number): number | undefined {
  const sign = (single >> 16) & 0x8000;
  const exponent = ((single >> 23) & 0xff) - 127;
  const fraction = single & 0x7fffff;
  if (exponent === 128) return fraction === 0 ? sign | 0x7c00 : 0x7e00;
  if (exponent > 15 || (fraction & 0x1fff) !== 0) return undefined;
  if (exponent >= -14) return sign | ((exponent + 15) << 10) | (fraction >> 13);
  // Of the subnormal numbers, released versions shorten only powers of two. Other bytes would give a content another entry.
  if (fraction !== 0) return undefined;
  if (exponent === -127) return sign;
  return exponent >= -24 ? sign | (1 << (exponent + 24)) : undefined;
}
