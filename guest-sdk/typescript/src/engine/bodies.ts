// Reading the bodies of `Request` and `Response`.
//
// The engine's `formData` turns the bytes of a file into their digits. Its `text` and `json` keep a byte order mark, and refuse bytes that
// are not UTF-8. Its `blob` loses the type, and it has no `bytes` and no `clone` of a response. Its `bodyUsed` overlooks the stream.

import { track } from "../background";
import { parseForm } from "./form";
import { wrapGetter } from "./wrap";

type Message = Request | Response;

export function repairBodies(): void {
  const decoder = new TextDecoder();
  const readers = {
    async bytes(this: Message) {
      return new Uint8Array(await this.arrayBuffer());
    },
    async text(this: Message) {
      return decoder.decode(await this.arrayBuffer());
    },
    async json(this: Message) {
      return JSON.parse(decoder.decode(await this.arrayBuffer())) as unknown;
    },
    async blob(this: Message) {
      return new Blob([await this.arrayBuffer()], { type: this.headers.get("content-type") ?? "" });
    },
    async formData(this: Message) {
      return parseForm(new Uint8Array(await this.arrayBuffer()), this.headers.get("content-type") ?? "");
    },
  };
  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with a response
  const { arrayBuffer: read } = Response.prototype;
  function arrayBuffer(this: Response): Promise<ArrayBuffer> {
    // Only a response of `fetch` has a URL. Its body may still be on its way when the handler has responded.
    return this.url === "" ? read.call(this) : track(read.call(this));
  }
  Object.assign(Request.prototype, readers);
  Object.assign(Response.prototype, readers, { arrayBuffer, clone });
  for (const { prototype } of [Request, Response]) {
    wrapGetter<Message, "bodyUsed">(prototype, "bodyUsed", (message, isUsed) => isUsed || isTaken(message.body));
  }
}

/** Only a new message can tell whether a stream was read or has a reader. */
function isTaken(body: ReadableStream | null): boolean {
  try {
    if (body !== null) new Response(body);
    return false;
  } catch {
    return true;
  }
}

function clone(this: Response): Response {
  if (this.bodyUsed || this.body?.locked) throw new TypeError("a response cannot be cloned after its body was used");
  const [kept, given] = this.body?.tee() ?? [];
  if (kept !== undefined) {
    // The engine cannot replace the body of a response, so these properties hide it.
    const holder = new Response(kept);
    Object.defineProperties(this, {
      body: { configurable: true, value: kept },
      bodyUsed: { configurable: true, get: () => holder.bodyUsed },
      arrayBuffer: { configurable: true, value: () => (this.url === "" ? holder.arrayBuffer() : track(holder.arrayBuffer())) },
    });
  }
  const { url, redirected, type, status, statusText, headers } = this;
  // A server can send a status that the constructor refuses.
  const copy = new Response(given, { status: Math.min(status, 599), statusText, headers });
  return Object.defineProperties(copy, { url: { value: url }, redirected: { value: redirected }, type: { value: type }, status: { value: status } });
}
