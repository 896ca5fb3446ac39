// The clients get the answers of a unit test.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { answerRequests, reset } from "bellwether-guest/testing";

import { CALLS } from "./calls";
import { newApi } from "./upstream";

const call = async (name: string) => JSON.stringify(await CALLS[name]?.("http://api.test"));

beforeEach(() => {
  reset();
  answerRequests(newApi());
});

const EXPECTED = {
  axios: /"POST","target":"\/seen".*\["ERR_BAD_RESPONSE",307\],\["ERR_BAD_REQUEST",404\],\["ETIMEDOUT",null\]/,
  "form-data": /\["logo","logo.png",137,255,10,0\],\["rows","rows.csv",97,10,98\]/,
  ky: /"POST","target":"\/seen\?q=1".*"\/busy-once".*307,"no such thing","TimeoutError",2,1\]/,
  "openapi-fetch": /"PUT","target":"\/seen\/7"/,
  openai: /1,true,\["Hello","🐑"\].*"\/busy-once".*"NotFoundError","APIConnectionTimeoutError"/,
  stripe: /"\/v1\/customers"/,
};

for (const [name, pattern] of Object.entries(EXPECTED)) test(`${name} is answered`, async () => assert.match(await call(name), pattern));
