// Builds `component.ts`, and tests it on a real host and Redis. `BELLWETHER` is the path of the program; `redis-server` is needed too.
// `PROJECT` chooses a project of `wit.sh`.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";

import { host as memory } from "../../src/memory/index";
import { CASES, OUTAGE_CASES, sleep } from "../cases";
import { jsonCases } from "../json-cases";
import { perform } from "../parity/call";
import { DIFFERENCES, DIFFERENT_CALLS, HOST_DIFFERENCES } from "../parity/differences";
import { makeGiven } from "../parity/given";
import { CALLS, VARIABLES } from "../parity/index";
import { REFUSAL_CASES } from "../refusal-cases";
import { UPDATE_CASES, UPDATE_OUTAGE_CASES } from "../update-cases";
import { WEB_CASES } from "../web-cases";
import { startServer } from "../web-server";

const PROJECT = `build/${process.env.PROJECT ?? "handler"}`;
const COMPONENT = `${PROJECT}/handler.wasm`;
const HAS_OWN_OPTIONS = process.env.PROJECT === "own-bundler";
const web = await startServer();
const children: ChildProcess[] = [];
let [primary, url, built, log] = ["", "", "", ""];
let stopPrimary: () => Promise<unknown>;

const redis = (...command: string[]) => execFileSync("redis-cli", ["-p", primary, ...command], { encoding: "utf8", stdio: "pipe" });
const get = async (target: string) => (await fetch(url + target, { signal: AbortSignal.timeout(30_000) })).text();
const post = async (target: string, body: BodyInit) => (await fetch(url + target, { method: "POST", body })).text();
const runCase = async (name: string) => assert.equal(await get(`/case/${encodeURIComponent(name)}`), "passed");

async function until(what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + 30_000; !(await isTrue()); await sleep(10)) assert.ok(Date.now() < deadline, `${what}: ${log}`);
}

const logged = (pattern: RegExp) => until(`the log lacks ${pattern}`, () => pattern.test(log));

function build(source: string): string {
  const options = ["--bundle-config", "bundle.mjs", "--wit", "wit", "--world-name", "handler-with-environment", "--disable", "fetch-event"];
  return execFileSync("jco", ["componentize", `../../host/${source}`, ...options, "--out", "handler.wasm"], { cwd: PROJECT, encoding: "utf8" });
}

function cachedFiles(): number[] {
  const folder = `${PROJECT}/node_modules/.cache/bellwether-guest`;
  return readdirSync(folder).map((name) => statSync(`${folder}/${name}`).mtimeMs);
}

async function freePort(): Promise<string> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return String(port);
}

/** Starts a program, and returns when it has printed `ready`. */
function start(program: string, args: string[], ready: RegExp): Promise<ChildProcess> {
  const child = spawn(program, args, { cwd: "build" });
  children.push(child);
  return new Promise((resolve, reject) => {
    let output = "";
    const read = (chunk: Buffer) => ready.test((output += chunk)) && resolve(child);
    for (const stream of [child.stdout, child.stderr]) stream.on("data", read);
    child.on("error", reject).on("exit", () => reject(new Error(`${program} has ended: ${output}`)));
  });
}

function startRedis(port: string, ready: RegExp, ...more: string[]): Promise<ChildProcess> {
  // A replica saves what it gets, and another server must not load that.
  const file = `${port}-${process.pid}.rdb`;
  const settings = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--repl-diskless-sync-delay", "0", "--dbfilename", file];
  return start("redis-server", [...settings, ...more], ready);
}

before(async () => {
  if (!HAS_OWN_OPTIONS) build("empty.ts");
  const cached = HAS_OWN_OPTIONS ? undefined : cachedFiles();
  built = build("component.ts");
  if (cached !== undefined) assert.deepEqual([cachedFiles(), cached.length], [cached, 2], "the second build did not use the cache");
  primary = await freePort();
  const server = await startRedis(primary, /Ready to accept/);
  stopPrimary = () => (server.kill("SIGKILL") ? once(server, "exit") : Promise.resolve());
  // Quorum locks need a replica.
  await startRedis(await freePort(), /Finished with success/, "--replicaof", "127.0.0.1", primary);
  const address = `127.0.0.1:${await freePort()}`;
  const serve = ["serve", `../${COMPONENT}`, "--listen", address, "--store", `redis://127.0.0.1:${primary}`, "--reuse", "10000"];
  const given = ["--env", "CURRENCY=NOK", "--env", "EARLY=1", "--env", "BOTH=env", "--config-value", "BOTH=config", "--allow", new URL(web.url).host];
  given.push(...Object.entries(VARIABLES).flatMap(([name, value]) => ["--env", `${name}=${value}`]));
  const caches = ["json", "postcard"].map((name) => `[caches.${name}]\nserializer = "${name}"\n`);
  caches.push('[caches.hourly]\nexpire = "1h"\n');
  writeFileSync("build/platform.toml", `version = 1\n[guest]\nlocks = ["*"]\ncaches = ["*"]\n${caches.join("")}`);
  const host = await start(process.env.BELLWETHER ?? "bellwether", [...serve, ...given, "--config", "platform.toml"], /listening on/);
  host.stderr?.on("data", (chunk) => (log += chunk));
  url = `http://${address}`;
});

after(() => children.forEach((child) => child.kill("SIGKILL")));
after(web.stop);

for (const name of Object.keys(CASES)) test(name, () => runCase(name));

for (const name of Object.keys(HAS_OWN_OPTIONS ? {} : { ...jsonCases(memory), ...UPDATE_CASES, ...REFUSAL_CASES })) test(name, () => runCase(name));

test("engine reads and writes the stored forms", async () => assert.equal(await get("/forms"), "passed"));

for (const name of Object.keys(WEB_CASES)) test(name, async () => assert.equal(await post(`/web/${encodeURIComponent(name)}`, web.url), "passed"));

test("component does as Node.js", async (t) => {
  const given = makeGiven(web.url);
  let reuses = 0;
  async function inComponent(name: string, collects = false): Promise<unknown> {
    const response = await fetch(`${url}/call/${encodeURIComponent(name)}`, { method: "POST", body: JSON.stringify({ given, collects }) });
    assert.ok(response.ok, log.slice(-1000));
    if (response.headers.get("x-requests") !== "1") reuses++;
    return response.json();
  }
  Object.assign(process.env, VARIABLES);
  // A build with its own options has no settings and no RSA, and sends through the engine. One group stands for the calls that do not depend on it.
  const names = Object.keys(CALLS).filter((name) => !HAS_OWN_OPTIONS || /^(HMAC|fetch (sends each kind|fails if its body))/.test(name));
  for (const name of names) {
    await t.test(name, async () => {
      const expected = JSON.parse(await perform(CALLS[name], given));
      for (const collects of [false, true]) assert.deepEqual(await inComponent(name, collects), expected);
    });
  }
  assert.ok(reuses > names.length / 2, `only ${reuses} calls had a used instance`);
  for (const [row, steps] of Object.entries(HAS_OWN_OPTIONS ? {} : DIFFERENCES)) {
    await t.test(`except: ${row}`, async () => {
      const [stated, inNode] = [steps.map(([, outcome]) => outcome), JSON.parse(await perform(DIFFERENT_CALLS[row], given))];
      assert.deepEqual(await inComponent(row), stated);
      stated.forEach((outcome, at) => assert.notDeepEqual(inNode[at], outcome));
    });
  }
});

test(HOST_DIFFERENCES.allowedHosts, async (t) => {
  const other = await startServer();
  t.after(other.stop);
  assert.equal(await post("/load", `${web.url}/echo`), "200");
  assert.match(await post("/load", `${other.url}/echo`), HAS_OWN_OPTIONS ? /Error/ : new RegExp(`TypeError: .*denied: give .--allow ${new URL(other.url).host}`));
});

test("handler that passes a request on leaves a redirect to its client, and sends a body that fits its headers", async () => {
  const forward = (route: string) => fetch(`${url}/forward`, { headers: { "x-target": web.url + route }, redirect: "manual" });
  assert.deepEqual([(await forward("/302")).status, await (await forward("/encoded/gzip")).text()], [302, "text"]);
});

test("received request that serves as the options does not stop a redirect", async () => {
  assert.equal((await fetch(`${url}/imitate`, { headers: { "x-target": `${web.url}/302` }, redirect: "manual" })).status, 200);
});

test("limit of open requests is named, and a cancelled reply frees its place", { skip: HAS_OWN_OPTIONS }, async () => {
  assert.match(await post("/crowd", `${web.url}/open`), /^TypeError: .*512 open requests.*raise `memory`.* 200$/);
});

test(HOST_DIFFERENCES.rejection, async () => {
  await get("/reject");
  await logged(/after the rejection/);
  assert.doesNotMatch(log, /nobody awaits this/);
});

test("instance is used again, for a thousand requests with locks and computations", async () => {
  // A request can arrive before the instance of the last one is back, so there can be several.
  let instances = 0;
  for (let count = 0; count < 1000; count++) if (JSON.parse(await get("/requests/key")) === 1) instances++;
  assert.ok(instances < 50, `${instances} instances were created`);
});

test("time limit that nobody clears does not keep an instance", async () => {
  let instances = 0;
  for (let count = 0; count < 100; count++) if (JSON.parse(await get("/race")) === 1) instances++;
  assert.ok(instances < 25, `${instances} instances were created`);
});

test("computed value is stored only if the serializer that the platform has chosen keeps it", async () => {
  assert.deepEqual(JSON.parse(await get("/types/json")), ["bigint 7", "bigint 8"]);
  await logged(/"json" cannot store a value, so each call computes it: `value\.id` is a bigint/);
  assert.deepEqual(JSON.parse(await get("/types/postcard")), ["bigint 7", "bigint 7"]);
});

test("cache with an option keeps the expiry of the platform", async () => {
  assert.deepEqual(JSON.parse(await get("/minutes/hourly")), ["60", "Infinity"]);
});

test("handler gets the method, URL, headers and body, and sends a large body", async () => {
  const body = Uint8Array.from({ length: 1_000_000 }, (_, at) => at % 251);
  const response = await fetch(`${url}/echo?a=1`, { method: "PUT", headers: { "x-given": "é" }, body });
  assert.deepEqual([response.status, response.headers.get("x-seen")], [201, `PUT ${url}/echo?a=1 é`]);
  assert.ok(Buffer.from(await response.arrayBuffer()).equals(body));
});

test("handler that throws gives 500, and a broken body is not passed off as complete", async () => {
  assert.equal((await fetch(`${url}/throw`)).status, 500);
  await assert.rejects(get("/broken"), TypeError);
});

test("log has the type, the stack and the cause of an error, and names what the engine ignores", async () => {
  await Promise.all([get("/throw"), get("/log")]);
  await logged(/TypeError: thrown\n.*priceOfItem[^]*caused by RangeError: beneath/);
  await logged(/SyntaxError: logged\n.*log@/);
  await logged(/`toLocaleString` follows no locale/);
});

test("handler gets the bytes of a large upload", async () => {
  const [form, bytes] = [new FormData(), Uint8Array.from({ length: 3_000_000 }, (_, at) => at % 251)];
  form.append("file", new File([bytes], "photo"));
  assert.ok(Buffer.from(await (await fetch(`${url}/upload`, { method: "POST", body: form })).arrayBuffer()).equals(bytes));
});

test("cookies stay apart in both directions", async (t) => {
  const client = connect(url);
  t.after(() => client.destroy());
  const request = client.request({ ":path": "/cookies", cookie: ["x=1", "y=2"] });
  const [headers] = await once(request, "response");
  assert.deepEqual([headers["set-cookie"], await text(request)], [["a=1, b", "c=2"], "x=1; y=2"]);
});

test("response has the length of its own body", async () => {
  const outline = async (target: string, method = "GET") => {
    const response = await fetch(url + target, { method });
    return [response.status, await response.text(), response.headers.get("content-length")];
  };
  assert.deepEqual(await outline("/replaced"), [200, "longer", "6"]);
  assert.deepEqual((await outline("/streamed")).slice(0, 2), [200, "longer"]);
  assert.deepEqual(await outline("/noted/nothing", "HEAD"), [200, "", "0"]);
  for (const status of [204, 304, 401]) assert.deepEqual((await outline(`/status/${status}`)).slice(0, 2), [status, ""]);
});

test("work goes on after the response", async () => {
  for (const [name, note] of Object.entries({ given: "done", bare: "done", fetched: "GET " })) {
    // A later request of the same instance must not be what finishes the work.
    await post(`/later/${name}`, web.url);
    await until(`the work "${name}" was dropped`, () => redis("keys", `cache:later:*${name}*`).trim() !== "");
    assert.equal(await get(`/noted/${name}`), note);
  }
  await post("/later/failed", "");
  await logged(/`waitUntil` failed: RangeError: too late/);
  await post("/later/unnoticed", "");
  await logged(/starts after the end of the call/);
  await post("/later/interval", "");
  await logged(/the call ends before an interval/);
});

test("settings arrive, or an error says why not", async () => {
  const [currency, both, absent, early] = await Promise.all(
    ["/settings/CURRENCY", "/settings/BOTH", "/settings/ABSENT", "/early"].map(async (target) => JSON.parse(await get(target))),
  );
  if (HAS_OWN_OPTIONS) return assert.match(currency[0], /InvalidError: .*CURRENCY.*bundle\.mjs/);
  assert.deepEqual([currency, both, absent.slice(1)], [["NOK", "NOK", "NOK"], ["config", "config", "env"], [null, null]]);
  assert.match(absent[0], /InvalidError: .*`config` in the guest's table.*all guests with `--config-value ABSENT=VALUE` or `--env ABSENT=VALUE`/);
  assert.match(early[1], /InvalidError: .*EARLY is read while the component is built/);
  assert.match(early[2], /InvalidError: .*process\.env\.OWN is read while the component is built/);
  assert.match(built, /warning: process\.env\.EARLY/);
  await logged(/process\.env\.EARLY was read while the component was built/);
});

test("sixty instances compute one value, and again after it was damaged", async () => {
  const sixty = async () => new Set(await Promise.all(Array.from({ length: 60 }, () => get("/report/daily"))));
  assert.deepEqual(await sixty(), new Set(["1"]));
  redis("set", redis("keys", "cache:reports:*").trim(), "damaged");
  assert.deepEqual(await sixty(), new Set(["2"]));
});

const pairs = async (a: string, b: string) =>
  assert.deepEqual(await Promise.all([get(`/pair/${a}${b}`), get(`/pair/${b}${a}`)]), [JSON.stringify([a, b]), JSON.stringify([b, a])]);

test("instances that wait for each other's keys do not deadlock", () => pairs("a", "b"));

test("without the store", async (t) => {
  await stopPrimary();
  await sleep(100);
  for (const name of Object.keys(OUTAGE_CASES)) await t.test(name, () => runCase(name));
  if (!HAS_OWN_OPTIONS) for (const name of Object.keys(UPDATE_OUTAGE_CASES)) await t.test(name, () => runCase(name));
  await t.test("instances that wait for each other's keys do not deadlock", () => pairs("c", "d"));
  await t.test("wait for a lock outlasts the outage, although it is cut into slices", async () => {
    const report = get("/report/after");
    await sleep(500);
    await startRedis(primary, /Ready to accept/);
    assert.equal(await report, "1");
  });
});
