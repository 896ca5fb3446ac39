// Bytes whose address the engine may keep.
//
// Its native code takes the address of its input, and goes on using it after a garbage collection. The bytes of a small buffer are a part
// of its object, and move with it.

/** A buffer of this size has an allocation of its own. The engine's limit is 96 bytes. */
const FIXED_SIZE = 256;

/** A view of the same memory. */
export function bytesOf(source: unknown): Uint8Array<ArrayBuffer> {
  if (ArrayBuffer.isView(source)) return new Uint8Array(source.buffer as ArrayBuffer, source.byteOffset, source.byteLength);
  // The bindings have a realm of their own, so `instanceof` fails for the buffers of the host.
  if (Object.prototype.toString.call(source) === "[object ArrayBuffer]") return new Uint8Array(source as ArrayBuffer);
  throw new TypeError(`a value of the type ${typeof source} has no bytes: give an ArrayBuffer or a view, as from TextEncoder`);
}

/** A copy that does not move. */
export function fixedCopy(source: unknown): Uint8Array<ArrayBuffer> {
  const bytes = bytesOf(source);
  const copy = new Uint8Array(new ArrayBuffer(Math.max(bytes.length, FIXED_SIZE)), 0, bytes.length);
  copy.set(bytes);
  return copy;
}

/** The same bytes, or a copy if they can move. */
export function fixed(source: unknown): Uint8Array<ArrayBuffer> {
  const bytes = bytesOf(source);
  return bytes.buffer.byteLength < FIXED_SIZE ? fixedCopy(bytes) : bytes;
}
