import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { DIFFERENCES, HOST_DIFFERENCES } from "./parity/differences";

test("reference lists exactly the differences from Node.js that are tested", () => {
  const page = readFileSync("../../../docs/reference/typescript.md", "utf8");
  const [, table = ""] = /\| in a component \| instead \|\n.*\n((?:\|.*\n)+)/.exec(page) ?? [];
  const rows = Array.from(table.matchAll(/^\| (.*?) \|/gm), ([, cell]) => cell);
  assert.deepEqual(rows.sort(), [...Object.keys(DIFFERENCES), ...Object.values(HOST_DIFFERENCES)].sort());
});
