// The reader and the writer of CBOR at their limits. The library cborg is the reference.

import assert from "node:assert/strict";
import { test } from "node:test";

import * as cborg from "cborg";

import { Tagged, decode, decodeItem, encodeContent, encodeItem, encodeValue, ownBytes } from "../src/cbor";
import { DecodeError } from "../src/errors";
import { STORED_FORMS, bytesOf, hexOf } from "./stored-forms";

const REFUSED = Symbol("refused");

function orRefused(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return REFUSED;
  }
}

const HALVES = Uint8Array.from([0x9f, ...Array.from({ length: 2 ** 16 }, (_, half) => [0xf9, half >> 8, half]).flat(), 0xff]);
const FRACTIONS = (cborg.decode(HALVES) as number[]).filter((number) => !Number.isInteger(number));

/** A subnormal float of 16 bits, except a power of two. */
const staysLong = (number: number) => Math.abs(number) < 2 ** -14 && !Number.isInteger(Math.log2(Math.abs(number)));

// These tests compare number by number, because the report of two long lists that differ can take all memory.
test("floats of 16 bits are read and written as by cborg", () => {
  const numbers: number[] = cborg.decode(HALVES);
  for (const read of [decode(HALVES), decode(encodeItem(decodeItem(HALVES)))] as number[][]) {
    assert.equal(read.length, numbers.length);
    numbers.forEach((number, at) => assert.equal(read[at], number));
  }
  for (const number of FRACTIONS) if (!staysLong(number)) assert.equal(hexOf(encodeItem(number)), hexOf(cborg.encode(number)));
});

test("subnormal floats of 16 bits keep the 32 bits from which released SDKs derive keys", () => {
  const numbers = FRACTIONS.filter(staysLong);
  assert.equal(numbers.length, 2 * (1023 - 10));
  for (const number of numbers) assert.equal(hexOf(encodeContent(number)), `fa${hexOf(new Uint8Array(Float32Array.of(number).buffer).reverse())}`);
});

test("heads without a tag are read or refused as by cborg", () => {
  for (let first = 0; first < 256; first++) {
    for (const length of first >> 5 === 6 ? [] : [0, 1, 2, 3, 4, 7, 8, 9]) {
      for (const filler of [0, 20, 0x40, 0xff]) {
        const bytes = Uint8Array.of(first, ...new Uint8Array(length).fill(filler));
        let expected: unknown;
        try {
          expected = cborg.decode(bytes, { allowBigInt: true, useMaps: true });
        } catch {
          expected = REFUSED;
        }
        if (expected instanceof Map && expected.size === 0) expected = {};
        assert.deepEqual([bytes, orRefused(() => decode(bytes))], [bytes, expected]);
      }
    }
  }
});

test("large values have the bytes that cborg gives them", () => {
  for (const length of [255, 256, 65535, 65536]) {
    const list = Array.from({ length }, (_, at) => (at % 7 === 0 ? `é${at}` : `k${at}`));
    const fields = Object.fromEntries(list.map((key) => [key, 1]));
    const plain = ["x".repeat(length), "€".repeat(length), list];
    // An absent field and a set make the writer correct their heads.
    const { cbor } = encodeValue([plain, { ...fields, absent: undefined }, new Set(list)], "plain");
    assert.deepEqual(cbor, ownBytes(cborg.encode([plain, fields, new Tagged(258, list)], { mapSorter: undefined })));
    assert.deepEqual(encodeItem(decode(cbor)), cbor);
  }
});

test("value that is cut off is refused, although its buffer has the rest", () => {
  for (const { hex } of STORED_FORMS) {
    const whole = bytesOf(`616161${hex}`).subarray(3);
    for (let length = 0; length < whole.length; length++) {
      for (const read of [decode, decodeItem]) assert.throws(() => read(whole.subarray(0, length)), DecodeError, `${length} bytes of ${hex}`);
    }
  }
});
