import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { reset } from "bellwether-guest/testing";

import { greet } from "./greeting";

beforeEach(reset);

test("each name gets a number of its own", async () => {
  const greetings = await Promise.all(["Ann", "Bob", "Ann"].map(greet));
  assert.deepEqual(greetings, ["Hello Ann, you are visitor 1", "Hello Bob, you are visitor 2", "Hello Ann, you are visitor 1"]);
});

test("an empty name is refused", async () => {
  await assert.rejects(greet(""), /the name is missing/);
});
