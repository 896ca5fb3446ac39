import assert from "node:assert/strict";
import { get } from "node:http";
import { beforeEach, test } from "node:test";

import { Cache, sleep } from "../src/index";
import { answerRequests, reset } from "../src/testing";
import { startServer } from "./web-server";

beforeEach(reset);

test("answer gets the request, and redirects are followed as in a component", async () => {
  const seen: unknown[] = [];
  answerRequests(async (request) => {
    seen.push([request.method, request.url, request.headers.get("authorization"), await request.text()]);
    return request.url === "http://a.test/" ? Response.redirect("http://b.test/", 307) : new Response("done");
  });
  const response = await fetch("http://a.test/", { method: "POST", body: "event", headers: { authorization: "secret" } });
  assert.deepEqual([await response.text(), response.url, response.redirected], ["done", "http://b.test/", true]);
  assert.deepEqual(seen, [["POST", "http://a.test/", "secret", "event"], ["POST", "http://b.test/", null, "event"]]);
  assert.equal((await fetch(new Request("http://a.test/"))).url, "http://b.test/");
  assert.equal((await fetch(new Request("http://a.test/", { redirect: "manual" }))).status, 307);
  assert.equal((await fetch("http://a.test/", { redirect: "manual" })).status, 307);
  await assert.rejects(fetch("http://a.test/", { redirect: "error" }), TypeError);
});

test("answer that throws or returns nothing fails as the network does", async () => {
  answerRequests(() => Promise.reject(new Error("reset by peer")));
  await assert.rejects(fetch("http://a.test/"), { name: "TypeError", message: /GET http:\/\/a.test\/ has failed.*reset by peer/ });
  answerRequests(() => undefined as never);
  await assert.rejects(fetch("http://a.test/"), /has to return a Response/);
});

test("answer that hangs ends with the signal of the request", async () => {
  const controller = new AbortController();
  answerRequests(() => new Promise(() => controller.abort()));
  await assert.rejects(fetch("http://a.test/", { signal: controller.signal }), { name: "AbortError" });
});

test("answer keeps other clients from the network until the reset", async (t) => {
  const web = await startServer();
  t.after(web.stop);
  const load = () => new Promise((resolve, reject) => get(`${web.url}/echo`, (answer) => resolve(answer.resume().statusCode)).on("error", reject));
  answerRequests(() => new Response(null, { status: 418 }));
  await assert.rejects(load(), /use the global `fetch`/);
  assert.equal((await fetch(`${web.url}/echo`)).status, 418);
  reset();
  assert.deepEqual([await load(), (await fetch(`${web.url}/echo`)).status], [200, 200]);
});

test("sleeps end in their order, and move the clock together", async () => {
  const [cache, hour, left] = [new Cache("pages"), 3_600_000, [] as unknown[]];
  await cache.set("key", 1, { expire: 10 * hour });
  await Promise.all([3, 1, 2].map((hours) => sleep(hours * hour).then(async () => left.push(await cache.ttl("key")))));
  assert.deepEqual(left, [9 * hour, 8 * hour, 7 * hour]);
});
