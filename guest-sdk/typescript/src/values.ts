// Chooses the form in which a value is stored.
//
// The plain form is the one that all languages and released versions share. The exact form is for values that the plain one would change.

import { type Encoded, Float, decode, encodeValue } from "./cbor";
import { DecodeError, EncodeError } from "./errors";
import { isWellFormed, textOf } from "./text";

/** A value as it is stored. It has a `change` only if `parse` does not undo that. */
export interface Written<T> extends Encoded {
  /** What each hit returns. */
  value: T;
  isExact: boolean;
}

/** The names of the caches that have warned of a change. */
const warned = new Set<string>();

/** Writes and reads the values of one cache. */
export class Values<T> {
  readonly #cache: string;
  readonly #parse: ((value: unknown) => T) | undefined;
  readonly #takesAny: () => boolean;

  /** `takesAny` is false if the serializer is known to refuse the exact form. */
  constructor(cache: string, parse: ((value: unknown) => T) | undefined, takesAny: () => boolean) {
    this.#cache = cache;
    this.#parse = parse;
    this.#takesAny = takesAny;
  }

  /** Throws if the value has another type. */
  read(cbor: Uint8Array): T {
    const [value, parse] = [decode(cbor), this.#parse];
    try {
      return parse === undefined ? (value as T) : parse(value);
    } catch (cause) {
      throw new DecodeError(`a value of the cache ${JSON.stringify(this.#cache)} has another type: ${textOf(cause)}`, { cause });
    }
  }

  /** For `set`, which does not know the language of the readers: the plain form if there is one. */
  writeGiven(value: unknown): Encoded {
    try {
      const { cbor, change } = encodeValue(value, "plain");
      return { cbor, change: this.#parse === undefined ? change : undefined };
    } catch (error) {
      if (!this.#takesAny()) throw error;
      return this.#writeExact(value);
    }
  }

  /** The form that gives the value back as it is. If the serializer has no such form, it is the plain one. */
  writeComputed(value: unknown): Written<T> {
    try {
      const plain = this.writePlain(value);
      if (plain.change === undefined || !this.#takesAny()) return plain;
    } catch (error) {
      if (!this.#takesAny()) throw error;
    }
    return this.#writeExact(value);
  }

  writePlain(value: unknown): Written<T> {
    return this.#write(value, "plain");
  }

  /** Tells the author of a stored value that comes back changed. Once is enough, because the program may well expect that. */
  warnOf({ change }: Encoded): void {
    if (change === undefined || warned.has(this.#cache)) return;
    warned.add(this.#cache);
    console.warn(`the cache ${JSON.stringify(this.#cache)} stores a value that comes back changed: ${change}`);
  }

  #writeExact(value: unknown): Written<T> {
    const exact = this.#write(value, "exact");
    if (exact.change !== undefined) throw new EncodeError(exact.change);
    return exact;
  }

  #write(given: unknown, form: "plain" | "exact"): Written<T> {
    const { cbor, change } = encodeValue(given, form);
    const value = this.read(cbor);
    return { cbor, value, isExact: form === "exact", change: change === undefined || this.#isRestored(given, value) ? undefined : change };
  }

  /** Whether `parse` has undone a change, or makes the same change to the given value. */
  #isRestored(given: unknown, read: T): boolean {
    const parse = this.#parse;
    try {
      return parse !== undefined && (keepsTypes(given, read) || keepsTypes(parse(given), read));
    } catch {
      return false;
    }
  }
}

/** Whether `read` has all that a form can lose of `given`. It may lack ordinary properties or have other data, because `parse` decides that. */
function keepsTypes(given: unknown, read: unknown): boolean {
  if (typeof given === "string") return isWellFormed(given) || given === read;
  if (typeof given === "bigint" || given === undefined) return typeof read === typeof given;
  if (typeof given !== "object" || given === null || given instanceof Float) return true;
  const prototype: unknown = Object.getPrototypeOf(given);
  const isPlain = prototype === null || prototype === Object.prototype;
  if (typeof read !== "object" || read === null) return isPlain;
  if (!isPlain && Object.getPrototypeOf(read) !== prototype) return false;
  if (ArrayBuffer.isView(given)) return true;
  if (Array.isArray(given) && Object.keys(given).length < given.length) return false;
  if ((given instanceof Map || given instanceof Set) && !keepsTypes([...given], [...(read as Iterable<unknown>)])) return false;
  return Reflect.ownKeys(given).every((key) => {
    const part: unknown = Reflect.get(given, key);
    if (Object.hasOwn(read, key)) return (isPlain && part === undefined) || keepsTypes(part, Reflect.get(read, key));
    if (typeof key !== "string" || !isWellFormed(key) || !Object.prototype.propertyIsEnumerable.call(given, key)) return false;
    return Array.isArray(given) ? /^\d+$/.test(key) : !(given instanceof Map || given instanceof Set || given instanceof Date);
  });
}
