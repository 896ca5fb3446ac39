// An HTTP handler that counts the visits to each page.

import { Cache } from "bellwether:sync/cache@0.2.1";
import { Lock } from "bellwether:sync/lock@0.2.1";
import { Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam } from "wasi:http/types@{{wasi}}";

import { decode, encode } from "./counts";

// Counts a visit. Two visitors can come at the same time, so this needs a lock.
function visit(page: string): number {
  const visits = Cache.open("visits", undefined);
  const lock = Lock.open(page, { kind: "simple", lease: 30_000n, renew: true, fair: false, retry: 200n });
  const guard = lock.acquire({ tag: "forever" });
  try {
    const known = visits.get(page, undefined);
    const count = known === undefined ? 1 : decode(known) + 1;
    visits.set(page, encode(count), undefined, undefined);
    return count;
  } finally {
    guard?.release();
    // The garbage collector may take long, and an instance that keeps many handles is not used again.
    for (const handle of [guard, lock, visits]) handle?.[Symbol.dispose]();
  }
}

function respond(out: ResponseOutparam, status: number, text: string): void {
  const response = new OutgoingResponse(new Fields());
  response.setStatusCode(status);
  const body = response.body();
  ResponseOutparam.set(out, { tag: "ok", val: response });
  const stream = body.write();
  stream.blockingWriteAndFlush(new TextEncoder().encode(text));
  stream[Symbol.dispose]();
  OutgoingBody.finish(body, undefined);
}

export const incomingHandler = {
  handle(request: IncomingRequest, out: ResponseOutparam): void {
    const page = request.pathWithQuery() ?? "/";
    request[Symbol.dispose]();
    let status = 200;
    let text: string;
    try {
      text = `visit ${visit(page)} of ${page}`;
    } catch (why) {
      // The errors of locks and caches have a text that names the problem, except for a lock that was lost.
      const { payload } = why as { payload?: { tag: string; val?: string } };
      [status, text] = [503, `${payload?.val ?? payload?.tag ?? why}`];
    }
    respond(out, status, `${text}\n`);
  },
};
