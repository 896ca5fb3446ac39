// Runs the examples of the SDK's pages. The blocks of a page form one module.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, resolve } from "node:path";
import { test } from "node:test";

const PAGES = ["../README.md", "../../../docs/reference/typescript.md", "../../../docs/reference/values.md"];

/** The code of a page, with an assertion for each comment `// gives VALUE` and `// throws CLASS`. */
function codeOf(page: string): string {
  const code = Array.from(readFileSync(page, "utf8").matchAll(/```ts\n(.*?)```/gs), ([, block]) => block)
    .join("\n")
    .replace(/^(.*); \/\/ gives (.*)$/gm, "check.deepEqual($1, $2);")
    .replace(/^(.*); \/\/ throws (\w+)$/gm, 'await check.rejects(async () => $1, { name: "$2" });')
    .replace(/from "bellwether-guest(?:\/(\w+))?"/g, (_, module = "index") => `from ${JSON.stringify(resolve("../src", module))}`);
  assert.match(code, /check\.deepEqual/);
  assert.doesNotMatch(code, /\/\/ (gives|throws) /);
  return `import check from "node:assert/strict";\n${code}`;
}

for (const page of PAGES) {
  test(`examples of ${basename(page)} give what their comments say`, () => {
    const file = `build/examples/${basename(page, ".md")}`;
    mkdirSync("build/examples", { recursive: true });
    writeFileSync(`${file}.ts`, codeOf(page));
    // With this variable, Node.js would report to the runner of this file.
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
    const command = `node_modules/.bin/rolldown ${file}.ts --platform node --file ${file}.js && node ${file}.js`;
    const { status, stdout, stderr } = spawnSync(command, { env, shell: true, encoding: "utf8" });
    assert.equal(status, 0, stdout + stderr);
  });
}
