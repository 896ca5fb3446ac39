// The value that an update replaces. What the update does not change keeps its stored form.

import { orUndefined } from "./calls";
import { type DateTexts, EXACT, type Encoded, decode, encodeValue, hasExactForm, hasPythonForm, holdsSharedTag, ownBytes, plainFormOf } from "./cbor";
import { MAJOR, isInteger, isSameBytes, joinBytes } from "./cbor-items";
import { isSame } from "./comparison";
import { type Replacement, merge } from "./merge";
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

  constructor(values: Values<T>, cbor: Uint8Array | undefined) {
    this.#values = values;
    this.#cbor = cbor && ownBytes(cbor);
    this.value = cbor && values.read(cbor, this.#dates);
    // Encoded now, because the function may change the value in place.
    this.#before = cbor && this.#formsOf(this.value);
  }

  /** What to store for a result of the function. Throws if no form gives that back. */
  replace(result: unknown): Written<T> {
    const write = () => this.#values.writeUpdated(result, this.#cbor, this.#dates);
    // A merge can succeed without it, as if `parse` has made a `Date` of a text in JSON.
    const whole = orUndefined(write);
    const { plain, exact } = this.#formsOf(result);
    if (plain === undefined) return whole ?? write();
    for (const cbor of this.#merges(plain.cbor, exact, whole)) {
      if (whole !== undefined && isSameBytes(cbor, whole.cbor)) break;
      const value = orUndefined(() => this.#values.read(cbor));
      if (value === undefined) continue;
      const [expected, isExact] = [whole === undefined ? result : whole.value, hasExactForm(cbor)];
      if (isSame(expected, value)) return { ...(whole ?? { ...plain, change: undefined }), cbor, isExact, value };
      // Integers stay plain for `increment` and for older readers. A missing entry is a counter at 0.
      if (!isExact && isSame(expected, value, this.#cbor ? decode(this.#cbor) : 0)) return { ...plain, cbor, isExact, value };
    }
    return whole ?? write();
  }

  /** The merged value in each form that the entry may have, beginning with its present form. */
  *#merges(plain: Uint8Array, exact: Uint8Array | undefined, whole: Written<T> | undefined): Generator<Uint8Array> {
    const [stored, before, { isAlwaysPlain }] = [this.#cbor, this.#before, this.#values];
    if (stored === undefined || before?.plain === undefined) {
      if (isInteger(plain)) yield plain;
      return;
    }
    if (hasPythonForm(stored) && !isAlwaysPlain) {
      const { cbor, replacements } = merge(stored.subarray(PYTHON_EXACT.length), before.plain.cbor, plain);
      if (replacements.every(fitsPythonForm) && !isSameBytes(cbor, plain)) yield joinBytes([PYTHON_EXACT, cbor]);
    }
    const wasExact = hasExactForm(stored) && !isAlwaysPlain;
    const item = wasExact ? stored.subarray(EXACT.length) : plainFormOf(stored);
    if (!wasExact) {
      const { cbor } = merge(item, before.plain.cbor, plain);
      // Older readers would take the first date or set of a value for a `Tagged`.
      if (whole?.isExact === false || holdsSharedTag(stored) || !holdsSharedTag(cbor)) yield cbor;
    }
    if ((wasExact || whole?.isExact) && before.exact && exact) {
      const { cbor } = merge(item, before.exact, exact);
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
