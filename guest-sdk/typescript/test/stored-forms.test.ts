import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Cache } from "../src/index";
import { host } from "../src/memory/index";
import { store } from "../src/memory/store";
import { reset } from "../src/testing";
import { STORED_FORMS, bytesOf, hexOf } from "./stored-forms";

beforeEach(reset);

const cache = new Cache("forms");
const stored = () => [...store.entries.values()][0].value ?? assert.fail("nothing is stored");

const WRITERS: Record<string, (value: unknown) => Promise<unknown>> = {
  set: (value) => cache.set("key", value),
  compute: (value) => cache.getOrCompute("key", () => value),
  update: (value) => cache.update("key", () => value),
  plain: (value) => new Cache("forms", { plain: true }).getOrCompute("key", () => value),
  json: (value) => new Cache("forms", { serializer: "json" }).getOrCompute("key", () => value),
};

test("stored form of each release is read, and an update keeps all of it", async () => {
  await cache.set("key", 0);
  for (const { since, hex, read } of STORED_FORMS) {
    stored().cbor = bytesOf(hex);
    assert.deepEqual([since, hex, await cache.get("key")], [since, hex, read]);
    await cache.update("key", (old) => old);
    assert.equal(hexOf(stored().cbor), hex);
  }
});

for (const [writer, write] of Object.entries(WRITERS)) {
  test(`stored forms of \`${writer}\` keep their bytes`, async () => {
    for (const { value, hex } of STORED_FORMS.filter(({ writers }) => writers.includes(writer))) {
      reset();
      await write(value);
      assert.equal(hexOf(stored().cbor), hex);
    }
  });
}

test("stored forms of contents keep their bytes, and so their keys", async (t) => {
  const DEFAULT = { tag: "default" } as const;
  const handle = host.Cache.open("forms", { expire: DEFAULT, herd: DEFAULT, identity: DEFAULT, serializer: DEFAULT, compressor: DEFAULT });
  const { mock } = t.mock.method(Object.getPrototypeOf(handle), "get");
  for (const { value, hex } of STORED_FORMS.filter(({ writers }) => writers.includes("content"))) {
    await cache.get("key", { content: value });
    assert.equal(hexOf(mock.calls.at(-1)?.arguments[1].content), hex);
  }
});
