// Builds `plugin-component.ts` as a new plugin is built, and calls it. `BELLWETHER` is the path of the program.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawnSync } from "node:child_process";
import { verify } from "node:crypto";
import { copyFileSync, cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { before, test } from "node:test";
import { promisify } from "node:util";

import { perform } from "../parity/call";
import { CRYPTO_CALLS } from "../parity/crypto";
import { HOST_DIFFERENCES } from "../parity/differences";
import { makeGiven } from "../parity/given";
import { startServer } from "../web-server";

const cwd = "build/plugin";
const given = makeGiven("");
let built = "";

function build(): string {
  const options = ["--bundle-config", "bundle.mjs", "--wit", "../../host/plugin.wit", "--disable", "fetch-event"];
  return execFileSync("jco", ["componentize", "../../host/plugin-component.ts", ...options, "--out", "plugin.wasm"], { cwd, encoding: "utf8" });
}

function call(text: string): string {
  const command = ["call", "plugin.wasm", text, "--store", "memory:"];
  const { status, stdout, stderr } = spawnSync(process.env.BELLWETHER ?? "bellwether", command, { cwd, encoding: "utf8" });
  return status === 0 ? stdout.trim() : stdout + stderr;
}

before(() => {
  mkdirSync(cwd, { recursive: true });
  writeFileSync(`${cwd}/given.json`, JSON.stringify(given));
  copyFileSync("build/handler/bundle.mjs", `${cwd}/bundle.mjs`);
  built = build();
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

for (const name of ["HMAC with keys from the top of the module and from an earlier call", "RSA verifies"]) {
  test(`plugin does as Node.js: ${name}`, async () =>
    assert.equal(JSON.parse(call(`outcome("${name}")`)), await perform(CRYPTO_CALLS[name], given)));
}

test("two instances", async (t) => {
  const [first, second] = [1, 2].map(() => JSON.parse(JSON.parse(call("report()"))));
  await t.test("signatures are those of Node.js, also with keys from the top of the module", async () => {
    assert.deepEqual([first.hmac, first.rsa], [await perform(CRYPTO_CALLS["jose with HS256"], given), given.rsa.signature]);
    assert.ok(verify("sha256", Buffer.from("body"), { key: given.ec.publicPem, dsaEncoding: "ieee-p1363" }, Buffer.from(first.ec)));
  });
  await t.test("instances share no random numbers and no nonces of ECDSA", () => {
    assert.notEqual(first.number, second.number);
    assert.notDeepEqual(first.ec, second.ec);
  });
  await t.test(HOST_DIFFERENCES.earlyValues, () => {
    assert.deepEqual(first.early, second.early);
    assert.ok(first.early.number > 0 && first.early.number < 1 && first.early.time > performance.timeOrigin);
    assert.match(built, /warning: Math\.random\(\).*early\/random\.js:\d/);
  });
  await t.test(HOST_DIFFERENCES.earlySecrets, () =>
    assert.match(first.early.errors.join(), /getRandomValues is called while.*randomUUID is called while.*Math\.random is called while/),
  );
});

test(HOST_DIFFERENCES.noHttp, async (t) => {
  const web = await startServer();
  t.after(web.stop);
  assert.match(call(`load("${web.url}")`), /`fetch` needs wasi:http.*remove `--disable http`/);
});

test("new plugin", async (t) => {
  const [folder, root] = ["build/sender", "../../.."];
  cpSync(`${root}/cli/templates/wit/plugin`, `${folder}/wit`, { recursive: true });
  cpSync(`${root}/wit/sync`, `${folder}/wit/deps/sync`, { recursive: true });
  writeFileSync(`${folder}/bundle.mjs`, readFileSync(`${cwd}/bundle.mjs`, "utf8").replace("optionalHttp: true", '$&, emptyModules: ["os"]'));
  const jco = (line: string) => promisify(execFile)("jco", line.split(" "), { cwd: folder });
  await jco("guest-types wit --out-dir types");
  const { stderr } = await jco("componentize ../../host/sender.ts --bundle-config bundle.mjs --wit build/wit --disable fetch-event -o sender.wasm");
  // The server is in this process, so a call must not block.
  async function greet(order: string, ...options: string[]): Promise<string> {
    const command = ["call", "sender.wasm", `greet("${order}")`, "--store", "memory:", ...options];
    return (await promisify(execFile)(process.env.BELLWETHER ?? "bellwether", command, { cwd: folder })).stdout.trim();
  }
  await t.test("imports wasi:http only if it names `fetch`, and then says why a request has failed", async (t) => {
    const importsHttp = async (component: string) => (await jco(`wit ${component}`)).stdout.includes("import wasi:http/");
    assert.deepEqual([await importsHttp("../plugin/plugin.wasm"), await importsHttp("sender.wasm")], [false, true]);
    const web = await startServer();
    t.after(web.stop);
    assert.equal(await greet(`${web.url}/echo`, "--allow", new URL(web.url).host), 'ok("200")');
    await assert.rejects(greet(`${web.url}/echo`), /denied: give `--allow/);
  });
  await t.test("gets a setting from `--env`", async () => {
    assert.deepEqual([await greet("setting"), await greet("setting", "--env", "MODE=test")], ['ok("live")', 'ok("test")']);
  });
  await t.test("does without the modules of Node.js that are dropped, empty or optional", async () => {
    assert.match(stderr, /^warning: \S*sender\.ts needs node:tls, which a component does not have: use `fetch`.*\n$/);
    assert.match(await greet("optional"), /^ok\("Error: .*needs node:tls/);
    assert.equal(await greet("others"), 'ok("localhost,undefined,function")');
  });
});
