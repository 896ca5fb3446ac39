// Encodes a value in one pass, and notes what its bytes do not keep.

import { EXACT, Float, MAJOR, MAX_DEPTH, SHARED_TAGS, Simple, TAG, TYPED_ARRAYS, Tagged, ownBytes } from "./cbor-types";
import { type Writer, createWriter } from "./cbor-writer";
import { EncodeError } from "./errors";
import { hasPrivateFields, isAnnotation, privateReaders } from "./private-fields";
import { OBJECT_TAG } from "./python-form";
import { sharedTagOf, textOfDate, timeOfText } from "./shared-tags";
import { placeOf, textOf } from "./text";

/**
 * What is encoded:
 * - `plain` is a value in the form that all languages share.
 * - `exact` is a value in which the types that CBOR does not tell apart have their registered tags.
 * - `content` has the same bytes only as equal data, also that of other languages.
 * - `item` is what a stage returns. Its maps, integers and bytes are those of CBOR, without tags.
 */
type Purpose = "plain" | "exact" | "content" | "item";

export interface Encoded {
  cbor: Uint8Array;
  /** The first place that no form keeps, or else the first that this form changes, with the remedy. */
  change: string | undefined;
  /** Whether the numbers of a typed array have become bytes. */
  losesNumbers: boolean;
  /** The first large integer, or date or set that the program has made. The readers of a plain entry may not expect its tag. */
  ownTag: string | undefined;
  /** Whether it has a date or a set that was read from the plain form, so that its readers know such tags. */
  hasSharedTag: boolean;
  /** Whether all its objects are ordinary ones or arrays. */
  isPlainData: boolean;
}

/** The texts of stored dates by their times, for the copies that a `parse` makes. `undefined` if a time has several. */
export type DateTexts = Map<number, string | undefined>;

export function encode(value: unknown, purpose: Purpose, dates?: DateTexts): Encoded {
  if (value === undefined) throw new EncodeError("undefined stands for a missing entry, and cannot be stored: use null");
  try {
    const writer = createWriter();
    const encoder = new Encoder(writer, purpose, dates);
    if (purpose === "exact") writer.append(EXACT);
    encoder.item(value, purpose === "exact" ? 1 : 0);
    return { cbor: writer.takeFrom(0), ...encoder.notes };
  } catch (cause) {
    throw cause instanceof EncodeError ? cause : new EncodeError(`a value could not be encoded: ${textOf(cause)}`, { cause });
  }
}

const RESTORE = "convert it, or give the cache a `parse` that restores it";

const SIMPLE = { false: 20, true: 21, null: 22, undefined: 23 };

/** A list or a map that is being written. */
interface Place {
  outer: Place | undefined;
  parent: object;
  /** That of the present item. */
  key: unknown;
  /** The position of its head, and the number in it. */
  start: number;
  count: number;
}

interface Pair {
  key: Uint8Array;
  value: Uint8Array;
}

class Encoder {
  readonly notes: Omit<Encoded, "cbor"> = {
    change: undefined,
    losesNumbers: false,
    ownTag: undefined,
    hasSharedTag: false,
    isPlainData: true,
  };
  readonly #purpose: Purpose;
  readonly #dates: DateTexts | undefined;
  /** The prototype whose source was searched last. Rows tend to have one class. */
  #searched: unknown;
  #hasLoss = false;
  readonly #writer: Writer;
  /** The innermost object around the present item. */
  #place: Place | undefined;
  /** The size of the output at which the next search for a cycle is due. */
  #nextCycleCheck = 2 ** 16;

  constructor(writer: Writer, purpose: Purpose, dates: DateTexts | undefined) {
    this.#writer = writer;
    this.#dates = dates;
    this.#purpose = purpose;
  }

  item(value: unknown, depth: number): void {
    if (typeof value === "string") {
      if (!this.#writer.text(value)) this.#loseSurrogate();
    } else if (typeof value === "number") {
      // `Number.isSafeInteger` is itself interpreted.
      if (value === 0 ? Object.is(value, -0) : value % 1 !== 0 || value >= 2 ** 53 || value <= -(2 ** 53)) this.#writer.float(value);
      else if (value < 0) this.#writer.head(MAJOR.negative, -1 - value);
      else this.#writer.head(MAJOR.unsigned, value);
    } else if (typeof value === "object") {
      if (value === null) return void this.#writer.head(MAJOR.simple, SIMPLE.null);
      const prototype = Reflect.getPrototypeOf(value);
      if (prototype === Object.prototype) this.#properties(value, depth);
      else if (prototype === Array.prototype && Array.isArray(value)) this.#array(value, depth);
      else this.#otherObject(value, prototype, depth);
    } else if (typeof value === "boolean") {
      this.#writer.head(MAJOR.simple, value ? SIMPLE.true : SIMPLE.false);
    } else if (value === undefined) {
      // Other languages have no `undefined`. As in JSON, null takes its place.
      this.#writer.head(MAJOR.simple, this.#purpose === "item" || this.#isKept("undefined", "null") ? SIMPLE.undefined : SIMPLE.null);
    } else if (typeof value === "bigint") {
      this.#bigint(value, depth);
    } else {
      this.#refuse(`a ${typeof value}`, "leave it out");
    }
  }

  #bigint(value: bigint, depth: number): void {
    const [isNegative, size] = value < 0n ? [true, -1n - value] : [false, value];
    const isLarge = size >= 2n ** 64n;
    if (isLarge) this.#needTags("a bigint of over 64 bits");
    const hasTag = isLarge || (Number.isSafeInteger(Number(value)) && this.#isKept("a bigint", "a number"));
    if (!hasTag) return this.#writer.bigHead(isNegative ? MAJOR.negative : MAJOR.unsigned, size);
    const hex = size.toString(16);
    const digits = Uint8Array.from((hex.length % 2 === 0 ? hex : `0${hex}`).match(/../g) ?? [], (pair) => parseInt(pair, 16));
    return this.#tagged(isNegative ? TAG.negativeBignum : TAG.bignum, digits, depth);
  }

  #otherObject(value: object, prototype: object | null, depth: number): void {
    this.notes.isPlainData = false;
    if (value instanceof Float) return this.#writer.float(value.valueOf());
    if (value instanceof Tagged) return this.#givenTag(value, depth);
    const shared = sharedTagOf(value);
    if (shared !== undefined) return this.#sharedTag(value, shared, depth);
    if (value instanceof Simple && this.#purpose === "item") return void this.#writer.head(MAJOR.simple, value.value);
    // Objects of the bindings belong to another realm, so types are known by their names.
    const type = Object.prototype.toString.call(value).slice(8, -1);
    if (type === "Object" && isPlain(prototype)) return this.#properties(value, depth);
    // Each row of a table can have a date, so the usual one skips the other tests.
    if (type === "Date" && prototype === Date.prototype && Reflect.ownKeys(value).length === 0) return this.#date(value as Date, depth);
    const { name = "", isBuffer } = (prototype?.constructor ?? {}) as { name?: string; isBuffer?: unknown };
    const className = name === "Object" ? "" : name;
    const what = className === "" ? "an object with a prototype of its own" : `an instance of ${className}`;
    if (type === "Object" && Object.keys(value).length > 0) return this.#instance(value, className, what, depth);
    // A bundler renames the class `Buffer`.
    if (type === "DataView" || (type === "Uint8Array" && typeof isBuffer === "function")) {
      if (this.#purpose !== "content") this.#lose(`${type === "DataView" ? "a DataView" : "a Buffer"}, which is read as a Uint8Array`, RESTORE);
      return this.#writer.bytes(ownBytes(value as ArrayBufferView));
    }
    this.#builtIn(value, type, what, depth);
    if (name !== type) this.#lose(what, `convert it to a plain ${type}`);
  }

  #instance(value: object, className: string, what: string, depth: number): void {
    if (this.#purpose !== "content") {
      if (this.#searched !== Object.getPrototypeOf(value) && privateReaders(value).length > 0) {
        this.#lose(`${what}, whose private fields would be lost`, "give all its data as a plain object");
      }
      this.#searched = Object.getPrototypeOf(value);
      this.#lose(`${what}, which is read as a plain object`, RESTORE);
      return this.#properties(value, depth);
    }
    if (className === "") this.#refuse(what, "convert it to plain data");
    if (hasPrivateFields(value)) this.#refuse(`${what}, which has private fields`, "give all its data as a plain object");
    this.#writer.head(MAJOR.tag, OBJECT_TAG);
    this.#writer.head(MAJOR.list, 2);
    this.item(className, depth + 2);
    this.#properties(value, depth + 2);
  }

  #builtIn(value: object, type: string, what: string, depth: number): void {
    if (Array.isArray(value)) return this.#array(value, depth);
    if (ArrayBuffer.isView(value)) {
      if (type === "Uint8Array") return this.#writer.bytes(ownBytes(value));
      const tag = [...TYPED_ARRAYS].find(([, { name }]) => name === type)?.[0];
      if (tag === undefined) this.#refuse(what, "convert it to plain data");
      // The same bytes are other numbers in another type, and so other content.
      const hasTag = this.#purpose === "content" || this.#isKept(`of the type ${type}`, "a Uint8Array");
      if (!hasTag && type !== "Uint8ClampedArray") this.notes.losesNumbers = true;
      return hasTag ? this.#tagged(tag, ownBytes(value), depth) : this.#writer.bytes(ownBytes(value));
    }
    if (!["ArrayBuffer", "Date", "Map", "Set"].includes(type)) this.#refuse(what, "convert it to plain data");
    this.#checkKeys(value, 0);
    if (type === "Date") return this.#date(value as Date, depth);
    if (type === "Map") return this.#map(value as Map<unknown, unknown>, depth);
    if (type === "Set") return this.#set(value as Set<unknown>, depth);
    const bytes = new Uint8Array(value as ArrayBuffer);
    return this.#isKept("an ArrayBuffer", "a Uint8Array") ? this.#tagged(TAG.arrayBuffer, bytes, depth) : this.#writer.bytes(bytes);
  }

  #properties(object: object, depth: number): void {
    const keys = Object.keys(object);
    const length = keys.length;
    this.#checkKeys(object, length);
    let pairs: Pair[] | undefined;
    if (this.#purpose === "content") {
      // Each hit encodes its content. Keys in ASCII can be sorted without encoding them first.
      if (/^[ -~]*$/.test(keys.join(""))) keys.sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
      else pairs = [];
    }
    const writer = this.#writer;
    const place = this.#enter(object, depth + 1, MAJOR.map, length);
    let count = 0;
    for (let at = 0; at < length; at++) {
      const key = (place.key = keys[at] as string);
      const value = (object as Record<string, unknown>)[key];
      // An absent property is read as `undefined` too, and other languages then use their defaults.
      if (value === undefined) continue;
      count++;
      if (pairs === undefined) {
        if (!writer.key(key)) this.#loseSurrogate();
        // The most usual leaves are spared a call.
        if (typeof value === "number" && value > 0 && (value | 0) === value) writer.head(MAJOR.unsigned, value);
        else if (typeof value !== "string") this.item(value, depth + 1);
        else if (!writer.text(value)) this.#loseSurrogate();
      } else {
        pairs.push(this.#pair(key, value, depth + 1));
      }
    }
    if (pairs !== undefined) this.#writeSorted(pairs);
    this.#leave(place, count);
  }

  #array(array: unknown[], depth: number): void {
    const place = this.#enter(array, depth + 1, MAJOR.list, array.length);
    let at = 0;
    for (; at < array.length; at++) {
      const value = array[(place.key = at)];
      if (value === undefined && !(at in array)) this.#lose("a hole of a sparse array", "fill it with null");
      if (typeof value !== "string") this.item(value, depth + 1);
      else if (!this.#writer.text(value)) this.#loseSurrogate();
    }
    this.#leave(place, at);
    this.#checkKeys(array, array.length + 1);
  }

  #map(map: Map<unknown, unknown>, depth: number): void {
    const keys = [...map.keys()];
    const needsTag = keys.every((key) => typeof key === "string") && this.#isKept("a Map", "an object");
    if (needsTag) this.#writer.head(MAJOR.tag, TAG.map);
    const inner = depth + (needsTag ? 2 : 1);
    const place = this.#enter(map, inner, MAJOR.map, keys.length);
    const pairs: Pair[] = [];
    let count = 0;
    for (const [key, value] of map) {
      // A number is data here, and no index.
      place.key = typeof key === "string" ? key : undefined;
      count++;
      if (this.#purpose === "content") {
        pairs.push(this.#pair(key, value, inner));
      } else {
        this.item(key, inner);
        this.item(value, inner);
      }
    }
    this.#writeSorted(pairs);
    this.#leave(place, count);
  }

  #set(set: Set<unknown>, depth: number): void {
    this.#needTags("a Set");
    this.#writer.head(MAJOR.tag, TAG.set);
    const place = this.#enter(set, depth + 2, MAJOR.list, 0);
    let count = 0;
    for (const value of set) {
      place.key = count++;
      this.item(value, depth + 2);
    }
    this.#leave(place, count);
  }

  #date(date: Date, depth: number): void {
    this.#needTags("a Date");
    return this.#tagged(TAG.date, this.#dates?.get(date.getTime()) ?? textOfDate(date) ?? this.#refuseDate(), depth);
  }

  #refuseDate(): never {
    this.#refuse("a Date that is invalid, or not of the years 0 to 9999", "give null or a number");
  }

  #sharedTag(object: object, shared: Tagged, depth: number): void {
    this.notes.hasSharedTag = true;
    this.#checkKeys(object, 0);
    return this.#tagged(shared.tag, shared.value ?? this.#refuseDate(), depth);
  }

  #givenTag({ tag, value }: { tag: number; value: unknown }, depth: number): void {
    const isOfType = tag === TAG.date ? textOfDate(new Date(timeOfText(value))) === value : Object.values(TAG).includes(tag) || TYPED_ARRAYS.has(tag);
    if (isOfType && this.#purpose === "exact") {
      const loss: [string, string] = [`a Tagged with the tag ${tag}, which is read as another type`, "give that type"];
      if (!SHARED_TAGS.includes(tag)) this.#refuse(...loss);
      this.#lose(...loss);
    }
    return this.#tagged(tag, value, depth);
  }

  #tagged(tag: number, value: unknown, depth: number): void {
    if (depth >= MAX_DEPTH) this.#refuseDepth();
    this.#writer.head(MAJOR.tag, tag);
    this.item(value, depth + 1);
  }

  /** Encodes a pair and takes it back from the writer, because its position is not known yet. */
  #pair(key: unknown, value: unknown, depth: number): Pair {
    const writer = this.#writer;
    const start = writer.position();
    this.item(key, depth);
    const keyBytes = writer.takeFrom(start);
    this.item(value, depth);
    return { key: keyBytes, value: writer.takeFrom(start) };
  }

  /** For content, by the bytes of the keys, so that the order of insertion does not count. */
  #writeSorted(pairs: Pair[]): void {
    // A sort has to compare all that end up as neighbours, so it meets equal keys.
    pairs.sort((a, b) => compare(a.key, b.key) || this.#refuse("one of two equal keys of a Map", "give an array of pairs"));
    for (const { key, value } of pairs) {
      this.#writer.append(key);
      this.#writer.append(value);
    }
  }

  /** Begins a list or a map. `count` is a guess, which `#leave` corrects. */
  #enter(parent: object, depth: number, major: number, count: number): Place {
    if (depth > MAX_DEPTH) this.#refuseDepth();
    const start = this.#writer.head(major, count);
    if (start > this.#nextCycleCheck) this.#checkCycle(start);
    return (this.#place = { outer: this.#place, parent, key: undefined, start, count });
  }

  #leave(place: Place, count: number): void {
    if (count !== place.count) this.#writer.recount(place.start, count);
    this.#place = place.outer;
  }

  /** A large value in a cycle would fill the memory before it is nested too deep. */
  #checkCycle(written: number): void {
    this.#nextCycleCheck = 2 * written;
    const parents = pathTo(this.#place).map(({ parent }) => parent);
    if (new Set(parents).size < parents.length) this.#refuseDepth();
  }

  #refuseDepth(): never {
    // A cycle ends here too, so small values need no check for one.
    const path = pathTo(this.#place);
    const parents = path.map(({ parent }) => parent);
    const again = parents.findIndex((parent, at) => parents.indexOf(parent) < at);
    this.#place = path[again]?.outer;
    if (again >= 0) this.#refuse("a circular reference", "give an id in its place");
    this.#refuse(`nested more than ${MAX_DEPTH} deep`, "make it flatter");
  }

  #checkKeys(object: object, written: number): void {
    if (Reflect.ownKeys(object).length === written) return;
    const type = Object.prototype.toString.call(object).slice(8, -1);
    const listed = new Set<PropertyKey>(type === "Object" ? Object.keys(object) : []);
    const lost = Reflect.ownKeys(object).filter((key) => !listed.has(key) && !(this.#purpose !== "content" && isAnnotation(object, key)));
    if (lost.length === 0 || (Array.isArray(object) && lost.length === written)) return;
    const last = String(lost.at(-1));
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

  #loseSurrogate(): void {
    this.#lose("a string with half of a surrogate pair, which UTF-8 does not have", "use `toWellFormed()`");
  }

  /** Notes what no form keeps. Two contents could differ in just that. */
  #lose(what: string, remedy: string): void {
    if (this.#purpose === "content") this.#refuse(what, remedy);
    if (!this.#hasLoss) this.notes.change = this.#describe(what, remedy);
    this.#hasLoss = true;
  }

  #refuse(what: string, remedy: string): never {
    throw new EncodeError(this.#describe(what, remedy));
  }

  #describe(what: string, remedy: string): string {
    const steps = pathTo(this.#place).map(({ key }) => key);
    return `\`${placeOf(this.#purpose === "content" ? "content" : "value", steps)}\` is ${what}: ${remedy}`;
  }
}

function pathTo(innermost: Place | undefined): Place[] {
  const path = [];
  for (let place = innermost; place !== undefined; place = place.outer) path.push(place);
  return path.reverse();
}

/** Whether it is the `Object.prototype` of some realm, or gives an object nothing at all. */
function isPlain(prototype: object | null): boolean {
  if (prototype === null) return true;
  if (Object.getPrototypeOf(prototype) !== null || Object.keys(prototype).length > 0) return false;
  return Reflect.ownKeys(prototype).length === 0 || (prototype as { constructor?: { name?: string } }).constructor?.name === "Object";
}

function compare(a: Uint8Array, b: Uint8Array): number {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return (a[at] ?? -1) - (b[at] ?? -1);
}
