// HTTP handlers with `Request` and `Response`, on `wasi:http`.
//
// The engine has `fetch` events for this, but they fail at the second request of an instance, so `serve --reuse` cannot use them.

import { Fields, type IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam } from "wasi:http/types@0.2.10";
import type { InputStream, OutputStream } from "wasi:io/streams@0.2.10";

import { textOf } from "./text";

const READ_SIZE = 65_536n;

/** The export `incomingHandler` of a component. */
export interface IncomingHandler {
  handle(request: IncomingRequest, out: ResponseOutparam): Promise<void>;
}

/**
 * Makes an HTTP handler of a function, such as `app.fetch` of Hono. The body of a request is read before the function is called; that of
 * a response is sent as it is produced. An error that the function throws is printed, and gives the status 500.
 */
export function serve(fetch: (request: Request) => Response | PromiseLike<Response>): IncomingHandler {
  const answer = async (incoming: IncomingRequest) => {
    let request: Request;
    try {
      request = receive(incoming);
    } catch (thrown) {
      return new Response(`the request cannot be read: ${textOf(thrown)}`, { status: 400 });
    }
    return fetch(request);
  };
  return {
    async handle(incoming, out) {
      let head: OutgoingResponse;
      let chunks: ReadableStreamDefaultReader<Uint8Array> | undefined;
      try {
        const response = await answer(incoming);
        chunks = response.body?.getReader();
        head = headOf(response);
      } catch (thrown) {
        console.error(textOf(thrown));
        [head, chunks] = [headOf(new Response(null, { status: 500 })), undefined];
      } finally {
        incoming[Symbol.dispose]();
      }
      const body = head.body();
      ResponseOutparam.set(out, { tag: "ok", val: head });
      await send(chunks, body);
    },
  };
}

function receive(incoming: IncomingRequest): Request {
  const given = incoming.method();
  const method = given.tag === "other" ? given.val : given.tag.toUpperCase();
  const scheme = incoming.scheme()?.tag === "HTTPS" ? "https" : "http";
  const url = `${scheme}://${incoming.authority() ?? "localhost"}${incoming.pathWithQuery() ?? "/"}`;
  const entries = withHandle(incoming.headers(), (fields) => fields.entries());
  const headers = Array.from(entries, ([name, value]): [string, string] => [name, latin1(value)]);
  if (method === "GET" || method === "HEAD") return new Request(url, { method, headers });
  return new Request(url, { method, headers, body: withHandle(incoming.consume(), (body) => withHandle(body.stream(), readAll)) });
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

function headOf({ status, headers }: Response): OutgoingResponse {
  const fields = new Fields();
  try {
    for (const [name, value] of headers) append(fields, name, value);
  } catch (thrown) {
    fields[Symbol.dispose]();
    throw thrown;
  }
  const head = new OutgoingResponse(fields);
  if (status !== 200) head.setStatusCode(status);
  return head;
}

function append(fields: Fields, name: string, value: string): void {
  const bytes = Uint8Array.from(value, (character) => character.charCodeAt(0));
  try {
    fields.append(name, bytes);
  } catch (thrown) {
    // Frameworks set headers such as `connection` and `transfer-encoding`, which only the host may send.
    if (failureOf(thrown)?.tag !== "forbidden") throw new Error(`the header \`${name}\` cannot be sent`, { cause: thrown });
  }
}

async function send(chunks: ReadableStreamDefaultReader<Uint8Array> | undefined, body: OutgoingBody): Promise<void> {
  if (chunks !== undefined) {
    const stream = body.write();
    try {
      for (let next = await chunks.read(); !next.done; next = await chunks.read()) writeAll(stream, next.value);
    } catch (thrown) {
      if (!isClosed(thrown)) console.error(`the body of a response is incomplete: ${textOf(thrown)}`);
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
    if (chunks !== undefined) console.error(`the body of a response was refused: ${failureOf(thrown)?.tag ?? textOf(thrown)}`);
  }
}

function writeAll(stream: OutputStream, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length; ) {
    const room = Number(stream.checkWrite());
    if (room === 0) stream.blockingFlush();
    else stream.write(bytes.subarray(at, (at += room)));
  }
}

/** Whether the error of a stream is just its end. Drops the handle that another error has. */
function isClosed(thrown: unknown): boolean {
  const failure = failureOf(thrown);
  if (failure?.tag === "last-operation-failed") (failure.val as Disposable)[Symbol.dispose]();
  return failure?.tag === "closed";
}

function failureOf(thrown: unknown): { tag: string; val?: unknown } | undefined {
  return (thrown as { payload?: { tag: string } } | null | undefined)?.payload;
}

function latin1(bytes: Uint8Array): string {
  return Reflect.apply(String.fromCharCode, undefined, bytes) as string;
}

function withHandle<H extends Disposable, T>(handle: H, use: (handle: H) => T): T {
  try {
    return use(handle);
  } finally {
    handle[Symbol.dispose]();
  }
}
