// What the program computes, and texts as CBOR, which is what caches store.

export function greeting(name: string): string {
  return `Hello ${name}`;
}

export function encode(text: string): Uint8Array {
  const data = new TextEncoder().encode(text);
  const cbor = new Uint8Array(5 + data.length);
  cbor[0] = 0x7a;
  new DataView(cbor.buffer).setUint32(1, data.length);
  cbor.set(data, 5);
  return cbor;
}

// The length of a text is in the first byte, or in the 1, 2, 4 or 8 bytes after it.
export function decode(cbor: Uint8Array): string {
  if (cbor[0] < 0x60 || cbor[0] > 0x7b) throw new Error("the cached value is not a text");
  const start = cbor[0] < 0x78 ? 1 : 1 + (1 << (cbor[0] - 0x78));
  return new TextDecoder().decode(Uint8Array.from(cbor).slice(start));
}
