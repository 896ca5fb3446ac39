// Sends through the engine's own client: for `blob:`, and for a build that has no bindings of wasi:http.

import type { Options } from "../fetch-rules";

export function sendByEngine(original: typeof fetch, url: URL, init: Options): Promise<Response> {
  const { body, headers } = init;
  if (!(body instanceof ReadableStream)) return original(url, init);
  const length = Number(headers.get("content-length") ?? Infinity);
  return new Promise((resolve, reject) => void original(url, { ...init, body: stallingOnFailure(body, length, reject) }).then(resolve, reject));
}

/** The engine cannot break a request off. A body without an end keeps the server from taking a part for the whole. */
function stallingOnFailure(body: ReadableStream<unknown>, length: number, fail: (error: Error) => void): ReadableStream<Uint8Array> {
  // A response refuses a stream that was read before.
  const reader = (new Response(body).body as typeof body).getReader();
  let sent = 0;
  return new ReadableStream({
    async pull(output) {
      try {
        const { done, value } = await reader.read();
        if (done) return output.close();
        const bytes = (typeof value === "string" ? new TextEncoder().encode(value) : value) as Uint8Array;
        if (bytes[Symbol.toStringTag] !== "Uint8Array") throw new TypeError("a chunk is no Uint8Array: encode it with TextEncoder");
        // The engine would trap.
        if ((sent += bytes.length) > length) throw new RangeError(`it has over ${length} bytes: correct or delete the header \`content-length\``);
        output.enqueue(bytes);
      } catch (cause) {
        fail(new TypeError(`the body of a request has failed: ${String(cause)}`, { cause }));
        await new Promise(() => undefined);
      }
    },
    cancel: (reason) => reader.cancel(reason),
  });
}
