// Answers the requests of a guest in place of the network.

import { Socket } from "node:net";

import { follow, untilAborted } from "../fetch-rules";

type Answer = (request: Request) => Response | PromiseLike<Response>;

const REFUSAL = "no connection is made while `answerRequests` is in effect: use the global `fetch`, as a component has to, or call `reset`";

let current: Answer | undefined;
let isIntercepting = false;

/** Gives each request of `fetch` to `answer` until `reset`, and refuses other new connections. If `answer` throws, the network has failed. */
export function answerRequests(answer: Answer): void {
  interceptRequests();
  current = answer;
}

export function resetRequests(): void {
  current = undefined;
}

/** Changes nothing while there is no answer. */
export function interceptRequests(): void {
  if (isIntercepting) return;
  isIntercepting = true;
  const { fetch: original } = globalThis;
  globalThis.fetch = (input, init) => (current === undefined ? original(input, init) : answered(current, input, init));
  // Under Node.js, many clients use `node:http` in place of `fetch`, and would reach the real server.
  const connect = Reflect.get(Socket.prototype, "connect") as (...args: unknown[]) => Socket;
  Socket.prototype.connect = function (this: Socket, ...args: unknown[]) {
    if (current !== undefined) throw new Error(REFUSAL);
    return connect.apply(this, args);
  };
}

async function answered(answer: Answer, input: RequestInfo | URL, init: RequestInit | undefined): Promise<Response> {
  const request = new Request(input, init);
  const { url, method, headers, signal, redirect } = request;
  const options = { method, headers, signal, body: request.body === null ? undefined : new Uint8Array(await request.arrayBuffer()) };
  const send = (to: URL, given: RequestInit) => untilAborted(signal, () => ask(answer, new Request(to, given)));
  return follow(send, new URL(url), options, redirect);
}

async function ask(answer: Answer, request: Request): Promise<Response> {
  try {
    const response = await answer(request);
    if (!(response instanceof Response)) throw new TypeError("the function of `answerRequests` has to return a Response");
    return Object.defineProperty(response, "url", { value: request.url, configurable: true });
  } catch (cause) {
    throw new TypeError(`${request.method} ${request.url} has failed: ${String(cause)}`, { cause });
  }
}
