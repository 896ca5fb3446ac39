// One request and its reply, on wasi:http. However it ends, its handles are dropped at once, which frees its connection.

import { noteRead } from "../background";
import type { Options } from "../fetch-rules";
import { errorOfCode, networkError } from "./fetch-errors";
import { Handles } from "./handles";
import type { FutureResponse, Http, InputStream, OutgoingBody, OutgoingRequest, OutputStream } from "./wasi";
import { appendHeader, failureOf, isClosed, latin1, withHandle } from "./wasi";

const METHODS = ["GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];
const WITHOUT_BODY = [101, 204, 205, 304];
const READ_SIZE = 65_536n;

/** A reply of up to this many bytes ends even if nobody reads it. */
const READ_AHEAD = 131_072;

export interface Head {
  status: number;
  headers: [string, string][];
  hasBody: boolean;
}

export class Exchange {
  readonly url: URL;
  readonly #http: Http;
  readonly #init: Options;
  readonly #upload = new Handles();
  readonly #reply = new Handles();
  readonly #abort = () => this.close({ error: this.#init.signal?.reason });
  #source: ReadableStreamDefaultReader<unknown> | undefined;
  #stream: InputStream | undefined;
  #failure: { error: unknown } | undefined;
  /** The parts of the reply that have arrived and are not read yet. */
  readonly #chunks: Uint8Array<ArrayBuffer>[] = [];
  #buffered = 0;
  #isReceiving = false;
  #wakeReader: (() => void) | undefined;
  /** How far a body is that was given whole. The caller has no other way to learn that. */
  #delivery: "pending" | "lost" | undefined;
  #isSuccess = false;
  #hasWholeReply = false;

  constructor(http: Http, url: URL, init: Options) {
    [this.#http, this.url, this.#init] = [http, url, init];
  }

  /** Returns when the head of the reply has arrived. A success also waits for the upload of a body that was given whole. */
  async send(): Promise<Head> {
    const { signal, body } = this.#init;
    // The body can be another reply, which would keep its connection.
    if (signal?.aborted && body instanceof ReadableStream) body.cancel(signal.reason).catch(() => undefined);
    this.throwIfAborted();
    signal?.addEventListener("abort", this.#abort);
    try {
      const future = this.#start();
      for (;;) {
        if (!this.#reply.isClosed) await this.#reply.wait(future);
        this.throwIfFailed();
        const result = future.get()?.val;
        if (result === undefined) continue;
        if (result.tag === "err") throw errorOfCode(this.url, result.val);
        const response = this.#reply.add(result.val);
        const status = response.status();
        const fields = withHandle(response.headers(), (headers) => headers.entries());
        const hasBody = !WITHOUT_BODY.includes(status) && this.#init.method.toUpperCase() !== "HEAD";
        if (hasBody) this.#stream = this.#reply.add(this.#reply.add(response.consume()).stream());
        this.#isSuccess = status < 300;
        if (hasBody) void this.#receive(false);
        else this.#endReply();
        if (this.#isSuccess && this.#delivery !== undefined) await this.#awaitDelivery();
        return { status, headers: Array.from(fields, ([name, value]) => [name, latin1(value)]), hasBody };
      }
    } catch (error) {
      this.close({ error });
      throw error;
    }
  }

  /** The next part of the reply, or `undefined` at its end. */
  async read(): Promise<Uint8Array<ArrayBuffer> | undefined> {
    this.throwIfAborted();
    while (this.#chunks.length === 0 && !this.#reply.isClosed) await noteRead(this.#change());
    const chunk = this.#chunks.shift();
    if (chunk === undefined) return this.throwIfFailed();
    this.#buffered -= chunk.length;
    if (!this.#isReceiving) void this.#receive(true);
    return chunk;
  }

  /** Only the first call counts. An upload that has not ended is broken off, so the server cannot take a part for the whole. */
  close(failure?: { error: unknown }): void {
    if (this.#reply.isClosed) return;
    this.#failure = failure;
    this.#init.signal?.removeEventListener("abort", this.#abort);
    this.#reply.close();
    this.#stopUpload(failure?.error);
    this.#wakeReader?.();
  }

  throwIfFailed(): undefined {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  throwIfAborted(): void {
    if (this.#init.signal?.aborted) throw this.#init.signal.reason;
  }

  #change(): Promise<void> {
    return new Promise((wake) => (this.#wakeReader = wake));
  }

  /** A server that echoes the upload stops reading when its reply is not read. So with a full buffer, only the reply's end tells. */
  async #awaitDelivery(): Promise<void> {
    this.#settle();
    while (this.#delivery === "pending" && !this.#reply.isClosed && this.#buffered <= READ_AHEAD) await this.#change();
    this.throwIfFailed();
  }

  #endReply(): void {
    this.#hasWholeReply = true;
    this.#settle();
  }

  #endDelivery(outcome: "lost" | undefined): void {
    if (this.#delivery === "pending") this.#delivery = outcome;
    this.#settle();
  }

  /** Closes the exchange if its outcome is known. */
  #settle(): void {
    const delivery = this.#isSuccess ? this.#delivery : undefined;
    const problem = "the server has answered with a success, and then closed the connection during the upload";
    if (delivery === "lost") this.close({ error: networkError(this.url, "ECONNRESET", problem) });
    else if (delivery === undefined && this.#hasWholeReply) this.close();
    else this.#wakeReader?.();
  }

  #start(): FutureResponse {
    const { body } = this.#init;
    // A response refuses a stream that was read before.
    if (body instanceof ReadableStream) this.#source = new Response(body).body?.getReader();
    const request = this.#request();
    const output = body instanceof ReadableStream || body?.length ? request.body() : undefined;
    // `handle` takes the request, also if it fails.
    this.#reply.take();
    if (output !== undefined) this.#upload.add(output);
    let future: FutureResponse;
    try {
      future = this.#reply.add(this.#http.handle(request, undefined));
    } catch (thrown) {
      throw errorOfCode(this.url, failureOf(thrown) ?? { tag: "internal-error", val: String(thrown) });
    }
    if (output !== undefined && body instanceof Uint8Array) this.#delivery = "pending";
    if (output !== undefined) void this.#sendBody(output);
    return future;
  }

  #request(): OutgoingRequest {
    const [{ method, headers }, { protocol, host, origin, href }] = [this.#init, this.url];
    const fields = this.#reply.add(new this.#http.Fields());
    for (const [name, value] of headers) appendHeader(fields, name, value);
    this.#reply.take();
    const request = this.#reply.add(new this.#http.OutgoingRequest(fields));
    try {
      request.setMethod(METHODS.includes(method.toUpperCase()) ? { tag: method.toLowerCase() } : { tag: "other", val: method });
      request.setScheme({ tag: protocol === "https:" ? "HTTPS" : "HTTP" });
      request.setAuthority(host);
      request.setPathWithQuery(href.slice(origin.length));
    } catch {
      throw new TypeError(`a URL of ${origin} cannot be sent: shorten it, or encode its parts with \`encodeURIComponent\``);
    }
    return request;
  }

  async #sendBody(output: OutgoingBody): Promise<void> {
    const [upload, { body, headers }] = [this.#upload, this.#init];
    const stream = upload.add(output.write());
    const length = Number(headers.get("content-length") ?? NaN);
    const fail = (problem: string) => new RangeError(`it has ${problem} ${length} bytes: correct or delete the header \`content-length\``);
    try {
      let sent = 0;
      for (let chunk = body instanceof Uint8Array ? body : await this.#nextChunk(); chunk !== undefined; chunk = await this.#nextChunk()) {
        if (sent + chunk.length > length) throw fail("over");
        for (let at = 0; at < chunk.length; ) {
          // The wait also gives the reply and the timers their turn.
          if (sent + at > 0 && !upload.isClosed) await upload.wait(stream);
          const written = upload.isClosed ? undefined : write(stream, chunk.subarray(at));
          if (written === undefined) {
            // A refusal or an error says why the host takes no more.
            this.#stopUpload(undefined);
            return this.#endDelivery("lost");
          }
          if (written === 0 && sent + at === 0) await upload.wait(stream);
          at += written;
        }
        sent += chunk.length;
      }
      if (upload.isClosed) return;
      if (sent < length) throw fail("under");
    } catch (cause) {
      return this.close({ error: new TypeError(`the body of a request has failed: ${String(cause)}`, { cause }) });
    }
    upload.take()?.[Symbol.dispose]();
    upload.take();
    try {
      this.#http.OutgoingBody.finish(output, undefined);
    } catch {
      // The request has ended already, and its reply says how.
    }
    this.#endDelivery(undefined);
  }

  async #nextChunk(): Promise<Uint8Array | undefined> {
    const next = await this.#source?.read();
    if (next === undefined || next.done) return undefined;
    const bytes = (typeof next.value === "string" ? new TextEncoder().encode(next.value) : next.value) as Uint8Array | undefined;
    if (bytes?.[Symbol.toStringTag] !== "Uint8Array") throw new TypeError("a chunk is no Uint8Array: encode it with TextEncoder");
    return bytes;
  }

  #stopUpload(reason: unknown): void {
    this.#upload.close();
    this.#source?.cancel(reason).catch(() => undefined);
  }

  /** Fills the buffer. Without the wait before each further part, a fast server could keep timers from firing. */
  async #receive(waits: boolean): Promise<void> {
    const [reply, stream] = [this.#reply, this.#stream as InputStream];
    this.#isReceiving = true;
    try {
      for (; this.#buffered <= READ_AHEAD && !reply.isClosed; waits = true) {
        if (waits) await reply.wait(stream);
        // The copy belongs to the realm of the sources, so `instanceof` works.
        const chunk = new Uint8Array(reply.isClosed ? [] : stream.read(READ_SIZE));
        if (chunk.length === 0) continue;
        this.#chunks.push(chunk);
        this.#buffered += chunk.length;
        this.#wakeReader?.();
      }
    } catch (thrown) {
      const failure = failureOf(thrown);
      const code = failure?.tag === "last-operation-failed" ? this.#http.httpErrorCode(failure.val) : undefined;
      if (isClosed(thrown)) this.#endReply();
      else this.close({ error: code === undefined ? networkError(this.url, "ECONNRESET", "the reply is incomplete") : errorOfCode(this.url, code) });
    }
    this.#isReceiving = false;
  }
}

/** How many of the bytes the stream has taken; `undefined` if it has ended. */
function write(stream: OutputStream, bytes: Uint8Array): number | undefined {
  try {
    const part = bytes.subarray(0, Number(stream.checkWrite()));
    if (part.length > 0) stream.write(part);
    return part.length;
  } catch (thrown) {
    if (failureOf(thrown) === undefined) throw thrown;
    isClosed(thrown);
    return undefined;
  }
}
