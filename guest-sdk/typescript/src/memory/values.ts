// The values that a host converts, and those that it refuses with its default settings.

import { fail, failure, orUndefined } from "../calls";
import { Simple, Tagged, cborOfJson, decodeItem } from "../cbor";
import { isSameBytes } from "../cbor-items";
import type { Stage, ValueForm } from "../host";
import { bytesOfJson, isJson, jsonOf, textOfJson } from "../json";
import { checkLimit, refuse } from "./store";

const MAX_VALUE = 16 * 2 ** 20;
const MAX_JSON_DEPTH = 127;

/** The values of a cache, as far as its own options tell. */
export function valueFormOf(serializer: Stage): ValueForm {
  if (serializer.tag === "none") return "bytes";
  return serializer.tag === "named" && serializer.val === "json" ? "json" : "any";
}

/** The CBOR of a value that a call has given. */
export function received(value: Uint8Array): Uint8Array {
  return isJson(value) ? cborOfJson(textOfJson(value)) : value;
}

/** A stored value as a handle gets it after `useJson`. */
export function preferringJson(cbor: Uint8Array): Uint8Array {
  const json = jsonOf(orUndefined(() => decodeItem(cbor)));
  return json !== undefined && isSameBytes(cborOfJson(json), cbor) ? bytesOfJson(json) : cbor;
}

export function checkValue(form: ValueForm, cbor: Uint8Array): void {
  if (cbor.length === 0) refuse("the value is not CBOR");
  checkLimit("bytes of the value", cbor.length, MAX_VALUE);
  if (form === "any") return;
  const item = decodeItem(cbor);
  if (form === "bytes") {
    if (!(item instanceof Uint8Array)) refuse("a cache without a serializer takes only a Uint8Array: give one, or choose a serializer");
    return;
  }
  checkJson(item, MAX_JSON_DEPTH);
  const text = JSON.stringify(item, (_, part: unknown) => (typeof part === "bigint" ? Number(part) : part));
  if (new TextEncoder().encode(text).length > MAX_VALUE) fail(failure("stage", `the JSON has more than ${MAX_VALUE} bytes: store a smaller value`));
}

function checkJson(item: unknown, depth: number): void {
  if (item === undefined) refuseJson("`undefined`");
  if (typeof item === "number" && !Number.isFinite(item)) refuseJson("NaN or infinity");
  if (typeof item === "bigint" && item < -(2n ** 63n)) refuseJson("integer under -2^63");
  if (typeof item !== "object" || item === null || item instanceof Number) return;
  if (item instanceof Uint8Array) refuseJson("byte string");
  if (item instanceof Map) refuseJson("map key that is not text");
  if (item instanceof Tagged) refuseJson(`tag ${item.tag}`);
  if (item instanceof Simple) refuseJson("simple value");
  if (depth === 0) refuseJson(`item nested over ${MAX_JSON_DEPTH} deep`);
  for (const part of Object.values(item)) checkJson(part, depth - 1);
}

function refuseJson(what: string): never {
  fail(failure("stage", `the serializer json cannot hold the ${what} of the value: convert it, or choose the serializer \`cbor\``));
}
