// Streams, and the signals that end them.

import { type Calls, chunksOf, counting, delay, each, outcomes, streamOf, utf8, views } from "./call";

const FORMATS = ["gzip", "deflate", "deflate-raw"] as const;
const bytesOf = async (stream: ReadableStream) => new Uint8Array(await new Response(stream).arrayBuffer());
const compress = (format: CompressionFormat, ...chunks: BufferSource[]) =>
  bytesOf(streamOf(...chunks).pipeThrough(new CompressionStream(format)));
const decompress = (format: CompressionFormat, ...chunks: BufferSource[]) =>
  bytesOf(streamOf(...chunks).pipeThrough(new DecompressionStream(format)));

export const STREAM_CALLS: Calls = {
  "stream is transformed and split"({ pause }) {
    const doubling = new TransformStream({
      start: (output) => output.enqueue(0),
      transform: async (chunk, output) => output.enqueue(chunk * 2),
      flush: (output) => output.enqueue(9),
    });
    const branches = streamOf(1, 2, 3).pipeThrough(doubling).tee();
    pause();
    return each(branches, chunksOf);
  },
  async "stream is piped in order"() {
    const events: unknown[] = [];
    await streamOf(3, 1, 2).pipeTo(
      new WritableStream({ write: (chunk) => delay(chunk).then(() => void events.push(chunk)), close: () => void events.push("end") }),
    );
    return events;
  },
  "stream passes errors on"() {
    const fail = () => Promise.reject(new RangeError());
    return outcomes(
      () => chunksOf(new ReadableStream({ pull: fail }).pipeThrough(new TransformStream())),
      () => new Response(streamOf(1).pipeThrough(new TransformStream({ transform: fail }))).text(),
      () => streamOf(1).pipeTo(new WritableStream({ write: fail })),
      () => new Response(streamOf("text") as never).text(),
    );
  },
  async "stream is cancelled by a break"() {
    let cancels = 0;
    const stream = new ReadableStream({ pull: (output) => output.enqueue(1), cancel: () => void cancels++ });
    for await (const chunk of stream) if (chunk) break;
    return [cancels, stream.locked];
  },
  "stream decodes text": () =>
    outcomes(
      async () =>
        (
          await chunksOf(
            streamOf(...Array.from(utf8("\ufeffé🐑"), (byte) => Uint8Array.of(byte)), Uint8Array.of(0xc3)).pipeThrough(
              new TextDecoderStream(),
            ),
          )
        ).join(""),
      () => chunksOf(streamOf(Uint8Array.of(0xc3)).pipeThrough(new TextDecoderStream("utf-8", { fatal: true }))),
      () => [new TextDecoderStream("utf-16le").encoding, new TextEncoderStream().encoding],
    ),
  "compression keeps the bytes": ({ pause }) =>
    each([...FORMATS], async (format) => {
      const bytes = await compress(format, views()[1], new Uint8Array(200_000), counting(300));
      pause();
      return [
        await crypto.subtle.digest("SHA-1", await decompress(format, bytes.slice(0, 90), bytes.subarray(90, -1), bytes.slice(-1))),
        await decompress(format, await compress(format)),
      ];
    }),
  async "compression takes a write that is not awaited"() {
    const { readable, writable } = new DecompressionStream("gzip");
    const writer = writable.getWriter();
    return Promise.all([writer.write(await compress("gzip", counting(9))), writer.close(), bytesOf(readable)]);
  },
  "compression refuses data that is damaged or cut off": () =>
    each([...FORMATS], async (format) => {
      const bytes = await compress(format, counting(300));
      const flipped = (at: number) => bytes.map((byte, index) => (index === at ? byte ^ 1 : byte));
      const cut = [1, 8, 99, -4, -1].map((end) => bytes.slice(0, end));
      // Raw data has no checksum.
      const damaged = format === "deflate-raw" ? [] : [bytes.slice().fill(0, 50, 60), flipped(bytes.length - 1), counting(30)];
      return each([bytes.slice(0, 0), ...cut, ...damaged], async (bad) => (await decompress(format, bad)).length);
    }),
  "compression refuses several members of gzip": () =>
    outcomes(async () => {
      const member = await compress("gzip", counting(3));
      return decompress("gzip", member, member);
    }),
  "signal reaches its listeners"({ pause }) {
    const [control, events] = [new AbortController(), [] as string[]];
    const signals = [control.signal, AbortSignal.any([control.signal])];
    for (const signal of signals) signal.addEventListener("abort", ({ type }) => events.push(type));
    control.signal.onabort = () => events.push("onabort");
    pause();
    control.abort(new RangeError());
    return outcomes(
      () => events.sort(),
      () => each(signals, (signal) => signal.throwIfAborted()),
    );
  },
};
