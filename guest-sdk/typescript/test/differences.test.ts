import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { DIFFERENCES, HOST_DIFFERENCES } from "./parity/differences";

test("README lists exactly the differences from Node.js that are tested", () => {
  const [, table = ""] = /\| in a component \| instead \|\n.*\n((?:\|.*\n)+)/.exec(readFileSync("../README.md", "utf8")) ?? [];
  const rows = Array.from(table.matchAll(/^\| (.*?) \|/gm), ([, cell]) => cell);
  assert.deepEqual(rows.sort(), [...Object.keys(DIFFERENCES), ...Object.values(HOST_DIFFERENCES)].sort());
});
