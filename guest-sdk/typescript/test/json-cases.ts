// JSON beside the codec: both give the same bytes, values and errors. On a real host, this also compares the host's conversions.

import rows from "../../../wit/values.json";
import { attempt, call, orUndefined, unwrap } from "../src/calls";
import { cborOfJson, decode, encodeValue, ownBytes } from "../src/cbor";
import type * as wit from "../src/host";
import { Cache, type CacheOptions } from "../src/index";
import { isJson, jsonOf, textOfJson } from "../src/json";
import { isRecord } from "../src/migration/data";
import { StoredValue } from "../src/stored-value";
import { Values } from "../src/values";
import { equal } from "./assert";
import type { Case } from "./cases";
import { bytesOf, hexOf } from "./stored-forms";

const KEY = "key";

const NUMBERS = [0, -1, 23, 24, 256, 2 ** 32, 2 ** 53 - 1, 1 - 2 ** 53, 0.5, 0.1, 1e-7, 65504.5, 1 + 2 ** -23, 2 ** -14, 5e-324, 1e15 + 0.5];
const ODD_NUMBERS = [-0, NaN, Infinity, 2 ** 53, -(2 ** 53), 1e21, 2 ** -24, 3 * 2 ** -24];
const TEXTS = ["", "a", "b", "é", "😀", "\ufeff", '"\\\n\0\x7f\u2028', "\\ud800", "__proto__", "toJSON", "0", "7", "007", "4294967295", "x".repeat(300)];
const ODD = [undefined, "\ud800", 7n, new Date(0), new Map(), Uint8Array.of(1), () => 1, new Array(1), Object.assign([1], { more: 1 }), { [Symbol()]: 1 }];

/** Seeded, so that a failure can be repeated. */
class Dice {
  #state = 1;

  below(count: number): number {
    this.#state = (this.#state * 48271) % 2147483647;
    return this.#state % count;
  }

  of<T>(choices: T[]): T {
    return choices[this.below(choices.length)];
  }

  /** One leaf in `rarity` does not fit JSON. */
  value(depth: number, rarity: number): unknown {
    if (depth === 0 || (depth < 3 && this.below(4) === 0)) {
      return this.of<unknown>(this.below(rarity) === 1 ? [...ODD, ...ODD_NUMBERS] : [null, true, this.of(NUMBERS), this.of(TEXTS), this.below(999) / 8]);
    }
    const parts = Array.from({ length: this.below(30) === 0 ? 24 : this.below(4) }, () => this.value(depth - 1, rarity));
    return this.below(2) === 0 ? parts : Object.fromEntries(parts.map((part) => [this.of(TEXTS), part]));
  }
}

/** The entry as a guest without JSON sees it, and as one with JSON does. */
class Entry implements Disposable {
  readonly #cbor: wit.Cache;
  readonly #json: wit.Cache;

  constructor(host: wit.Host, name: string) {
    const usual = { tag: "default" } as const;
    const open = () => call(() => host.Cache.open(name, { expire: usual, herd: usual, identity: usual, serializer: usual, compressor: usual }));
    [this.#cbor, this.#json] = [open(), open()];
    this.#json.useJson();
  }

  get cbor(): Uint8Array {
    const reading = unwrap(this.#cbor.get([KEY], { joined: false })[0]);
    if (reading.tag !== "hit") throw new Error("the entry is missing");
    return ownBytes(reading.val);
  }

  /** Returns whether the host has accepted the bytes. */
  store(cbor: Uint8Array): boolean {
    return attempt(() => this.#cbor.set([[KEY, cbor]], { tags: [] })).tag === "ok";
  }

  /** Whether an update gets JSON, which then has to restore the stored bytes. */
  isUpdatedAsJson(): boolean {
    const [stored, revision] = this.#json.revise(KEY, {});
    revision[Symbol.dispose]();
    if (stored === undefined || !isJson(stored)) return false;
    equal(hexOf(cborOfJson(textOfJson(stored))), hexOf(this.cbor));
    return true;
  }

  [Symbol.dispose](): void {
    for (const handle of [this.#cbor, this.#json]) handle[Symbol.dispose]();
  }
}

async function outcomeOf(work: () => unknown): Promise<unknown> {
  try {
    return await work();
  } catch (error) {
    return `throws ${String(error)}`;
  }
}

/** Its bytes show the order of keys and the sign of zero. */
const exactly = (value: unknown) => (value === undefined ? "undefined" : hexOf(encodeValue(value, "exact").cbor));

/** Compares an update with what the codec makes of the entry's CBOR. Returns whether the update has succeeded. */
async function compareUpdate(name: string, entry: Entry, options: CacheOptions, change: (value: unknown) => unknown): Promise<boolean> {
  const [stored, values] = [entry.cbor, new Values(name, options, () => true)];
  const expected = await outcomeOf(() => {
    const old = new StoredValue(values, stored, false);
    return hexOf(old.replace(change(old.value)).cbor);
  });
  const found = await outcomeOf(() => new Cache(name, options).update(KEY, change).then(() => hexOf(entry.cbor)));
  equal([hexOf(stored), found], [hexOf(stored), expected]);
  return !String(found).startsWith("throws");
}

/** A `parse` that ignores the fields with this name, and may put the others in another order. */
function ignoring(name: string, sorts: boolean): (value: unknown) => unknown {
  const parse = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(parse);
    if (!isRecord(value)) return value;
    const keys = Object.keys(value).filter((key) => key !== name);
    return Object.fromEntries((sorts ? keys.sort() : keys).map((key) => [key, parse(value[key])]));
  };
  return parse;
}

/** A function that changes one part of a value, the same in each run. */
function changeBy(dice: Dice): (value: unknown) => unknown {
  const [path, kind, key, fresh] = [Array.from({ length: dice.below(3) }, () => dice.below(99)), dice.below(6), dice.of(["a", "b", "7"]), dice.value(1, 30)];
  const change = (value: unknown, [step, ...rest]: number[]): unknown => {
    if (typeof value !== "object" || value === null) return fresh;
    let parts = Object.entries(value);
    if (step !== undefined) parts = parts.map(([name, part], at) => [name, at === step % parts.length ? change(part, rest) : part]);
    else parts = [parts, parts.slice(1), parts.toReversed(), [...parts, [key, fresh]], [[key, fresh], ...parts], [...parts.slice(1), [key, parts[0]?.[1] ?? 0]]][kind] as typeof parts;
    return Array.isArray(value) ? parts.map(([, part]) => part) : Object.fromEntries(parts);
  };
  return (value) => change(value, path);
}

function isShare(count: number, of: number): void {
  if (count < of / 5 || count > of - 10) throw new Error(`${count} of ${of} cases tell little about the others`);
}

export const jsonCases = (host: wit.Host): Record<string, Case> => ({
  async "JSON writes and reads generated values as the codec does"(name) {
    const [dice, entry, cache, values] = [new Dice(), new Entry(host, name), new Cache(name), new Values(name, {}, () => true)];
    let asJson = 0;
    for (let count = 0; count < 400; count++) {
      const value = dice.value(3, 12);
      await cache.delete(KEY);
      const computed = count % 2 === 0 ? orUndefined(() => values.writeComputed(value).cbor) : undefined;
      const write = computed ? cache.getOrCompute(KEY, () => value) : cache.set(KEY, value);
      const found = await outcomeOf(() => write.then(() => hexOf(entry.cbor)));
      equal(found, await outcomeOf(() => hexOf(computed ?? values.encodeGiven(value))));
      if (String(found).startsWith("throws")) continue;
      equal(exactly(await cache.get(KEY)), exactly(decode(entry.cbor)));
      asJson += Number(entry.isUpdatedAsJson());
    }
    entry[Symbol.dispose]();
    isShare(asJson, 400);
  },

  async "JSON reads and keeps the values of other languages, and damaged ones, as the codec does"(name) {
    const [dice, entry, cache] = [new Dice(), new Entry(host, name), new Cache(name)];
    const damaged = () => {
      const { cbor } = encodeValue(dice.value(3, 1), "plain");
      cbor[dice.below(cbor.length)] = dice.of([dice.below(256), 0x18, 0x61, 0x9f, 0xa1, 0xf9, 0xfb, 0xff]);
      return cbor;
    };
    const foreign = ["1801", "9f01ff", "f93c00", "f98000", "f90003", "fb3fe0000000000000", "a2616101616102", "a2613201613102", "7f6161ff", "3b001fffffffffffff"];
    const wrapped = [...foreign, ...rows.map(({ cbor }) => cbor)].flatMap((hex) => [hex, `81${hex}`, `a26161${hex}616201`].map(bytesOf));
    for (const cbor of [...wrapped, ...Array.from({ length: 300 }, damaged)]) {
      if (isJson(cbor) || !entry.store(cbor)) continue;
      equal([hexOf(cbor), await outcomeOf(async () => exactly(await cache.get(KEY)))], [hexOf(cbor), await outcomeOf(() => exactly(decode(cbor)))]);
      entry.isUpdatedAsJson();
      await compareUpdate(name, entry, {}, (value) => (isRecord(value) ? { ...value, b: 2 } : [value]));
    }
    entry[Symbol.dispose]();
  },

  async "JSON updates a value as the codec does, also with fields that `parse` ignores"(name) {
    const [dice, entry] = [new Dice(), new Entry(host, name)];
    const record = (depth: number): unknown => {
      const part = () => (depth === 0 ? dice.below(3) : dice.below(2) === 0 ? record(depth - 1) : Array.from({ length: dice.below(4) }, () => record(depth - 1)));
      return Object.fromEntries(Array.from({ length: 1 + dice.below(3) }, () => [dice.of(["a", "b", "b", "c", "1", "7"]), part()]));
    };
    // Nothing tells which of the two the function has removed.
    entry.store(encodeValue([{ a: 1, b: 1 }, { a: 1, b: 2 }], "plain").cbor);
    equal(await compareUpdate(name, entry, { parse: ignoring("b", false) }, (list) => (list as unknown[]).slice(1)), false);
    let stored = 0;
    for (let count = 0; count < 600; count++) {
      entry.store(encodeValue(count % 4 === 0 ? dice.value(3, 1) : record(2), "plain").cbor);
      const parse = [undefined, ignoring("b", false), ignoring("b", true), ignoring("1", false)][dice.below(4)];
      stored += Number(await compareUpdate(name, entry, { parse }, changeBy(dice)));
    }
    entry[Symbol.dispose]();
    isShare(stored, 600);
  },

  async "JSON is not used for a value whose escapes would exhaust the memory"(name) {
    const [cache, value] = [new Cache(name), Array<string>(60_000).fill("\x01".repeat(200))];
    equal(jsonOf(value) === undefined, true);
    await cache.set(KEY, value);
    equal((await cache.get(KEY)) instanceof Array, true);
  },

  async "JSON does not call the `toJSON` of a proxy"(name) {
    const cache = new Cache(name);
    await cache.set(KEY, new Proxy({ a: 1 }, { get: (target, key): unknown => Reflect.get(target, key) ?? (key === "toJSON" ? () => 0 : undefined) }));
    equal(await cache.get(KEY), { a: 1 });
  },

  async "JSON of another type is computed again, and replaced"(name) {
    const [entry, cache] = [new Entry(host, name), new Cache(name, { parse: (value) => (Array.isArray(value) ? value : new URL("")) })];
    entry.store(encodeValue({ other: "type" }, "plain").cbor);
    equal([await cache.getOrCompute(KEY, () => [1]), hexOf(entry.cbor)], [[1], "8101"]);
    entry[Symbol.dispose]();
  },
});
