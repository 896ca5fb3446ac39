// HTTP handlers with `Request` and `Response`, on `wasi:http`.
//
// The engine has `fetch` events for this, but they fail at the second request of an instance, so `serve --reuse` cannot use them.

import "./engine/index";

import { Fields, type IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam } from "wasi:http/types@0.2.10";
import type { InputStream, OutputStream } from "wasi:io/streams@0.2.10";

import { awaitAllWork, beginWork, finishWork, track } from "./background";
import { type Settings, settingsOfRequest } from "./engine/settings";
import { appendHeader, failureOf, isClosed, latin1, withHandle } from "./engine/wasi";
import { received } from "./fetch-rules";
import { reportOf, textOf } from "./text";

export type { Settings };

const READ_SIZE = 65_536n;

/** The export `incomingHandler` of a component. */
export interface IncomingHandler {
  handle(request: IncomingRequest, out: ResponseOutparam): Promise<void>;
}

/** The third argument of a handler, and `c.executionCtx` in Hono. */
export interface ExecutionContext {
  /** Lets the request go on after its response, until the work is done. An error of the work is printed. */
  waitUntil(work: PromiseLike<unknown>): void;
  /** Frameworks expect this function. It throws, because there is no server behind a handler. */
  passThroughOnException(): void;
  readonly props: undefined;
}

/** A function that answers requests. `settings` is `c.env` in Hono. */
export type Handler = (request: Request, settings: Settings, context: ExecutionContext) => Response | PromiseLike<Response>;

/** A response that is ready to be sent. */
interface Answer {
  head: OutgoingResponse;
  body?: { chunks: ReadableStreamDefaultReader<Uint8Array>; first: Promise<ReadableStreamReadResult<Uint8Array>> };
}

const CONTEXT: ExecutionContext = {
  waitUntil(work) {
    void track(Promise.resolve(work).catch((thrown: unknown) => console.error(`the work of \`waitUntil\` failed: ${reportOf(thrown)}`)));
  },
  passThroughOnException() {
    throw new Error("there is no server to pass the request on to: catch the error, and call `fetch`");
  },
  props: undefined,
};

/**
 * Makes an HTTP handler of a function, such as `app.fetch` of Hono. The body of a request is read before the function is called; that of
 * a response is sent as it is produced. An error that the function throws is printed with its stack, and gives the status 500.
 */
export function serve(fetch: Handler): IncomingHandler {
  const respond = (incoming: IncomingRequest, method: string) => {
    let request: Request;
    try {
      request = received.request = receive(incoming, method);
    } catch (thrown) {
      return new Response(`the request cannot be read: ${textOf(thrown)}`, { status: 400 });
    }
    return fetch(request, settingsOfRequest(), CONTEXT);
  };
  return {
    async handle(incoming, out) {
      beginWork();
      const given = incoming.method();
      const method = given.tag === "other" ? given.val : given.tag.toUpperCase();
      let answer: Answer;
      try {
        answer = await prepare(await respond(incoming, method), method);
      } catch (thrown) {
        console.error(reportOf(thrown));
        answer = { head: headOf(new Response(null, { status: 500 }), null) };
      } finally {
        incoming[Symbol.dispose]();
      }
      const body = answer.head.body();
      ResponseOutparam.set(out, { tag: "ok", val: answer.head });
      await send(answer.body, body);
      await finishWork();
      received.request = undefined;
    },
  };
}

function receive(incoming: IncomingRequest, method: string): Request {
  const scheme = incoming.scheme()?.tag === "HTTPS" ? "https" : "http";
  const url = `${scheme}://${incoming.authority() ?? "localhost"}${incoming.pathWithQuery() ?? "/"}`;
  const [headers, cookies]: [[string, string][], string[]] = [[], []];
  for (const [name, value] of withHandle(incoming.headers(), (fields) => fields.entries())) {
    if (name === "cookie") cookies.push(latin1(value));
    else headers.push([name, latin1(value)]);
  }
  // HTTP/2 sends each cookie by itself, and the engine would join them with commas.
  if (cookies.length > 0) headers.push(["cookie", cookies.join("; ")]);
  const body = method === "GET" || method === "HEAD" ? undefined : withHandle(incoming.consume(), (given) => withHandle(given.stream(), readAll));
  // A handler that passes the request on leaves the redirects to its client.
  return new Request(url, { method, headers, body, redirect: "manual" });
}

/**
 * The engine adds `content-length` to each new response. That is wrong as soon as middleware copies the headers to another body, so the
 * header is sent only with the length that the body turns out to have.
 */
async function prepare(response: Response, method: string): Promise<Answer> {
  const chunks = response.body?.getReader();
  if (method === "HEAD" || response.status === 304) {
    chunks?.cancel().catch(() => undefined);
    return { head: headOf(response, response.headers.get("content-length")) };
  }
  if (chunks === undefined) return { head: headOf(response, null) };
  const first = chunks.read();
  // A body of one piece has ended with its first read. The head of any other must not wait for it.
  const isWhole = (await Promise.race([chunks.closed, Promise.resolve("open")])) !== "open";
  return { head: headOf(response, isWhole ? String((await first).value?.byteLength ?? 0) : null), body: { chunks, first } };
}

function readAll(stream: InputStream): Uint8Array<ArrayBuffer> {
  const chunks: Uint8Array[] = [];
  try {
    for (;;) chunks.push(stream.blockingRead(READ_SIZE));
  } catch (thrown) {
    if (!isClosed(thrown)) throw new Error("its body is incomplete or too large", { cause: thrown });
  }
  const all = new Uint8Array(chunks.reduce((size, chunk) => size + chunk.length, 0));
  let end = 0;
  for (const chunk of chunks) {
    all.set(chunk, end);
    end += chunk.length;
  }
  return all;
}

function headOf({ status, headers }: Response, length: string | null): OutgoingResponse {
  const fields = new Fields();
  try {
    for (const [name, value] of headers) if (name !== "content-length") appendHeader(fields, name, value);
    if (length !== null) appendHeader(fields, "content-length", length);
  } catch (thrown) {
    fields[Symbol.dispose]();
    throw thrown;
  }
  const head = new OutgoingResponse(fields);
  if (status !== 200) head.setStatusCode(status);
  return head;
}

async function send(given: Answer["body"], body: OutgoingBody): Promise<void> {
  if (given !== undefined) {
    const [{ chunks, first }, stream] = [given, body.write()];
    try {
      for (let next = await first; !next.done; next = await chunks.read()) writeAll(stream, next.value);
    } catch (thrown) {
      if (isClosed(thrown)) awaitAllWork();
      else console.error(`the body of a response is incomplete: ${reportOf(thrown)}`);
      stream[Symbol.dispose]();
      // Without `finish`, the client sees that the body is incomplete.
      body[Symbol.dispose]();
      return chunks.cancel().catch(() => undefined);
    }
    stream[Symbol.dispose]();
  }
  try {
    OutgoingBody.finish(body, undefined);
  } catch (thrown) {
    // The response to HEAD has the length of a body that it does not have.
    if (given !== undefined) console.error(`the body of a response was refused: ${failureOf(thrown)?.tag ?? textOf(thrown)}`);
  }
}

function writeAll(stream: OutputStream, bytes: Uint8Array): void {
  if (bytes[Symbol.toStringTag] !== "Uint8Array") throw new TypeError("a chunk is no Uint8Array: encode it with TextEncoder");
  for (let at = 0; at < bytes.length; ) {
    const room = Number(stream.checkWrite());
    if (room === 0) stream.blockingFlush();
    else stream.write(bytes.subarray(at, (at += room)));
  }
}
