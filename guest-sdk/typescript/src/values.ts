// Chooses the form in which a value is stored.
//
// The plain form is the one that all languages share. The exact form is for values that the plain one would change.

import { orUndefined } from "./calls";
import { type DateTexts, type Encoded, decode, encodeValue, hasExactForm, hasPythonForm, holdsSharedTag, resemblesExactForm } from "./cbor";
import { conflictOf, keepsTypes, typedArraysOf } from "./comparison";
import { DecodeError, EncodeError } from "./errors";
import { textOf } from "./text";

/** A value as it is stored. It has a `change` only if `parse` does not undo that. */
export interface Written<T> extends Encoded {
  /** What each hit returns. */
  value: T;
  isExact: boolean;
  /** Whether `value` is already known to have no conflict with the given one. */
  isAsGiven?: boolean;
}

interface Options<T> {
  parse?: (value: unknown) => T;
  plain?: boolean;
  keepStored?: boolean;
}

/** The names of the caches that have warned, for each kind of change, so that a harmless one does not hide the others. */
const warned = { change: new Set<string>(), numbers: new Set<string>(), python: new Set<string>(), form: new Set<string>() };

const PYTHON_TYPES_LOST =
  "has updated a value of Python without its types, so a Decimal or a naive datetime is now a text, and a tuple a list: " +
  "let Python's readers name their `type`";

/** Writes and reads the values of one cache. */
export class Values<T> {
  readonly cache: string;
  readonly isAlwaysPlain: boolean;
  readonly keepStored: boolean | undefined;
  readonly #parse: ((value: unknown) => T) | undefined;
  readonly #takesAny: () => boolean;

  /** `takesAny` is false if the serializer is known to refuse the exact form. */
  constructor(cache: string, { parse, plain = false, keepStored }: Options<T>, takesAny: () => boolean) {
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
      throw new DecodeError(`a value of the cache ${JSON.stringify(this.cache)} has another type: ${textOf(cause)}`, { cause });
    }
  }

  /**
   * For `set`, which does not know the language of the readers: the plain form, unless that loses data. An update also gives
   * the value that it replaces, and the dates in it.
   */
  writeGiven(value: unknown, replaced?: Uint8Array, dates?: DateTexts): Encoded {
    const plain = encodeValue(value, "plain", dates);
    if (this.#needsExact(plain, replaced)) return this.#unchanged(value, this.#exact(value, dates));
    if (this.isAlwaysPlain) return { ...plain, change: undefined };
    if (plain.hiddenData !== undefined && !this.#comesBack(value, plain)) this.#refuse(plain.hiddenData);
    if (plain.lostNumbers !== undefined && !this.#restoresNumbers(value, plain)) {
      const exact = this.#takesAny() ? this.#exact(value, dates) : undefined;
      if (exact === undefined || !this.#prefersNumbers(value, exact, plain)) return { ...plain, change: plain.lostNumbers };
      return this.#comesBack(value, exact) ? { ...exact, change: undefined } : exact;
    }
    return this.#parse === undefined ? plain : { ...plain, change: undefined };
  }

  /** The form that gives the value back as it is. If the serializer has no such form, it is the plain one. */
  writeComputed(value: unknown, replaced?: Uint8Array, dates?: DateTexts, encoded = encodeValue(value, "plain", dates)): Written<T> {
    let plain: Written<T> | undefined, exact: Encoded;
    try {
      plain = this.#needsExact(encoded, replaced) ? undefined : this.#readBack(value, encoded);
      if (plain !== undefined && plain.change === undefined) return encoded.change === undefined ? plain : this.#withOwnData(value, plain, dates);
      if (plain !== undefined && !this.#takesAny()) return plain;
    } catch (error) {
      if (this.isAlwaysPlain || !this.#takesAny()) throw error;
    }
    try {
      exact = encodeValue(value, "exact", dates);
    } catch (error) {
      // A `Tagged` with the tag of a type has no exact form, but its plain form keeps the tag.
      if (plain === undefined) throw error;
      return plain;
    }
    return exact.losesTagged && plain !== undefined ? plain : this.#unchanged(value, exact);
  }

  /** The form of a computed value, or that of `set` for one that loses only a class. Throws if its readers would get something else. */
  writeUpdated(value: unknown, replaced: Uint8Array | undefined, dates: DateTexts, plain?: Encoded): Written<T> {
    if (plain?.isPlainData && plain.change === undefined && !this.hasParse && !resemblesExactForm(value)) return this.#withoutReadBack(plain);
    const computed = orUndefined(() => this.writeComputed(value, replaced, dates, plain));
    const written = computed && computed.change === undefined ? computed : this.#readable(this.writeGiven(value, replaced, dates));
    const conflict = conflictOf(value, written.value);
    if (conflict === undefined) return { ...written, isAsGiven: true };
    if (this.isAlwaysPlain || (conflict === "data" && this.#isNormalized(value, written.value))) return written;
    // If the form loses nothing, `parse` alone has made the difference.
    const { change } = encodeValue(value, written.isExact ? "exact" : "plain");
    return change === undefined ? written : this.#refuse(change);
  }

  /** The same values, for a serializer that has refused the exact form. */
  withoutExactForm(): Values<T> {
    return new Values(this.cache, { parse: this.#parse, plain: this.isAlwaysPlain, keepStored: this.keepStored }, () => false);
  }

  /** For a serializer that has refused the exact form. It gets no further tags, because it might change them without a word. */
  writePlain(value: unknown): Written<T> {
    const plain = encodeValue(value, "plain");
    if (plain.ownTag !== undefined) throw new EncodeError(plain.ownTag);
    return this.#readBack(value, plain);
  }

  /** Tells the author of a stored value that comes back changed. Once is enough, because the program may well expect that. */
  warnOf({ cbor, change, lostNumbers }: Encoded, replaced?: Uint8Array): void {
    if (change !== undefined) this.#warnOnce(change === lostNumbers ? "numbers" : "change", `stores a value that comes back changed: ${change}`);
    if (replaced !== undefined && hasPythonForm(replaced) && !hasPythonForm(cbor) && !this.isAlwaysPlain) this.#warnOnce("python", PYTHON_TYPES_LOST);
  }

  /** Tells the author of an update that has stored the exact form, if `set` would have stored a plain one that the cache can read. */
  warnOfForm(given: unknown, { isExact }: Written<T>): void {
    if (!isExact || warned.form.has(this.cache)) return;
    const change = orUndefined(() => encodeValue(given, "plain"))?.change;
    // Without a change, the exact form is there for a date or a set, or for a field that `parse` ignores.
    if (change === undefined) return;
    const bySet = orUndefined(() => this.#readable(this.writeGiven(given)));
    if (bySet === undefined || bySet.isExact || (keepsTypes(given, bySet.value) && conflictOf(given, bySet.value) === undefined)) return;
    const remedy = `For the form of \`set\`, use \`new Cache(${JSON.stringify(this.cache)}, { plain: true })\``;
    const loss = change.slice(0, change.lastIndexOf(": "));
    this.#warnOnce("form", `keeps the exact types of a value in \`update\`, unlike in \`set\`, where ${loss}. ${remedy}`);
  }

  #warnOnce(kind: keyof typeof warned, text: string): void {
    if (warned[kind].has(this.cache)) return;
    warned[kind].add(this.cache);
    console.warn(`the cache ${JSON.stringify(this.cache)} ${text}`);
  }

  /** The exact form of a value that has a plain one. */
  #exact(value: unknown, dates: DateTexts | undefined): Encoded {
    try {
      return encodeValue(value, "exact", dates);
    } catch (error) {
      if (!(error instanceof EncodeError)) throw error;
      throw new EncodeError(`${error.message}. To store the plain form, use \`new Cache(${JSON.stringify(this.cache)}, { plain: true })\``, { cause: error });
    }
  }

  /** Whether its dates, sets or large integers need the exact form. A value that had some in the plain form stays in it, for its other readers. */
  #needsExact({ ownTag, hasSharedTag, change }: Encoded, replaced?: Uint8Array): boolean {
    if (ownTag === undefined) return false;
    if (!this.#takesAny()) throw new EncodeError(ownTag);
    const wasPlain = replaced === undefined ? hasSharedTag : holdsSharedTag(replaced);
    return !this.isAlwaysPlain && !(wasPlain && change === undefined);
  }

  /** A `parse` may have put a default in place of a plain item, such as 0n for a number. The exact form then keeps the data. */
  #withOwnData(given: unknown, plain: Written<T>, dates: DateTexts | undefined): Written<T> {
    if (this.isAlwaysPlain || conflictOf(given, plain.value) === undefined || !this.#takesAny()) return plain;
    const exact = orUndefined(() => this.#unchanged(given, encodeValue(given, "exact", dates)));
    return exact !== undefined && conflictOf(given, exact.value) === undefined ? exact : plain;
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

  #readable(encoded: Encoded): Written<T> {
    try {
      return { ...encoded, value: this.read(encoded.cbor), isExact: hasExactForm(encoded.cbor) };
    } catch (cause) {
      throw new EncodeError(`the result of \`update\` cannot be read back (${textOf(cause)}): return a value that \`parse\` accepts`, { cause });
    }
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

  #unchanged(given: unknown, encoded: Encoded): Written<T> {
    const written = this.#readBack(given, encoded);
    return written.change === undefined ? written : this.#refuse(written.change);
  }

  #refuse(change: string): never {
    throw new EncodeError(`${change}. To store it with that change, use \`new Cache(${JSON.stringify(this.cache)}, { plain: true })\``);
  }

  #readBack(given: unknown, encoded: Encoded): Written<T> {
    const value = this.read(encoded.cbor);
    const isAccepted = encoded.change === undefined || this.isAlwaysPlain || this.#isRestored(given, value);
    return { ...encoded, value, isExact: hasExactForm(encoded.cbor), change: isAccepted ? undefined : encoded.change };
  }

  #comesBack(given: unknown, encoded: Encoded): boolean {
    try {
      return this.#parse !== undefined && this.#readBack(given, encoded).change === undefined;
    } catch {
      return false;
    }
  }

  /** A `parse` may expect the bytes of typed arrays, as it gets them from plain entries. */
  #prefersNumbers(given: unknown, exact: Encoded, plain: Encoded): boolean {
    return this.#parse === undefined || this.#restoresNumbers(given, exact) || (this.#comesBack(given, exact) && !this.#comesBack(given, plain));
  }

  /** Whether `parse` returns all typed arrays of the given value, whatever becomes of the rest. */
  #restoresNumbers(given: unknown, { cbor }: Encoded): boolean {
    if (this.#parse === undefined) return false;
    try {
      const read = new Set(typedArraysOf(this.read(cbor)));
      return typedArraysOf(given).every((array) => read.has(array));
    } catch {
      return false;
    }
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
