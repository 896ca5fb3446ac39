// What the engine's streams lack: `for await`, and the streams that convert text.

import { wrapConstructor } from "./wrap";

export function repairStreams(): void {
  // Without a transformer, the engine tries to pass the body of a `fetch` on within the host, and traps.
  wrapConstructor(TransformStream, (create, given?: Transformer, ...strategies: unknown[]) => create(given ?? {}, ...strategies));
  Object.assign(ReadableStream.prototype, { values, [Symbol.asyncIterator]: values });
  Object.assign(globalThis, { TextDecoderStream, TextEncoderStream });
}

async function* values<T>(this: ReadableStream<T>, { preventCancel = false } = {}): AsyncGenerator<T> {
  const reader = this.getReader();
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
  } finally {
    // This does nothing after the end of the stream. After its failure, the caller has the error already.
    if (!preventCancel) await reader.cancel().catch(() => undefined);
    reader.releaseLock();
  }
}

/** A pair of streams with a function in between, which gets `undefined` at the end. */
class Conversion<I, O extends { length: number }> {
  readonly readable: ReadableStream<O>;
  readonly writable: WritableStream<I>;

  constructor(convert: (chunk: I | undefined) => O) {
    const pass = (chunk: I | undefined, output: TransformStreamDefaultController<O>) => {
      const converted = convert(chunk);
      if (converted.length > 0) output.enqueue(converted);
    };
    const { readable, writable } = new TransformStream<I, O>({ transform: pass, flush: (output) => pass(undefined, output) });
    [this.readable, this.writable] = [readable, writable];
  }
}

class TextDecoderStream extends Conversion<Uint8Array, string> {
  readonly encoding: string;
  readonly fatal: boolean;
  readonly ignoreBOM: boolean;

  constructor(label = "utf-8", options: TextDecoderOptions = {}) {
    const decoder = new TextDecoder(label, options);
    super((chunk) => decoder.decode(chunk ?? new Uint8Array(), { stream: chunk !== undefined }));
    [this.encoding, this.fatal, this.ignoreBOM] = [decoder.encoding, decoder.fatal, decoder.ignoreBOM];
  }
}

class TextEncoderStream extends Conversion<string, Uint8Array> {
  readonly encoding = "utf-8";

  constructor() {
    const encoder = new TextEncoder();
    let half = "";
    super((chunk) => {
      const text = half + (chunk ?? "");
      // A chunk can end within a surrogate pair.
      half = chunk !== undefined && /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : "";
      return encoder.encode(text.slice(0, text.length - half.length));
    });
  }
}
