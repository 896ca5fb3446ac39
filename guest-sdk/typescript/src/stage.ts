// For stages. They may import nothing from the host, so this is a module of its own.

import { decodeItem, encodeItem, ownBytes } from "./cbor";
import { withErrorText } from "./exports";

export { Float, Tagged } from "./cbor";
export { withErrorText };

/** A format of cache entries. Its values are the items of CBOR: every tag is a `Tagged`, and every whole float a `Float`. */
export interface Format {
  serialize(value: unknown): Uint8Array;
  deserialize(bytes: Uint8Array): unknown;
}

/** The export `serializer` of a stage, whose values are CBOR. */
export interface Serializer {
  serialize(cbor: Uint8Array): Uint8Array;
  deserialize(bytes: Uint8Array): Uint8Array;
}

/** Makes a serializer of two functions. The host gets the text of what they throw. */
export function defineSerializer(format: Format): Serializer {
  return {
    serialize: withErrorText((cbor: Uint8Array) => format.serialize(decodeItem(cbor))),
    deserialize: withErrorText((bytes: Uint8Array) => encodeItem(format.deserialize(ownBytes(bytes)))),
  };
}
