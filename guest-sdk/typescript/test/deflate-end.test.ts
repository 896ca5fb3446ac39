import assert from "node:assert/strict";
import { test } from "node:test";
import { constants, deflateRawSync } from "node:zlib";

import * as fc from "fast-check";

import { DeflateEnd } from "../src/engine/deflate-end";

const STRATEGIES = [constants.Z_DEFAULT_STRATEGY, constants.Z_FIXED, constants.Z_HUFFMAN_ONLY, constants.Z_RLE];

// Repeated parts have matches of all lengths and distances. With little memory, zlib writes many blocks.
const part = fc.tuple(fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" }), fc.nat(3000)).map(([bytes, size]) => Buffer.alloc(size, bytes));
const content = fc.array(part, { maxLength: 20, size: "max" }).map((parts) => Buffer.concat([...parts, ...parts.slice(0, 2)]));
const options = fc.record({ level: fc.nat(9), memLevel: fc.constantFrom(1, 8), strategy: fc.constantFrom(...STRATEGIES) });

test("end of deflate data is reached with its last byte, in chunks of any size", () => {
  const property = fc.property(content, options, fc.constantFrom(1, 7, 1000, 100_000), (content, options, size) => {
    const [bytes, end] = [deflateRawSync(content, options), new DeflateEnd()];
    for (let at = 0; at < bytes.length - 1; at += size) {
      end.add(bytes.subarray(at, Math.min(at + size, bytes.length - 1)));
      assert.equal(end.isReached, false);
    }
    end.add(bytes.subarray(-1));
    assert.equal(end.isReached, true);
  });
  fc.assert(property, { seed: 1, numRuns: 150 });
});

test("end of deflate data is not reached by a flush", () => {
  const end = new DeflateEnd();
  end.add(deflateRawSync("tea", { finishFlush: constants.Z_SYNC_FLUSH }));
  assert.equal(end.isReached, false);
});

test("damaged deflate data is refused before it fills the memory", () => {
  const [end, junk] = [new DeflateEnd(), new Uint8Array(2000).fill(255)];
  end.add(junk);
  assert.throws(() => end.add(junk), /damaged/);
  fc.assert(fc.property(fc.uint8Array({ maxLength: 500, size: "max" }), (bytes) => new DeflateEnd().add(bytes)), { seed: 1, numRuns: 500 });
});
