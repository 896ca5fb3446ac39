import assert from "node:assert/strict";
import { test } from "node:test";

import { Float, Simple, Tagged } from "bellwether-guest/stage";

import { deserialize, serialize } from "./stage";

test("a value comes back with its types", () => {
  const value = { id: 2n ** 63n, photo: Uint8Array.of(0, 255), price: new Float(1), sizes: new Map([[38, [null, undefined, "few"]]]) };
  assert.deepEqual(deserialize(serialize(value)), value);
});

test("plain data comes back", () => {
  const value = { rows: [["list", 0.5], { note: null }] };
  assert.deepEqual(deserialize(serialize(value)), value);
});

test("a long text is not escaped, also beside many other items", () => {
  const value = { page: '"'.repeat(2_000_000), ids: Array.from({ length: 10_000 }, () => 1) };
  assert.ok(serialize(value).length < 2_100_000);
});

test("a date keeps its tag and its text", () => {
  const value = [new Simple(0), new Tagged(0, "2026-01-02T03:04:00.123456+01:00")];
  assert.deepEqual(deserialize(serialize(value)), value);
});

test("another format is refused", () => {
  assert.throws(() => deserialize(new TextEncoder().encode("[1]")), /another format/);
});
