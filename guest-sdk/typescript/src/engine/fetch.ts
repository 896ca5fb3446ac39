// Requests that a guest sends.
//
// The engine's `fetch` follows no redirects, ignores the signal of a request with a body, and gives forms a boundary that is not valid.

import { track } from "../background";

const MAX_REDIRECTS = 20;
const REDIRECTS = [301, 302, 303, 307, 308];
const BODY_HEADERS = ["content-encoding", "content-language", "content-length", "content-location", "content-type"];
const CREDENTIALS = ["authorization", "cookie", "proxy-authorization"];

type Fetch = (input: RequestInfo | URL, init: RequestInit) => Promise<Response>;

export function repairFetch(): void {
  const { fetch: original } = globalThis;
  const send: Fetch = (input, init) => untilAborted(init.signal ?? (input instanceof Request ? input.signal : null), () => original(input, init));
  const perform: Fetch = async (input, given) => {
    const init = given.body instanceof FormData ? await withEncodedForm(input, given) : given;
    // The engine's `Request` forgets its option `redirect`. It may have been "manual", so the response is returned as it is.
    return input instanceof Request || init.redirect === "manual" ? send(input, init) : follow(send, new URL(input), init);
  };
  globalThis.fetch = (input: RequestInfo | URL, init?: RequestInit) => track(perform(input, init ?? {}));
}

async function follow(send: Fetch, first: URL, given: RequestInit): Promise<Response> {
  // A `Request` can serve as the options, and has no properties of its own to copy.
  const { method = "GET", body, signal, redirect } = given;
  const headers = new Headers(given.headers ?? {});
  let [url, init] = [first, { method, headers, body, signal }];
  for (let count = 0; ; count++) {
    const response = await send(url, init);
    const location = REDIRECTS.includes(response.status) ? response.headers.get("location") : null;
    if (location === null) return count === 0 ? response : Object.defineProperty(response, "redirected", { value: true });
    const next = new URL(location, url);
    const refusal = (why: string) => new TypeError(`the redirect from ${url.origin} to ${next.origin} is not followed: ${why}`);
    if (redirect === "error") throw refusal('the option `redirect` is "error"');
    if (count === MAX_REDIRECTS) throw refusal(`there were ${MAX_REDIRECTS} before it`);
    if (!["http:", "https:"].includes(next.protocol)) throw refusal("it is not HTTP");
    const sent = init.method.toUpperCase();
    if (response.status === 303 ? sent !== "HEAD" : response.status < 303 && sent === "POST") {
      init = { ...init, method: "GET", body: undefined };
      for (const name of BODY_HEADERS) headers.delete(name);
    }
    if (init.body instanceof ReadableStream) throw refusal("a stream cannot be sent again");
    if (next.origin !== url.origin) for (const name of CREDENTIALS) headers.delete(name);
    url = next;
  }
}

/** The engine's boundary can have a slash, so it needs quotes. */
async function withEncodedForm(input: RequestInfo | URL, init: RequestInit): Promise<RequestInit> {
  const form = new Response(init.body);
  const headers = new Headers(init.headers ?? (input instanceof Request ? input.headers : {}));
  if (!headers.has("content-type")) headers.set("content-type", (form.headers.get("content-type") ?? "").replace(/=(.*)/, '="$1"'));
  return { ...init, headers, body: await form.arrayBuffer() };
}

async function untilAborted<T>(signal: AbortSignal | null, work: () => Promise<T>): Promise<T> {
  if (signal === null) return work();
  if (signal.aborted) throw signal.reason;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason as Error);
    signal.addEventListener("abort", abort);
    void work().then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
