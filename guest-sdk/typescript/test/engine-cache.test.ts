// `host/run.ts` tests a component that was built from the cache. These are the reasons not to use it.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { withCache } from "../src/bundler/engine-cache.mjs";

const moduleOf = (code: number, data: number[]) => Buffer.from([0, 97, 115, 109, 1, 0, 0, 0, 10, 1, code, 11, data.length, ...data]);

test("engine is made again after a change of its inputs, or damage", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "engine-cache-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const [wit, cache] = [join(folder, "wit"), join(folder, "cache")];
  mkdirSync(join(wit, "deps"), { recursive: true });
  let runs = 0;
  const steps = { spliceBindings: () => ++runs, stubWasi: (module: Uint8Array) => moduleOf(++runs, [...module.subarray(13)]) };
  const splice = ({ version = "1", code = 0, features = ["http"], world = "a" } = {}) =>
    withCache(steps, cache, version).spliceBindings(moduleOf(code, []), features, undefined, wit, world);
  for (const change of [{ version: "2" }, { code: 1 }, { features: [] }, { world: "b" }]) {
    const first = splice();
    assert.deepEqual([splice(), splice(change)], [first, runs]);
    assert.notEqual(runs, first);
  }
  for (const change of [() => writeFileSync(join(wit, "deps/a.wit"), "a"), () => truncateSync(join(cache, readdirSync(cache)[0]), 33)]) {
    const before = splice();
    change();
    assert.notEqual(splice(), before);
  }
  // Emacs leaves such a link beside a file that is being edited.
  const kept = splice();
  symlinkSync("nowhere", join(wit, ".#a.wit"));
  assert.equal(splice(), kept);
  const stub = (code: number, data: number[]) => withCache(steps, cache, "1").stubWasi(moduleOf(code, data), [], undefined, wit);
  runs = 0;
  assert.deepEqual([stub(0, [1]), stub(0, [2, 3]), stub(1, [2, 3])], [moduleOf(1, [1]), moduleOf(1, [2, 3]), moduleOf(2, [2, 3])]);
});
