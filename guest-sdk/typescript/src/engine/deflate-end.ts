// Finds the end of raw deflate data (RFC 1951), which has no size and no checksum. It follows the codes, and makes no output.
//
// The engine could tell, by failing on a further byte. But it never frees the memory of a stream that has failed.

/** For the next bits of the input: the symbol times 16, plus the length of its code. It is 0 where no code fits. */
type Table = Uint16Array;

/** In bytes. The longest header of a block has fewer. */
const MAX_UNREAD = 1024;

const LENGTH_ORDER = [16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15];
const END_OF_BLOCK = 256;

export class DeflateEnd {
  #bytes = new Uint8Array();
  /** In bits. It is beyond the bytes while a stored block lacks some. */
  #at = 0;
  #isLastBlock = false;
  /** The codes of literals and of distances, within a compressed block. */
  #codes: [Table, Table] | undefined;

  get isReached(): boolean {
    return this.#isLastBlock && this.#codes === undefined && this.#at <= 8 * this.#bytes.length;
  }

  /** A header or a symbol that is incomplete is read again with the next chunk. */
  add(chunk: Uint8Array): void {
    const read = Math.min(this.#at >>> 3, this.#bytes.length);
    const unread = this.#bytes.subarray(read);
    if (unread.length > MAX_UNREAD) throw new TypeError("the deflate-raw data is damaged: get it again");
    this.#bytes = new Uint8Array(unread.length + chunk.length);
    this.#bytes.set(unread);
    this.#bytes.set(chunk, unread.length);
    this.#at -= 8 * read;
    for (let goesOn = true; goesOn; ) goesOn = this.#codes ? this.#skipSymbols(...this.#codes) : !this.#isLastBlock && this.#readHeader();
  }

  #readHeader(): boolean {
    const bytes = this.#bytes;
    let at = this.#at;
    const take = (count: number) => bitsAt(bytes, (at += count) - count) & ((1 << count) - 1);
    const symbolOf = (table: Table) => {
      const entry = table[bitsAt(bytes, at) & (table.length - 1)] ?? 0;
      at += entry & 15;
      return entry >> 4;
    };
    const [isLast, type] = [take(1) === 1, take(2)];
    let [size, codes] = [0, undefined as [Table, Table] | undefined];
    if (type === 0) {
      take(-at & 7);
      size = take(16);
      if (take(16) !== 0xffff - size) return false;
    } else if (type === 1) {
      codes = [tableOf(Array<number>(288).fill(8).fill(9, 144).fill(7, 256).fill(8, 280)), tableOf(Array<number>(30).fill(5))];
    } else if (type === 2) {
      const [literals, distances, count] = [take(5) + 257, take(5) + 1, take(4) + 4];
      const own = Array<number>(LENGTH_ORDER.length).fill(0);
      for (const symbol of LENGTH_ORDER.slice(0, count)) own[symbol] = take(3);
      const [table, lengths] = [tableOf(own), [] as number[]];
      while (lengths.length < literals + distances) {
        const symbol = symbolOf(table);
        if (symbol < 16) lengths.push(symbol);
        else lengths.push(...Array<number>(symbol === 18 ? take(7) + 11 : take(symbol - 14) + 3).fill(symbol === 16 ? (lengths.at(-1) ?? 0) : 0));
      }
      codes = [tableOf(lengths.slice(0, literals)), tableOf(lengths.slice(literals))];
    }
    if (type === 3 || at > 8 * bytes.length) return false;
    [this.#at, this.#isLastBlock, this.#codes] = [at + 8 * size, isLast, codes];
    return true;
  }

  /** Returns whether the block has ended. */
  #skipSymbols(literals: Table, distances: Table): boolean {
    const [bytes, end, literalMask, distanceMask] = [this.#bytes, 8 * this.#bytes.length, literals.length - 1, distances.length - 1];
    for (let at = this.#at; ; ) {
      const entry = literals[bitsAt(bytes, at) & literalMask] ?? 0;
      const symbol = entry >> 4;
      at += entry & 15;
      if (symbol > END_OF_BLOCK) {
        // A length and a distance each have extra bits after their codes.
        if (symbol > 264 && symbol < 285) at += (symbol - 261) >> 2;
        const distance = distances[bitsAt(bytes, at) & distanceMask] ?? 0;
        if (distance === 0) return false;
        at += (distance & 15) + (distance >> 5 > 1 ? (distance >> 5) - 1 : 0);
      }
      if (entry === 0 || at > end) return false;
      this.#at = at;
      if (symbol === END_OF_BLOCK) break;
    }
    this.#codes = undefined;
    return true;
  }
}

/** At least 17 bits. Those beyond the end are 0. */
function bitsAt(bytes: Uint8Array, at: number): number {
  const index = at >>> 3;
  return ((bytes[index] ?? 0) | ((bytes[index + 1] ?? 0) << 8) | ((bytes[index + 2] ?? 0) << 16)) >> (at & 7);
}

/** For the lengths of the symbols' Huffman codes. */
function tableOf(lengths: number[]): Table {
  const table = new Uint16Array(1 << Math.max(...lengths));
  for (let length = 1, code = 0; 1 << length <= table.length; length++, code <<= 1) {
    // A shorter code fits whatever bit follows it.
    table.copyWithin(1 << (length - 1), 0, 1 << (length - 1));
    for (let symbol = lengths.indexOf(length); symbol >= 0; symbol = lengths.indexOf(length, symbol + 1), code++) {
      // The input has the highest bit of a code first.
      let index = 0;
      for (let bit = 0; bit < length; bit++) index = (index << 1) | ((code >> bit) & 1);
      table[index] = (symbol << 4) | length;
    }
  }
  return table;
}
