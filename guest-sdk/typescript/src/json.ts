// Plain data as JSON. The engine parses and writes that in compiled code, and the host converts it to and from CBOR.
//
// JSON is only for values whose CBOR would be the same either way. All others go to the codec, which also has the errors.

/** The first byte of a value that is JSON. No item of CBOR begins with it. */
const RECORD_SEPARATOR = 0x1e;

/** The codec has the limit, and finds cycles. */
const MAX_DEPTH = 100;

/** With more characters for each item, a value is mostly long texts. CBOR only copies those, and JSON has to escape them. */
const MAX_CHARACTERS_PER_ITEM = 256;

/** In characters and items. JSON needs several times the memory of CBOR: an escape takes up to six characters, and the engine copies the text. */
const MAX_SIZE = 2 ** 20;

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
  // A component interprets this, so each call and each look-up counts. That is why it goes level by level, with local variables.
  const { getPrototypeOf, ownKeys } = Reflect;
  const { values: valuesOf, prototype: OBJECT } = Object;
  const { isArray, prototype: ARRAY } = Array;
  let level: { toJSON?: unknown }[] = [value];
  let items = 1;
  let characters = 0;
  for (let depth = 0; depth < MAX_DEPTH; depth++) {
    const next: object[] = [];
    let found = 0;
    for (let index = level.length; index !== 0; ) {
      const container = level[--index] as { toJSON?: unknown };
      const prototype = getPrototypeOf(container);
      const isList = prototype !== OBJECT;
      if ((isList && !(prototype === ARRAY && isArray(container))) || container.toJSON !== undefined) return false;
      const parts: unknown[] = isList ? (container as unknown[]) : valuesOf(container);
      let at = parts.length;
      // A further key is a symbol, a hidden property, or a property of an array.
      if ((items += at) + characters > MAX_SIZE || ownKeys(container).length !== (isList ? at + 1 : at)) return false;
      while (at !== 0) {
        const part = parts[--at];
        if (typeof part === "string") {
          characters += part.length;
        } else if (typeof part === "number") {
          if (!(part >= 1 && part < 2 ** 53) && !fitsNumber(part)) return false;
        } else if (typeof part === "object") {
          if (part !== null) next[found++] = part;
        } else if (typeof part !== "boolean" && (part !== undefined || isList)) {
          return false;
        }
      }
    }
    if (found === 0) return items + characters <= MAX_SIZE && characters <= items * MAX_CHARACTERS_PER_ITEM;
    level = next;
  }
  return false;
}

/** The host would take a large float for an integer. It also shortens more of the tiny floats than the codec does. */
function fitsNumber(number: number): boolean {
  const size = Math.abs(number);
  return size < 2 ** -14 ? Object.is(number, 0) || Math.fround(number) !== number : size < 2 ** 53;
}
