// For stages. They may import nothing from the host, so this is a module of its own.

import { decodeItem, encodeItem, ownBytes } from "./cbor";
import { withErrorText } from "./exports";
import { writeChecked } from "./format-check";

export { Float, Simple, Tagged } from "./cbor";
export { withErrorText };

/** A format of cache entries. Its values are items of CBOR: a tag is a `Tagged`, a whole float a `Float`, and a simple value a `Simple`. */
export interface Format {
  serialize(value: unknown): Uint8Array;
  deserialize(bytes: Uint8Array): unknown;
}

/** The export `serializer` of a stage, whose values are CBOR. */
export interface Serializer {
  serialize(cbor: Uint8Array): Uint8Array;
  deserialize(bytes: Uint8Array): Uint8Array;
}

/** Makes a serializer of two functions. The host gets the text of what they throw. A value whose types they would change is refused. */
export function defineSerializer(format: Format): Serializer {
  const deserialize = (bytes: Uint8Array) => encodeItem(format.deserialize(ownBytes(bytes)));
  // A format may work in place, so it reads a copy.
  const readBack = (bytes: Uint8Array) => decodeItem(deserialize(new Uint8Array(bytes)));
  const serialize = (cbor: Uint8Array) => writeChecked(decodeItem(cbor), cbor.length, (item) => format.serialize(item), readBack);
  return { serialize: withErrorText(serialize), deserialize: withErrorText(deserialize) };
}
