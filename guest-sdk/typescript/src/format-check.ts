// Keeps a serializer from storing what its format would change, as `JSON.stringify` does with a tag or with bytes.

import { Simple, Tagged } from "./cbor";
import { textOf } from "./text";

/** In place of a larger value, a sample of each of its types is read back, because a stage has little memory. */
const MAX_SIZE = 256 * 1024;

const REMEDY = "convert it to plain data, add the type to the format, or choose the serializer `cbor`";

const TAG_NAMES: Record<number, string> = {
  0: "a date",
  1: "a date",
  2: "a large integer",
  3: "a large integer",
  4: "a decimal",
  27: "an object of a class",
  37: "a UUID",
  258: "a set",
  1004: "a day",
};

/** The items that many formats lack: for each type, how often each of their texts occurs. */
class Census {
  readonly types = new Map<string, Map<unknown, number>>();
  readonly samples: unknown[] = [];

  constructor(item: unknown) {
    this.#visit(item);
  }

  #visit(item: unknown): void {
    if (typeof item === "bigint") this.#count("an integer of over 53 bits (a bigint)", item);
    if (typeof item === "number" && !Number.isFinite(item)) this.#count("NaN or an infinity", item);
    if (typeof item !== "object" || item === null) return;
    if (item instanceof Uint8Array) return this.#count("bytes (a `Uint8Array`)", item.length, item.subarray(0, 16));
    if (item instanceof Simple) return this.#count("the mark of an SDK's exact form, as of a Date or a tuple (a `Simple`)", item.value, item);
    if (item instanceof Tagged) {
      const content: unknown = item.value;
      const isSmall = typeof content === "string" || content instanceof Uint8Array ? content.length <= 64 : typeof content !== "object";
      const type = `${TAG_NAMES[item.tag] ?? "an item"} (a \`Tagged\` with the tag ${item.tag})`;
      this.#count(type, typeof content === "object" ? null : content, isSmall ? item : new Tagged(item.tag, [1, 2]));
      return this.#visit(content);
    }
    if (item instanceof Map) this.#count("a map whose keys need not be texts (a `Map`)", item.size, new Map([[1, 1]]));
    for (const part of item instanceof Map || Array.isArray(item) ? item : Object.values(item)) this.#visit(part);
  }

  #count(type: string, text: unknown, sample = text): void {
    if (!this.types.has(type)) this.samples.push(sample);
    const counts = this.types.get(type) ?? new Map<unknown, number>();
    this.types.set(type, counts.set(text, (counts.get(text) ?? 0) + 1));
  }
}

/** Writes an item of `size` bytes of CBOR. One with types that many formats lack is read back, and refused if it has lost any. */
export function writeChecked(item: unknown, size: number, write: (item: unknown) => Uint8Array, read: (bytes: Uint8Array) => unknown): Uint8Array {
  const given = new Census(item);
  if (given.types.size === 0) return write(item);
  const explained = <T>(work: () => T): T => {
    try {
      return work();
    } catch (cause) {
      throw new Error(`${textOf(cause)}. If the format lacks ${[...given.types.keys()].slice(0, 3).join(" or ")}: ${REMEDY}`, { cause });
    }
  };
  if (size <= MAX_SIZE) {
    const bytes = explained(() => write(item));
    const lost = lossOf(given, explained(() => read(bytes)));
    if (lost !== undefined) throw new Error(`the format of the serializer would change ${lost}: ${REMEDY}`);
    return bytes;
  }
  for (const sample of given.samples) {
    let found = sample;
    try {
      found = read(write(sample));
    } catch {
      // A format with a schema takes only whole values.
    }
    // Such a format may also ignore a sample, so only the value itself is proof.
    if (lossOf(new Census(sample), found) !== undefined) return writeChecked(item, 0, write, read);
  }
  return explained(() => write(item));
}

/** The first type of which `read` lacks an item. */
function lossOf(given: Census, read: unknown): string | undefined {
  const { types } = new Census(read);
  return [...given.types].find(([type, counts]) => [...counts].some(([text, count]) => (types.get(type)?.get(text) ?? 0) < count))?.[0];
}
