import assert from "node:assert/strict";
import { test } from "node:test";

import { encodeValue } from "../src/cbor";

test("cycle with a large value is refused before it fills the memory", () => {
  let laps = 0;
  const value = {
    body: new Uint8Array(2 ** 17),
    get self(): unknown {
      laps++;
      return value;
    },
  };
  assert.throws(() => encodeValue(value, "plain"), /circular reference/);
  assert.ok(laps < 10, `it was written ${laps} times`);
});
