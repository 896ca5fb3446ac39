// `DecompressionStream`. The engine's stream ends without an error if its input is cut off, or has a wrong checksum at its very end.

import { fixed } from "./bytes";
import { DeflateEnd } from "./deflate-end";
import { wrapConstructor } from "./wrap";

/** The header, an empty block and the trailer. */
const SMALLEST_GZIP = 20;

const ADLER_MODULUS = 65_521;

export function repairDecompression(): void {
  wrapConstructor(DecompressionStream, (create, format: CompressionFormat) => {
    const stream = create(format);
    const [end, trailer] = [format === "deflate-raw" ? new DeflateEnd() : undefined, new DataView(new ArrayBuffer(4))];
    let [read, written, checksum] = [0, 0, 1];
    const input = new TransformStream<BufferSource, BufferSource>({
      transform(chunk, next) {
        const bytes = fixed(chunk);
        read += bytes.length;
        for (const byte of bytes.subarray(-4)) trailer.setInt32(0, (trailer.getInt32(0) << 8) | byte);
        end?.add(bytes);
        next.enqueue(bytes);
      },
    });
    const output = new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, next) {
        written += chunk.length;
        if (format === "deflate") checksum = adler32(chunk, checksum);
        next.enqueue(chunk);
      },
      flush() {
        // The last four bytes of gzip are the size of its content, and those of deflate are its checksum.
        const hasTrailer = format === "gzip" ? read >= SMALLEST_GZIP && trailer.getInt32(0, true) === (written | 0) : trailer.getInt32(0) === checksum;
        if (!(end?.isReached ?? hasTrailer)) throw new TypeError(`the ${format} data is cut off or damaged: get all of it`);
      },
    });
    const readable = input.readable.pipeThrough(stream).pipeThrough(output);
    return Object.defineProperties(stream, { readable: { value: readable }, writable: { value: input.writable } });
  });
}

/** Continues a checksum. The engine's chunks have 16 KiB, so the sums stay exact. */
function adler32(bytes: Uint8Array, checksum: number): number {
  let [low, high] = [checksum & 0xffff, checksum >>> 16];
  for (let at = 0, { length } = bytes; at < length; at++) high += low += bytes[at] ?? 0;
  return (high % ADLER_MODULUS << 16) | low % ADLER_MODULUS;
}
