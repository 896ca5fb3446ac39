// Bundles the unit tests of a project for Node.js.

import { globSync } from "node:fs";
import { join } from "node:path";

import { webBuildsForTests } from "./web-builds.mjs";
import { readTypes, valuesOf } from "./world.mjs";

const PREFIX = "\0bellwether-import:";

/** The options of rolldown for `src/*.test.ts`. Their failures name lines of the sources, and `answerImports` answers the imports of the world. */
export function testOptions() {
  const plugins = [replaceImports(), setUp(), webBuildsForTests()];
  return { input: globSync("src/*.test.ts"), platform: "node", output: { dir: "build/tests", cleanDir: true, sourcemap: true }, plugins };
}

function replaceImports() {
  const { modules } = readTypes("types");
  return {
    name: "bellwether-imports",
    /** @type {(id: string) => string | null} */
    resolveId: (id) => (modules.has(id) ? PREFIX + id : null),
    /** @type {(id: string) => string | null} */
    load(id) {
      if (!id.startsWith(PREFIX)) return null;
      const module = id.slice(PREFIX.length);
      const exports = valuesOf(modules.get(module) ?? "").map(
        (name) => `const $${name} = standIn(${JSON.stringify(module)}, "${name}"); export { $${name} as ${name} };`,
      );
      return [`import { standIn } from ${quotedPath("imports")};`, ...exports].join("\n");
    },
  };
}

function setUp() {
  return {
    name: "bellwether-set-up",
    // No line moves, so the source map stays right.
    /** @type {(code: string, id: string) => { code: string, map: null } | null} */
    transform: (code, id) => (id.endsWith(".test.ts") ? { code: `import ${quotedPath("setup")}; ${code}`, map: null } : null),
  };
}

/** @param {string} name */
function quotedPath(name) {
  return JSON.stringify(join(import.meta.dirname, `../testing/${name}.ts`));
}
