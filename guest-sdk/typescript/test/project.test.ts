// Runs the tools of a new project on small worlds. Nothing here gets as far as a component.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { type TestContext, test } from "node:test";

const TEMPLATE = "../../../cli/templates/typescript/common";
const { scripts } = JSON.parse(readFileSync(`${TEMPLATE}/package.json`, "utf8").replaceAll("{{world}}", "plugin"));

/** Returns a function that runs a command in the project, and returns all that it prints. */
function project(t: TestContext, world: string, files: Record<string, string>): (command: string) => string {
  const cwd = mkdtempSync(join(tmpdir(), "project-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  cpSync(TEMPLATE, cwd, { recursive: true });
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve(".."), join(cwd, "node_modules/bellwether-guest"));
  for (const [path, text] of Object.entries({ "wit/plugin.wit": `package my:shop;\n${world}`, ...files })) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
  // With this variable, Node.js would report to the runner of this file.
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  return (command) => spawnSync(`(${scripts.pretest} && ${command}) 2>&1`, { cwd, env, shell: true, encoding: "utf8" }).stdout;
}

const PLATFORM = `
interface orders {
  resource order { constructor(id: u32); total: func() -> u32; latest: static func() -> order; }
  delete: func(id: u32) -> bool;
}
world plugin { import orders; import record-usage: func(event: string); }`;

const BUILD = "jco componentize src/component.ts --bundle-config bundle.mjs --wit wit -o plugin.wasm";

const HEAD = `import assert from "node:assert/strict"; import { beforeEach, test } from "node:test";
import { answerImports, answerRequests, reset } from "bellwether-guest/testing"; beforeEach(reset);`;

test("tests answer the imports of the world, and a client that has kept `fetch`", (t) => {
  const run = project(t, PLATFORM, {
    "src/client.ts": "export const kept = fetch;",
    "src/a.test.ts": `${HEAD}
      import recordUsage from "record-usage";
      import { Order, delete as remove } from "my:shop/orders";
      import { kept } from "./client";
      class Fake { constructor(readonly id: number) {} total() { return this.id; } static latest() { return new Fake(9); } }
      test("answered", async () => {
        answerImports({ "record-usage": (event: string) => event, "my:shop/orders": { Order: Fake, delete: (id: number) => id === 1 } });
        assert.deepEqual([recordUsage("a"), remove(1), new Order(2).total(), Order.latest().total()], ["a", true, 2, 9]);
        assert.ok(new Order(1) instanceof Order);
        answerRequests(() => new Response("answer"));
        assert.equal(await (await kept("http://127.0.0.1:1/")).text(), "answer");
      });
      test("unanswered", () => {
        assert.throws(() => recordUsage("a"), /the import "record-usage" has no answer: call .answerImports/);
        assert.throws(() => Order.latest(), /.Order. of "my:shop.orders" has no answer/);
      });`,
  });
  assert.match(run(scripts.test), /pass 2\n. fail 0/);
});

test("failed tests name lines of the sources, also behind `withErrorText`", (t) => {
  const run = project(t, PLATFORM, {
    "src/component.ts": `import { withErrorText } from "bellwether-guest";\n\nexport const sell = withErrorText(() => {\n  throw new Error("sold out");\n});`,
    "src/a.test.ts": `${HEAD}\nimport { sell } from "./component";\ntest("export", () => sell());\ntest("own", () => assert.equal(1, 2));`,
  });
  const shown = run(scripts.test);
  for (const place of [/src\/component\.ts:4:/, /src\/a\.test\.ts:5:/]) assert.match(shown, place);
});

test("build explains an async export as `bellwether new` does", (t) => {
  for (const exported of ["sell-later: async func();", "sales: interface { resource till { sell-later: async func(); } }"]) {
    const run = project(t, `interface log { write: func(); } world plugin { import log; export ${exported} }`, { "src/component.ts": "export {};" });
    const shown = run(BUILD);
    assert.match(shown, /cannot export the `async func` `sell-later`: declare it without `async`/);
    assert.doesNotMatch(shown, /panicked/);
  }
});

test("build refuses a world with another version of the contract, and says how to change it", (t) => {
  for (const version of ["0.2.1", "1.0.0", "1.2.0"]) {
    const world = `world plugin { import bellwether:sync/lock@${version}; } package bellwether:sync@${version} { interface lock { resource lock; } }`;
    const shown = project(t, world, { "src/component.ts": "export {};" })(BUILD);
    assert.ok(shown.includes(`the world imports bellwether:sync@${version}, but this SDK needs 1.4.0`), shown);
    assert.match(shown, /`include bellwether:sync\/imports@1\.4\.0;`.*`bellwether wit DIR`/);
    assert.doesNotMatch(shown, /^ +at /m);
  }
});

test("copy of the WIT has no imports of wasi:http, unless the code uses their bindings", (t) => {
  const http = `package wasi:http@0.2.2 {
    interface outgoing-handler { handle: func(); }
    world imports { @since(version = 0.2.0) import outgoing-handler; }
  }`;
  const world = "world plugin { import wasi:http/outgoing-handler@0.2.2; include wasi:http/imports@0.2.2; import types; }";
  const options = 'import options from "./bundle.mjs"; export default { ...options, input: `${process.cwd()}/src/component.ts`, output: { dir: "out" } };';
  const raw = 'import { handle } from "wasi:http/outgoing-handler@0.2.2"; export const load = () => handle();';
  for (const [code, isKept] of [["export const load = fetch;", false], [raw, true]] as const) {
    const run = project(t, `interface types { list-all: func(); }\n${world}\n${http}`, { "src/component.ts": code, "own.mjs": options });
    const shown = run("rolldown --config own.mjs && jco guest-types build/wit --quiet --world-name plugin --out-dir out && cat out/*.d.ts");
    assert.match(shown, /import my:shop\/types/);
    assert.equal(shown.includes("// import wasi:http/"), isKept, shown);
  }
});

test("warm-up has steps only for what the project uses, and is left out where it cannot run", (t) => {
  const world = (...names: string[]) => `world plugin { ${names.map((name) => `import bellwether:sync/${name}@1.4.0;`).join(" ")} }
    package bellwether:sync@1.4.0 { interface cache { resource cache; } interface lock { resource lock; } }`;
  const config = `import options from "./bundle.mjs";
    import { enableWarmUp } from ${JSON.stringify(resolve("../src/bundler/warm-up.mjs"))};
    process.argv.push(process.env.OPTION);
    enableWarmUp();
    export default { ...options, input: \`\${process.cwd()}/src/component.ts\`, output: { dir: "out" } };`;
  function partsOf(wit: string, used: string, option = ""): string[] {
    const run = project(t, wit, { "src/component.ts": `export { ${used} } from "bellwether-guest";`, "own.mjs": config });
    const bundle = run(`OPTION=${option} rolldown --config own.mjs && cat build/component.js`);
    assert.match(bundle, new RegExp(`export \\{ ${used} \\}`));
    return ["withStandIn", "addCacheStep", "addLockStep", "addLimiterStep", 'from "bellwether:'].filter((part) => bundle.includes(part));
  }
  assert.deepEqual(partsOf(world("cache", "lock"), "withLock"), ["withStandIn", "addLockStep", 'from "bellwether:']);
  assert.deepEqual(partsOf(world("cache", "lock"), "withErrorText"), ["withStandIn"]);
  assert.deepEqual(partsOf(world("cache", "lock"), "withErrorText", "--backend=quickjs"), []);
  for (const names of [["cache"], ["lock"]]) assert.deepEqual(partsOf(world(...names), "withErrorText"), []);
});

test("warm-up does not run in a unit test", (t) => {
  const run = project(t, PLATFORM, {
    "src/a.test.ts": `${HEAD}
      import { Cache } from "bellwether-guest";
      import { steps } from ${JSON.stringify(resolve("../src/warm-up/steps.ts"))};
      test("steps", async () => assert.deepEqual([await new Cache("a").get("b"), steps.length], [undefined, 1]));`,
  });
  assert.match(run(scripts.test), /pass 1\n. fail 0/);
});

test("bundler keeps wasi:http only for code that names `fetch`", async (t) => {
  // These modules find files by their own paths, so they cannot be a part of this bundle.
  const load = (name: string) => import(name);
  const [{ rolldown }, { findFetch, neededFeatures }] = await Promise.all([load("rolldown"), load(resolve("../src/bundler/optional-http.mjs"))]);
  const folder = mkdtempSync(join(tmpdir(), "fetch-"));
  t.after(() => rmSync(folder, { recursive: true }));
  async function keepsHttp(code: string, bindings = ""): Promise<boolean> {
    const input = join(folder, "component.ts");
    writeFileSync(input, `import ${JSON.stringify(resolve("../src/engine/index.ts"))};\nexport function run(app) { ${code} }`);
    await (await rolldown({ input, external: [/^(bellwether|wasi|node):/], plugins: [findFetch()] })).generate({});
    return neededFeatures(["clocks", "http"], bindings).includes("http");
  }
  for (const code of ["fetch(app)", "app(fetch)", "app({ fetch })", "globalThis.fetch(app)", 'self["fetch"](app)', "const { fetch: f } = app; f()"]) {
    assert.equal(await keepsHttp(code), true, code);
  }
  for (const code of ["", "app.fetch()", 'app("fetch")', "app({ fetch: 1 })"]) assert.equal(await keepsHttp(code), false, code);
  assert.equal(await keepsHttp("", "wasi:http/types@0.2.10"), true);
});
