// What the tests on a real host call. It is an HTTP handler, so that one build serves for the cases and for `serve`.

import { decode, encodeContent, encodeValue, hasExactForm } from "../../src/cbor";
import { host } from "../../src/component-host";
import type { ExecutionContext, Handler, Settings } from "../../src/http";
import { Cache, setting, withLock } from "../../src/index";
import { equal } from "../assert";
import { variable } from "../build/node_modules/early/variable.js";
import { CASES, OUTAGE_CASES, sleep } from "../cases";
import { jsonCases } from "../json-cases";
import { perform } from "../parity/call";
import { DIFFERENT_CALLS } from "../parity/differences";
import { CALLS } from "../parity/index";
import { REFUSAL_CASES } from "../refusal-cases";
import { STORED_FORMS, bytesOf, hexOf } from "../stored-forms";
import { UPDATE_CASES, UPDATE_OUTAGE_CASES } from "../update-cases";
import { WEB_CASES } from "../web-cases";

const ALL_CASES = { ...CASES, ...OUTAGE_CASES, ...jsonCases(host), ...UPDATE_CASES, ...UPDATE_OUTAGE_CASES, ...REFUSAL_CASES };
const counters = new Cache<number>("counters");
let requests = 0;

const atBuild = [variable, outcomeOf(() => setting("EARLY", "fallback")), outcomeOf(() => String(process.env.OWN))];

function outcomeOf(read: () => string): string {
  try {
    return read();
  } catch (error) {
    return String(error);
  }
}

function increment(name: string): Promise<number> {
  return withLock(name, async () => {
    const count = ((await counters.get(name)) ?? 0) + 1;
    await counters.set(name, count);
    return count;
  });
}

async function repeat(step: () => Promise<unknown>): Promise<void> {
  for (let count = 0; count < 200; count++) await step();
}

/** The engine has its own conversions of texts and numbers. */
function checkStoredForms(): string {
  for (const { value, writers, hex, read } of STORED_FORMS) {
    const bytes = bytesOf(hex);
    // A content has its keys in another order than its value.
    if (writers.some((writer) => writer !== "content")) {
      equal(decode(bytes), read);
      equal(hexOf(encodeValue(value, hasExactForm(bytes) ? "exact" : "plain").cbor), hex);
    }
    if (writers.includes("content")) equal(hexOf(encodeContent(value)), hex);
  }
  return "passed";
}

function brokenStream(): ReadableStream {
  return new ReadableStream({
    start: (stream) => stream.enqueue(Uint8Array.of(1)),
    pull: (stream) => sleep(20).then(() => stream.error(new Error("broken"))),
  });
}

const ROUTES: Record<string, (name: string, request: Request, settings: Settings, context: ExecutionContext) => Promise<Response>> = {
  web: async (name, request) => new Response(await WEB_CASES[name](await request.text()).then(() => "passed", String)),
  async call(name, request) {
    const { given, collects } = await request.json();
    return new Response(await perform(CALLS[name] ?? DIFFERENT_CALLS[name], given, collects), { headers: { "x-requests": String(requests) } });
  },
  forms: async () => new Response(outcomeOf(checkStoredForms)),
  load: async (_, request) => new Response(await fetch(await request.text()).then(({ status }) => `${status}`, String)),
  forward: async (_, request) => fetch(new Request(String(request.headers.get("x-target")), request)),
  imitate: async (_, request) => fetch(String(request.headers.get("x-target")), request),
  async crowd(_, request) {
    const [target, open] = [await request.text(), [] as Response[]];
    const refusal = await (async () => {
      while (open.length < 600) open.push(await fetch(target));
    })().catch(String);
    await open[0].body?.cancel();
    return new Response(`${refusal} ${(await fetch(target)).status}`);
  },
  async reject() {
    void Promise.reject(new Error("nobody awaits this"));
    await sleep(1);
    console.error("after the rejection");
    return new Response();
  },
  settings: async (name, _, settings) => Response.json([outcomeOf(() => setting(name)), settings[name], process.env[name]]),
  early: async () => Response.json(atBuild),
  upload: async (_, request) => new Response((await request.formData()).get("file")),
  cookies: async (_, request) => new Response(request.headers.get("cookie"), { headers: [["set-cookie", "a=1, b"], ["set-cookie", "c=2"]] }),
  status: async (status) => new Response(null, { status: Number(status), headers: new Response("other").headers }),
  // As middleware does, these give the headers of one response to another body.
  replaced: async () => new Response("longer", new Response("short")),
  streamed: async () => new Response(new Blob(["longer"]).stream(), new Response("short")),
  async later(name, request, _, context) {
    const server = await request.text();
    const note = (value: string) => new Cache("later").set(name, value);
    if (name === "given") context.waitUntil(sleep(50).then(() => note("done")));
    if (name === "failed") context.waitUntil(sleep(1).then(() => Promise.reject(new RangeError("too late"))));
    if (name === "fetched") void fetch(`${server}/echo`).then(async (response) => note(await response.text()));
    // The first timer is set only after the response has been sent.
    if (name === "bare") void repeat(() => counters.get("none")).then(() => sleep(20)).then(() => sleep(20)).then(() => note("done"));
    if (name === "unnoticed") void repeat(() => Promise.resolve()).then(() => sleep(1));
    if (name === "interval") setInterval(() => undefined, 60_000);
    return new Response("accepted");
  },
  async race() {
    await Promise.race([counters.get("none"), sleep(5000)]);
    return Response.json(requests);
  },
  async types(name) {
    const load = (id: bigint) => new Cache(name).getOrCompute("key", () => ({ id }));
    return Response.json([await load(7n), await load(8n)].map(({ id }) => `${typeof id} ${id}`));
  },
  async minutes(name) {
    const left = (cache: Cache) => cache.set("key", 1).then(async () => String(Math.ceil(Number(await cache.ttl("key")) / 60_000)), String);
    return Response.json([await left(new Cache(name, { serializer: "json" })), await left(new Cache(name, { expire: null }))]);
  },
  noted: async (name) => new Response((await new Cache<string>("later").get(name)) ?? ""),
  async case(name) {
    const outcome = await ALL_CASES[name](name, sleep).then(() => "passed", String);
    return new Response(outcome);
  },
  async echo(_, request) {
    const headers = { "x-seen": `${request.method} ${request.url} ${request.headers.get("x-given")}`, connection: "close" };
    return new Response(await request.arrayBuffer(), { status: 201, headers });
  },
  throw: async function priceOfItem() {
    throw new TypeError("thrown", { cause: new RangeError("beneath") });
  },
  async log() {
    console.error(new SyntaxError("logged"));
    return new Response((1234.5).toLocaleString());
  },
  broken: async () => new Response(brokenStream()),
  report: async (name) => Response.json(await new Cache("reports").getOrCompute(name, () => sleep(100).then(() => increment(name)))),
  async requests(name) {
    await new Cache("short", { expire: 1 }).getOrCompute(name, () => increment(name));
    return Response.json(requests);
  },
  // Instances that take two keys in opposite orders each hold what the other waits for.
  async pair(name) {
    const get = (key: string) => new Cache("pairs").getOrCompute(key, () => sleep(300).then(() => key));
    const [first, second] = name;
    return Response.json(await Promise.all([get(first), sleep(150).then(() => get(second))]));
  },
};

export const handle: Handler = (request, settings, context) => {
  const [, route, name = ""] = new URL(request.url).pathname.split("/");
  requests++;
  return ROUTES[route](decodeURIComponent(name), request, settings, context);
};
