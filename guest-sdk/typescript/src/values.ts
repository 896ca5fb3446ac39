// Chooses the form in which a value is stored. A value that would come back changed is refused, unless the cache has the option `plain`.
//
// The plain form is the one that all languages share. The exact form is for values that the plain one would change.

import { orUndefined } from "./calls";
import { type DateTexts, type Encoded, decode, decodeJson, encodeValue, hasExactForm, holdsSharedTag, resemblesExactForm } from "./cbor";
import { conflictOf, isSameReading, keepsTypes } from "./comparison";
import { DecodeError, EncodeError } from "./errors";
import { bytesOfJson, jsonOf } from "./json";
import { placeOf } from "./text";

/** A value as it is stored. It has a `change` only if neither `parse` undoes that nor the option `plain` accepts it. */
export interface Written<T> extends Encoded {
  /** What each hit returns. */
  value: T;
  isExact: boolean;
  /** Whether `value` is already known to have no conflict with the given one. */
  isAsGiven?: boolean;
}

/** What a call needs of a value that it stores. */
export type Sent<T> = Pick<Written<T>, "cbor" | "value" | "isExact" | "isAsGiven">;

interface Options<T> {
  parse?: (value: unknown) => T;
  plain?: boolean;
  keepStored?: boolean;
}

/** Writes and reads the values of one cache. */
export class Values<T> {
  readonly cache: string;
  readonly isAlwaysPlain: boolean;
  readonly keepStored: boolean;
  readonly #parse: ((value: unknown) => T) | undefined;
  readonly #takesAny: () => boolean;

  /** `takesAny` is false if the serializer is known to refuse the exact form. */
  constructor(cache: string, { parse, plain = false, keepStored = true }: Options<T>, takesAny: () => boolean) {
    this.cache = cache;
    this.#parse = parse;
    this.isAlwaysPlain = plain;
    this.keepStored = keepStored;
    this.#takesAny = takesAny;
  }

  get hasParse(): boolean {
    return this.#parse !== undefined;
  }

  /** Throws if the value has another type. */
  read(cbor: Uint8Array, dates?: DateTexts): T {
    return this.parse(decode(cbor, dates));
  }

  /** The same for a decoded value. */
  parse(value: unknown): T {
    const parse = this.#parse;
    try {
      return parse === undefined ? (value as T) : parse(value);
    } catch (cause) {
      // The text of the cause can show the stored value, and a plugin returns this message to its caller.
      const problem = `a value of the cache ${JSON.stringify(this.cache)} has another type${issueOf(cause)}`;
      throw new DecodeError(`${problem}: the \`cause\` of this error is what \`parse\` has thrown`, { cause });
    }
  }

  /**
   * For `set`, which does not know its readers. They get the exact form only for a type without a plain one, or if the cache's `parse`
   * checks what they get.
   */
  writeGiven(value: unknown): Uint8Array {
    const json = jsonOfEntry(value);
    return json === undefined ? this.encodeGiven(value) : bytesOfJson(json);
  }

  /** The same as CBOR. */
  encodeGiven(value: unknown): Uint8Array {
    const plain = encodeValue(value, "plain");
    if (plain.ownTag === undefined && !resemblesExactForm(value)) {
      if (plain.change === undefined || this.isAlwaysPlain) return plain.cbor;
      if (!plain.losesNumbers && !this.hasParse) this.refuse(plain.change);
    }
    return readable(() => this.writeComputed(value, undefined, undefined, plain)).cbor;
  }

  /** For a computation. */
  writeFilled(value: unknown): Sent<T> {
    const json = jsonOfEntry(value);
    const read = json === undefined ? undefined : this.readJson(json);
    return json === undefined || read === undefined ? this.writeComputed(value) : { cbor: bytesOfJson(json), value: read, isExact: false };
  }

  /** `undefined` if the value has another type. */
  readJson(json: string): T | undefined {
    return orUndefined(() => this.parse(decodeJson(json)));
  }

  /** The form that gives the value back as it is. An update also gives the value that it replaces, and the dates in it. */
  writeComputed(value: unknown, replaced?: Uint8Array, dates?: DateTexts, plain = encodeValue(value, "plain", dates)): Written<T> {
    const needsExact = this.#needsExact(plain, replaced);
    let written: Written<T> | undefined;
    try {
      written = needsExact ? undefined : this.#readBack(value, plain);
    } catch (error) {
      if (this.isAlwaysPlain || !this.#takesAny()) throw error;
    }
    if (written !== undefined) {
      if (plain.change === undefined || this.isAlwaysPlain) return written;
      if (written.change === undefined) return this.#withOwnData(value, written, plain.change, dates);
      if (!this.#takesAny()) this.refuse(written.change);
    }
    const exact = this.#readBack(value, this.#exact(value, dates));
    return exact.change === undefined ? exact : this.refuse(exact.change);
  }

  /** The form of a computed value. */
  writeUpdated(value: unknown, replaced: Uint8Array | undefined, dates: DateTexts, plain?: Encoded): Written<T> {
    if (plain?.isPlainData && plain.change === undefined && !this.hasParse && !resemblesExactForm(value)) return this.#withoutReadBack(plain);
    const written = readable(() => this.writeComputed(value, replaced, dates, plain));
    return { ...written, isAsGiven: conflictOf(value, written.value) === undefined };
  }

  /** The same values, for a serializer that has refused the exact form. It gets no further tags, because it might change them without a word. */
  withoutExactForm(): Values<T> {
    return new Values(this.cache, { parse: this.#parse, plain: this.isAlwaysPlain, keepStored: this.keepStored }, () => false);
  }

  /** For a change that the option `plain` accepts. */
  refuse(change: string): never {
    throw new EncodeError(`${change}. To store it with that change, use \`new Cache(${JSON.stringify(this.cache)}, { plain: true })\``);
  }

  /** The exact form of a value that has a plain one. */
  #exact(value: unknown, dates: DateTexts | undefined): Encoded {
    try {
      return encodeValue(value, "exact", dates);
    } catch (error) {
      if (!(error instanceof EncodeError)) throw error;
      return this.refuse(error.message);
    }
  }

  /** Whether its dates, sets or large integers need the exact form. A value that had some in the plain form stays in it, for its other readers. */
  #needsExact({ ownTag, hasSharedTag, change }: Encoded, replaced?: Uint8Array): boolean {
    if (ownTag === undefined) return false;
    if (!this.#takesAny()) throw new EncodeError(ownTag);
    const wasPlain = replaced === undefined ? hasSharedTag : holdsSharedTag(replaced);
    return !this.isAlwaysPlain && !(wasPlain && change === undefined);
  }

  /** A `parse` may have put a default in place of a plain item, such as 0n for a number. Only the exact form then keeps the data. */
  #withOwnData(given: unknown, plain: Written<T>, change: string, dates: DateTexts | undefined): Written<T> {
    if (conflictOf(given, plain.value) === undefined) return plain;
    const exact = this.#takesAny() ? orUndefined(() => this.#readBack(given, encodeValue(given, "exact", dates))) : undefined;
    if (exact !== undefined && exact.change === undefined && conflictOf(given, exact.value) === undefined) return exact;
    return this.#isNormalized(given, plain.value) ? plain : this.refuse(change);
  }

  /** For data that comes back as it is. Few updates need the copy that readers get, so it is decoded on demand. */
  #withoutReadBack(encoded: Encoded): Written<T> {
    let copy: T | undefined;
    const read = () => (copy ??= this.read(encoded.cbor));
    return {
      ...encoded,
      isExact: false,
      isAsGiven: true,
      get value() {
        return read();
      },
    };
  }

  /** Whether `parse` also changes the data of the given value itself, as by trimming a text or by noting the time. */
  #isNormalized(given: unknown, read: T): boolean {
    const parse = this.#parse;
    try {
      // It may do so in place.
      return parse !== undefined && (conflictOf(given, parse(given)) !== undefined || conflictOf(given, read) === undefined);
    } catch {
      return false;
    }
  }

  #readBack(given: unknown, encoded: Encoded): Written<T> {
    const value = this.read(encoded.cbor);
    const isAccepted = encoded.change === undefined || this.isAlwaysPlain || this.#isRestored(given, value);
    return { ...encoded, value, isExact: hasExactForm(encoded.cbor), change: isAccepted ? undefined : encoded.change };
  }

  /** Whether `parse` has undone a change, or makes the same of the given value. Another class of the program is never the same. */
  #isRestored(given: unknown, read: T): boolean {
    const parse = this.#parse;
    try {
      if (parse === undefined || conflictOf(given, read) === "class") return false;
      if (keepsTypes(given, read)) return true;
      const parsed = parse(given);
      return keepsTypes(parsed, read) && isSameReading(parsed, read, () => parse(given));
    } catch {
      return false;
    }
  }
}

/** `undefined` for a value that needs the codec. */
export function jsonOfEntry(value: unknown): string | undefined {
  const json = jsonOf(value);
  return json === undefined || resemblesExactForm(value) ? undefined : json;
}

/** A value that its readers would refuse is a mistake of its writer. */
function readable<W>(write: () => W): W {
  try {
    return write();
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    throw new EncodeError(`the value cannot be read back, so give one that the cache accepts: ${error.message}`, { cause: error.cause });
  }
}

/** The place of the first issue, if the error lists them as zod does. */
function issueOf(thrown: unknown): string {
  const path = (thrown as { issues?: { path?: unknown }[] } | null | undefined)?.issues?.[0]?.path;
  return Array.isArray(path) && path.length > 0 ? ` at \`${placeOf("value", path.map((step: unknown) => (typeof step === "string" ? step : undefined)))}\`` : "";
}
