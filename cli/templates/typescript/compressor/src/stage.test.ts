import assert from "node:assert/strict";
import { test } from "node:test";

import { compress, decompress } from "./stage";

test("bytes are restored, within the size that is allowed", () => {
  const plain = new Uint8Array(1000).fill(7);
  const packed = compress(plain);
  assert.ok(packed);
  assert.deepEqual(decompress(packed, 1000n), plain);
  assert.throws(() => decompress(packed, 999n));
  assert.throws(() => decompress(packed.slice(0, 8), 1000n));
  assert.equal(compress(Uint8Array.of(1, 2, 3)), undefined);
});

test("a run can end at any byte", () => {
  for (let at = 0; at < 600; at++) {
    const plain = new Uint8Array(600).fill(200);
    plain[at] = 1;
    const packed = compress(plain);
    assert.ok(packed);
    assert.deepEqual(decompress(packed, 600n), plain);
  }
});
