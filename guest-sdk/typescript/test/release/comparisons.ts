// Gives this SDK and that of the last release the same work, and expects the same bytes, results and refusals. It also runs in a component.

import * as cbor from "../../src/cbor";
import { PYTHON_EXACT } from "../../src/python-form";
import { type Target, update } from "../../src/update";
import { Values } from "../../src/values";
import * as releasedCbor from "../build/release/src/cbor";
import { update as releasedUpdate } from "../build/release/src/update";
import { Values as ReleasedValues } from "../build/release/src/values";
import { Samples } from "./samples";

const PRESENT = { ...cbor, update, Values };
const RELEASED = { ...releasedCbor, update: releasedUpdate, Values: ReleasedValues };

// The bundler numbers classes that have the same name, but refusals and contents contain the name of this one.
for (const { Simple } of [PRESENT, RELEASED]) Object.defineProperty(Simple, "name", { value: "Simple" });

type Sdk = typeof PRESENT;
type Steps = (() => unknown)[];

/** None of them migrates a value, because the release does not store what such a `parse` changes. */
const OPTIONS = [{}, {}, { plain: true }, { parse: (value: unknown) => value }];

export const COMPARISONS: Record<string, (sdk: Sdk, samples: Samples) => Steps> = {
  encoding(sdk, samples) {
    const value = samples.value();
    return [() => sdk.encodeValue(value, "plain"), () => sdk.encodeValue(value, "exact"), () => sdk.encodeContent(value), () => sdk.encodeItem(value)];
  },
  "choice of the form"(sdk, samples) {
    const [value, values] = [samples.value(), valuesOf(sdk, samples)];
    return [() => values.writeGiven(value), () => values.writeComputed(value)];
  },
  decoding: (sdk, samples) => readings(sdk, entryOf(sdk, samples)),
  "decoding of damaged bytes": (sdk, samples) => readings(sdk, samples.damaged(entryOf(sdk, samples))),
  update: (sdk, samples) => [() => updated(sdk, samples, samples.below(20) === 0 ? undefined : entryOf(sdk, samples))],
  "update of damaged bytes": (sdk, samples) => [() => updated(sdk, samples, samples.damaged(entryOf(sdk, samples)))],
  "update beside an ignored field"(sdk, samples) {
    const stored = sdk.encodeItem({ ignored: samples.value(0, 1), known: samples.value(0), whole: new sdk.Float(1) });
    const values = new sdk.Values("compared", { parse: ({ known, whole }) => ({ known, whole }) }, () => true);
    return [() => updated(sdk, samples, stored, values)];
  },
};

/** Throws at the first difference. Returns the share of the steps that both refuse. */
export function compareSeeds(name: string, first: number, count: number): number {
  const refusals = [];
  for (let seed = first; seed < first + count; seed++) {
    refusals.push(...compare(`${name} with the seed ${seed}`, (sdk) => COMPARISONS[name](sdk, new Samples(seed, sdk))));
  }
  return refusals.filter(Boolean).length / refusals.length;
}

/** Returns whether each step was refused. */
export function compare(what: string, stepsOf: (sdk: Sdk) => Steps): boolean[] {
  const [present, released] = [PRESENT, RELEASED].map((sdk) => stepsOf(sdk).map((step) => outcomeOf(sdk, step)));
  return present.map((outcome, step) => {
    if (outcome === released[step]) return outcome.startsWith("refused");
    let at = 0;
    while (outcome[at] === released[step][at]) at++;
    const [now, then] = [outcome, released[step]].map((text) => text.slice(Math.max(at - 100, 0), at + 200));
    throw new Error(`step ${step} of ${what} gives\n${now}\nbut the release gives\n${then}`);
  });
}

function valuesOf(sdk: Sdk, samples: Samples): Values<unknown> {
  const takesAny = samples.below(5) > 0;
  return new sdk.Values("compared", samples.pick(OPTIONS), () => takesAny);
}

function entryOf(sdk: Sdk, samples: Samples): Uint8Array {
  if (samples.below(2) === 0) return Uint8Array.from([...samples.pick([[], [], sdk.EXACT, PYTHON_EXACT]), ...samples.foreign()]);
  try {
    return sdk.encodeValue(samples.value(), samples.pick(["plain", "plain", "exact"])).cbor;
  } catch {
    return entryOf(sdk, samples);
  }
}

function readings(sdk: Sdk, entry: Uint8Array): Steps {
  // A reader must stay within its part of a larger buffer.
  const bytes = new Uint8Array(entry.length + 20).fill(0x61).subarray(3, 3 + entry.length);
  bytes.set(entry);
  const dates = new Map();
  return [() => [sdk.decode(bytes, dates), dates], () => sdk.decodeItem(bytes), () => sdk.holdsSharedTag(bytes)];
}

function updated(sdk: Sdk, samples: Samples, stored: Uint8Array | undefined, values = valuesOf(sdk, samples)): unknown {
  return updateOf(sdk, stored, (old) => samples.changed(old), values);
}

/** What an update sends to the host, and what it returns. */
export function updateOf(sdk: Sdk, stored: Uint8Array | undefined, change: (old: unknown) => unknown, values = new sdk.Values("compared", {}, () => true)) {
  const changes: unknown[] = [];
  const revision = { commit: (change: unknown) => (changes.push(change), { tag: "done" }), [Symbol.dispose]: () => undefined };
  const target = { revise: () => [stored, revision], apply: () => undefined, options: {} } as Target;
  return [changes, sdk.update(target, values, change)];
}

function outcomeOf(sdk: Sdk, step: () => unknown): string {
  let result;
  try {
    result = step();
  } catch (error) {
    // The release describes malformed CBOR in the words of a library.
    return `refused with ${error.name}: ${error.message.replace(/(?<=could not be decoded: )(?!Python |an object of Python).*/, "")}`;
  }
  return describe(sdk, result);
}

/** With all types, and the order of keys. */
function describe(sdk: Sdk, value: unknown): string {
  if (typeof value !== "object" || value === null) return `${typeof value} ${Object.is(value, -0) ? "-0" : String(value)}`;
  // The bundler numbers classes that have the same name.
  const type = Object.getPrototypeOf(value)?.constructor?.name.replace(/\$\d+$/, "");
  // The release returns some of its encodings as a `Buffer`, which the host takes for the same bytes.
  if (ArrayBuffer.isView(value)) return `${value[Symbol.toStringTag]}(${sdk.ownBytes(value).join()})`;
  // The release lacks this note of the encoder. The updates show its effect.
  const parts: unknown[] = Object.entries(value).filter(([key]) => key !== "isPlainData").flat();
  if (value instanceof ArrayBuffer) parts.push(new Uint8Array(value));
  if (value instanceof Date || value instanceof Number) parts.push(value.valueOf());
  if (value instanceof Map || value instanceof Set) parts.push(...value);
  if (value instanceof sdk.Tagged && (value instanceof Date || value instanceof Set)) parts.push(value.tag, value.value);
  return `${type}(${parts.map((part) => describe(sdk, part)).join(", ")})`;
}
