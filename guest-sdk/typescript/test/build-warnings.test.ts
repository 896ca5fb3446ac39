import assert from "node:assert/strict";
import { test } from "node:test";

import { neededParts } from "../src/bundler/intl.mjs";
import { sizeWarning } from "../src/bundler/size.mjs";

test("build names the parts of Intl that code needs", async () => {
  // The bundle of the tests cannot contain the parser, which is a native addon.
  const parser = "rolldown/parseAst";
  const { parseAst } = await import(parser);
  for (const [code, parts] of [
    ["new Intl.NumberFormat()", ["NumberFormat"]],
    ["try { new Intl.DateTimeFormat('en', zone) } catch {}", ["DateTimeFormat"]],
    ["try { Intl.DateTimeFormat().resolvedOptions() } catch {}", []],
    ["typeof Intl === 'object' ? new Intl.Collator() : plain", []],
    ["function f() { if (typeof Intl === 'undefined') return; new Intl.Collator() }", []],
    ["(function () { const has = () => typeof Intl; new Intl.Collator() })()", ["Collator"]],
    ["other.Intl.Collator; 'Intl.Collator'", []],
  ] as const) {
    assert.deepEqual(neededParts(parseAst(code)), parts, code);
  }
});

test("build names the setting for a component that a host would refuse", () => {
  assert.equal(sizeWarning(64 << 20), undefined);
  assert.match(sizeWarning((64 << 20) + 1) ?? "", /has 65 MiB.*`max_size = "128MiB"` under `\[code\]`/);
});
