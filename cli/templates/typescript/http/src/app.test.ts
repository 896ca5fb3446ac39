import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { ComputationFailedError } from "bellwether-guest";
import { advance, reset, setOutage } from "bellwether-guest/testing";
import { HTTPException } from "hono/http-exception";

import { app } from "./app";

const report = async (id: string) => (await app.request(`/reports/${id}`)).json();
const post = (body: string) => app.request("/counters/visits", { method: "POST", body });

app.get("/missing", () => Promise.reject(new HTTPException(404)));
app.get("/bug", () => Promise.reject(new TypeError("a bug")));
app.get("/failed", () => Promise.reject(new ComputationFailedError("the source is down")));

beforeEach(reset);

test("a report is computed once in a minute", async () => {
  const first = { id: "7", computation: 1 };
  assert.deepEqual(await Promise.all([report("7"), report("7")]), [first, first]);
  advance(60_000);
  assert.deepEqual(await report("7"), { id: "7", computation: 2 });
});

test("a counter loses no increment", async () => {
  await Promise.all([post('{"by": 2}'), post('{"by": 3}')]);
  assert.deepEqual(await (await post('{"by": 1}')).json(), { count: 6 });
});

test("a user above the rate gets 429, and the seconds to wait", async () => {
  for (let count = 0; count < 5; count++) assert.equal((await app.request("/limited/ann")).status, 200);
  advance(900);
  const response = await app.request("/limited/ann");
  assert.deepEqual([response.status, response.headers.get("retry-after")], [429, "12"]);
  advance(12_000);
  assert.equal((await app.request("/limited/ann")).status, 200);
});

test("a status of Hono is kept, and a bug is logged and gives 500", async (t) => {
  const log = t.mock.method(console, "error", () => undefined);
  assert.deepEqual([(await app.request("/missing")).status, (await app.request("/bug")).status], [404, 500]);
  assert.deepEqual(log.mock.calls.map((call) => String(call.arguments)), ["TypeError: a bug"]);
});

test("a bad body gives 400, and an outage 503", async (t) => {
  t.mock.method(console, "error", () => undefined);
  for (const body of ["", "null", '{"by": "1"}', '{"by": 0.5}']) assert.equal((await post(body)).status, 400);
  setOutage(true);
  const response = await post('{"by": 1}');
  assert.equal(response.status, 503);
  assert.match(await response.text(), /unavailable/);
});

test("a computation that has failed for another caller gives 503", async (t) => {
  t.mock.method(console, "error", () => undefined);
  assert.equal((await app.request("/failed")).status, 503);
});

test("the large response can be cached", async () => {
  const response = await app.request("/large");
  assert.equal(response.headers.get("cache-control"), "max-age=60");
  assert.equal((await response.arrayBuffer()).byteLength, 1_000_000);
});
