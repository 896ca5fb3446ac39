// The value that an update replaces. Its reader gets what a `set` of the result would give it.
//
// Beyond that, the fields that `parse` ignores stay, and so does the stored form of unchanged data.

import { orUndefined } from "./calls";
import { type DateTexts, EXACT, type Encoded, decode, encodeValue, hasExactForm, hasPythonForm, holdsSharedTag, ownBytes, plainFormOf } from "./cbor";
import { MAJOR, isInteger, isSameBytes, joinBytes } from "./cbor-items";
import { isSame, isSameReading } from "./comparison";
import { type Replacement, merge } from "./merge";
import { type Edits, editsOf } from "./migration/edits";
import { PYTHON_EXACT } from "./python-form";
import type { Values, Written } from "./values";

/** A value in both forms. It can lack either. */
interface Forms {
  plain: Encoded | undefined;
  /** Without the mark of that form. */
  exact: Uint8Array | undefined;
}

export class StoredValue<T> {
  /** `undefined` for a missing entry. */
  readonly value: T | undefined;
  readonly #values: Values<T>;
  readonly #cbor: Uint8Array | undefined;
  readonly #dates: DateTexts = new Map();
  readonly #before: Forms | undefined;

  /** With `keepsNothing`, the result is stored as for a missing entry. */
  constructor(values: Values<T>, cbor: Uint8Array | undefined, keepsNothing: boolean) {
    this.#values = values;
    this.value = cbor && values.read(cbor, keepsNothing ? undefined : this.#dates);
    this.#cbor = keepsNothing ? undefined : cbor && ownBytes(cbor);
    // Encoded now, because the function may change the value in place.
    this.#before = this.#cbor && this.#formsOf(this.value);
  }

  /** What to store for a result of the function. Throws if no form gives that back. */
  replace(result: unknown): Written<T> {
    // Encoded first, because `parse` may get the result and change it in place.
    const { plain, exact } = this.#formsOf(result);
    const write = (encoded?: Encoded) => this.#values.writeUpdated(result, this.#cbor, this.#dates, encoded);
    // A merge can succeed without it, as if `parse` has made a `Date` of a text in JSON.
    const whole = orUndefined(() => write(plain));
    if (plain === undefined) return whole ?? write();
    if (whole !== undefined && this.#hasNothingToKeep(whole, plain)) return whole;
    for (const cbor of this.#candidates(plain.cbor, exact, whole)) {
      if (whole !== undefined && isSameBytes(cbor, whole.cbor)) break;
      const value = orUndefined(() => this.#values.read(cbor));
      if (value === undefined) continue;
      const [expected, isExact] = [whole === undefined ? result : whole.value, hasExactForm(cbor)];
      const again = () => (whole && orUndefined(() => this.#values.read(whole.cbor))) ?? expected;
      if (isSameReading(expected, value, again)) {
        // Only with a `parse` can the two readings still differ.
        const isAsGiven = whole?.isAsGiven && !this.#values.hasParse;
        return { ...(whole ?? { ...plain, change: undefined }), cbor, isExact, value, isAsGiven };
      }
      // Integers stay plain for `increment` and for older readers. A missing entry is a counter at 0.
      if (!isExact && isSame(expected, value, this.#cbor ? decode(this.#cbor) : 0)) return { ...plain, cbor, isExact, value };
    }
    return whole ?? write();
  }

  /** Whether a merge would only give `whole` again, because the value that was read has all the stored bytes. */
  #hasNothingToKeep(whole: Written<T>, plain: Encoded): boolean {
    const [stored, before] = [this.#cbor, this.#before];
    if (stored === undefined || before?.plain === undefined) return false;
    if (!hasExactForm(stored)) return whole.cbor === plain.cbor && isSameBytes(stored, before.plain.cbor);
    return !this.#values.isAlwaysPlain && before.exact !== undefined && isSameBytes(stored.subarray(EXACT.length), before.exact);
  }

  *#candidates(plain: Uint8Array, exact: Uint8Array | undefined, whole: Written<T> | undefined): Generator<Uint8Array> {
    const edits = this.#edits(plain, exact);
    yield* this.#merges(plain, exact, whole, edits);
    // No `set` could store what `parse` has made. The change of the function alone may still fit.
    if (whole === undefined && edits !== undefined) yield* this.#merges(plain, exact, whole, undefined);
  }

  #edits(plain: Uint8Array, exact: Uint8Array | undefined): Edits | undefined {
    const [stored, before, values] = [this.#cbor, this.#before, this.#values];
    if (!values.hasParse || stored === undefined || before?.plain === undefined) return undefined;
    const parse = (value: unknown) => orUndefined(() => values.parse(value));
    const copyOf = (plain: Uint8Array, exact?: Uint8Array) => () => decode(exact ? joinBytes([EXACT, exact]) : plain);
    return editsOf(parse, () => decode(stored), copyOf(before.plain.cbor, before.exact), copyOf(plain, exact));
  }

  /** The merged value in each form that the entry may have, beginning with its present form. */
  *#merges(plain: Uint8Array, exact: Uint8Array | undefined, whole: Written<T> | undefined, edits: Edits | undefined): Generator<Uint8Array> {
    const [stored, before, { isAlwaysPlain }] = [this.#cbor, this.#before, this.#values];
    if (stored === undefined || before?.plain === undefined) {
      if (isInteger(plain)) yield plain;
      return;
    }
    if (hasPythonForm(stored) && !isAlwaysPlain) {
      const { cbor, replacements } = merge(stored.subarray(PYTHON_EXACT.length), before.plain.cbor, plain, edits);
      if (replacements.every(fitsPythonForm) && !isSameBytes(cbor, plain)) yield joinBytes([PYTHON_EXACT, cbor]);
    }
    const wasExact = hasExactForm(stored) && !isAlwaysPlain;
    const item = wasExact ? stored.subarray(EXACT.length) : plainFormOf(stored);
    if (!wasExact) {
      const { cbor } = merge(item, before.plain.cbor, plain, edits);
      // Older readers would take the first date or set of a value for a `Tagged`.
      if (whole?.isExact === false || holdsSharedTag(stored) || !holdsSharedTag(cbor)) yield cbor;
    }
    if ((wasExact || whole?.isExact) && before.exact && exact) {
      const { cbor } = merge(item, before.exact, exact, edits);
      // With nothing to keep, the value may no longer need this form.
      if (!isSameBytes(cbor, exact)) yield joinBytes([EXACT, cbor]);
    }
  }

  #formsOf(value: unknown): Forms {
    const encode = (form: "plain" | "exact") => orUndefined(() => encodeValue(value, form, this.#dates));
    const plain = encode("plain");
    return { plain, exact: plain?.change === undefined ? plain?.cbor : encode("exact")?.cbor.subarray(EXACT.length) };
  }
}

/** In its exact form, Python does not convert a text to a `Decimal` or a map to a `Counter`, as it does in the plain one. */
function fitsPythonForm({ item, old }: Replacement): boolean {
  return isInteger(item.bytes) || item.major === MAJOR.simple || (item.major <= MAJOR.text && item.major === old?.major);
}
