// The `Buffer` that jco adds to a bundle. It is a library for browsers, which differs from that of Node.js.

import { wrapMethod } from "./wrap";

/** A project may lack the types of Node.js. */
interface NodeBuffer extends Uint8Array, Record<"write" | "writeFloatBE" | "writeFloatLE" | "equals" | "copy", unknown> {}
type BufferClass = { prototype: NodeBuffer; from(memory: ArrayBufferLike, offset: number, length: number): NodeBuffer };

export function repairBuffer(): void {
  // jco's `TextDecoder` brings the class along.
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  const type = Reflect.get(globalThis, "Buffer") as BufferClass | undefined;
  if (type === undefined) return;
  const { prototype } = type;
  // The library refuses a `Uint8Array`.
  const accepted = (value: unknown) => (ArrayBuffer.isView(value) ? type.from(value.buffer, value.byteOffset, value.byteLength) : value);
  for (const name of ["equals", "copy"] as const) {
    wrapMethod(prototype, name, (_, original, other: unknown, ...rest: unknown[]) => original(accepted(other), ...rest));
  }
  for (const name of ["indexOf", "lastIndexOf"] as const) {
    wrapMethod(prototype, name, ({ length }, find, part: { length?: number }, from: unknown, encoding: unknown) => {
      const start = typeof from === "number" ? from : name === "indexOf" ? 0 : length;
      // It never finds an empty part, and searches backwards from 0 if the second argument is an encoding.
      if (part.length === 0) return start < 0 ? Math.max(length + start, 0) : Math.min(start, length);
      return typeof from === "string" ? find(accepted(part), start, from) : find(accepted(part), from, encoding);
    });
  }
  // It rounds a tie upwards.
  for (const name of ["writeFloatBE", "writeFloatLE"] as const) {
    wrapMethod(prototype, name, (_, write, value: number, offset?: number) => write(Math.fround(value), offset));
  }
  // It takes "1g" and "-1" for bytes. `Buffer.from` calls this method too.
  wrapMethod(prototype, "write", (_, write, text: string, ...rest: unknown[]) =>
    write(String(rest.at(-1)).toLowerCase() === "hex" ? leadingPairs(text) : text, ...rest),
  );
  // It replaces each byte of an incomplete character.
  wrapMethod(prototype, "toString", (bytes, toText, encoding: string = "utf8", start: number = 0, end: number = Infinity) =>
    /^utf-?8$/i.test(encoding) ? decoder.decode(bytes.subarray(Math.max(start, 0), Math.max(end, 0))) : toText(encoding, start, end),
  );
}

function leadingPairs(text: string): string {
  const end = text.search(/[^\da-f]/i);
  return text.slice(0, (end < 0 ? text.length : end) & ~1);
}
