import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Cache, InvalidError, Lock, NotHeldError, RateLimiter, setting, withLock } from "../src/index";
import { host } from "../src/memory/index";
import { advance, breakLock, reset, setOutage, setRate, setSetting } from "../src/testing";
import { CASES, OUTAGE_CASES, sleep } from "./cases";
import { jsonCases } from "./json-cases";
import { REFUSAL_CASES } from "./refusal-cases";
import { UPDATE_CASES, UPDATE_OUTAGE_CASES } from "./update-cases";

const pass = async (time: number) => advance(time);

beforeEach(reset);

for (const [name, run] of Object.entries({ ...CASES, ...jsonCases(host), ...UPDATE_CASES, ...REFUSAL_CASES })) test(name, () => run(name, pass));

for (const [name, run] of Object.entries({ ...OUTAGE_CASES, ...UPDATE_OUTAGE_CASES })) {
  test(name, () => {
    setOutage(true);
    return run(name, pass);
  });
}

test("computation that asks for its own key after an await is found in memory", async () => {
  const cache = new Cache("pages");
  const cycle = cache.getOrCompute("key", () => sleep(1).then(() => cache.getOrCompute("key", () => 1)));
  await assert.rejects(cycle, InvalidError);
});

test("outage under a lock computes the value, and fails the release", async () => {
  let value;
  const work = async () => {
    setOutage(true);
    value = await new Cache("pages").getOrCompute("key", () => 1);
  };
  await assert.rejects(withLock("job", work), { name: "UnavailableError", transient: true });
  assert.equal(value, 1);
});

test("deleted value does not return after an outage", async () => {
  const cache = new Cache("pages");
  for (const remove of [() => cache.delete("a"), () => cache.deletePattern("a*"), () => cache.clear(), () => cache.invalidateTag("x")]) {
    await cache.set("a", 1, { tags: ["x"] });
    setOutage(true);
    await assert.rejects(remove, { name: "UnavailableError", mayHaveHappened: true });
    setOutage(false);
    assert.equal(await cache.get("a"), undefined);
  }
});

test("update that always conflicts ends", async () => {
  const cache = new Cache("pages");
  const update = cache.update("key", () => (cache.set("key", 1), cache.delete("key"), 2));
  await assert.rejects(update, { name: "UnavailableError", mayHaveHappened: false });
});

test("limiter with the platform's rate rounds waits up, and does not drift", async () => {
  setRate("calls", { count: 3, period: 1000 });
  const limiter = new RateLimiter("calls");
  await limiter.take("key", 3);
  for (let at = 0; at < 300; at++) {
    const retryAfter = at % 3 === 0 ? 334 : 333;
    assert.deepEqual(await limiter.take("key"), { allowed: false, remaining: 0, retryAfter, fullAfter: 1000 });
    advance(retryAfter);
    assert.equal((await limiter.take("key")).allowed, true);
  }
  advance(60_000);
  assert.equal((await limiter.take("key")).remaining, 2);
});

const DEFAULT = { tag: "default" } as const;
const DEFAULTS = { expire: DEFAULT, herd: DEFAULT, identity: DEFAULT, serializer: DEFAULT, compressor: DEFAULT };
const hostCache = Object.getPrototypeOf(host.Cache.open("any", DEFAULTS));

test("increment, touch and setIfAbsent are one `apply` each, if the bindings can pass it", async (t) => {
  const [{ mock }, cache] = [t.mock.method(hostCache, "apply"), new Cache("pages")];
  assert.deepEqual([await cache.setIfAbsent("key", 1), await cache.increment("key", -3), await cache.touch("key")], [true, -2, true]);
  t.mock.method(host, "passesNegatives", () => false);
  assert.deepEqual([await cache.increment("key", -1), await cache.increment("key"), mock.callCount()], [-3, -2, 4]);
});

test("cache leaves what it does not name to the platform", async (t) => {
  const { mock } = t.mock.method(host.Cache, "open");
  const opened = async (options: ConstructorParameters<typeof Cache>[1]) => {
    await new Cache(`inherits-${mock.callCount()}`, options).withVersion(2).get("key");
    const { expire, herd } = mock.calls[mock.callCount() - 1].arguments[1];
    return `${expire.tag} ${herd.tag}`;
  };
  assert.equal(await opened({}), "default default");
  assert.equal(await opened({ serializer: "json" }), "default default");
  assert.equal(await opened({ expire: 1 }), "after default");
  assert.equal(await opened({ expire: null }), "never default");
  assert.equal(await opened({ herd: null }), "default off");
  assert.equal(await opened({ herd: { herdTimeout: 1, extendTimeout: 1 } }), "default on");
  assert.deepEqual([await opened({ inherit: true, herd: null }), await opened({ inherit: false, expire: 1 })], ["default off", "after off"]);
});

test("lookup with a wait gives up on the computation of another instance", async () => {
  host.Cache.open("pages", DEFAULTS).lookup(["key"], { wait: { tag: "none" }, tags: [], unreadable: new Uint32Array() });
  const lookup = () => new Cache("pages").getOrCompute("key", () => 1, { wait: 20 });
  await assert.rejects(lookup(), { name: "BusyError" });
  await assert.rejects(withLock("job", lookup), { name: "BusyError" });
});

test("increment to an unsafe sum is taken back, or says that it may have happened", async (t) => {
  const [cache, { apply }] = [new Cache("pages"), hostCache];
  let meanwhile: () => unknown;
  t.mock.method(hostCache, "apply", function (this: unknown, ...given: unknown[]) {
    return [apply.apply(this, given), meanwhile()][0];
  });
  const cases: [() => unknown, boolean, unknown][] = [
    [() => undefined, false, Number.MAX_SAFE_INTEGER],
    [() => cache.delete("key"), true, undefined],
    [() => cache.set("key", 0), true, 0],
    [() => setOutage(true), true, 2n ** 53n],
  ];
  for (const [other, mayHaveHappened, left] of cases) {
    meanwhile = other;
    await cache.set("key", Number.MAX_SAFE_INTEGER);
    await assert.rejects(cache.increment("key"), { name: "InvalidError", mayHaveHappened });
    setOutage(false);
    assert.equal(await cache.get("key"), left);
  }
});

test("note has a limit", () => assert.rejects(new Lock("job", { class: "a", note: "a".repeat(1025) }).acquire(), { name: "LimitError" }));

test("testing breaks a lock", () => assert.rejects(withLock("job", () => breakLock("job")), NotHeldError));

test("setting is that of the test, or of the environment, or the fallback", () => {
  process.env.SHOP_CURRENCY = "EUR";
  setSetting("SHOP_CURRENCY", "");
  assert.equal(setting("SHOP_CURRENCY", "USD"), "");
  reset();
  assert.deepEqual([setting("SHOP_CURRENCY", "USD"), setting("toString", "none")], ["EUR", "none"]);
  assert.throws(() => setting("SHOP_SECRET"), { name: "InvalidError", message: /SHOP_SECRET/ });
});

test("testing resets entries and locks", async () => {
  await new Cache("pages").set("key", 1);
  await new Lock("job").acquire();
  reset();
  assert.deepEqual([await new Cache("pages").exists("key"), await new Lock("job").isLocked()], [false, false]);
});
