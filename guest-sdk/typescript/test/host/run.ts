// Builds `handler.ts`, and tests it on a real host and Redis. `BELLWETHER` is the path of the program; `redis-server` is needed too.
// `CONTRACT` is the version that the world includes.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import path from "node:path";
import { after, before, test } from "node:test";

import { CASES, OUTAGE_CASES, sleep } from "../cases";

const PROJECT = `build/${process.env.CONTRACT ?? "1.0.0"}`;
const COMPONENT = `${PROJECT}/handler.wasm`;
const children: ChildProcess[] = [];
let [primary, url] = ["", ""];
let stopPrimary: () => Promise<unknown>;

const redis = (...command: string[]) => execFileSync("redis-cli", ["-p", primary, ...command], { encoding: "utf8", stdio: "pipe" });
const get = async (target: string) => (await fetch(url + target, { signal: AbortSignal.timeout(30_000) })).text();
const runCase = async (name: string) => assert.equal(await get(`/case/${encodeURIComponent(name)}`), "passed");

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
  const bundle = path.resolve("../../../cli/templates/typescript/common/bundle.mjs");
  const options = ["--bundle-config", bundle, "--wit", "wit", "--world-name", "handler", "--disable", "fetch-event"];
  execFileSync("jco", ["componentize", "../../host/handler.ts", ...options, "--out", "handler.wasm"], { cwd: PROJECT });
  primary = await freePort();
  const server = await startRedis(primary, /Ready to accept/);
  stopPrimary = () => (server.kill("SIGKILL") ? once(server, "exit") : Promise.resolve());
  // Quorum locks need a replica.
  await startRedis(await freePort(), /Finished with success/, "--replicaof", "127.0.0.1", primary);
  const address = `127.0.0.1:${await freePort()}`;
  const serve = ["serve", `../${COMPONENT}`, "--listen", address, "--store", `redis://127.0.0.1:${primary}`, "--reuse", "10000"];
  await start(process.env.BELLWETHER ?? "bellwether", serve, /listening on/);
  url = `http://${address}`;
});

after(() => children.forEach((child) => child.kill("SIGKILL")));

for (const name of Object.keys(CASES)) test(name, () => runCase(name));

test("instance is used again, for a thousand requests with locks and computations", async () => {
  // A request can arrive before the instance of the last one is back, so there can be several.
  let instances = 0;
  for (let count = 0; count < 1000; count++) if (JSON.parse(await get("/requests/key")) === 1) instances++;
  assert.ok(instances < 50, `${instances} instances were created`);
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
  await t.test("instances that wait for each other's keys do not deadlock", () => pairs("c", "d"));
  await t.test("wait for a lock outlasts the outage, although it is cut into slices", async () => {
    const report = get("/report/after");
    await sleep(500);
    await startRedis(primary, /Ready to accept/);
    assert.equal(await report, "1");
  });
});
