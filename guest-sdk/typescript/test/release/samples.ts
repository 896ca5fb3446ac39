// Values, bytes and changes that depend only on a seed. Each SDK gets its own copy, made of its own classes.

import type * as cbor from "../../src/cbor";

type Classes = Pick<typeof cbor, "Float" | "Simple" | "Tagged">;

const KEYS = ["id", "name", "a", "b", "", "7", "10", "$x", "é", "__proto__", "constructor", "k".repeat(24)];
const LETTERS = ["a", "\0", "\x7f", "\x80", "ß", "\u0100", "€", "\ufeff", "\ufffd", "🐑"];
const LENGTHS = [0, 1, 2, 5, 11, 21, 22, 23, 24, 31, 32, 254, 255, 256, 511, 512, 513, 4096];
const POWERS = [0, 4, 5, 8, 16, 31, 32, 53, 63, 64, 70];
const TAGS = [0, 2, 3, 4, 27, 37, 64, 85, 258, 259, 1004, 2 ** 32, 2 ** 60];
const DATES = ["2026-01-02T03:04:00Z", "2026-01-02T03:04:00.123456+01:00", "2026-02-30T00:00:00Z"];
const PYTHON_CLASSES = ["builtins.tuple", "builtins.set", "builtins.dict", "decimal.Decimal", "datetime.date", "builtins.range"];

class Point {
  x = 1;
}

class Account {
  id = 1;
  #balance = 2;
  get balance() {
    return this.#balance;
  }
}

export class Samples {
  #state: number;
  readonly #classes: Classes;

  constructor(seed: number, classes: Classes) {
    this.#state = Math.imul(seed + 1, 0x9e3779b1);
    this.#classes = classes;
  }

  below(limit: number): number {
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return (this.#state >>> 0) % limit;
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)];
  }

  /** Of 100 parts, about `special` are no data of JSON. */
  value(special = this.pick([0, 5, 30]), depth = 3): unknown {
    const part = () => this.value(special, depth - 1);
    if (depth >= 0 && this.below(100) < special) return this.#special(part);
    if (depth <= 0 || this.below(depth + 2) === 0) return this.#leaf();
    const length = this.pick(depth === 1 ? [0, 1, 2, 2, 3, 3, 5, 23, 24, 25] : [1, 2, 3]);
    if (this.below(2) === 0) return Array.from({ length }, part);
    return Object.fromEntries(Array.from({ length }, (_, at) => [length > 5 ? `f${at}` : this.pick(KEYS), part()]));
  }

  /** CBOR as other writers may spell it: with long heads, indefinite lengths, wide floats and repeated keys. */
  foreign(depth = 3): number[] {
    const count = this.below(5);
    const many = (major: number, part: () => number[]) => {
      const parts = Array.from({ length: count }, part).flat();
      return this.below(6) === 0 ? [(major << 5) | 31, ...parts, 0xff] : [...this.#head(major, count), ...parts];
    };
    const text = (given: string, bytes = new TextEncoder().encode(given)) => [...this.#head(3, bytes.length), ...bytes];
    const part = () => this.foreign(depth - 1);
    const leaves = [
      () => this.#head(this.below(2), this.below(30)),
      () => [this.pick([0x1b, 0x3b, 0xfb]), ...this.#bytes(8)],
      () => this.pick([[0xf9, ...this.#bytes(2)], [0xfa, ...this.#bytes(4)], [0xf9, 0x3c, 0], [0xf4 + this.below(4)]]),
      () => [...this.#head(2 + this.below(2), 4 * count), ...this.#bytes(4 * count)],
      () => text(this.#text()),
      () => [0xc0, ...text(this.pick(DATES))],
    ];
    const list = () => many(4, part);
    const map = () => many(5, () => [...(this.below(8) === 0 ? this.foreign(0) : text(this.pick(KEYS))), ...part()]);
    const tagged = () => [...this.#head(6, this.pick(TAGS)), ...part()];
    const object = () => [0xd8, 27, 0x83, ...text(this.pick(PYTHON_CLASSES)), ...part(), ...part()];
    return this.pick(depth <= 0 || this.below(depth + 2) === 0 ? leaves : [list, list, map, map, map, tagged, object])();
  }

  damaged(cbor: Uint8Array): Uint8Array {
    const bytes = Array.from(cbor);
    for (let left = 1 + this.below(2); left > 0; left--) {
      // Long texts would otherwise take most of the damage.
      const at = this.below(Math.min(bytes.length + 1, this.pick([30, 100, Infinity])));
      bytes.splice(at, this.pick([0, 1, 1, 1, Infinity]), ...this.#bytes(this.pick([0, 1, 1])));
    }
    return Uint8Array.from(bytes);
  }

  /** What the function of an update might do, in place or to a copy. */
  changed(value: unknown): unknown {
    const fresh = () => this.value(10, this.below(2));
    const way = this.below(10);
    if (way === 0) return value;
    if (value instanceof Set) return value.add(fresh());
    if (value instanceof Map) return value.set(this.pick(KEYS), fresh());
    const isList = Array.isArray(value);
    if (!isList && Object.getPrototypeOf(value ?? 0) !== Object.prototype) return fresh();
    const entries = Object.entries(value as object);
    if (way === 1 || entries.length === 0) entries.splice(this.below(entries.length + 1), 0, ["added", fresh()]);
    else if (way === 2) entries.splice(this.below(entries.length), 1);
    else if (way === 3) entries.reverse();
    else {
      const entry = this.pick(entries);
      entry[1] = this.changed(entry[1]);
      if (way > 6) return Object.defineProperty(value, entry[0], { value: entry[1] });
    }
    return isList ? entries.map(([, part]) => part) : Object.fromEntries(entries);
  }

  #leaf(): unknown {
    return this.pick([
      () => this.pick([null, true, false, 0, -0, NaN, Infinity, -Infinity]),
      () => this.below(60) - 30,
      () => Number(this.#integer()),
      () => this.pick([1, -1, 3, 2047, 2049, 0.1]) * 2 ** (this.below(60) - this.pick([35, 160])),
      () => this.pick(KEYS),
      () => this.#text(),
    ])();
  }

  #special(part: () => unknown): unknown {
    const { Float, Simple, Tagged } = this.#classes;
    const nested = (depth: number): unknown => (depth === 0 ? part() : [nested(depth - 1)]);
    const cycle = { list: [] as unknown[] };
    cycle.list.push(cycle);
    const shrinking: unknown[] = [Object.defineProperty({}, "a", { enumerable: true, get: () => (shrinking.length = 2) }), ...this.#bytes(30)];
    const lossy = [new Point(), new Account(), new Array(2), Object.assign([1], { extra: 1 }), { [Symbol("s")]: 1 }, { "\udc00": 1 }, shrinking];
    return this.pick([
      () => undefined,
      () => this.#integer(),
      () => new Float(this.pick([0, 1, -7, 65504, 65536, 2 ** 40 + 1])),
      () => new Date(this.below(2 ** 31) * 999),
      () => new Set(Array.from({ length: this.pick([0, 2, 2, 30]) }, (_, at) => (at < 2 ? part() : at))),
      () => new Map(Array.from({ length: this.below(4) }, () => [this.pick([this.pick(KEYS), this.pick(KEYS), 1, 1n, part()]), part()])),
      () => new Tagged(this.pick(TAGS), part()),
      () => new Tagged(0, this.pick(DATES)),
      () => Uint8Array.from(this.#bytes(this.pick([0, 3, 16, 300]))),
      () => this.pick([Float32Array.of(1, 2), Int16Array.of(-1), new ArrayBuffer(3), new DataView(new ArrayBuffer(4), 1)]),
      () => Object.assign(Object.create(null), { a: part() }),
      () => this.pick([...lossy, `${this.#text()}\ud800`]),
      () => this.pick([cycle, Symbol("s"), part, /a/, new Date(NaN), new Simple(this.pick([0, 19, 32])), nested(124 + this.below(5))]),
    ])();
  }

  #integer(): bigint {
    return this.pick([1n, -1n]) * (2n ** BigInt(this.pick(POWERS)) + BigInt(this.below(5) - 2));
  }

  #text(): string {
    const text = `${this.below(1000)} sheep`.padEnd(4096, "abcdefg").slice(0, this.pick(LENGTHS));
    return this.pick([text, text, this.pick(LETTERS) + text, text + this.pick(LETTERS)]);
  }

  #bytes(length: number): number[] {
    return Array.from({ length }, () => this.below(256));
  }

  #head(major: number, argument: number): number[] {
    const sizes = [0, 1, 2, 4, 8].filter((size) => argument < (size === 0 ? 24 : 256 ** size));
    const size = this.below(4) === 0 ? this.pick(sizes) : sizes[0];
    const digits = Array.from({ length: size }, (_, at) => Math.floor(argument / 256 ** (size - 1 - at)) % 256);
    return [(major << 5) | (size === 0 ? argument : 24 + Math.log2(size)), ...digits];
  }
}
