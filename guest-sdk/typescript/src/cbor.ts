// Values as CBOR (RFC 8949), the format in which guest, host and stages exchange them.

import * as cborg from "cborg";
import { Tagged, Token, Tokenizer, Type } from "cborg";

import { DecodeError, EncodeError } from "./errors";
import { hasPrivateFields, privateReaders } from "./private-fields";
import { OBJECT_TAG, PYTHON_EXACT, plainOfPython } from "./python-form";
import { DATE_TAG, SET_TAG, isShared, sharedDate, sharedSet, textOfDate, timeOfText } from "./shared-tags";
import { isWellFormed, textOf } from "./text";
import { UUID_TAG, Uuid } from "./uuid";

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

/** cborg has no simple values. It writes a negative integer in the same way, with the major type that it is given. */
const SIMPLE = Object.assign(new Type(Type.negint.major, "simple", true), { majorEncoded: 0xe0 });

/** The host's limit for arrays, maps and tags within each other. */
export const MAX_DEPTH = 128;

export const TAG = { date: DATE_TAG, bignum: 2, negativeBignum: 3, arrayBuffer: 64, set: SET_TAG, map: 259 };

/** The tags that are read as types of JavaScript in the plain form too. */
const SHARED_TAGS = [TAG.date, TAG.set, TAG.bignum, TAG.negativeBignum];

/**
 * The start of version 1 of the exact form: `[simple(0), 29(0), "typescript", 1, …`, and the value follows. Older readers fail on it, where
 * they would otherwise return its tags: those in TypeScript and Rust on the simple value, and Python on the reference to no shared value.
 */
export const EXACT = Uint8Array.of(0x85, 0xe0, 0xd8, 0x1d, 0x00, 0x6a, ...Array.from("typescript", (letter) => letter.charCodeAt(0)), 0x01);

const RESTORE = "convert it, or give the cache a `parse` that restores it";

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

/**
 * What is encoded:
 * - `plain` is a value in the form that all languages share.
 * - `exact` is a value in which the types that CBOR does not tell apart have their registered tags.
 * - `content` has the same bytes only as equal data, also that of other languages.
 * - `item` is what a stage returns. Its maps, integers and bytes are those of CBOR, without tags.
 */
type Purpose = "plain" | "exact" | "content" | "item";

type Tokens = Token | Tokens[];

export interface Encoded {
  cbor: Uint8Array;
  /** The first place at which decoding gives something else, with the remedy. */
  change: string | undefined;
  /** The first instance whose data is in private fields, with the remedy. */
  hiddenData: string | undefined;
  /** The first typed array whose numbers have become bytes, with the remedy. */
  lostNumbers: string | undefined;
  /** Whether a `Tagged` of a date, a set or a large integer is in the exact form, from which it is read as only that type. */
  losesTagged: boolean;
  /** The first large integer, or date or set that the program has made. Released readers would take its plain form for a `Tagged`. */
  ownTag: string | undefined;
  /** Whether it has a date or a set that was read from the plain form, so that its readers know such tags. */
  hasSharedTag: boolean;
}

/** The texts of stored dates by their times, for the copies that a `parse` makes. `undefined` if a time has several. */
export type DateTexts = Map<number, string | undefined>;

export function encodeValue(value: unknown, form: "plain" | "exact", dates?: DateTexts): Encoded {
  const encoded = encode(value, form, dates);
  if (form === "plain") return encoded;
  const cbor = new Uint8Array(EXACT.length + encoded.cbor.length);
  cbor.set(EXACT);
  cbor.set(encoded.cbor, EXACT.length);
  return { ...encoded, cbor };
}

export function encodeContent(content: unknown): Uint8Array {
  return encode(content, "content").cbor;
}

export function encodeItem(item: unknown): Uint8Array {
  return encode(item, "item").cbor;
}

function encode(value: unknown, purpose: Purpose, dates?: DateTexts): Encoded {
  if (value === undefined) throw new EncodeError("undefined stands for a missing entry, and cannot be stored: use null");
  try {
    const encoder = new Encoder(purpose, dates);
    return { cbor: bytesOf(encoder.item(value, purpose === "exact" ? 1 : 0)), ...encoder.notes };
  } catch (cause) {
    throw cause instanceof EncodeError ? cause : new EncodeError(`a value could not be encoded: ${textOf(cause)}`, { cause });
  }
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
  if (!hasExactForm(cbor)) decodeWith(() => itemOfEntry(cbor), false, (tag) => void tags.add(tag));
  return SHARED_TAGS.some((tag) => tags.has(tag));
}

/** An entry without the types that only an exact form has. */
export function plainFormOf(cbor: Uint8Array): Uint8Array {
  if (hasExactForm(cbor)) return encodeValue(decode(cbor), "plain").cbor;
  return hasPythonForm(cbor) ? encodeItem(plainOfPython(readItem(cbor.subarray(PYTHON_EXACT.length)))) : cbor;
}

function itemOfEntry(cbor: Uint8Array): unknown {
  const read = (start: number): unknown => cborg.decode(ownBytes(cbor).subarray(start), DECODING);
  return hasPythonForm(cbor) ? plainOfPython(read(PYTHON_EXACT.length)) : read(hasExactForm(cbor) ? EXACT.length : 0);
}

/** The value of an entry, in any form. It refuses an exact one that a serializer has made plain, where it should have failed. */
export function decode(cbor: Uint8Array, dates?: DateTexts): unknown {
  const isExact = hasExactForm(cbor);
  const value = decodeWith(() => itemOfEntry(cbor), isExact, (tag, content) => valueOfTag(tag, content, isExact, dates));
  if (!isExact && Array.isArray(value) && value.length === 5 && value[2] === "typescript" && value[3] === 1 && value[0] === null) {
    throw new DecodeError("the serializer of the cache has dropped the types of a value: store plain data");
  }
  return value;
}

/** An item for a stage. Every tag is a `Tagged` and every whole float a `Float`, so that encoding it again changes nothing. */
export function decodeItem(cbor: Uint8Array): unknown {
  return decodeWith(() => readItem(cbor), hasExactForm(cbor), () => undefined);
}

function readItem(cbor: Uint8Array): unknown {
  const bytes = ownBytes(cbor);
  return cborg.decode(bytes, { ...DECODING, tokenizer: new ItemTokenizer(bytes, DECODING) });
}

/** The same bytes, not copied. Those of the bindings belong to another realm, so they are no `instanceof Uint8Array`. */
export function ownBytes(bytes: ArrayBufferView): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Turns a value into the tokens of cborg, whose own conversion gives many types the same form. */
class Encoder {
  readonly notes: Omit<Encoded, "cbor"> = {
    change: undefined,
    hiddenData: undefined,
    lostNumbers: undefined,
    losesTagged: false,
    ownTag: undefined,
    hasSharedTag: false,
  };
  readonly #purpose: Purpose;
  readonly #dates: DateTexts | undefined;
  /** The prototype whose source was searched last. Rows tend to have one class. */
  #searched: unknown;
  /** The objects around the present item, and its key in each. */
  readonly #path: { parent: object; key?: unknown }[] = [];

  constructor(purpose: Purpose, dates: DateTexts | undefined) {
    this.#dates = dates;
    this.#purpose = purpose;
  }

  item(value: unknown, depth: number): Tokens {
    switch (typeof value) {
      case "string":
        if (!isWellFormed(value)) this.#lose("a string with half of a surrogate pair, which UTF-8 does not have", "use `toWellFormed()`");
        return new Token(Type.string, value);
      case "number":
        if (!Number.isSafeInteger(value) || Object.is(value, -0)) return new Token(Type.float, value);
        return new Token(value < 0 ? Type.negint : Type.uint, value);
      case "boolean":
        return new Token(value ? Type.true : Type.false, value);
      case "undefined":
        // Other languages have no `undefined`. As in JSON, null takes its place.
        return this.#purpose === "item" || this.#isKept("undefined", "null") ? new Token(Type.undefined, undefined) : new Token(Type.null, null);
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
    const isLarge = size >= 2n ** 64n;
    if (isLarge) this.#needTags("a bigint of over 64 bits");
    const hasTag = isLarge || (Number.isSafeInteger(Number(value)) && this.#isKept("a bigint", "a number"));
    if (!hasTag) return new Token(isNegative ? Type.negint : Type.uint, value);
    const hex = size.toString(16);
    const digits = Uint8Array.from((hex.length % 2 === 0 ? hex : `0${hex}`).match(/../g) ?? [], (pair) => parseInt(pair, 16));
    return this.#tagged(isNegative ? TAG.negativeBignum : TAG.bignum, digits, depth);
  }

  #object(value: object, depth: number): Tokens {
    const prototype = Object.getPrototypeOf(value) as object | null;
    if (prototype === Object.prototype) return this.#properties(value, depth);
    if (prototype === Array.prototype && Array.isArray(value)) return this.#array(value, depth);
    if (value instanceof Float) return new Token(Type.float, value.valueOf());
    if (value instanceof Tagged) return isShared(value) ? this.#sharedTag(value, depth) : this.#givenTag(value, depth);
    if (value instanceof Simple && this.#purpose === "item") return new Token(SIMPLE, -1 - value.value);
    // Objects of the bindings belong to another realm, so types are known by their names.
    const type = Object.prototype.toString.call(value).slice(8, -1);
    if (type === "Object" && isPlain(prototype)) return this.#properties(value, depth);
    const { name = "", isBuffer } = (prototype?.constructor ?? {}) as { name?: string; isBuffer?: unknown };
    const className = name === "Object" ? "" : name;
    const what = className === "" ? "an object with a prototype of its own" : `an instance of ${className}`;
    if (type === "Object" && Object.keys(value).length > 0) return this.#instance(value, className, what, depth);
    // A bundler renames the class `Buffer`.
    if (type === "DataView" || (type === "Uint8Array" && typeof isBuffer === "function")) {
      if (this.#purpose !== "content") this.#lose(`${type === "DataView" ? "a DataView" : "a Buffer"}, which is read as a Uint8Array`, RESTORE);
      return new Token(Type.bytes, ownBytes(value as ArrayBufferView));
    }
    const tokens = this.#builtIn(value, type, depth) ?? this.#refuse(what, "convert it to plain data");
    if (name !== type) this.#lose(what, `convert it to a plain ${type}`);
    return tokens;
  }

  #instance(value: object, className: string, what: string, depth: number): Tokens {
    if (this.#purpose !== "content") {
      if (this.#searched !== Object.getPrototypeOf(value) && privateReaders(value).length > 0) {
        const loss: [string, string] = [`${what}, whose private fields would be lost`, "give all its data as a plain object"];
        this.notes.hiddenData ??= this.#describe(...loss);
        this.#lose(...loss);
      }
      this.#searched = Object.getPrototypeOf(value);
      this.#lose(`${what}, which is read as a plain object`, RESTORE);
      return this.#properties(value, depth);
    }
    if (className === "") this.#refuse(what, "convert it to plain data");
    if (hasPrivateFields(value)) this.#refuse(`${what}, which has private fields`, "give all its data as a plain object");
    return [new Token(Type.tag, OBJECT_TAG), new Token(Type.array, 2), this.item(className, depth + 2), this.#properties(value, depth + 2)];
  }

  #builtIn(value: object, type: string, depth: number): Tokens | undefined {
    if (Array.isArray(value)) return this.#array(value, depth);
    if (ArrayBuffer.isView(value)) {
      if (type === "Uint8Array") return new Token(Type.bytes, ownBytes(value));
      const tag = [...TYPED_ARRAYS].find(([, { name }]) => name === type)?.[0];
      if (tag === undefined) return undefined;
      // The same bytes are other numbers in another type, and so other content.
      const hasTag = this.#purpose === "content" || this.#isKept(`of the type ${type}`, "a Uint8Array");
      if (!hasTag && type !== "Uint8ClampedArray") this.notes.lostNumbers ??= this.#describe(`of the type ${type}, which is read as a Uint8Array`, RESTORE);
      return hasTag ? this.#tagged(tag, ownBytes(value), depth) : new Token(Type.bytes, ownBytes(value));
    }
    if (!["ArrayBuffer", "Date", "Map", "Set"].includes(type)) return undefined;
    this.#checkKeys(value, 0);
    if (type === "Date") return this.#date(value as Date, depth);
    if (type === "Map") return this.#map(value as Map<unknown, unknown>, depth);
    if (type === "Set") return this.#set(value as Set<unknown>, depth);
    const bytes = new Uint8Array(value as ArrayBuffer);
    return this.#isKept("an ArrayBuffer", "a Uint8Array") ? this.#tagged(TAG.arrayBuffer, bytes, depth) : new Token(Type.bytes, bytes);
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
      if (value === undefined && !(at in array)) this.#lose("a hole of a sparse array", "fill it with null");
      items.push(this.item(value, depth + 1));
    }
    const tokens = this.#leave(Type.array, items);
    this.#checkKeys(array, array.length + 1);
    return tokens;
  }

  #map(map: Map<unknown, unknown>, depth: number): Tokens {
    const needsTag = [...map.keys()].every((key) => typeof key === "string") && this.#isKept("a Map", "an object");
    const inner = depth + (needsTag ? 2 : 1);
    const place = this.#enter(map, inner);
    const pairs = Array.from(map, ([key, value]): [Tokens, Tokens] => [this.item((place.key = key), inner), this.item(value, inner)]);
    const tokens = this.#leave(Type.map, this.#sorted(pairs));
    return needsTag ? [new Token(Type.tag, TAG.map), tokens] : tokens;
  }

  #set(set: Set<unknown>, depth: number): Tokens {
    this.#needTags("a Set");
    const place = this.#enter(set, depth + 2);
    const items = Array.from(set, (value, at) => ((place.key = at), this.item(value, depth + 2)));
    return [new Token(Type.tag, TAG.set), this.#leave(Type.array, items)];
  }

  #date(date: Date, depth: number): Tokens {
    this.#needTags("a Date");
    return this.#tagged(TAG.date, this.#dates?.get(date.getTime()) ?? textOfDate(date) ?? this.#refuseDate(), depth);
  }

  #refuseDate(): never {
    this.#refuse("a Date that is invalid, or not of the years 0 to 9999", "give null or a number");
  }

  #sharedTag(shared: Tagged, depth: number): Tokens {
    this.notes.hasSharedTag = true;
    this.#checkKeys(shared, 2);
    return this.#tagged(shared.tag, shared.value ?? this.#refuseDate(), depth);
  }

  #givenTag({ tag, value }: { tag: number; value: unknown }, depth: number): Tokens {
    const isOfType = tag === TAG.date ? textOfDate(new Date(timeOfText(value))) === value : Object.values(TAG).includes(tag) || TYPED_ARRAYS.has(tag);
    if (isOfType && this.#purpose === "exact") {
      const loss: [string, string] = [`a Tagged with the tag ${tag}, which is read as another type`, "give that type"];
      if (!SHARED_TAGS.includes(tag)) this.#refuse(...loss);
      this.notes.losesTagged = true;
      this.#lose(...loss);
    }
    return this.#tagged(tag, value, depth);
  }

  #tagged(tag: number, value: unknown, depth: number): Tokens {
    this.#checkDepth(depth + 1);
    return [new Token(Type.tag, tag), this.item(value, depth + 1)];
  }

  /** For content, by the bytes of the keys, so that the order of insertion does not count. */
  #sorted(pairs: [Tokens, Tokens][]): [Tokens, Tokens][] {
    if (this.#purpose !== "content" || pairs.length < 2) return pairs;
    const keyed = pairs.map((pair) => ({ pair, bytes: bytesOf(pair[0]) }));
    // A sort has to compare all that end up as neighbours, so it meets equal keys.
    keyed.sort((a, b) => compare(a.bytes, b.bytes) || this.#refuse("one of two equal keys of a Map", "give an array of pairs"));
    return keyed.map(({ pair }) => pair);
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
    if (Reflect.ownKeys(object).length === written) return;
    const type = Object.prototype.toString.call(object).slice(8, -1);
    const last = String(Reflect.ownKeys(object).reverse().find((key) => type !== "Object" || !Object.keys(object).includes(key as string)));
    this.#lose(`of the type ${type}, whose property \`${last}\` would be lost`, "copy its data into a new one");
  }

  /** Whether a type is told apart from another one with the same data. */
  #isKept(what: string, readAs: string): boolean {
    if (this.#purpose === "plain") this.notes.change ??= this.#describe(`${what}, which is read as ${readAs}`, RESTORE);
    return this.#purpose === "exact";
  }

  #needTags(what: string): void {
    if (this.#purpose !== "plain") return;
    this.notes.ownTag ??= this.#describe(`${what}, which the serializer of the cache cannot store`, "convert it to plain data");
  }

  /** Notes what no form keeps. Two contents could differ in just that. */
  #lose(what: string, remedy: string): void {
    if (this.#purpose === "content") this.#refuse(what, remedy);
    this.notes.change ??= this.#describe(what, remedy);
  }

  #refuse(what: string, remedy: string): never {
    throw new EncodeError(this.#describe(what, remedy));
  }

  #describe(what: string, remedy: string): string {
    const steps = this.#path.map(({ key }) => (typeof key === "string" ? `.${key}` : `[${typeof key === "number" ? key : "…"}]`));
    return `\`${this.#purpose === "content" ? "content" : "value"}${steps.join("")}\` is ${what}: ${remedy}`;
  }
}

/** Whether it is the `Object.prototype` of some realm, or gives an object nothing at all. */
function isPlain(prototype: object | null): boolean {
  if (prototype === null) return true;
  if (Object.getPrototypeOf(prototype) !== null || Object.keys(prototype).length > 0) return false;
  return Reflect.ownKeys(prototype).length === 0 || (prototype as { constructor?: { name?: string } }).constructor?.name === "Object";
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

class ItemTokenizer extends Tokenizer {
  override next(): Token {
    const first = this.data[this._pos] ?? 0;
    if ((first >= 0xe0 && first < 0xf4) || first === 0xf8) {
      const [value = NaN, size] = first === 0xf8 ? [this.data[this._pos + 1], 2] : [first - 0xe0, 1];
      this._pos += size;
      return new Token(SIMPLE, new Simple(value), size);
    }
    const token = super.next();
    const isWhole = token.type === Type.float && Number.isSafeInteger(token.value);
    return isWhole ? new Token(Type.float, new Float(token.value), token.encodedLength) : token;
  }
}

function decodeWith(read: () => unknown, isExact: boolean, convertTag: (tag: number, content: unknown) => unknown): unknown {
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
    const content: unknown = item.value;
    // An object would change the order of keys that look like numbers.
    const value = isExact && item.tag === TAG.map && content instanceof Map ? new Map(entriesOf(content)) : restore(content);
    return convertTag(item.tag, value) ?? new Tagged(item.tag, value);
  };
  try {
    return restore(read());
  } catch (cause) {
    throw new DecodeError(`a value could not be decoded: ${textOf(cause)}`, { cause });
  }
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
  const time = timeOfText(text);
  if (Number.isNaN(time)) return undefined;
  dates?.set(time, dates.has(time) && dates.get(time) !== text ? undefined : text);
  return isExact && textOfDate(new Date(time)) === text ? new Date(time) : sharedDate(text, time);
}
