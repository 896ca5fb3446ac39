// Reads CBOR into its final objects, in one pass.
//
// A component interprets its JavaScript, so each call and each allocation counts. The usual items need one call, and no loop over their bytes.

import { Float, Simple, TAG, Tagged, ownBytes, refuseBytes } from "./cbor-types";
import { IS_DEFAULT_ENGINE } from "./engine/kind";

/** `undefined` leaves it a `Tagged`. */
export type ConvertTag = (tag: number, content: unknown) => unknown;

interface Reading {
  /** The maps that become a `Map` even if all their keys are texts: all, or those with the tag of that type. */
  maps?: "all" | "tagged";
  /** Whether a whole float is a `Float`, and a simple value a `Simple`. */
  isItem?: boolean;
  convertTag?: ConvertTag;
  /** Called if a map has a key twice. Its last value counts. */
  onRepeatedKey?: () => void;
}

const BREAK = 0xff;
const CUT_SHORT = "it ends within an item";

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
/** In other engines, the `TextDecoder` can be a library whose calls cost more than a short loop. */
const TEXTS = IS_DEFAULT_ENGINE ? UTF8 : { decode: (bytes: Uint8Array) => shortAscii(bytes) ?? UTF8.decode(bytes) };
const NO_BYTES = new Uint8Array();

/** Reads the one item that `cbor` has from `start` to its end. */
export function readCbor(cbor: Uint8Array, start: number, { maps, isItem, convertTag, onRepeatedKey }: Reading): unknown {
  const bytes = ownBytes(cbor);
  const size = bytes.length;
  const view = new DataView(bytes.buffer, bytes.byteOffset, size);
  let at = start;

  function item(keepsMap?: boolean): unknown {
    const first = bytes[at++] ?? refuseBytes(CUT_SHORT);
    if (first < 24) return first;
    if (first >= 0x60 && first < 0x78) {
      const from = at;
      return (at += first - 0x60) <= size ? TEXTS.decode(bytes.subarray(from, at)) : refuseBytes(CUT_SHORT);
    }
    if (first >= 0xe0) return simple(first);
    let argument = first & 31;
    if (argument >= 24) argument = longArgument(first);
    // The cases are those of `MAJOR`. The engine has a jump table only for literals.
    switch (first >> 5) {
      case 0:
        return argument < 2 ** 53 ? argument : view.getBigUint64(at - 8);
      case 1:
        return argument < 2 ** 53 - 1 ? -1 - argument : -1n - view.getBigUint64(at - 8);
      case 2:
        return first === 0x40 ? NO_BYTES : bytes.slice(skip(argument), at);
      case 3:
        return TEXTS.decode(bytes.subarray(skip(argument), at));
      case 4: {
        const list: unknown[] = [];
        if (argument === Infinity) while (!skipBreak()) list.push(item());
        else for (let index = 0; index < argument; index++) list[index] = item();
        return list;
      }
      case 5:
        return keepsMap || maps === "all" ? pairs(new Map(), argument) : record(argument);
      default: {
        const content = item(argument === TAG.map && maps === "tagged");
        return convertTag?.(argument, content) ?? new Tagged(argument, content);
      }
    }
  }

  /** `Infinity` for a list or a map that ends with a break. */
  function longArgument(first: number): number {
    switch (first & 31) {
      case 24:
        return bytes[at++] ?? refuseBytes(CUT_SHORT);
      case 25:
        return view.getUint16(skip(2));
      case 26:
        return view.getUint32(skip(4));
      case 27:
        return view.getUint32(skip(4)) * 2 ** 32 + view.getUint32(skip(4));
      default:
        if (first === 0x5f || first === 0x7f) refuseBytes("it has a text or bytes of indefinite length");
        return first === 0x9f || first === 0xbf ? Infinity : refuseFirst(first);
    }
  }

  function simple(first: number): unknown {
    switch (first) {
      case 0xf4:
        return false;
      case 0xf5:
        return true;
      case 0xf6:
        return null;
      case 0xf7:
        return undefined;
      case 0xf9:
      case 0xfa:
      case 0xfb: {
        const value = first === 0xfb ? view.getFloat64(skip(8)) : first === 0xfa ? view.getFloat32(skip(4)) : numberOfHalf(view.getUint16(skip(2)));
        return isItem && Number.isSafeInteger(value) ? new Float(value) : value;
      }
      default:
        if (first > 0xf8) refuseFirst(first);
        return isItem ? new Simple(first === 0xf8 ? longArgument(first) : first & 31) : refuseBytes("simple values are not supported");
    }
  }

  function record(count: number): unknown {
    if (count === Infinity) return objectIfTexts(pairs(new Map(), count));
    const object: Record<string, unknown> = {};
    for (; count > 0; count--) {
      // Most keys are short texts, and are spared a call.
      const length = (bytes[at] ?? 0) - 0x60;
      const key = length >= 0 && length < 24 && at + length < size ? TEXTS.decode(bytes.subarray(at + 1, (at += 1 + length))) : item();
      // An object reorders keys that begin with a digit, which matters if a later key is no text. An assignment to `__proto__` adds no property.
      if (typeof key !== "string" || key < ":" || key in object) {
        if (typeof key === "string" && Object.hasOwn(object, key)) onRepeatedKey?.();
        return objectIfTexts(pairs(new Map<unknown, unknown>(Object.entries(object)).set(key, item()), count - 1));
      }
      object[key] = item();
    }
    return object;
  }

  function pairs(map: Map<unknown, unknown>, count: number): Map<unknown, unknown> {
    let keys = map.size;
    for (; count === Infinity ? !skipBreak() : count-- > 0; keys++) map.set(item(), item());
    if (map.size < keys) onRepeatedKey?.();
    return map;
  }

  /** Returns the position of the skipped bytes. */
  function skip(count: number): number {
    return (at += count) <= size ? at - count : refuseBytes(CUT_SHORT);
  }

  function skipBreak(): boolean {
    const isBreak = bytes[at] === BREAK;
    if (isBreak) at++;
    return isBreak;
  }

  const value = item();
  return at === size ? value : refuseBytes("it has further bytes after its end");
}

/** A map whose keys are all texts is read as an object. */
export function objectIfTexts(map: Map<unknown, unknown>): unknown {
  for (const key of map.keys()) if (typeof key !== "string") return map;
  return Object.fromEntries(map);
}

function shortAscii(bytes: Uint8Array): string | undefined {
  return bytes.length < 32 && bytes.every((byte) => byte < 0x80) ? String.fromCharCode(...bytes) : undefined;
}

function numberOfHalf(half: number): number {
  const exponent = (half >> 10) & 31;
  const fraction = half & 0x3ff;
  const sign = half < 0x8000 ? 1 : -1;
  if (exponent === 31) return fraction === 0 ? sign * Infinity : NaN;
  return (sign * (exponent === 0 ? fraction : (0x400 + fraction) * (1 << (exponent - 1)))) / 2 ** 24;
}

function refuseFirst(first: number): never {
  refuseBytes(`no item begins with the byte 0x${first.toString(16)}`);
}
