// Values as CBOR (RFC 8949), the format in which guest, host and stages exchange them.
//
// A value of a cache is read as it was written, or it is refused. Types that CBOR does not tell apart have their registered tags.

import * as cborg from "cborg";
import { Tagged, Token, Tokenizer, Type } from "cborg";

import { DecodeError, EncodeError } from "./errors";
import { isWellFormed, textOf } from "./text";

export { Tagged };

/** A number that is stored as a float even if it is whole. Other languages distinguish 1.0 from 1. */
export class Float extends Number {}

/** The host's limit for arrays, maps and tags within each other. */
const MAX_DEPTH = 128;

const TAG = { date: 0, bignum: 2, negativeBignum: 3, arrayBuffer: 64, set: 258, map: 259 };

/** By their tags in RFC 8746, for little-endian machines. */
const TYPED_ARRAYS = new Map<number, { new (buffer: ArrayBuffer): unknown; name: string; BYTES_PER_ELEMENT: number }>([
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

/** The text of a `Date`. Other times stay `Tagged`, because a `Date` would lose their offset and their microseconds. */
const DATE = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}\+00:00$/;

/**
 * What is encoded:
 * - `value` has to come back as it is.
 * - `parsed` is a value whose classes the cache's `parse` restores.
 * - `content` has the same bytes only as equal content, also that of other languages.
 * - `item` is what a stage returns. Its maps, integers and bytes are those of CBOR, without tags.
 */
type Purpose = "value" | "parsed" | "content" | "item";

type Tokens = Token | Tokens[];

export function encode(value: unknown, purpose: Purpose = "value"): Uint8Array {
  if (value === undefined) throw new EncodeError("undefined stands for a missing entry, and cannot be stored: use null");
  try {
    return bytesOf(new Encoder(purpose).item(value, 0));
  } catch (cause) {
    throw cause instanceof EncodeError ? cause : new EncodeError(`a value could not be encoded: ${textOf(cause)}`, { cause });
  }
}

/** The value of an entry. */
export function decode(cbor: Uint8Array): unknown {
  return decodeWith(ownBytes(cbor), DECODING, true);
}

/** An item for a stage. Every tag is a `Tagged` and every whole float a `Float`, so that encoding it again changes nothing. */
export function decodeItem(cbor: Uint8Array): unknown {
  const bytes = ownBytes(cbor);
  return decodeWith(bytes, { ...DECODING, tokenizer: new FloatTokenizer(bytes, DECODING) }, false);
}

/** The same bytes, not copied. Those of the bindings belong to another realm, so they are no `instanceof Uint8Array`. */
export function ownBytes(bytes: ArrayBufferView): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Turns a value into the tokens of cborg, whose own conversion gives many types the same form. */
class Encoder {
  readonly #purpose: Purpose;
  /** Whether an object may be written as its properties, without its class and its other data. */
  readonly #flattens: boolean;
  /** The objects around the present item, and its key in each. */
  readonly #path: { parent: object; key?: unknown }[] = [];

  constructor(purpose: Purpose) {
    this.#purpose = purpose;
    this.#flattens = purpose === "parsed" || purpose === "item";
  }

  item(value: unknown, depth: number): Tokens {
    switch (typeof value) {
      case "string":
        if (!isWellFormed(value)) this.#refuse("a string with half of a surrogate pair, which UTF-8 does not have", "use `toWellFormed()`");
        return new Token(Type.string, value);
      case "number":
        if (!Number.isSafeInteger(value) || Object.is(value, -0)) return new Token(Type.float, value);
        return new Token(value < 0 ? Type.negint : Type.uint, value);
      case "boolean":
        return new Token(value ? Type.true : Type.false, value);
      case "undefined":
        return new Token(Type.undefined, undefined);
      case "bigint":
        return this.#bigint(value, depth);
      case "object":
        return value === null ? new Token(Type.null, null) : this.#object(value, depth);
      default:
        return this.#refuse(`a ${typeof value}`, "leave it out");
    }
  }

  #bigint(value: bigint, depth: number): Tokens {
    const [isNegative, size] = value < 0n ? [true, -1n - value] : [false, value];
    // A safe integer without a tag is read as a number. As content, an id of 64 bits has to be the same in all languages.
    const needsTag = Number.isSafeInteger(Number(value)) && (this.#purpose === "value" || this.#purpose === "parsed");
    if (!needsTag && size < 2n ** 64n) return new Token(isNegative ? Type.negint : Type.uint, value);
    const hex = size.toString(16);
    const digits = Uint8Array.from((hex.length % 2 === 0 ? hex : `0${hex}`).match(/../g) ?? [], (pair) => parseInt(pair, 16));
    return this.#tagged(isNegative ? TAG.negativeBignum : TAG.bignum, digits, depth);
  }

  #object(value: object, depth: number): Tokens {
    const prototype = Object.getPrototypeOf(value) as object | null;
    if (prototype === Object.prototype) return this.#properties(value, depth);
    if (prototype === Array.prototype && Array.isArray(value)) return this.#array(value, depth);
    if (value instanceof Float) return new Token(Type.float, value.valueOf());
    if (value instanceof Tagged) return this.#givenTag(value, depth);
    // Objects of the bindings belong to another realm, so types are known by their names.
    const type = Object.prototype.toString.call(value).slice(8, -1);
    // The prototype of a plain object has no prototype and no data.
    const isPlain = prototype === null || (Object.getPrototypeOf(prototype) === null && Object.keys(prototype).length === 0);
    if (type === "Object" && (isPlain || (this.#flattens && Object.keys(value).length > 0))) return this.#properties(value, depth);
    const name = (prototype?.constructor as { name: string } | undefined)?.name ?? "";
    // Content is only compared, so it does not matter that a `Buffer` would be read as a `Uint8Array`.
    const isKept = (name === type && type !== "DataView") || (name === "Buffer" && this.#purpose === "content");
    const tokens = isKept || this.#flattens ? this.#builtIn(value, type, depth) : undefined;
    if (tokens !== undefined) return tokens;
    if (name === "Buffer") this.#refuse("a Buffer, which would be read as a Uint8Array", "give `new Uint8Array(buffer)`");
    const what = name === "" || name === "Object" ? "an object with a prototype of its own" : `an instance of ${name}`;
    const mayParse = type === "Object" && this.#purpose === "value";
    return this.#refuse(what, `convert it to plain data${mayParse ? ", or give the cache a `parse` that restores it" : ""}`);
  }

  #builtIn(value: object, type: string, depth: number): Tokens | undefined {
    if (Array.isArray(value)) return this.#array(value, depth);
    if (ArrayBuffer.isView(value)) {
      if (type === "Uint8Array" || type === "DataView" || this.#purpose === "item") return new Token(Type.bytes, ownBytes(value));
      const tag = [...TYPED_ARRAYS].find(([, { name }]) => name === type)?.[0];
      return tag === undefined ? undefined : this.#tagged(tag, ownBytes(value), depth);
    }
    if (!["ArrayBuffer", "Date", "Map", "Set"].includes(type)) return undefined;
    this.#checkKeys(value, 0);
    if (type === "Date") return this.#date(value as Date, depth);
    if (type === "Map") return this.#map(value as Map<unknown, unknown>, depth);
    if (type === "Set") return this.#set(value as Set<unknown>, depth);
    const bytes = new Uint8Array(value as ArrayBuffer);
    return this.#purpose === "item" ? this.item(bytes, depth) : this.#tagged(TAG.arrayBuffer, bytes, depth);
  }

  #properties(object: object, depth: number): Tokens {
    const keys = Object.keys(object);
    this.#checkKeys(object, keys.length);
    // Each hit encodes its content. Keys in ASCII can be sorted without encoding them first.
    const isSorted = this.#purpose === "content" && /^[ -~]*$/.test(keys.join(""));
    if (isSorted) keys.sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
    const [place, pairs] = [this.#enter(object, depth + 1), [] as [Tokens, Tokens][]];
    for (const key of keys) {
      const value = (object as Record<string, unknown>)[(place.key = key)];
      // An absent property is read as `undefined` too, and other languages then use their defaults.
      if (value !== undefined) pairs.push([this.item(key, depth + 1), this.item(value, depth + 1)]);
    }
    return this.#leave(Type.map, isSorted ? pairs : this.#sorted(pairs));
  }

  #array(array: unknown[], depth: number): Tokens {
    const [place, items] = [this.#enter(array, depth + 1), [] as Tokens[]];
    for (let at = 0; at < array.length; at++) {
      const value = array[(place.key = at)];
      if (value === undefined && !(at in array) && !this.#flattens) this.#refuse("a hole of a sparse array", "fill it with null");
      items.push(this.item(value, depth + 1));
    }
    const tokens = this.#leave(Type.array, items);
    this.#checkKeys(array, array.length + 1);
    return tokens;
  }

  #map(map: Map<unknown, unknown>, depth: number): Tokens {
    // Without the tag, it would be read as an object.
    const needsTag = this.#purpose !== "item" && [...map.keys()].every((key) => typeof key === "string");
    const inner = depth + (needsTag ? 2 : 1);
    const place = this.#enter(map, inner);
    const pairs = Array.from(map, ([key, value]): [Tokens, Tokens] => [this.item((place.key = key), inner), this.item(value, inner)]);
    const tokens = this.#leave(Type.map, this.#sorted(pairs));
    return needsTag ? [new Token(Type.tag, TAG.map), tokens] : tokens;
  }

  #set(set: Set<unknown>, depth: number): Tokens {
    const place = this.#enter(set, depth + 2);
    const items = Array.from(set, (value, at): [Tokens] => ((place.key = at), [this.item(value, depth + 2)]));
    return [new Token(Type.tag, TAG.set), this.#leave(Type.array, this.#sorted(items))];
  }

  #date(date: Date, depth: number): Tokens {
    const text = Number.isNaN(date.getTime()) ? "" : date.toISOString().replace("Z", "+00:00");
    if (!DATE.test(text)) this.#refuse("a Date that is invalid, or not of the years 0 to 9999", "give null or a number");
    return this.#tagged(TAG.date, text, depth);
  }

  #givenTag({ tag, value }: { tag: number; value: unknown }, depth: number): Tokens {
    const isOfType = tag === TAG.date ? dateOf(value) !== undefined : Object.values(TAG).includes(tag) || TYPED_ARRAYS.has(tag);
    if (isOfType && this.#purpose === "value") this.#refuse(`a Tagged with the tag ${tag}, which is read as another type`, "give that type");
    return this.#tagged(tag, value, depth);
  }

  #tagged(tag: number, value: unknown, depth: number): Tokens {
    this.#checkDepth(depth + 1);
    return [new Token(Type.tag, tag), this.item(value, depth + 1)];
  }

  /** For content, by the bytes of the first part of each, so that the order of insertion does not count. */
  #sorted<T extends [Tokens, ...Tokens[]]>(items: T[]): T[] {
    if (this.#purpose !== "content" || items.length < 2) return items;
    const keyed = items.map((item) => ({ item, bytes: bytesOf(item[0]) }));
    return keyed.sort((a, b) => compare(a.bytes, b.bytes)).map(({ item }) => item);
  }

  #enter(parent: object, depth: number): { key?: unknown } {
    this.#checkDepth(depth);
    const place = { parent, key: undefined };
    this.#path.push(place);
    return place;
  }

  #leave(type: Type, items: Tokens[]): Tokens {
    this.#path.pop();
    return [new Token(type, items.length), items];
  }

  #checkDepth(depth: number): void {
    if (depth <= MAX_DEPTH) return;
    // A cycle ends here too, so other values need no check for one.
    const parents = this.#path.map(({ parent }) => parent);
    const again = parents.findIndex((parent, at) => parents.indexOf(parent) < at);
    this.#path.length = Math.max(again, 0);
    if (again >= 0) this.#refuse("a circular reference", "give an id in its place");
    this.#refuse(`nested more than ${MAX_DEPTH} deep`, "make it flatter");
  }

  #checkKeys(object: object, written: number): void {
    if (this.#flattens || Reflect.ownKeys(object).length === written) return;
    const type = Object.prototype.toString.call(object).slice(8, -1);
    const last = String(Reflect.ownKeys(object).reverse().find((key) => type !== "Object" || !Object.keys(object).includes(key as string)));
    this.#refuse(`of the type ${type}, whose property \`${last}\` would be lost`, "copy its data into a new one");
  }

  #refuse(what: string, remedy: string): never {
    const steps = this.#path.map(({ key }) => (typeof key === "string" ? `.${key}` : `[${typeof key === "number" ? key : "…"}]`));
    throw new EncodeError(`\`${this.#purpose === "content" ? "content" : "value"}${steps.join("")}\` is ${what}: ${remedy}`);
  }
}

const GIVEN_TOKENS: cborg.EncodeOptions = { typeEncoders: { Array: (tokens: Tokens[]) => tokens } };

function bytesOf(tokens: Tokens): Uint8Array {
  return cborg.encode([tokens], GIVEN_TOKENS);
}

function compare(a: Uint8Array, b: Uint8Array): number {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return (a[at] ?? -1) - (b[at] ?? -1);
}

const DECODING: cborg.DecodeOptions = {
  allowBigInt: true,
  useMaps: true,
  tags: new Proxy({}, { get: (_, tag) => (content: () => unknown) => new Tagged(Number(tag), content()) }),
};

class FloatTokenizer extends Tokenizer {
  override next(): Token {
    const token = super.next();
    const isWhole = token.type === Type.float && Number.isSafeInteger(token.value);
    return isWhole ? new Token(Type.float, new Float(token.value), token.encodedLength) : token;
  }
}

function decodeWith(bytes: Uint8Array, options: cborg.DecodeOptions, readsTags: boolean): unknown {
  const entriesOf = (map: Map<unknown, unknown>) => Array.from(map, ([key, value]) => [restore(key), restore(value)] as const);
  // cborg makes either only objects or only maps. Here, a map whose keys are all texts becomes an object.
  const restore = (item: unknown): unknown => {
    if (typeof item !== "object") return item;
    if (Array.isArray(item)) return item.map(restore);
    if (item instanceof Map) {
      const entries = entriesOf(item);
      return entries.every(([key]) => typeof key === "string") ? Object.fromEntries(entries) : new Map(entries);
    }
    if (!(item instanceof Tagged)) return item;
    if (readsTags && item.tag === TAG.map && item.value instanceof Map) return new Map(entriesOf(item.value));
    const value = restore(item.value);
    return (readsTags ? valueOfTag(item.tag, value) : undefined) ?? new Tagged(item.tag, value);
  };
  try {
    return restore(cborg.decode(bytes, options));
  } catch (cause) {
    throw new DecodeError(`a value could not be decoded: ${textOf(cause)}`, { cause });
  }
}

/** `undefined` if JavaScript has no type for it. */
function valueOfTag(tag: number, item: unknown): unknown {
  if (tag === TAG.date) return dateOf(item);
  if (tag === TAG.set) return Array.isArray(item) ? new Set(item) : undefined;
  if (!(item instanceof Uint8Array)) return undefined;
  if (tag === TAG.bignum || tag === TAG.negativeBignum) {
    const size = BigInt(`0x0${Array.from(item, (digit) => digit.toString(16).padStart(2, "0")).join("")}`);
    return tag === TAG.bignum ? size : -1n - size;
  }
  if (tag === TAG.arrayBuffer) return item.slice().buffer;
  const type = TYPED_ARRAYS.get(tag);
  return type !== undefined && item.length % type.BYTES_PER_ELEMENT === 0 ? new type(item.slice().buffer) : undefined;
}

function dateOf(text: unknown): Date | undefined {
  const date = typeof text === "string" && DATE.test(text) ? new Date(text) : undefined;
  return date?.toJSON()?.replace("Z", "+00:00") === text ? date : undefined;
}
