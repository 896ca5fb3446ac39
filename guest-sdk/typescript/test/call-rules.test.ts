// The rules of docs/reference/typescript.md for which that page has no example.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Cache, RateLimiter, sleep } from "../src/index";
import { reset } from "../src/testing";

const cache = new Cache("examples");

beforeEach(reset);

test("plain cache returns an instance as its properties on a miss", async () => {
  class Point { x = 1; }
  assert.deepEqual(await new Cache("plain", { plain: true }).getOrCompute("point", () => new Point()), { x: 1 });
});

test("lookup replaces a refused entry, and returns a value that it cannot store", async () => {
  const numbers = new Cache("examples", {
    parse(value) {
      if (typeof value !== "number") throw new Error("no number");
      return value;
    },
  });
  await cache.set("price", "four");
  await assert.rejects(numbers.get("price"), { name: "DecodeError" });
  assert.deepEqual(await numbers.getOrCompute("price", () => 4), 4);

  assert.deepEqual(await cache.getOrCompute("late", (entry) => { entry.expire = -1; return 4; }), 4);
  assert.deepEqual(await cache.exists("late"), false);

  assert.deepEqual(await numbers.getOrCompute("text", () => "four" as never), "four");
  assert.deepEqual(await numbers.exists("text"), false);
  await numbers.set("text", "four" as never); // is not checked
});

test("update refuses an async function", async () => {
  await assert.rejects(cache.update("hits", async () => 3), { name: "InvalidError" });
});

test("peek and a cost of zero take nothing, and a cost is below 2^31", async () => {
  const logins = new RateLimiter("logins", { count: 1, period: 60_000 });
  assert.deepEqual((await logins.peek("ann")).remaining, 1);
  assert.deepEqual(await logins.take("ann"), { allowed: true, remaining: 0, retryAfter: 0, fullAfter: 60_000 });
  assert.deepEqual((await logins.take("ann", 0)).allowed, true);
  await assert.rejects(logins.take("ann", 2 ** 31), { name: "InvalidError" });
});

test("computation that asks for its own key after an await fails under Node.js", async () => {
  async function asksAfterAwait() {
    await sleep(1);
    return cache.getOrCompute("own", () => 1); // a component traps here
  }
  await assert.rejects(cache.getOrCompute("own", asksAfterAwait), { name: "InvalidError" });
});
