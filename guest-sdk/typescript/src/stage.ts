// For stages. They may import nothing from the host, so this is a module of its own.

import { decodeItem, encodeItem, ownBytes } from "./cbor";
import { withErrorText } from "./exports";
import { writeChecked } from "./format-check";
import { bytesOfJson, isJson, jsonOf } from "./json";

export { Float, Simple, Tagged } from "./cbor";
export { fitsJson } from "./json";
export { withErrorText };

/** The largest entry whose value is returned as JSON. That takes more memory than CBOR, and a stage has little. */
const MAX_FOR_JSON = 2 * 2 ** 20;

/** A format of cache entries. Its values are items of CBOR: a tag is a `Tagged`, a whole float a `Float`, and a simple value a `Simple`. */
export interface Format {
  serialize(value: unknown): Uint8Array;
  deserialize(bytes: Uint8Array): unknown;
}

/** The exports `serializer` and `json-values` of a stage. Its values are CBOR, and after `useJson` also JSON. */
export interface Serializer {
  serialize(cbor: Uint8Array): Uint8Array;
  deserialize(bytes: Uint8Array): Uint8Array;
  useJson(): void;
}

/** Makes a serializer of two functions. The host gets the text of what they throw. A value whose types they would change is refused. */
export function defineSerializer(format: Format): Serializer {
  let usesJson = false;
  const deserialize = (bytes: Uint8Array) => {
    const item = format.deserialize(ownBytes(bytes));
    const json = usesJson && bytes.length <= MAX_FOR_JSON ? jsonOf(item) : undefined;
    return json === undefined ? encodeItem(item) : bytesOfJson(json);
  };
  // A format may work in place, so it reads a copy.
  const readBack = (bytes: Uint8Array) => decodeItem(deserialize(new Uint8Array(bytes)));
  const write = (item: unknown) => format.serialize(item);
  // JSON has none of the types that formats lose.
  const serialize = (value: Uint8Array) => (isJson(value) ? write(decodeItem(value)) : writeChecked(decodeItem(value), value.length, write, readBack));
  return { serialize: withErrorText(serialize), deserialize: withErrorText(deserialize), useJson: () => void (usesJson = true) };
}
