// Splits CBOR into its items without decoding them, so that each can be written again with the same bytes.

import { MAX_DEPTH } from "./cbor";
import { DecodeError } from "./errors";

export const MAJOR = { negative: 1, bytes: 2, text: 3, list: 4, map: 5, tag: 6, simple: 7 };

const INDEFINITE = 31;
const BREAK = 0xff;

export interface Item {
  readonly major: number;
  /** The number in its head, such as that of a tag. */
  readonly argument: number;
  readonly bytes: Uint8Array;
  /** The items of a list, the keys and values of a map in turn, or the content of a tag. */
  readonly parts: Item[];
}

export function splitItem(cbor: Uint8Array): Item {
  let at = 0;
  const next = () => cbor[at++] ?? refuse("it ends within an item");
  const read = (depth: number): Item => {
    if (depth > MAX_DEPTH) refuse(`it is nested more than ${MAX_DEPTH} deep`);
    const start = at;
    const first = next();
    const [major, info, parts] = [first >> 5, first & 31, [] as Item[]];
    let argument = info < 24 ? info : 0;
    if (info === INDEFINITE) {
      while (cbor[at] !== BREAK) parts.push(read(depth + 1));
      at++;
    } else {
      for (let left = info < 24 ? 0 : 2 ** (info - 24); left > 0; left--) argument = argument * 256 + next();
      if (major === MAJOR.bytes || major === MAJOR.text) at += argument;
      for (let left = countOfParts(major, argument); left > 0; left--) parts.push(read(depth + 1));
    }
    return { major, argument, parts, bytes: cbor.subarray(start, at) };
  };
  return read(0);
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
  return cbor?.[0] !== undefined && cbor[0] >> 5 <= MAJOR.negative;
}

export function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}

function countOfParts(major: number, argument: number): number {
  if (major === MAJOR.map) return 2 * argument;
  return major === MAJOR.list ? argument : Number(major === MAJOR.tag);
}

function refuse(why: string): never {
  throw new DecodeError(`a value could not be decoded: ${why}`);
}
