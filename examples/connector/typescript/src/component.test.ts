import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { beforeEach, test } from "node:test";

import { Cache } from "bellwether-guest";
import { advance, answerImports, answerRequests, reset, setOutage, setSetting } from "bellwether-guest/testing";

import { deliver } from "./component";

const event = (id: unknown) => Buffer.from(JSON.stringify({ id }));
const sign = (body: Buffer) => createHmac("sha256", "secret").update(body).digest("hex");
const send = (id: unknown) => deliver(event(id), sign(event(id)));

let tokens: number;
let requests: Request[];
let usage: string[];
/** What /events answers next, before it answers 200 again. */
let statuses: number[];

const sentTokens = () => requests.map(({ headers }) => headers.get("authorization"));

function upstream(request: Request): Response {
  if (request.url === "http://api.test/token") return Response.json({ access_token: `t${++tokens}`, expires_in: 100 });
  requests.push(request);
  return new Response(null, { status: statuses.shift() ?? 200 });
}

beforeEach(() => {
  reset();
  [tokens, requests, usage, statuses] = [0, [], [], []];
  setSetting("webhook-secret", "secret");
  setSetting("upstream", "http://api.test");
  answerRequests(upstream);
  answerImports({ "record-usage": (id: string) => usage.push(id) });
});

test("an event is forwarded, and the platform is told", async () => {
  assert.equal(await send("a"), "forwarded");
  const [{ method, url, headers }] = requests;
  assert.deepEqual([method, url, headers.get("idempotency-key")], ["POST", "http://api.test/events", "a"]);
  assert.deepEqual([await requests[0].json(), usage], [{ id: "a" }, ["a"]]);
});

test("a wrong signature is rejected", async () => {
  for (const signature of [sign(event("b")), `${sign(event("a"))}x`, "é", ""]) {
    assert.equal(await deliver(event("a"), signature), "rejected");
  }
  assert.deepEqual([tokens, requests], [0, []]);
});

test("an event without an id is an error", () => assert.rejects(send(undefined), /has no id/));

test("a duplicate is not forwarded", async () => {
  assert.deepEqual((await Promise.all([send("a"), send("a")])).sort(), ["duplicate", "forwarded"]);
  assert.deepEqual([requests.length, usage], [1, ["a"]]);
});

test("one token serves until it expires", async () => {
  await send("a");
  advance(89_999);
  await send("b");
  advance(1);
  await send("c");
  assert.deepEqual(sentTokens(), ["Bearer t1", "Bearer t1", "Bearer t2"]);
});

test("a 401 replaces the token, once for each delivery", async () => {
  statuses = [401, 200, 401, 401];
  assert.equal(await send("a"), "forwarded");
  await assert.rejects(send("b"), /401/);
  assert.deepEqual(sentTokens(), ["Bearer t1", "Bearer t2", "Bearer t2", "Bearer t3"]);
});

test("a 401 keeps the newer token of another caller", async () => {
  statuses = [401];
  answerRequests(async (request) => {
    if (request.url.endsWith("/events")) await new Cache("tokens").set("api", "newer");
    return upstream(request);
  });
  await send("a");
  assert.deepEqual(sentTokens(), ["Bearer t1", "Bearer newer"]);
});

test("a 429 is an error, and the next delivery succeeds", async () => {
  statuses = [429];
  await assert.rejects(send("a"), /429/);
  assert.deepEqual([await send("a"), usage], ["forwarded", ["a"]]);
});

test("events beyond the first five wait 20 ms each", async () => {
  for (const id of "abcdefg") await send(id);
  assert.equal(await new Cache("tokens").ttl("api"), 90_000 - 40);
});

test("an outage of the store is an error, and nothing is sent", async () => {
  setOutage(true);
  await assert.rejects(send("a"), /unavailable/);
  assert.deepEqual([tokens, requests], [0, []]);
});
