// Builds `integers.ts` as a new plugin is built, and calls it. `BELLWETHER` is the path of the program.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync } from "node:fs";
import { before, test } from "node:test";

import { startServer } from "../web-server";

const cwd = "build/plugin";

function call(text: string): string {
  const command = ["call", "plugin.wasm", text, "--store", "memory:"];
  const { status, stdout, stderr } = spawnSync(process.env.BELLWETHER ?? "bellwether", command, { cwd, encoding: "utf8" });
  return status === 0 ? stdout.trim() : stdout + stderr;
}

before(() => {
  mkdirSync(cwd, { recursive: true });
  copyFileSync("build/1.2.0/bundle.mjs", `${cwd}/bundle.mjs`);
  const options = ["--bundle-config", "bundle.mjs", "--wit", "../../host/integers.wit", "--disable", "http", "--disable", "fetch-event"];
  execFileSync("jco", ["componentize", "../../host/integers.ts", ...options, "--out", "plugin.wasm"], { cwd });
});

test("integers keep their signs in both directions", () => {
  const shown = call("show(-5, 18446744073709551615, large(-6), small(-7), unsigned(4294967295), float(-0.5))");
  assert.equal(shown, '"-5,18446744073709551615,-6,-7,4294967295,-0.5"');
  assert.deepEqual([call('signed("-5")'), call('unsigned("4294967295")')], ["-5", "4294967295"]);
});

test("integer that its type cannot hold fails the call", () => {
  assert.match(call('unsigned("-1")'), /-1 is no u32: give a whole number from 0 to 4294967295/);
  assert.match(call('unsigned("0.5")'), /0.5 is no u32/);
  assert.match(call('signed("9223372036854775808")'), /is no s64/);
});

test("fetch without wasi:http says how to get it", async (t) => {
  const web = await startServer();
  t.after(web.stop);
  assert.match(call(`load("${web.url}")`), /remove `--disable http`/);
});
