// An HTTP handler that responds with an entry. It takes the place of `src/component.ts` in what `bellwether new http` creates.
//
// Each call of the host and each promise costs time in the interpreter, so it uses the bindings without the SDK.

import { Cache } from "bellwether:sync/cache@1.4.0";
import { Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam } from "wasi:http/types@0.2.10";

// The head of a text of 24 to 255 bytes in CBOR.
const HEAD = 2;

const DEFAULT = { tag: "default" } as const;

// Opened by the first request of an instance: a module is loaded at build time, where there is no host.
let pages: Cache | undefined;

export const incomingHandler = {
  handle(request: IncomingRequest, out: ResponseOutparam): void {
    const key = (request.pathWithQuery() ?? "").slice("/read/".length);
    request[Symbol.dispose]();
    pages ??= Cache.open("pages", { expire: DEFAULT, herd: DEFAULT, identity: DEFAULT, serializer: DEFAULT, compressor: DEFAULT });
    const [found] = pages.get([key], { joined: false });
    const page = found.tag === "ok" && found.val.tag === "hit" ? found.val.val : new Uint8Array();
    const response = new OutgoingResponse(new Fields());
    const body = response.body();
    ResponseOutparam.set(out, { tag: "ok", val: response });
    const stream = body.write();
    stream.blockingWriteAndFlush(page.subarray(HEAD));
    stream[Symbol.dispose]();
    OutgoingBody.finish(body, undefined);
  },
};
