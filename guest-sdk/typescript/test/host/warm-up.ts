// Builds `warm-up-component.ts` as a new plugin is built, and looks for what the warm-up has left. `BELLWETHER` is the path of the program.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, cpSync } from "node:fs";
import { before, test } from "node:test";

const [cwd, root] = ["build/warm-up", "../../.."];
let built = "";

/** Returns all that the program prints. */
function run(program: string, ...args: string[]): string {
  const { status, stdout, stderr } = spawnSync(program, args, { cwd, encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
  return (stdout + stderr).trim();
}

/** Each report comes from a new instance. */
function report(name: string): unknown {
  const result = run(process.env.BELLWETHER ?? "bellwether", "call", "plugin.wasm", `greet("${name}")`, "--store", "memory:");
  return JSON.parse(JSON.parse(/^ok\((.*)\)$/m.exec(result)?.[1] ?? assert.fail(result)));
}

before(() => {
  cpSync(`${root}/cli/templates/wit/plugin`, `${cwd}/wit`, { recursive: true });
  cpSync(`${root}/wit/sync`, `${cwd}/wit/deps/sync`, { recursive: true });
  copyFileSync("build/handler/bundle.mjs", `${cwd}/bundle.mjs`);
  run("jco", "guest-types", "wit", "--out-dir", "types");
  const options = ["--bundle-config", "bundle.mjs", "--wit", "build/wit", "--disable", "fetch-event"];
  built = run("jco", "componentize", "../../host/warm-up-component.ts", ...options, "--out", "plugin.wasm");
});

test("warm-up completes all its steps, and calls no function of the author", () => {
  assert.deepEqual(report("build"), { completedSteps: 3, callsOfHooks: 0 });
});

test("warm-up prints nothing", () => assert.match(built, /^.*Successfully written.*$/));

test("warm-up leaves no handle and no canned answer, so global objects reach the real store", () => {
  assert.deepEqual(report("store"), { missing: true, computed: 7, updated: 8, sum: 9, isExclusive: true, units: 4 });
});

test("warm-up gives the top of a module no answer", () => assert.match(String(report("early")), /the host is called while the component is built/));

test("warm-up leaves no hook, computation or lock", () => {
  assert.deepEqual(report("leftovers"), { hasHook: false, register: "register", held: 0 });
});

test("warm-up gives the clock back", () => assert.equal(report("clock"), true));

test("warm-up leaves each instance its own random numbers", () => {
  const [first, second] = [report("random"), report("random")] as unknown[][];
  for (const at of [0, 1]) assert.notEqual(first?.[at], second?.[at]);
});
