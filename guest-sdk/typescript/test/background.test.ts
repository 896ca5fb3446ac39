import assert from "node:assert/strict";
import { test } from "node:test";

import { beginWork, finishWork, track, trackTimers } from "../src/background";
import { pause } from "../src/instance";
import { sleep } from "./cases";

trackTimers();

/** Makes a call that leaves work behind. */
function callWith(work: () => unknown): Promise<void> {
  beginWork();
  work();
  return finishWork();
}

test("call waits neither for a time limit nor for timers without an end, and warns once", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  let [timer, hasFired, ticks] = [undefined as NodeJS.Timeout | undefined, false, 0];
  await callWith(() => (timer = setTimeout(() => (hasFired = true), 1000)));
  clearTimeout(timer);
  const tick = () => ++ticks < 100 && (timer = setTimeout(tick, 20));
  await callWith(tick);
  clearTimeout(timer);
  assert.deepEqual([hasFired, ticks < 100, warn.mock.callCount()], [false, true, 1]);
});

test("call waits for short timers, for its own pauses and for tracked work", async () => {
  for (const work of [() => sleep(100).then(() => sleep(100)), () => pause(300), () => track(sleep(300))]) {
    let isDone = false;
    await callWith(() => work().then(() => (isDone = true)));
    assert.ok(isDone, String(work));
  }
});
