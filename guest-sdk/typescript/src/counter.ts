// Counters. They have 64 bits, of which a number holds only 53.

import { call, fail, failure, invalid } from "./calls";
import { decodeItem, encodeItem } from "./cbor";
import { DecodeError } from "./errors";
import type { ValueForm } from "./host";
import { type Step, type Target, commit } from "./update";

/** Returns the sum in the type of `by`. */
export function increment(target: Target, by: number | bigint, form: () => ValueForm): number | bigint {
  // The bindings would wrap a larger one around.
  if (typeof by === "bigint" ? !isCount(by) : !Number.isSafeInteger(by)) {
    throw invalid(`\`by\` is ${String(by)}: give a safe integer, or a bigint of 64 bits with sign`);
  }
  const { sum = 0n } = commit(target, (stored): Step & { sum?: bigint } => {
    // Checked before the write, so that the error changes nothing. What is no counter is refused later.
    const count = typeof by === "number" && stored !== undefined ? countOf(stored, form) : undefined;
    if (count !== undefined) checkSafe(count + BigInt(by), false);
    if (by >= 0) return { change: { tag: "increment", val: BigInt(by) } };
    // A negative `s64` traps in the bindings of a build without `cacheEngine` (ComponentizeJS#343). A commit of the sum has the same effect.
    const { sum, cbor } = call(() => add(stored, BigInt(by), form()));
    return { sum, change: { tag: "set", val: cbor }, options: stored && { tags: target.options.tags } };
  });
  // The host may know forms of a counter that `countOf` does not.
  return typeof by === "bigint" ? sum : checkSafe(sum, true);
}

/** The sum, and the form in which it is stored. It fails as the host does. */
export function add(stored: Uint8Array | undefined, by: bigint, form: ValueForm): { sum: bigint; cbor: Uint8Array } {
  const count = stored === undefined ? 0n : countOf(stored, () => form);
  if (count === undefined) fail(failure("invalid", "the value is no integer of 64 bits with sign: delete it, or give the counter another key"));
  const sum = count + by;
  if (!isCount(sum)) fail(failure("invalid", `the sum ${sum} does not fit into 64 bits with sign: reset the counter`));
  return { sum, cbor: encodeItem(form === "bytes" ? new TextEncoder().encode(String(sum)) : sum) };
}

/** `undefined` if the value is no counter. */
function countOf(cbor: Uint8Array, form: () => ValueForm): bigint | undefined {
  let item: unknown;
  try {
    item = decodeItem(cbor);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
  }
  if (item instanceof Uint8Array && form() === "bytes") {
    const text = new TextDecoder().decode(item);
    if (/^(0|-?[1-9]\d*)$/.test(text)) item = BigInt(text);
  }
  if (typeof item === "number" && Number.isSafeInteger(item)) return BigInt(item);
  return typeof item === "bigint" && isCount(item) ? item : undefined;
}

function isCount(value: bigint): boolean {
  return BigInt.asIntN(64, value) === value;
}

function checkSafe(sum: bigint, mayHaveHappened: boolean): number {
  if (Number.isSafeInteger(Number(sum))) return Number(sum);
  throw Object.assign(invalid(`the sum ${sum} is no safe integer: give \`by\` as a bigint, such as \`1n\``), { mayHaveHappened });
}
