// The value that an update replaces. Its reader gets what a `set` of the result would give it.
//
// Beyond that, the fields that `parse` ignores stay, and so does the stored form of unchanged data. Where stored data cannot stay, the update
// fails.

import { orUndefined } from "./calls";
import { type DateTexts, EXACT, type Encoded, cborOfJson, decode, decodeJson, encodeValue } from "./cbor";
import { hasExactForm, hasPythonForm, holdsSharedTag, ownBytes, plainFormOf } from "./cbor";
import { type Item, MAJOR, isInteger, isSameBytes, joinBytes, splitItem } from "./cbor-items";
import { isSameData, isSameReading, keepsTypes } from "./comparison";
import { bytesOfJson, isJson, jsonOf, textOfJson } from "./json";
import { mergeJson } from "./json-merge";
import { type Merged, type Replacement, merge } from "./merge";
import type { Copy } from "./migration/data";
import { type Edits, editsOf } from "./migration/edits";
import { keeping } from "./migration/kept";
import { type Path, differences, idOfPath } from "./paths";
import { PYTHON_EXACT } from "./python-form";
import { type Unseen, unseen } from "./unseen";
import { type Losses, refuseLosses, textOfPaths } from "./update-losses";
import { type Sent, type Values, type Written, jsonOfEntry } from "./values";

/** A value in both forms. It can lack either. */
interface Forms {
  plain: Encoded | undefined;
  /** Without the mark of that form. */
  exact: Uint8Array | undefined;
}

/** A merge in one form. */
interface Candidate {
  /** The mark of that form. */
  start: Uint8Array;
  stored: Uint8Array;
  before: Uint8Array;
  after: Uint8Array;
  edits: Edits | undefined;
  /** Whether the entry may have this form with that content. */
  fits: (merged: Merged) => boolean;
}

const NO_MARK = new Uint8Array();

export class StoredValue<T> {
  /** `undefined` for a missing entry. */
  readonly value: T | undefined;
  readonly #values: Values<T>;
  /** The entry and the value that was read from it, if both are JSON. Most updates then need no CBOR. */
  readonly #json: { stored: string; before: string } | undefined;
  readonly #dates: DateTexts = new Map();
  #cbor: Uint8Array | undefined;
  #before: Forms | undefined;
  #knownEdits: { edits: Edits | undefined } | undefined;

  /** With `keepsNothing`, the result is stored as for a missing entry. */
  constructor(values: Values<T>, bytes: Uint8Array | undefined, keepsNothing: boolean) {
    this.#values = values;
    const stored = bytes && isJson(bytes) ? textOfJson(bytes) : undefined;
    this.value = stored === undefined ? bytes && values.read(bytes, keepsNothing ? undefined : this.#dates) : values.parse(decodeJson(stored));
    if (bytes === undefined || keepsNothing) return;
    // Encoded now, because the function may change the value in place.
    const before = stored !== undefined && values.hasParse ? jsonOf(this.value) : stored;
    if (stored !== undefined && before !== undefined) {
      this.#json = { stored, before };
    } else {
      this.#cbor = stored === undefined ? ownBytes(bytes) : cborOfJson(stored);
      this.#before = this.#formsOf(this.value);
    }
  }

  /** What to store for a result of the function. Throws if no form gives that back, or if stored data would be lost. */
  replace(result: unknown): Sent<T> {
    const json = this.#cbor === undefined ? jsonOfEntry(result) : undefined;
    const sent = json === undefined ? undefined : this.#replaceJson(json);
    if (sent !== undefined) return sent;
    if (this.#json !== undefined) {
      this.#before = this.#formsOf(JSON.parse(this.#json.before));
      this.#cbor = this.#json.before === this.#json.stored ? this.#before.plain?.cbor : cborOfJson(this.#json.stored);
    }
    // Encoded first, because `parse` may get the result and change it in place.
    const forms = this.#formsOf(result);
    const [written, losses] = this.#write(result, forms);
    if (written.change !== undefined) this.#values.refuse(written.change);
    this.#checkPythonForm(written, forms);
    const drifting = this.#values.hasParse && !written.isAsGiven ? this.#drift(written, forms) : [];
    refuseLosses(this.#values.cache, { ...losses, drifting });
    return written;
  }

  /** For a result that `parse` gives back as it is, from an entry in which it has at most ignored fields. Otherwise `undefined`. */
  #replaceJson(after: string): Sent<T> | undefined {
    const values = this.#values;
    const sent = (json: string, read: () => T): Sent<T> => {
      let copy: T | undefined;
      return {
        cbor: bytesOfJson(json),
        isExact: false,
        isAsGiven: true,
        // Few updates need the copy that readers get.
        get value() {
          return (copy ??= read());
        },
      };
    };
    if (!values.hasParse) return sent(after, () => JSON.parse(after) as T);
    const readsAsResult = (json: string) => {
      const value = values.readJson(json);
      return jsonOf(value) === after ? sent(json, () => value as T) : undefined;
    };
    if (this.#json === undefined || this.#json.before === this.#json.stored) return readsAsResult(after);
    const { stored, before } = this.#json;
    if (this.#editsOf(copyOfJson(stored), copyOfJson(before), copyOfJson(after)) !== undefined) return undefined;
    const merged = mergeJson(JSON.parse(stored), JSON.parse(before), JSON.parse(after));
    return merged === undefined ? undefined : readsAsResult(JSON.stringify(merged));
  }

  #write(result: unknown, forms: Forms): [Written<T>, Losses?] {
    const { plain, exact } = forms;
    const write = (encoded?: Encoded) => this.#values.writeUpdated(result, this.#cbor, this.#dates, encoded);
    // A merge can succeed without it, as if `parse` has made a `Date` of a text in JSON.
    const whole = orUndefined(() => write(plain));
    if (plain === undefined) return [whole ?? write()];
    if (whole !== undefined && this.#hasNothingToKeep(whole, plain)) return [whole];
    const accept = (cbor: Uint8Array) => this.#accepted(cbor, result, plain, whole);
    if (this.#before?.plain === undefined) return [(isInteger(plain.cbor) ? accept(plain.cbor) : undefined) ?? whole ?? write()];
    let last: [Candidate, Merged] | undefined;
    for (const candidate of this.#candidates(plain.cbor, exact, whole)) {
      const merged = merge(candidate.stored, candidate.before, candidate.after, candidate.edits);
      const written = candidate.fits(merged) ? accept(joinBytes([candidate.start, merged.cbor])) : undefined;
      if (written !== undefined) return this.#withStoredData(written, forms, candidate, merged);
      last = [candidate, merged];
    }
    const written = whole ?? write();
    if (last === undefined || !this.#values.hasParse) return [written];
    const [{ stored, before, after, edits }, merged] = last;
    if (isSameBytes(merged.cbor, after)) return this.#withStoredData(written, forms, ...last);
    return [written, { lost: this.#unaccepted(unseen(splitItem(stored), splitItem(before), edits)) }];
  }

  /** With `keepStored: false`, the data that `parse` has replaced may go. */
  #unaccepted(lost: Unseen[]): Unseen[] {
    return lost.filter(({ isReplaced }) => !isReplaced || this.#values.keepStored);
  }

  /** Throws if a value leaves Python's exact form, unless the result has removed all that needs this form. */
  #checkPythonForm({ cbor }: Written<T>, { plain }: Forms): void {
    const [entry, before] = [this.#cbor, this.#before?.plain];
    if (entry === undefined || !hasPythonForm(entry) || hasPythonForm(cbor) || this.#values.isAlwaysPlain) return;
    const merged = before && plain && merge(entry.subarray(PYTHON_EXACT.length), before.cbor, plain.cbor);
    const unfit = merged?.replacements.filter((replacement) => !fitsPythonForm(replacement)).map(({ path }) => path) ?? [];
    if (merged && unfit.length === 0 && isSameBytes(merged.cbor, plain.cbor)) return;
    this.#values.refuse(
      `the change at ${textOfPaths(unfit.length > 0 ? unfit : [undefined])} would remove the types of Python from the value, so a Decimal ` +
        "would become a text, and a tuple a list: let Python's calls name their `type`",
    );
  }

  /** `undefined` if readers would get something else from these bytes than from a `set` of the result. */
  #accepted(cbor: Uint8Array, result: unknown, plain: Encoded, whole: Written<T> | undefined): Written<T> | undefined {
    if (whole !== undefined && isSameBytes(cbor, whole.cbor)) return whole;
    const value = orUndefined(() => this.#values.read(cbor));
    if (value === undefined) return undefined;
    // The comparison below sees no hidden property and no hole.
    if (whole === undefined && !this.#values.isAlwaysPlain && !keepsTypes(result, value)) return undefined;
    const [expected, isExact] = [whole === undefined ? result : whole.value, hasExactForm(cbor)];
    const again = () => (whole && orUndefined(() => this.#values.read(whole.cbor))) ?? expected;
    if (isSameReading(expected, value, again)) {
      // Only with a `parse` can the two readings still differ.
      const isAsGiven = whole?.isAsGiven && !this.#values.hasParse;
      return { ...(whole ?? { ...plain, change: undefined }), cbor, isExact, value, isAsGiven };
    }
    // A counter stays plain for `increment`, so a bigint in its place is a change. A missing entry is a counter at 0.
    const isCounter = isInteger(cbor) && (this.#cbor === undefined || isInteger(this.#cbor));
    return isCounter && typeof expected === "bigint" && isSameData(expected, value) ? { ...plain, cbor, isExact, value } : undefined;
  }

  /** Puts back the stored data that only `parse` has replaced, unless the cache has `keepStored: false`. */
  #withStoredData(written: Written<T>, result: Forms, candidate: Candidate, { replaced, lost: unplaced }: Merged): [Written<T>, Losses] {
    const { keepStored, hasParse } = this.#values;
    if (!hasParse) return [written, {}];
    const lost = this.#unaccepted(unplaced);
    if (!keepStored || replaced.length === 0) return [written, { lost }];
    const { start, stored, before, after, edits, fits } = candidate;
    const usual = this.#formsOf(written.value);
    const wanted = [itemOf(usual), itemOf(result)];
    let kept = written;
    const misread = (merged: Merged) => {
      const cbor = joinBytes([start, merged.cbor]);
      const value = fits(merged) ? orUndefined(() => this.#values.read(cbor)) : undefined;
      if (value === undefined) return [undefined];
      kept = { ...written, cbor, value, isExact: hasExactForm(cbor), isAsGiven: false };
      return this.#repeatable(differences(itemOf(this.#formsOf(value)), wanted), written.cbor, usual);
    };
    const merged = keeping(replaced, (keeps) => merge(stored, before, after, edits, keeps), misread);
    const unkept = (merged?.replaced ?? replaced).map((path) => ({ path, isReplaced: true }));
    return merged ? [kept, { lost: [...merged.lost, ...unkept] }] : [written, { lost: [...lost, ...unkept] }];
  }

  /** The places at which `parse` changes its own result, for the old value or for the new one. */
  #drift({ cbor, value }: Written<T>, result: Forms): Path[] {
    const reading = this.#formsOf(value);
    // Most results come back as they are.
    if (reading.plain && result.plain && isSameBytes(reading.plain.cbor, result.plain.cbor)) return [];
    const driftOf = (source: Uint8Array | undefined, first: Forms | undefined) => {
      if (source === undefined || first?.plain === undefined) return [];
      const second = this.#reading(first.exact && hasExactForm(source) ? joinBytes([EXACT, first.exact]) : first.plain.cbor);
      return second === undefined ? [] : this.#repeatable(differences(second, [itemOf(first)]), source, first);
    };
    return [...driftOf(this.#cbor, this.#before), ...driftOf(cbor, reading)];
  }

  /** Leaves out the places that `parse` fills anew in each run, as with the time. `first` is an earlier reading of `source`. */
  #repeatable(paths: Path[], source: Uint8Array, first: Forms): Path[] {
    if (paths.length === 0) return paths;
    const fresh = new Set(differences(this.#reading(source), [itemOf(first)]).map(idOfPath));
    return paths.filter((path) => !fresh.has(idOfPath(path)));
  }

  /** What a reader gets from these bytes, encoded for a comparison. */
  #reading(cbor: Uint8Array): Item | undefined {
    return orUndefined(() => itemOf(this.#formsOf(this.#values.read(cbor))));
  }

  /** Whether a merge would only give `whole` again, because the value that was read has all the stored bytes. */
  #hasNothingToKeep(whole: Written<T>, plain: Encoded): boolean {
    const [stored, before] = [this.#cbor, this.#before];
    if (stored === undefined || before?.plain === undefined) return false;
    if (!hasExactForm(stored)) return whole.cbor === plain.cbor && isSameBytes(stored, before.plain.cbor);
    return !this.#values.isAlwaysPlain && before.exact !== undefined && isSameBytes(stored.subarray(EXACT.length), before.exact);
  }

  *#candidates(plain: Uint8Array, exact: Uint8Array | undefined, whole: Written<T> | undefined): Generator<Candidate> {
    const edits = this.#edits(plain, exact);
    yield* this.#merges(plain, exact, whole, edits);
    // No `set` could store what `parse` has made. The change of the function alone may still fit.
    if (whole === undefined && edits !== undefined) yield* this.#merges(plain, exact, whole, undefined);
  }

  #edits(plain: Uint8Array, exact: Uint8Array | undefined): Edits | undefined {
    const [stored, before, json] = [this.#cbor, this.#before, this.#json];
    if (!this.#values.hasParse || stored === undefined || before?.plain === undefined) return undefined;
    const copyOf = (plain: Uint8Array, exact?: Uint8Array) => () => decode(exact ? joinBytes([EXACT, exact]) : plain);
    if (json !== undefined) return this.#editsOf(copyOfJson(json.stored), copyOfJson(json.before), copyOf(plain, exact));
    return this.#editsOf(() => decode(stored), copyOf(before.plain.cbor, before.exact), copyOf(plain, exact));
  }

  /** The search runs `parse` many times, so an update makes only one. */
  #editsOf(stored: Copy, before: Copy, after: Copy): Edits | undefined {
    const parse = (value: unknown) => orUndefined(() => this.#values.parse(value));
    const isBefore = (value: unknown) => this.#json !== undefined && jsonOf(value) === this.#json.before;
    this.#knownEdits ??= { edits: editsOf(parse, stored, before, after, this.#values.keepStored, isBefore) };
    return this.#knownEdits.edits;
  }

  /** A merge in each form that the entry may have, beginning with its present form. */
  *#merges(after: Uint8Array, exact: Uint8Array | undefined, whole: Written<T> | undefined, edits: Edits | undefined): Generator<Candidate> {
    const [entry, forms, { isAlwaysPlain }] = [this.#cbor, this.#before, this.#values];
    if (entry === undefined || forms?.plain === undefined) return;
    const before = forms.plain.cbor;
    if (hasPythonForm(entry) && !isAlwaysPlain) {
      const fits = ({ cbor, replacements }: Merged) => replacements.every(fitsPythonForm) && !isSameBytes(cbor, after);
      yield { start: PYTHON_EXACT, stored: entry.subarray(PYTHON_EXACT.length), before, after, edits, fits };
    }
    const wasExact = hasExactForm(entry) && !isAlwaysPlain;
    const stored = wasExact ? entry.subarray(EXACT.length) : plainFormOf(entry);
    if (!wasExact) {
      // The readers of a plain entry without dates and sets may not expect their tags.
      const fits = ({ cbor }: Merged) => whole?.isExact === false || holdsSharedTag(entry) || !holdsSharedTag(cbor);
      yield { start: NO_MARK, stored, before, after, edits, fits };
    }
    if ((wasExact || whole?.isExact) && forms.exact && exact) {
      // With nothing to keep, the value may no longer need this form.
      yield { start: EXACT, stored, before: forms.exact, after: exact, edits, fits: ({ cbor }) => !isSameBytes(cbor, exact) };
    }
  }

  #formsOf(value: unknown): Forms {
    const encode = (form: "plain" | "exact") => orUndefined(() => encodeValue(value, form, this.#dates));
    const plain = encode("plain");
    return { plain, exact: plain?.change === undefined ? plain?.cbor : encode("exact")?.cbor.subarray(EXACT.length) };
  }
}

function copyOfJson(json: string): Copy {
  return (): unknown => JSON.parse(json);
}

function itemOf({ plain, exact }: Forms): Item | undefined {
  const cbor = exact ?? plain?.cbor;
  return cbor && splitItem(cbor);
}

/** In its exact form, Python does not convert a text to a `Decimal` or a map to a `Counter`, as it does in the plain one. */
function fitsPythonForm({ item, old }: Replacement): boolean {
  return isInteger(item.bytes) || item.major === MAJOR.simple || (item.major <= MAJOR.text && item.major === old?.major);
}
