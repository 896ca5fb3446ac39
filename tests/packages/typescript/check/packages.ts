// The tests of `check.sh`. They run in the project's folder.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import type { RequestListener, ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { CALLS } from "../src/calls";
import { RELAYS } from "../src/relays";
import { LAST_EVENT, eventOf } from "../src/upstream";
import { apiListener, freeAddress, listen, start } from "./servers";

/** What the build says of each package that cannot work. */
const REFUSED = {
  bcrypt: /needs a native addon, which a component cannot load: choose a package in plain JavaScript/,
  execa: /needs node:child_process.*: .*`emptyModules: \["child_process"/,
  ioredis: /needs .*node:net.*: use `fetch`/,
  nodemailer: /needs .*node:net.*: use `fetch`/,
  pg: /needs .*node:net.*: use `fetch`/,
};
const LIMITED = "@date-fns/tz";
const WITH_INTL = "luxon";
const WITH_OPTION = "@slack/web-api";

const COMPONENT = `${JSON.parse(readFileSync("package.json", "utf8")).name}.wasm`;
const children: ChildProcess[] = [];
let listener: RequestListener = () => undefined;
const upstream = await listen((request, response) => listener(request, response));
const [server, redisAddress, address] = [`http://${upstream.address}`, await freeAddress(), await freeAddress()];
const redisPort = redisAddress.split(":")[1] ?? "";
let [built, log] = ["", ""];

const post = (route: string, body: unknown) => fetch(`http://${address}/${route}`, { method: "POST", body: JSON.stringify(body) });

function build(): { isBuilt: boolean; shown: string } {
  const { status, stdout, stderr } = spawnSync("npm", ["run", "build"], { encoding: "utf8" });
  return { isBuilt: status === 0, shown: stdout + stderr };
}

async function until(what: string, isTrue: () => boolean): Promise<void> {
  for (const deadline = Date.now() + 120_000; !isTrue(); await sleep(20)) assert.ok(Date.now() < deadline, `${what}: ${log}`);
}

before(async () => {
  const { isBuilt, shown } = build();
  assert.ok(isBuilt, (built = shown));
  children.push(await start("redis-server", ["--bind", "127.0.0.1", "--port", redisPort, "--save", ""], /Ready to accept/));
  const options = ["--listen", address, "--store", `redis://${redisAddress}`, "--allow", upstream.address, "--reuse", "1000"];
  // With its default priority, the host would warn of a busy machine.
  options.push("--disconnect-grace", "60s", "--guest-priority", "normal");
  const host = await start(String(process.env.BELLWETHER), ["serve", COMPONENT, ...options], /listening on/);
  children.push(host);
  host.stderr?.on("data", (chunk) => (log += chunk));
});

after(() => {
  upstream.stop();
  for (const child of children) child.kill("SIGKILL");
});

for (const [name, call] of Object.entries(CALLS)) {
  test(`${name} does as under Node.js`, async () => {
    listener = apiListener();
    const expected = JSON.parse(JSON.stringify(await call(server)));
    listener = apiListener();
    const response = await post("call", { name, server });
    assert.ok(response.ok, log);
    assert.deepEqual(await response.json(), expected);
  });
}

test("handler relays events live, and bills 100 of 100 clients that leave", async () => {
  const open = new Map<string, ServerResponse>();
  listener = async (request, response) => {
    const { model } = (await json(request)) as { model: string };
    open.set(model, response.on("close", () => open.delete(model)));
    response.write(eventOf("first"));
  };
  const [names, customers] = [Object.keys(RELAYS), Array.from({ length: 100 }, (_, at) => `customer-${at}`)];
  async function leave(customer: string, at: number): Promise<void> {
    const { body } = await post("relay", { name: names[at % names.length], server, customer });
    const reader = (body as ReadableStream).pipeThrough(new TextDecoderStream()).getReader();
    let received = "";
    const readUntil = async (text: string) => {
      while (!received.includes(text)) received += (await reader.read()).value ?? assert.fail(`${customer} has only got ${received}: ${log}`);
    };
    // The upstream sends no further event before the client has the first.
    await readUntil("first");
    if (at % 2 === 0) {
      open.get(customer)?.end(eventOf("second") + LAST_EVENT);
      await readUntil(LAST_EVENT);
    }
    await reader.cancel();
    // An answer that is left in the middle has no end, so only the handler can close it.
    for (; at % 2 === 1 && open.has(customer); await sleep(20)) open.get(customer)?.write(eventOf("more"));
  }
  for (let first = 0; first < 100; first += 10) await Promise.all(customers.slice(first, first + 10).map((name, at) => leave(name, first + at)));
  const keys = () => execFileSync("redis-cli", ["-p", redisPort, "keys", "cache:bills:*"], { encoding: "utf8" }).match(/customer-\d+/g);
  await until("some clients were not billed", () => keys()?.length === 100);
  assert.deepEqual(await (await post("bills", customers)).json(), Array(100).fill(1));
});

test("build and log have no warning about the packages that work", () => {
  assert.deepEqual([built.split("\n").filter((line) => /warn/i.test(line) && ![LIMITED, WITH_INTL].some((name) => line.includes(name))), log], [[], ""]);
});

test(`${LIMITED} works with offsets, and its lack of named zones is reported`, async () => {
  assert.match(built, /warning: the package "@date-fns\/tz" needs Intl.*: give an offset/);
  assert.deepEqual([await (await post("hours", "+02:00")).text(), log], ["2", ""]);
  assert.equal(await (await post("hours", "Europe/Oslo")).text(), "NaN");
});

test(`${WITH_INTL} fails, and the build has said so`, async () => {
  assert.match(built, /warning: the package "luxon" needs Intl\./);
  assert.equal((await post("day", null)).status, 500);
});

test(`${WITH_OPTION} works with the option that its failed build proposes`, async (t) => {
  const saved = ["src/component.ts", "bundle.mjs", COMPONENT].map((path) => [path, readFileSync(path)] as const);
  t.after(() => saved.forEach(([path, bytes]) => writeFileSync(path, bytes)));
  const edit = (path: string, old: RegExp, text: string) => writeFileSync(path, readFileSync(path, "utf8").replace(old, text));
  const send = `new WebClient("key", { slackApiUrl: "${server}/seen/" }).chat.postMessage({ channel: "shop", text: "sold" })`;
  edit("src/component.ts", /import \{ app.*/, `import { WebClient } from "${WITH_OPTION}";\nconst app = { fetch: async () => Response.json(await ${send}) };`);
  const failed = build();
  const options = new Set(failed.shown.match(/emptyModules: \[.*?\]/g));
  assert.deepEqual([failed.isBuilt, options.size], [false, 1], failed.shown);
  edit("bundle.mjs", /bundleOptions\(\{/, `$& ${[...options].join()},`);
  const { isBuilt, shown } = build();
  assert.ok(isBuilt, shown);
  const own = await freeAddress();
  children.push(await start(String(process.env.BELLWETHER), ["serve", COMPONENT, "--listen", own, "--store", "memory:", "--allow", upstream.address], /listening on/));
  listener = apiListener();
  assert.match((await (await fetch(`http://${own}/`)).json()).body, /channel=shop&text=sold/);
});

test("failed build names each package that cannot work, and changes none of the author's files", (t) => {
  const files = () => [COMPONENT, ...["wit", "src"].flatMap((top) => readdirSync(top, { recursive: true }).map((name) => `${top}/${name}`))];
  const digests = () => files().map((path) => [path, statSync(path).isFile() && createHash("sha256").update(readFileSync(path)).digest("hex")]);
  const entry = readFileSync("src/component.ts", "utf8");
  t.after(() => writeFileSync("src/component.ts", entry));
  // The builds fail while the bundler links, at its end, and when the top of the module runs.
  for (const names of [["execa"], ["ioredis", "nodemailer", "pg"], ["bcrypt"]] as (keyof typeof REFUSED)[][]) {
    const imports = names.map((name) => `// @ts-ignore\nimport * as ${name} from "${name}";\nconsole.log(${name});`);
    writeFileSync("src/component.ts", `${entry.replace(/import \{ app.*/, "const app = { fetch: () => new Response() };")}${imports.join("\n")}`);
    const [earlier, { isBuilt, shown }] = [digests(), build()];
    assert.deepEqual([isBuilt, digests()], [false, earlier], shown);
    for (const name of names) assert.match(shown, new RegExp(`the package "${name}" ${REFUSED[name].source}`));
  }
});

test("manual lists exactly these packages", () => {
  const page = readFileSync(String(process.env.PACKAGES_PAGE), "utf8");
  const rows = Array.from(page.matchAll(/^\| (`.*?`) \| (yes|no|partly)\b/gm));
  const listed = rows.flatMap(([, names = "", verdict]) => names.split(", ").map((name) => `${name.slice(1, -1)}: ${verdict}`));
  const found = [...Object.keys(CALLS).map((name) => `${name}: yes`), ...Object.keys(REFUSED).map((name) => `${name}: no`), `${LIMITED}: partly`];
  found.push(`${WITH_INTL}: no`, `${WITH_OPTION}: partly`);
  assert.deepEqual(listed.sort(), found.sort());
});
