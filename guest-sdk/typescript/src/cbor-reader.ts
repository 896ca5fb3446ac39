// Reads CBOR into its final objects, in one pass.
//
// A component interprets its JavaScript, so each call and each allocation counts. The usual items need one call, and no loop over their bytes.

import { Float, Simple, TAG, Tagged, ownBytes, refuseBytes } from "./cbor-types";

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

/** Short texts are cut from a string of this many bytes. Each may keep that string in memory, so it is not the whole value. */
const WINDOW = 4096;
const SHORT_TEXT = 512;

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
const NO_BYTES = new Uint8Array();

/** Reads the one item that `cbor` has from `start` to its end. */
export function readCbor(cbor: Uint8Array, start: number, { maps, isItem, convertTag, onRepeatedKey }: Reading): unknown {
  const bytes = ownBytes(cbor);
  const size = bytes.length;
  const view = new DataView(bytes.buffer, bytes.byteOffset, size);
  let at = start;
  let window = "";
  let windowStart = 0;
  let windowEnd = 0;

  function item(keepsMap?: boolean): unknown {
    const first = bytes[at++] ?? refuseBytes(CUT_SHORT);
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
      case 3: {
        if (at + argument <= windowEnd || moveWindow(argument)) {
          const from = at - windowStart;
          const text = window.substring(from, from + argument);
          if (!text.includes("\0")) return (at += argument), text;
        }
        return UTF8.decode(bytes.subarray(skip(argument), at));
      }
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
      const key = item();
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

  /** Returns whether the window now has the next `count` bytes. */
  function moveWindow(count: number): boolean {
    if (count > SHORT_TEXT || at + count >= size) return false;
    windowStart = at;
    windowEnd = Math.min(at + WINDOW, size);
    // The bytes beyond ASCII are negative, and are clamped to zero. So each byte is one character, and a text without a zero is correct.
    window = UTF8.decode(new Uint8ClampedArray(new Int8Array(bytes.buffer, bytes.byteOffset + at, windowEnd - at)));
    return true;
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
