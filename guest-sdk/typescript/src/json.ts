// Plain data as JSON. The engine parses and writes that in compiled code, and the host converts it to and from CBOR.
//
// JSON is only for values whose CBOR would be the same either way. All others go to the codec, which also has the errors.

/** The first byte of a value that is JSON. No item of CBOR begins with it. */
const RECORD_SEPARATOR = 0x1e;

/** The codec has the limit, and finds cycles. */
const MAX_DEPTH = 100;

/** With more characters for each item, a value is mostly long texts. CBOR only copies those, and JSON has to escape them. */
const MAX_CHARACTERS_PER_ITEM = 256;

/** JSON needs several times the memory of CBOR: an escape takes up to six characters, and the engine copies the text. */
const MAX_CHARACTERS = 2 ** 20;

const [DECODER, ENCODER] = [new TextDecoder(), new TextEncoder()];

export function isJson(bytes: Uint8Array): boolean {
  return bytes[0] === RECORD_SEPARATOR;
}

export function textOfJson(bytes: Uint8Array): string {
  return DECODER.decode(new Uint8Array(bytes.buffer, bytes.byteOffset + 1, bytes.length - 1));
}

export function bytesOfJson(text: string): Uint8Array {
  return ENCODER.encode(`\x1e${text}`);
}

/** The JSON of an array or an object, unless that would change it or be slower. */
export function jsonOf(value: unknown): string | undefined {
  try {
    if (!fitsJson(value)) return undefined;
    const text = JSON.stringify(value);
    // That is how half of a surrogate pair is written.
    return text.includes("\\ud") ? undefined : text;
  } catch {
    // A getter has thrown, and the codec reports that.
    return undefined;
  }
}

/** Whether it is an array or an object that `JSON.stringify` keeps as it is, and that is neither very large nor mostly long texts. */
export function fitsJson(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  characters = 0;
  return countOfItems(value, MAX_DEPTH) * MAX_CHARACTERS_PER_ITEM >= characters;
}

/** Those of the texts that `countOfItems` has met, and one for each item. */
let characters = 0;

// A component interprets the function below, so each look-up counts, and a leaf costs no call.
const { getPrototypeOf, ownKeys } = Reflect;
const { values: valuesOf, prototype: OBJECT } = Object;
const { isArray, prototype: ARRAY } = Array;

/** NaN if JSON would change a part, or if the value is too large. */
function countOfItems(container: object, depth: number): number {
  const prototype = getPrototypeOf(container);
  const parts: unknown[] | undefined = prototype === OBJECT ? valuesOf(container) : prototype === ARRAY && isArray(container) ? container : undefined;
  if (parts === undefined || depth === 0 || (container as Partial<Date>).toJSON !== undefined) return NaN;
  let at = parts.length;
  let count = at + 1;
  let length = at;
  // A further key is a symbol, a hidden property, or a property of an array.
  if (ownKeys(container).length !== (parts === container ? count : at)) return NaN;
  while (at !== 0) {
    const part = parts[--at];
    if (typeof part === "string") {
      length += part.length;
    } else if (typeof part === "number") {
      if (!(part >= 1 && part < 2 ** 53) && !fitsNumber(part)) return NaN;
    } else if (typeof part === "object") {
      if (part !== null && !((count += countOfItems(part, depth - 1)) > 0)) return NaN;
    } else if (typeof part !== "boolean" && (part !== undefined || parts === container)) {
      return NaN;
    }
  }
  return (characters += length) > MAX_CHARACTERS ? NaN : count;
}

/** The host would take a large float for an integer. It also shortens more of the tiny floats than the codec does. */
function fitsNumber(number: number): boolean {
  const size = Math.abs(number);
  return size < 2 ** -14 ? Object.is(number, 0) || Math.fround(number) !== number : size < 2 ** 53;
}
