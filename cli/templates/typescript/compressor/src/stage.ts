// The compression of cache entries: the size of the original, and then runs of the same byte as their length and the byte. Put your own algorithm
// in its place.

const SIZE = 4;

// `undefined` for bytes that do not get smaller: they are stored as they are.
export function compress(plain: Uint8Array): Uint8Array | undefined {
  const packed = new Uint8Array(plain.length);
  // A copy, because words have to be aligned.
  const words = new Int32Array(new Uint8Array(plain).buffer, 0, plain.length >> 2);
  let end = SIZE;
  for (let at = 0; at < plain.length; ) {
    const length = endOfRun(plain, words, at) - at;
    // There are too few runs at the beginning, so the rest is not worth the time.
    if (end > at + 4096 || end + 2 >= plain.length) return undefined;
    packed[end++] = length;
    packed[end++] = plain[at];
    at += length;
  }
  if (end >= plain.length) return undefined;
  new DataView(packed.buffer).setUint32(0, plain.length, true);
  return packed.slice(0, end);
}

// A component interprets JavaScript, and a call has one second by default. So this function compares four bytes at once where it can.
function endOfRun(plain: Uint8Array, words: Int32Array, start: number): number {
  const byte = plain[start];
  const fourTimes = (byte * 0x01010101) | 0;
  const limit = Math.min(start + 255, plain.length);
  const wordLimit = limit >> 2;
  let at = start;
  while (at < limit && plain[at] === byte) {
    if (++at % 4 !== 0) continue;
    let word = at >> 2;
    while (word < wordLimit && words[word] === fourTimes) word++;
    at = word << 2;
  }
  return at;
}

export function decompress(packed: Uint8Array, maxSize: bigint): Uint8Array {
  if (packed.length < SIZE || packed.length % 2 !== 0) throw new Error("the entry is damaged");
  const size = packed[0] + packed[1] * 2 ** 8 + packed[2] * 2 ** 16 + packed[3] * 2 ** 24;
  // Before memory is allocated: the entry can be damaged, and claim any size.
  if (BigInt(size) > maxSize) throw new Error(`the entry has ${size} bytes, more than the ${maxSize} that are allowed`);
  const plain = new Uint8Array(size);
  let end = 0;
  for (let at = SIZE; at < packed.length; at += 2) {
    plain.fill(packed[at + 1], end, end + packed[at]);
    end += packed[at];
  }
  if (end !== size) throw new Error("the entry is damaged");
  return plain;
}
