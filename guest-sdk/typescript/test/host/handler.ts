// The component of the tests on a real host. It is an HTTP handler, so that one build serves for the cases and for `serve`.

import { serve } from "../../src/http";
import { Cache, withLock } from "../../src/index";
import { CASES, OUTAGE_CASES, sleep } from "../cases";

const counters = new Cache<number>("counters");
let requests = 0;

function increment(name: string): Promise<number> {
  return withLock(name, async () => {
    const count = ((await counters.get(name)) ?? 0) + 1;
    await counters.set(name, count);
    return count;
  });
}

function brokenStream(): ReadableStream {
  return new ReadableStream({
    start: (stream) => stream.enqueue(Uint8Array.of(1)),
    pull: (stream) => sleep(20).then(() => stream.error(new Error("broken"))),
  });
}

const ROUTES: Record<string, (name: string, request: Request) => Promise<Response>> = {
  async case(name) {
    const outcome = await (CASES[name] ?? OUTAGE_CASES[name])(name, sleep).then(() => "passed", String);
    return new Response(outcome);
  },
  async echo(_, request) {
    const headers = { "x-seen": `${request.method} ${request.url} ${request.headers.get("x-given")}`, connection: "close" };
    return new Response(await request.arrayBuffer(), { status: 201, headers });
  },
  throw: () => Promise.reject(new Error("thrown")),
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

export const incomingHandler = serve((request) => {
  const [, route, name = ""] = new URL(request.url).pathname.split("/");
  requests++;
  return ROUTES[route](decodeURIComponent(name), request);
});
