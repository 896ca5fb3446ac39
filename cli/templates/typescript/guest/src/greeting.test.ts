import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Cache } from "bellwether-guest";
import { advance, reset, setOutage } from "bellwether-guest/testing";

import { greet } from "./greeting";

beforeEach(reset);

test("a greeting is kept for an hour", async () => {
  const greetings = new Cache("greetings");
  assert.equal(await greet("Ann"), "Hello Ann");
  assert.equal(await greetings.get("Ann"), "Hello Ann");
  advance(3_600_000);
  assert.equal(await greetings.get("Ann"), undefined);
});

test("a greeting needs no store", async () => {
  setOutage(true);
  assert.equal(await greet("Ann"), "Hello Ann");
});
