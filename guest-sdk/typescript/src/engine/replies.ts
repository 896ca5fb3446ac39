// Makes a `Response` of the reply to a request.

import type { Exchange, Head } from "./exchange";
import { networkError } from "./fetch-errors";

type Body = ReadableStream<Uint8Array<ArrayBuffer>>;
type Read = () => Promise<Uint8Array<ArrayBuffer> | undefined>;

/** wasi:http does not pass on the server's text. Each list begins with the status 200, 300 and so on. */
const STATUS_TEXTS = [
  "OK,Created,Accepted,Non-Authoritative Information,No Content,Reset Content,Partial Content,Multi-Status,Already Reported",
  "Multiple Choices,Moved Permanently,Found,See Other,Not Modified,Use Proxy,,Temporary Redirect,Permanent Redirect",
  "Bad Request,Unauthorized,Payment Required,Forbidden,Not Found,Method Not Allowed,Not Acceptable,Proxy Authentication Required," +
    "Request Timeout,Conflict,Gone,Length Required,Precondition Failed,Payload Too Large,URI Too Long,Unsupported Media Type," +
    "Range Not Satisfiable,Expectation Failed,I'm a Teapot,,,Misdirected Request,Unprocessable Entity,Locked,Failed Dependency,Too Early," +
    "Upgrade Required,,Precondition Required,Too Many Requests,,Request Header Fields Too Large,,,,,,,,,,,,,,,,,,,,Unavailable For Legal Reasons",
  "Internal Server Error,Not Implemented,Bad Gateway,Service Unavailable,Gateway Timeout,HTTP Version Not Supported," +
    "Variant Also Negotiates,Insufficient Storage,Loop Detected,,Not Extended,Network Authentication Required",
].map((list) => list.split(","));

const FORMATS = new Map<string | undefined, CompressionFormat>([["gzip", "gzip"], ["x-gzip", "gzip"], ["deflate", "deflate"]]);

const IMMUTABLE = { set: { value: refuseChange }, append: { value: refuseChange }, delete: { value: refuseChange } };

export function responseOf(exchange: Exchange, { status, headers, hasBody }: Head): Response {
  const encodings = headers.flatMap(([name, value]) => (name === "content-encoding" ? [value.toLowerCase()] : []));
  // A range of compressed data cannot be decoded.
  const format = hasBody && status !== 206 ? FORMATS.get(encodings.join()) : undefined;
  const read = format === undefined ? () => exchange.read() : decoding(exchange, format);
  const body = hasBody ? streamOf(read, exchange) : null;
  const isUsual = status >= 200 && status < 600;
  const response = new Response(body, {
    status: isUsual ? status : 500,
    statusText: STATUS_TEXTS[Math.floor(status / 100) - 2]?.[status % 100] ?? "",
    // A handler can pass the response on, so its headers have to describe the decoded body.
    headers: format === undefined ? headers : headers.filter(([name]) => name !== "content-encoding" && name !== "content-length"),
  });
  Object.defineProperties(response.headers, IMMUTABLE);
  if (!isUsual) Object.defineProperty(response, "status", { value: status });
  // Libraries replace these, as they can replace the getters of Node.js.
  const own = (value: unknown) => ({ value, configurable: true });
  return Object.defineProperties(response, { url: own(exchange.url.href), type: own("basic"), redirected: own(false) });
}

function streamOf(read: Read, exchange: Exchange): Body {
  let isCancelled = false;
  const source: UnderlyingDefaultSource<Uint8Array<ArrayBuffer>> = {
    async pull(output) {
      const chunk = await read();
      if (isCancelled) return;
      if (chunk === undefined) output.close();
      else output.enqueue(chunk);
    },
    cancel() {
      isCancelled = true;
      exchange.close();
    },
  };
  return new ReadableStream(source, { highWaterMark: 0 });
}

function decoding(exchange: Exchange, format: CompressionFormat): Read {
  // The first chunk decides on the decoder. An empty body needs none.
  let next: Read = async () => {
    const first = await exchange.read();
    if (first === undefined) return undefined;
    // Some servers send `deflate` without its header.
    const decoder = new DecompressionStream(format === "gzip" || ((first[0] ?? 0) & 15) === 8 ? format : "deflate-raw");
    const unread = [first];
    const reader = streamOf(async () => unread.pop() ?? exchange.read(), exchange).pipeThrough(decoder).getReader();
    next = async () => (await reader.read()).value;
    return next();
  };
  return () =>
    next().catch((thrown: unknown) => {
      exchange.throwIfAborted();
      exchange.throwIfFailed();
      exchange.close();
      throw networkError(exchange.url, "Z_DATA_ERROR", `the reply is no valid ${format}: ${String(thrown)}`);
    });
}

function refuseChange(): never {
  throw new TypeError("the headers of a fetched response cannot be changed: copy it with `new Response(response.body, response)`");
}
