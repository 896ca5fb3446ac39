// `DecompressionStream`. The engine's stream ends without an error if its input is cut off.

import { fixed } from "./bytes";
import { wrapConstructor } from "./wrap";

/** The header, an empty block and the trailer. */
const SMALLEST_GZIP = 20;

export function repairDecompression(): void {
  wrapConstructor(DecompressionStream, (create, format: CompressionFormat) => {
    const stream = create(format);
    // The last four bytes of gzip are the size of its content. The other formats have no size.
    let [read, written, statedSize] = [0, 0, 0];
    const input = new TransformStream<BufferSource, BufferSource>({
      transform(chunk, next) {
        const bytes = fixed(chunk);
        read += bytes.length;
        for (const byte of bytes.subarray(-4)) statedSize = (statedSize >>> 8) | (byte << 24);
        next.enqueue(bytes);
      },
    });
    const output = new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, next) {
        written += chunk.length;
        next.enqueue(chunk);
      },
      flush() {
        if (format === "gzip" && (read < SMALLEST_GZIP || statedSize !== (written | 0)))
          throw new TypeError("the gzip data is cut off: get all of it");
      },
    });
    const readable = input.readable.pipeThrough(stream).pipeThrough(output);
    return Object.defineProperties(stream, { readable: { value: readable }, writable: { value: input.writable } });
  });
}
