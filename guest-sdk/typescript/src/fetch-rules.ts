// How `fetch` follows redirects and obeys a signal, in a component and with the answers of a test.

const MAX_REDIRECTS = 20;
const REDIRECTS = [301, 302, 303, 307, 308];
const BODY_HEADERS = ["content-encoding", "content-language", "content-length", "content-location", "content-type"];
const CREDENTIALS = ["authorization", "cookie", "proxy-authorization"];

export interface Options extends Pick<RequestInit, "signal"> {
  method: string;
  headers: Headers;
  body: Uint8Array<ArrayBuffer> | ReadableStream<unknown> | undefined;
}

export type Fetch = (url: URL, init: Options) => Promise<Response>;

/** The request that a handler is answering. */
export const received: { request?: object } = {};

export function checkRedirect(redirect: RequestRedirect = "follow"): RequestRedirect {
  if (["follow", "manual", "error"].includes(redirect)) return redirect;
  throw new TypeError(`the option \`redirect\` is ${JSON.stringify(redirect)}: give "follow", "manual" or "error"`);
}

export async function follow(send: Fetch, url: URL, init: Options, redirect: RequestRedirect): Promise<Response> {
  const { headers } = init;
  for (let count = 0; ; count++) {
    const response = await send(url, init);
    const location = redirect !== "manual" && REDIRECTS.includes(response.status) ? response.headers.get("location") : null;
    if (location === null) return count === 0 ? response : Object.defineProperty(response, "redirected", { value: true });
    response.body?.cancel().catch(() => undefined);
    // A header has one character for each byte, and servers send UTF-8 here.
    const next = new URL(location.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`), url);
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

export async function untilAborted<T>(signal: AbortSignal | null, work: () => Promise<T>): Promise<T> {
  if (signal === null) return work();
  if (signal.aborted) throw signal.reason;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason as Error);
    signal.addEventListener("abort", abort);
    void work().then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
