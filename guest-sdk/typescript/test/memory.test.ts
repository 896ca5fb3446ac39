import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Cache, InvalidError, Lock, NotHeldError, setting, withLock } from "../src/index";
import { advance, breakLock, reset, setOutage, setSetting } from "../src/testing";
import { CASES, OUTAGE_CASES, sleep } from "./cases";

const pass = async (time: number) => advance(time);

beforeEach(reset);

for (const [name, run] of Object.entries(CASES)) test(name, () => run(name, pass));

for (const [name, run] of Object.entries(OUTAGE_CASES)) {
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
  await assert.rejects(withLock("job", work), { name: "UnavailableError", isTransient: true });
  assert.equal(value, 1);
});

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
