// Splits CBOR into its items without decoding them, so that each can be written again with the same bytes.

import { MAJOR, MAX_DEPTH, refuseBytes } from "./cbor-types";
import { isJson } from "./json";

export { MAJOR };

const INDEFINITE = 31;
const BREAK = 0xff;

/** Engines limit the number of arguments in a call. */
const MAX_ARGUMENTS = 4096;

/** The items of a value in the order of their bytes. A merge looks into few of them, so they are only numbers until then. */
interface Outline {
  cbor: Uint8Array;
  /** The position of each item's end. */
  ends: number[];
  /** For each item, the index of the first one after all its parts. */
  nexts: number[];
}

export class Item {
  readonly major: number;
  /** The number in its head, such as that of a tag. */
  readonly argument: number;
  readonly bytes: Uint8Array;
  readonly #outline: Outline;
  readonly #index: number;
  readonly #headEnd: number;
  #parts: Item[] | undefined;

  constructor(outline: Outline, index: number, start: number) {
    const { cbor, ends } = outline;
    const first = cbor[start] ?? 0;
    const size = sizeOfArgument(first & 31);
    this.major = first >> 5;
    this.argument = (first & 31) < 24 ? first & 31 : numberAt(cbor, start + 1, size);
    this.bytes = cbor.subarray(start, ends[index]);
    this.#outline = outline;
    this.#index = index;
    this.#headEnd = start + 1 + size;
  }

  /** The items of a list, the keys and values of a map in turn, or the content of a tag. */
  get parts(): Item[] {
    if (this.#parts !== undefined) return this.#parts;
    const { ends, nexts } = this.#outline;
    const last = nexts[this.#index] ?? 0;
    const parts = [];
    for (let index = this.#index + 1, start = this.#headEnd; index < last; index = nexts[index] ?? last) {
      parts.push(new Item(this.#outline, index, start));
      start = ends[index] ?? 0;
    }
    return (this.#parts = parts);
  }
}

export function splitItem(cbor: Uint8Array): Item {
  const ends: number[] = [];
  const nexts: number[] = [];
  /** Notes `count` items, or those up to a break. Returns the position after them. */
  const scan = (at: number, count: number, depth: number): number => {
    for (; count > 0; count--) {
      const first = cbor[at++] ?? refuseBytes("it ends within an item");
      if (first === BREAK && count === Infinity) break;
      if (depth > MAX_DEPTH) refuseBytes(`it is nested more than ${MAX_DEPTH} deep`);
      const major = first >> 5;
      const index = ends.length;
      let argument = first & 31;
      if (argument >= 24) {
        const size = sizeOfArgument(argument);
        if (major !== MAJOR.simple) argument = size === 0 ? Infinity : numberAt(cbor, at, size);
        at += size;
      }
      if (major <= MAJOR.text) {
        if (major >= MAJOR.bytes) at += argument;
      } else if (major !== MAJOR.simple) {
        // Its parts get the indices after its own.
        ends[index] = nexts[index] = 0;
        at = scan(at, countOfParts(major, argument), depth + 1);
      }
      ends[index] = at;
      nexts[index] = ends.length;
    }
    return at;
  };
  scan(0, 1, 0);
  return new Item({ cbor, ends, nexts }, 0, 0);
}

/** The shortest head for an argument of up to 32 bits. */
export function headOf(major: number, argument: number): Uint8Array {
  const first = major << 5;
  if (argument < 24) return Uint8Array.of(first | argument);
  if (argument < 2 ** 8) return Uint8Array.of(first | 24, argument);
  if (argument < 2 ** 16) return Uint8Array.of(first | 25, argument >> 8, argument);
  return Uint8Array.of(first | 26, argument >> 24, argument >> 16, argument >> 8, argument);
}

export function joinBytes(chunks: Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(chunks.reduce((size, chunk) => size + chunk.length, 0));
  chunks.reduce((at, chunk) => (joined.set(chunk, at), at + chunk.length), 0);
  return joined;
}

export function isInteger(cbor: Uint8Array | undefined): boolean {
  return cbor?.[0] !== undefined && cbor[0] >> 5 <= MAJOR.negative && !isJson(cbor);
}

export function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let at = 0; at < a.length; at += MAX_ARGUMENTS) if (charactersAt(a, at) !== charactersAt(b, at)) return false;
  return true;
}

/** A text with one character for each byte from `start` on. */
export function charactersOf(bytes: Uint8Array, start: number): string {
  let text = "";
  for (let at = start; at < bytes.length; at += MAX_ARGUMENTS) text += charactersAt(bytes, at);
  return text;
}

/** A loop or a spread would take a step of the interpreter for each byte. */
function charactersAt(bytes: Uint8Array, at: number): string {
  const codes = at === 0 && bytes.length <= MAX_ARGUMENTS ? bytes : bytes.subarray(at, at + MAX_ARGUMENTS);
  return Reflect.apply(String.fromCharCode, undefined, codes) as string;
}

function sizeOfArgument(info: number): number {
  return info < 24 || info === INDEFINITE ? 0 : 1 << (info - 24);
}

function numberAt(cbor: Uint8Array, start: number, size: number): number {
  let number = 0;
  for (let at = start; at < start + size; at++) number = number * 256 + (cbor[at] ?? refuseBytes("it ends within an item"));
  return number;
}

function countOfParts(major: number, argument: number): number {
  if (major === MAJOR.map) return 2 * argument;
  return major === MAJOR.list ? argument : Number(major === MAJOR.tag);
}
