// Counters. They have 64 bits, of which a number holds only 53.

import { call, fail, failure, invalid } from "./calls";
import { decodeItem, encodeItem } from "./cbor";
import { BellwetherError, DecodeError } from "./errors";
import type { ValueForm } from "./host";
import { type Step, type Target, commit } from "./update";

/** Returns the sum in the type of `by`. */
export function increment(target: Target, by: number | bigint, form: () => ValueForm, passesNegatives: boolean): number | bigint {
  // The bindings would wrap a larger one around.
  if (typeof by === "bigint" ? !isCount(by) : !Number.isSafeInteger(by)) {
    throw invalid(`\`by\` is ${String(by)}: give a safe integer, or a bigint of 64 bits with sign`);
  }
  const applied = by >= 0 || passesNegatives ? target.apply({ tag: "increment", val: BigInt(by) }) : undefined;
  const sum = applied?.tag === "sum" ? applied.val : commitSum(target, by, form);
  if (typeof by === "bigint") return sum;
  return isSafe(sum) ? Number(sum) : refuseUnsafe(!takeBack(target, BigInt(by), form));
}

/** For bindings that cannot pass a negative `s64`. A commit of the sum has the same effect as an increment. */
function commitSum(target: Target, by: number | bigint, form: () => ValueForm): bigint {
  const { sum } = commit(target, (stored): Step & { sum: bigint } => {
    // Checked before the write, so that the error changes nothing. What is no counter is refused later.
    const count = typeof by === "number" && stored !== undefined ? countOf(stored, form) : undefined;
    if (count !== undefined && !isSafe(count + BigInt(by))) refuseUnsafe(false);
    const { sum, cbor } = call(() => add(stored, BigInt(by), form()));
    return { sum, change: { tag: "set", val: cbor }, options: stored && { tags: target.options.tags } };
  });
  return sum;
}

/** Undoes an increment, because `apply` shows an unsafe sum only after the write. Returns whether it did. */
function takeBack(target: Target, by: bigint, form: () => ValueForm): boolean {
  const decide = (stored: Uint8Array | undefined): Step => {
    const count = stored && countOf(stored, form);
    // A counter that was reset meanwhile no longer has the increment.
    if (count === undefined || isSafe(count)) return { change: { tag: "keep" } };
    return { change: { tag: "set", val: call(() => add(stored, -by, form())).cbor }, options: { tags: [] } };
  };
  try {
    return commit(target, decide).change.tag === "set";
  } catch (error) {
    if (error instanceof BellwetherError) return false;
    throw error;
  }
}

/** The sum, and the form in which it is stored. It fails as the host does. */
export function add(stored: Uint8Array | undefined, by: bigint, form: ValueForm): { sum: bigint; cbor: Uint8Array } {
  const count = stored === undefined ? 0n : countOf(stored, () => form);
  if (count === undefined) fail(failure("invalid", "the value is no integer of 64 bits with sign: delete it, or give the counter another key"));
  const sum = count + by;
  if (!isCount(sum)) fail(failure("invalid", "the sum does not fit into 64 bits with sign: reset the counter"));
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

function isSafe(sum: bigint): boolean {
  return Number.isSafeInteger(Number(sum));
}

function refuseUnsafe(mayHaveHappened: boolean): never {
  throw Object.assign(invalid("the sum is no safe integer: give `by` as a bigint, such as `1n`"), { mayHaveHappened });
}
