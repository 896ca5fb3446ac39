// Requests that a guest sends.
//
// The engine's `fetch` follows no redirects, and ignores the signal of a request with a body. It sends a method that is not valid as GET,
// and a stream that has failed as a complete body. It does not use the constructors that `messages.ts` repairs.

import { track } from "../background";
import { type Fetch, type Options, follow, untilAborted } from "../fetch-rules";
import { headersFor, isForm, unusedBodyOf } from "./messages";

const METHOD = /^[\w!#$%&'*+.^`|~-]+$/;

export function repairFetch(): void {
  const { fetch: original } = globalThis;
  const send: Fetch = (url, init) => untilAborted(init.signal ?? null, () => sendOnce(original, url, init));
  const perform = async (input: RequestInfo | URL, given: RequestInit) => {
    const request = input instanceof Request ? input : undefined;
    const [url, options] = [new URL(input instanceof Request ? input.url : input), optionsOf(request, given)];
    const init = isForm(options.body) ? await withEncodedForm(options) : options;
    // The engine's `Request` forgets its option `redirect`. It may have been "manual", so the response is returned as it is.
    return request !== undefined || given.redirect === "manual" ? send(url, init) : follow(send, url, init, given.redirect);
  };
  globalThis.fetch = (input: RequestInfo | URL, init?: RequestInit) => track(perform(input, init ?? {}));
}

function optionsOf(request: Request | undefined, given: RequestInit): Options {
  // A `Request` can serve as the options, and has no properties of its own to copy.
  const { method = request?.method ?? "GET", signal = request?.signal } = given;
  if (!METHOD.test(method)) throw new TypeError(`${JSON.stringify(method)} is no method of HTTP: give one such as "POST"`);
  // Some servers refuse these methods without `content-length: 0`.
  const body = given.body ?? (request && unusedBodyOf(request)) ?? (/^(POST|PUT|PATCH)$/i.test(method) ? new Uint8Array() : undefined);
  return { method, signal, body, headers: headersFor(body, given.headers ?? request?.headers, body === given.body ? undefined : request) };
}

function sendOnce(original: Fetch, url: URL, init: Options): Promise<Response> {
  if (!["http:", "https:", "blob:"].includes(url.protocol)) {
    throw new TypeError(`\`fetch\` cannot load ${url.protocol} in a component: use http: or https:`);
  }
  url.hash = "";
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

async function withEncodedForm(init: Options): Promise<Options> {
  const form = new Response(init.body);
  if (!init.headers.has("content-type")) init.headers.set("content-type", form.headers.get("content-type") ?? "");
  return { ...init, body: await form.arrayBuffer() };
}
