import assert from "node:assert/strict";
import { test } from "node:test";

import { decode, encode, greeting } from "./greeting";

const bytes = (text: string) => Uint8Array.from(text, (character) => character.charCodeAt(0));

test("a greeting is a text in CBOR", () => {
  assert.deepEqual(encode(greeting("Ann")), bytes("\x7a\0\0\0\x09Hello Ann"));
});

test("a text comes back from any form", () => {
  const long = "é".repeat(300);
  assert.deepEqual([encode(long), bytes("\x62Hi"), bytes("\x78\x02Hi")].map(decode), [long, "Hi", "Hi"]);
  assert.throws(() => decode(bytes("\x07")));
});
