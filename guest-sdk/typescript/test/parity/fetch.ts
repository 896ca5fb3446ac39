// What `fetch` sends and receives.

import { type Calls, chunksOf, counting, delay, each, outcomes, streamOf, utf8, views } from "./call";

/** What the server has got, without the headers that only Node.js adds. */
async function seen(input: string | Request, init?: RequestInit) {
  const { headers, ...rest } = await (await fetch(input, init)).json();
  return [
    rest,
    Object.entries(headers)
      .filter(([name]) => /^(x-|content-|cookie|authorization|host)/.test(name))
      .sort(),
  ];
}

const posting = (body: unknown, more = {}) => ({ method: "POST", body, duplex: "half", ...more }) as RequestInit;
const digestOf = async (response: Response) => crypto.subtle.digest("SHA-1", await response.arrayBuffer());
const shifting = () => new TransformStream<Uint8Array>({ transform: (chunk, output) => output.enqueue(chunk.map((byte) => byte + 1)) });

export const FETCH_CALLS: Calls = {
  "fetch sends each kind of body": ({ server }) =>
    each(
      [
        ...views(),
        "é\0\ud800",
        "",
        null,
        5,
        streamOf("é"),
        new Blob(["é"], { type: "a/b" }),
        streamOf(counting(9).subarray(4), counting(0), counting(2)),
      ],
      (body) => seen(`${server}/seen`, posting(body)),
    ),
  async "fetch sends search parameters more than once"({ server, pause }) {
    const body = new URLSearchParams({ grant_type: "client credentials", scope: "é" });
    const first = await seen(`${server}/seen`, posting(body));
    pause();
    return [first, await seen(`${server}/seen`, posting(body)), String(body)];
  },
  "fetch sends the bytes of the time of its call"({ server }) {
    const bytes = utf8("before");
    const answer = seen(`${server}/seen`, posting(bytes));
    bytes.fill(0);
    return answer;
  },
  "fetch sends its method": ({ server }) =>
    each(["get", "put", "PATCH", "DELETE", "OPTIONS", "PURGE", "a b", ""], (method) => seen(`${server}/seen`, { method })),
  "fetch sends its path": ({ server }) =>
    each(["?a=é b&c=%2F#part", "/../seen/é", "/a|b[c]?d={e}|`^\\", "//a"], (rest) => seen(`${server}/seen${rest}`)),
  "fetch sends its headers": ({ server }) =>
    each<HeadersInit>(
      [
        { "X-A": " é ", "x-b": "", authorization: "Bearer a" },
        { connection: "close" },
        { "x-a": "€" },
        { "x-a": "a\nb" },
        { "x-a": "\x01" },
        [
          ["x-a", "1"],
          ["X-a", "2"],
        ],
      ],
      (headers) => seen(`${server}/seen`, { headers }),
    ),
  "fetch sends a Request"({ server, pause }) {
    const [a, b, c, d, e, f, g] = Array.from({ length: 7 }, () => new Request(`${server}/seen`, posting("first", { headers: { "x-a": "1" } })));
    pause();
    return outcomes(
      () => seen(a.clone()),
      () => seen(a),
      () => a.bodyUsed,
      () => seen(a),
      () => seen(b, { body: "a longer one" }),
      () => seen(new Request(c, { body: "2" })),
      () => seen(d, { method: "PUT" }),
      () => seen(e.url, posting("another", { headers: e.headers })),
      () => seen(f, { headers: { "x-b": "2" } }),
      () => seen(new Request(g, { headers: { "x-b": "2" } })),
    );
  },
  "fetch sends a Request with a form"({ server }) {
    const form = new FormData();
    form.append("photo", new File([counting(9)], "photo"));
    return fetch(new Request(`${server}/photo`, posting(form))).then((response) => response.arrayBuffer());
  },
  "fetch fails if its body fails": ({ server }) =>
    outcomes(() =>
      seen(
        `${server}/seen`,
        posting(
          new ReadableStream({
            start: (stream) => stream.enqueue(utf8("half")),
            pull: (stream) => delay(5).then(() => stream.error(new Error())),
          }),
        ),
      ),
    ),
  "fetch fails if its body is longer than stated": ({ server }) =>
    outcomes(() => seen(`${server}/seen`, posting(streamOf(utf8("abc")), { headers: { "content-length": "1" } }))),
  "fetch refuses what it cannot send": ({ server }) =>
    outcomes(
      () => fetch("/seen"),
      () => fetch(server.replace("http", "ftp")),
      () => fetch(server.replace("http", "httpx")),
      () => seen(`${server}/seen`, { body: "a" }),
      () => fetch(server.replace("//", "//ann:secret@")),
      () => fetch(server, { redirect: "never" as "error" }),
      () => seen(`${server}/seen`, posting(streamOf(utf8("abc")), { headers: { "content-length": "4" } })),
    ),
  "fetch receives a status": ({ server }) =>
    each([200, 204, 304, 404, 429, 451, 503, 511], async (status) => {
      const response = await fetch(`${server}/status/${status}#part`);
      return [
        response.status,
        response.ok,
        response.statusText,
        response.url,
        response.type,
        response.body === null,
        await response.text(),
      ];
    }),
  async "fetch receives headers"({ server, pause }) {
    const { headers } = await fetch(`${server}/headers`, { method: "HEAD" });
    pause();
    return outcomes(
      () => [headers.get("X-Twice"), headers.getSetCookie(), [...headers].filter(([name]) => /^(x|set)-/.test(name))],
      () => headers.set("a", "1"),
    );
  },
  async "fetch receives large bodies at once"({ server, pause }) {
    const responses = await Promise.all(["a", "é", "🐑"].map((text) => fetch(`${server}/echo`, posting(text.repeat(70_000)))));
    pause();
    return Promise.all([responses[0].clone(), ...responses].map(digestOf));
  },
  "fetch fails if the response is cut off": ({ server }) =>
    each(["cut/head", "cut/length", "cut/chunks"], async (route) => (await fetch(`${server}/${route}`)).text()),
  "fetch gives a body that can be transformed": ({ server }) =>
    each(
      [shifting(), new TransformStream(), new TransformStream({}), new TransformStream({ flush: (output) => output.enqueue(utf8("!")) })],
      async (step) => new Response((await fetch(`${server}/echo`)).body?.pipeThrough(step)).text(),
    ),
  "fetch gives a body for the copy of a Request": async ({ server }) =>
    new Request(new Request(server, posting((await fetch(`${server}/echo`)).body))).text(),
  "fetch gives a body that can be decompressed": async ({ server }) =>
    new Response((await fetch(`${server}/archive`)).body?.pipeThrough(new DecompressionStream("gzip"))).text(),
  "fetch gives a body that can be sent on": ({ server }) =>
    each([false, true], async (shifts) => {
      const { body } = await fetch(`${server}/echo`);
      return seen(`${server}/seen`, posting(shifts ? body?.pipeThrough(shifting()) : body));
    }),
  "fetch gives a body that can be cancelled": async ({ server }) => {
    const reader = ((await fetch(`${server}/slow`)).body as ReadableStream).getReader();
    await reader.read();
    return [(await Promise.all([reader.read(), delay(1).then(() => reader.cancel())]))[0].done, await delay(150)];
  },
  "fetch follows the redirects of a Request": ({ server }) =>
    each<() => Request>(
      [
        () => new Request(`${server}/302`, posting("text")),
        () => new Request(`${server}/307`, posting("text")).clone(),
        () => new Request(new Request(`${server}/308`, posting(new URLSearchParams("a=1"))), { method: "PUT" }),
        () => new Request(`${server}/307`, posting(streamOf(utf8("text")))).clone(),
        () => new Request(`${server}/303`, posting(streamOf(utf8("text")))),
        () => new Request(new Request(`${server}/301`, { redirect: "manual" }).clone()),
        () => new Request(`${server}/301`, new Request(server, { redirect: "error" })),
      ],
      async (make) => {
        const request = make();
        const response = await fetch(request);
        return [request.redirect, response.status, response.redirected, response.url, await response.text()];
      },
    ),
  "fetch follows a location in UTF-8": ({ server }) => seen(`${server}/abroad`),
  "fetch receives an unusual status, and no body for HEAD": async ({ server }) => [
    (await fetch(`${server}/status/999`)).clone().status,
    (await fetch(`${server}/encoded/gzip`, { method: "HEAD" })).body,
  ],
  "fetch decodes a response": ({ server }) =>
    each(["gzip", "deflate", "raw", "archive", "large", "empty", "damaged"], async (name) => digestOf(await fetch(`${server}/encoded/${name}`))),
  "fetch decodes an archive only once": async ({ server }) =>
    new Response((await fetch(`${server}/encoded/archive`)).body?.pipeThrough(new DecompressionStream("gzip"))).text(),
  "fetch gives a decoded body, which cannot be decoded again": async ({ server }) =>
    new Response((await fetch(`${server}/encoded/gzip`)).body?.pipeThrough(new DecompressionStream("gzip"))).text().catch(() => "refused"),
  async "fetch decodes a live response, which can be aborted"({ server }) {
    const control = new AbortController();
    const reader = ((await fetch(`${server}/encoded/live`, { signal: control.signal })).body as ReadableStream).getReader();
    const first = await reader.read();
    setTimeout(() => control.abort(), 5);
    return [first, await outcomes(() => reader.read())];
  },
  async "fetch receives during its upload"({ server }) {
    const { readable, writable } = new TransformStream();
    const writer = writable.getWriter();
    void writer.write(utf8("first"));
    const reader = ((await fetch(`${server}/duplex`, posting(readable))).body as ReadableStream).getReader();
    return [await reader.read(), await writer.write(utf8("second")), await reader.read(), await writer.close(), await reader.read()];
  },
  async "fetch sends more than a component's memory"({ server }) {
    let left = 300;
    const body = new ReadableStream({ pull: (stream) => (left-- > 0 ? stream.enqueue(new Uint8Array(1 << 20)) : stream.close()) });
    return (await fetch(`${server}/sink`, posting(body))).text();
  },
  async "fetch lets timers, blobs and other requests go on"({ server }) {
    const [control, order] = [new AbortController(), [] as unknown[]];
    const waiting = fetch(`${server}/never`, { signal: control.signal }).catch(({ name }) => order.push(name));
    order.push(await delay(5), (await chunksOf(new Blob([counting(100_000)]).stream())).length > 0);
    order.push(await Promise.all(Array.from({ length: 50 }, async (_, at) => (await fetch(`${server}/echo`, posting(String(at)))).text())));
    control.abort();
    return waiting.then(() => order);
  },
  async "fetch is aborted before its body is read"({ server }) {
    const control = new AbortController();
    const response = await fetch(`${server}/echo`, { signal: control.signal });
    return outcomes(() => (control.abort(), response.text()));
  },
  "fetch is aborted before the response": ({ server }) =>
    outcomes(
      () => fetch(`${server}/never`, { signal: AbortSignal.timeout(10) }),
      () => fetch(server, { signal: AbortSignal.abort() }),
      () => delay(5),
    ),
  "fetch is aborted within the body": ({ server }) =>
    each([(response: Response) => response.text(), (response: Response) => chunksOf(response.body as ReadableStream)], async (read) => {
      const control = new AbortController();
      const body = read(await fetch(`${server}/endless`, { signal: control.signal }));
      setTimeout(() => control.abort(), 5);
      return body.finally(() => delay(30));
    }),
  async "fetch is aborted after its end"({ server, pause }) {
    const control = new AbortController();
    const text = await (await fetch(`${server}/echo`, { signal: control.signal })).text();
    pause();
    return [control.abort(), await delay(1), text];
  },
};
