// Gives the SDK interfaces of WASI that the author's world need not name. Only the imports of a world get bindings.

import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

/** That of the engine. */
const VERSION = "0.2.10";
const WORLD = "bellwether-with-added-imports";
const SETTINGS = join(import.meta.dirname, "../settings.ts");

export const HTTP = ["wasi:http/types", "wasi:http/outgoing-handler"];
export const ENVIRONMENT = ["wasi:cli/environment"];

export const found = { setting: false };

/** A plugin of the bundler that looks for the function `setting`. */
export function findSetting() {
  return {
    name: "bellwether-find-setting",
    /** @type {(options: unknown, bundle: Record<string, import("./optional-http.mjs").Output>) => void} */
    generateBundle(_, bundle) {
      const modules = Object.values(bundle).flatMap(({ modules = {} }) => Object.entries(modules));
      found.setting = modules.some(([id, { code }]) => resolve(id) === SETTINGS && Boolean(code));
    },
  };
}

/**
 * Lets a step work on a copy of the WIT, whose world also imports these interfaces.
 * @template T
 * @param {import("./engine-cache.mjs").Step<T>} step
 * @param {string[]} interfaces
 * @returns {import("./engine-cache.mjs").Step<T>}
 */
export function withImports(step, interfaces) {
  return (module, features, source, witPath, world, ...more) => {
    if (interfaces.length === 0 || !statSync(witPath).isDirectory()) return step(module, features, source, witPath, world, ...more);
    const copy = mkdtempSync(join(tmpdir(), "bellwether-wit-"));
    try {
      // Editors keep their locks as links to nothing.
      cpSync(witPath, copy, { recursive: true, dereference: true, filter: existsSync });
      const own = textOf(copy, false);
      const imports = declare(copy, interfaces).map((name) => `import ${name}@${VERSION};`);
      writeFileSync(join(copy, `${WORLD}.wit`), `world ${WORLD} { include ${referenceTo(world, own)}; ${imports.join(" ")} }`);
      return step(module, features, source, copy, WORLD, ...more);
    } finally {
      rmSync(copy, { recursive: true });
    }
  };
}

/**
 * Lets `engine/wasi.ts` find the bindings of these interfaces.
 * @param {string} bindings
 * @param {string[]} interfaces
 */
export function exposing(bindings, interfaces) {
  const changed = interfaces.reduce(
    (text, name) => text.replace(`defineBuiltinModule('${name}@${VERSION}', `, (start) => `${start}$interfaces["${name}"] = `),
    bindings,
  );
  return `const $interfaces = (contentGlobal[Symbol.for("bellwether.interfaces")] = {});\n${changed}`;
}

/**
 * Adds the packages that the WIT lacks, and returns the interfaces that it then has. They can be empty, because componentize-js fills them
 * from the engine's WIT.
 * @param {string} folder
 * @param {string[]} interfaces
 */
function declare(folder, interfaces) {
  const parts = interfaces.map((name) => name.split("/"));
  mkdirSync(join(folder, "deps"), { recursive: true });
  for (const id of new Set(parts.map(([id = ""]) => id))) {
    if (new RegExp(String.raw`\bpackage\s+${id}@${VERSION}\s*[;{]`).test(textOf(folder, true))) continue;
    const declarations = parts.flatMap(([of, name]) => (of === id ? [`interface ${name} {}`] : []));
    writeFileSync(join(folder, "deps", `${WORLD}-${id.replace(":", "-")}.wit`), `package ${id}@${VERSION}; ${declarations.join(" ")}`);
  }
  const text = textOf(folder, true);
  return interfaces.filter((name) => new RegExp(String.raw`\binterface\s+${name.split("/")[1]}\s*\{`).test(text));
}

/**
 * How the root package names a world.
 * @param {unknown} world The option `--world-name`. Without it, the package has only one world.
 * @param {string} text
 */
function referenceTo(world, text) {
  let outermost = text;
  while (/\{[^{}]*\}/.test(outermost)) outermost = outermost.replace(/\{[^{}]*\}/g, "|");
  const name = typeof world === "string" ? world : (/(?:^|[\s;|)])world\s+%?([\w-]+)\s*\|/.exec(outermost)?.[1] ?? "");
  const [, id, local = name, version = ""] = /^(.+)\/([^@]+)(@.+)?$/.exec(name) ?? [];
  const root = /\bpackage\s+([^\s;|]+)\s*;/.exec(outermost)?.[1];
  return id === undefined || root === id + version || root?.startsWith(`${id}@`) ? `%${local.replace("%", "")}` : name;
}

/**
 * The WIT of a folder, without its comments.
 * @param {string} folder
 * @param {boolean} recursive
 */
function textOf(folder, recursive) {
  const names = readdirSync(folder, { recursive, encoding: "utf8" }).filter((name) => name.endsWith(".wit"));
  return names.map((name) => readFileSync(join(folder, name), "utf8").replace(/\/\/.*|\/\*[^]*?\*\//g, " ")).join("\n");
}
