// An instance warns of its own lock only once, so this file has a process of its own.

import assert from "node:assert/strict";
import { test } from "node:test";

import { BusyError, Cache, MultiLock, withLock } from "../src/index";
import { reportOf, shortened } from "../src/text";

test("warning of an own lock names only the lock that is held", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  await withLock("a", () => assert.rejects(new MultiLock(["a", "b"]).acquire(2000), BusyError));
  assert.equal(warn.mock.callCount(), 1);
  assert.match(String(warn.mock.calls[0]?.arguments[0]), /waiting for the lock "a", which it holds itself/);
});

test("long report keeps both ends within 4 KiB", () => {
  const report = shortened(`first\n${"€€€\n".repeat(10_000)}last`);
  assert.ok(Buffer.byteLength(report) < 4096);
  assert.match(report, /^first.*last$/s);
});

test("report does not show what `parse` has thrown", async () => {
  const cache = new Cache("reports", { parse: (data) => assert.fail(`${JSON.stringify(data)} is unknown`) });
  await new Cache("reports").set("a", "hunter2");
  for (const call of [() => cache.get("a"), () => cache.update("b", () => "hunter2" as never)]) {
    await assert.rejects(call, (error: Error) => {
      assert.match(reportOf(error.cause), /hunter2/);
      assert.doesNotMatch(reportOf(new Error("outer", { cause: error })), /hunter2/);
      return true;
    });
  }
});
