import assert from "node:assert/strict";
import { test } from "node:test";

import { generate } from "./stage";

test("keys and contents cannot be confused", () => {
  assert.equal(generate("pages", "home", undefined), "4:home");
  assert.notEqual(generate("pages", "home", Uint8Array.of(1)), generate("pages", "home01", undefined));
});
