import assert from "node:assert/strict";
import { test } from "node:test";

import { Float } from "bellwether-guest/stage";

import { deserialize, serialize } from "./stage";

test("a value comes back with its types", () => {
  const value = { id: 2n ** 63n, photo: Uint8Array.of(0, 255), price: new Float(1), sizes: new Map([[38, [null, undefined, "few"]]]) };
  assert.deepEqual(deserialize(serialize(value)), value);
});

test("another format is refused", () => {
  assert.throws(() => deserialize(new TextEncoder().encode("[1]")), /another format/);
});
