// Values as CBOR (RFC 8949), the format in which guest, host and stages exchange them.

import { type ConvertTag, objectIfTexts, readCbor } from "./cbor-reader";
import { EXACT, SHARED_TAGS, TAG, TYPED_ARRAYS, Tagged } from "./cbor-types";
import { type DateTexts, type Encoded, encode } from "./encoder";
import { DecodeError } from "./errors";
import { isJson, textOfJson } from "./json";
import { PYTHON_EXACT, plainOfPython } from "./python-form";
import { dateOfOwnText, sharedDate, sharedSet, timeOfText } from "./shared-tags";
import { textOf } from "./text";
import { UUID_TAG, Uuid } from "./uuid";

export { EXACT, Float, Simple, TAG, Tagged, ownBytes } from "./cbor-types";
export type { DateTexts, Encoded };

export function encodeValue(value: unknown, form: "plain" | "exact", dates?: DateTexts): Encoded {
  return encode(value, form, dates);
}

export function encodeContent(content: unknown): Uint8Array {
  return encode(content, "content").cbor;
}

export function encodeItem(item: unknown): Uint8Array {
  return encode(item, "item").cbor;
}

/** Whether it is the exact form of this SDK. */
export function hasExactForm(cbor: Uint8Array): boolean {
  return EXACT.every((byte, at) => cbor[at] === byte);
}

export function hasPythonForm(cbor: Uint8Array): boolean {
  return PYTHON_EXACT.every((byte, at) => cbor[at] === byte);
}

/** Whether an entry has a date, a set or a large integer outside the exact form of this SDK, so that its readers know such tags. */
export function holdsSharedTag(cbor: Uint8Array): boolean {
  const tags = new Set<number>();
  if (!hasExactForm(cbor)) readEntry(cbor, false, (tag) => void tags.add(tag), tags);
  return SHARED_TAGS.some((tag) => tags.has(tag));
}

/** An entry without the types that only an exact form has. */
export function plainFormOf(cbor: Uint8Array): Uint8Array {
  if (hasExactForm(cbor)) return encodeValue(decode(cbor), "plain").cbor;
  return hasPythonForm(cbor) ? encodeItem(plainOfPython(readCbor(cbor, PYTHON_EXACT.length, { maps: "all", isItem: true }))) : cbor;
}

/** The value of an entry, in any form. It refuses an exact one that a serializer has made plain, where it should have failed. */
export function decode(cbor: Uint8Array, dates?: DateTexts): unknown {
  if (isJson(cbor)) return decodeJson(textOfJson(cbor));
  const isExact = hasExactForm(cbor);
  const value = readEntry(cbor, isExact, (tag, content) => valueOfTag(tag, content, isExact, dates), dates);
  return isExact ? value : checkedPlain(value);
}

/** The same for a value that the host has given as JSON. */
export function decodeJson(text: string): unknown {
  return checkedPlain(decoding(() => JSON.parse(text)));
}

/** The CBOR that the host makes of this JSON. */
export function cborOfJson(text: string): Uint8Array {
  return encodeValue(JSON.parse(text), "plain").cbor;
}

function checkedPlain(value: unknown): unknown {
  if (resemblesExactForm(value)) throw new DecodeError("the serializer of the cache has dropped the types of a value: store plain data");
  return value;
}

/** Whether it is what a serializer without simple values and tags makes of the exact form. */
export function resemblesExactForm(value: unknown): boolean {
  return Array.isArray(value) && value.length === 5 && value[2] === "typescript" && value[3] === 1 && value[0] === null;
}

/** An item for a stage. Every tag is a `Tagged` and every whole float a `Float`, so that encoding it again changes nothing. */
export function decodeItem(cbor: Uint8Array): unknown {
  if (isJson(cbor)) return decoding(() => JSON.parse(textOfJson(cbor)));
  return decoding(() => readCbor(cbor, 0, { maps: hasExactForm(cbor) ? "tagged" : undefined, isItem: true }));
}

/** `notes` is where `convertTag` collects what it has met. It begins empty. */
function readEntry(cbor: Uint8Array, isExact: boolean, convertTag: ConvertTag, notes: { clear(): void } | undefined): unknown {
  return decoding(() => {
    if (hasPythonForm(cbor)) return valueOfItem(plainOfPython(readCbor(cbor, PYTHON_EXACT.length, { maps: "all" })), false, convertTag);
    const start = isExact ? EXACT.length : 0;
    let hasRepeatedKey = false;
    const value = readCbor(cbor, start, { maps: isExact ? "tagged" : undefined, convertTag, onRepeatedKey: () => (hasRepeatedKey = true) });
    if (!hasRepeatedKey) return value;
    // The tags of an overwritten field are no part of the value, and must not decide the form of an update.
    notes?.clear();
    return valueOfItem(readCbor(cbor, start, { maps: "all" }), isExact, convertTag);
  });
}

function decoding(read: () => unknown): unknown {
  try {
    return read();
  } catch (cause) {
    throw cause instanceof DecodeError ? cause : new DecodeError(`a value could not be decoded: ${textOf(cause)}`, { cause });
  }
}

/** Converts the maps and tags of an item afterwards, where the reader cannot know what becomes of them. */
function valueOfItem(whole: unknown, isExact: boolean, convertTag: ConvertTag): unknown {
  const convert = (item: unknown, keepsMap?: boolean): unknown => {
    if (typeof item !== "object") return item;
    if (Array.isArray(item)) return item.map((part) => convert(part));
    if (item instanceof Map) {
      const map = new Map<unknown, unknown>();
      item.forEach((value, key) => map.set(convert(key), convert(value)));
      return keepsMap ? map : objectIfTexts(map);
    }
    if (!(item instanceof Tagged)) return item;
    const content = convert(item.value, isExact && item.tag === TAG.map);
    return convertTag(item.tag, content) ?? new Tagged(item.tag, content);
  };
  return convert(whole);
}

/** `undefined` if JavaScript has no type for it. */
function valueOfTag(tag: number, item: unknown, isExact: boolean, dates: DateTexts | undefined): unknown {
  if (tag === TAG.date && typeof item === "string") return dateOf(item, isExact, dates);
  if (tag === TAG.set && Array.isArray(item)) return isExact ? new Set(item) : sharedSet(item);
  if (tag === TAG.map && isExact && item instanceof Map) return item;
  if (!(item instanceof Uint8Array)) return undefined;
  if (tag === UUID_TAG && item.length === 16) return new Uuid(item);
  if (tag === TAG.bignum || tag === TAG.negativeBignum) {
    const size = BigInt(`0x0${Array.from(item, (digit) => digit.toString(16).padStart(2, "0")).join("")}`);
    return tag === TAG.bignum ? size : -1n - size;
  }
  if (!isExact) return undefined;
  if (tag === TAG.arrayBuffer) return item.slice().buffer;
  const type = TYPED_ARRAYS.get(tag);
  return type !== undefined && item.length % type.BYTES_PER_ELEMENT === 0 ? new type(item.slice().buffer) : undefined;
}

function dateOf(text: string, isExact: boolean, dates: DateTexts | undefined): Date | undefined {
  const own = dateOfOwnText(text);
  const time = own?.getTime() ?? timeOfText(text);
  if (Number.isNaN(time)) return undefined;
  dates?.set(time, dates.has(time) && dates.get(time) !== text ? undefined : text);
  return isExact && own !== undefined ? own : sharedDate(text, time);
}
