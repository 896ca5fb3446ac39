// Keeps the modules of Node.js that need its process away from jco, and names the packages that use them.
//
// jco would write imports into the author's WIT that bellwether does not provide, even for code that the bundler then drops.

import console from "node:console";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join, relative } from "node:path";
import { argv, cwd } from "node:process";

import { isOfProject, manifestOf, packageOf } from "./packages.mjs";

/** @typedef {(id: string, importer: string | undefined, kind: string) => boolean} NeedsNode */
/** @typedef {(modules: string[]) => string} Option Says how to empty these modules. */
/** @typedef {{ id: string, importer: string, kind: string }} Import */
/** @typedef {{ getModuleInfo(id: string): { importers: string[], dynamicImporters: string[], isEntry: boolean } | null }} Graph */

export const NETWORK = ["dgram", "dns", "http", "http2", "https", "net", "tls"];
const OTHERS = "child_process cluster console ffi fs inspector os process sqlite trace_events tty v8 vfs wasi worker_threads zlib".split(" ");

/** jco knows these only with `node:`. Without it, a `require` that never runs does no harm. */
const PREFIXED = ["dgram", "ffi", "http2", "inspector", "sqlite", "trace_events", "v8", "vfs", "wasi"];

const MISSING = "\0bellwether-missing:";
export const EMPTY = "\0bellwether-empty.cjs";

/** Packages ask these modules about the machine while they are loaded, as for a `User-Agent`. So `emptyModules` leaves them their answers. */
const DESCRIPTIONS = new Map([
  [
    "\0bellwether-empty-os.cjs",
    `const texts = { platform: "wasi", type: "WASI", arch: "wasm32", machine: "wasm32", release: "0.0.0", version: "", hostname: "localhost",
      homedir: "/nonexistent", tmpdir: "/tmp", endianness: "LE" };
    module.exports = { EOL: "\\n", cpus: () => [], availableParallelism: () => 1, networkInterfaces: () => ({}) };
    for (const [name, text] of Object.entries(texts)) module.exports[name] = () => text;`,
  ],
  ["\0bellwether-empty-tty.cjs", "module.exports = { isatty: () => false };"],
]);

/** @param {string} id */
export function builtinName(id) {
  return id.replace(/^node:|\/promises$/g, "");
}

/**
 * Returns a function that tells whether an import is one of those modules, and nothing provides it.
 * @param {string} world
 * @param {object} aliases
 * @returns {NeedsNode}
 */
export function needingNode(world, aliases) {
  return (id, importer, kind) => {
    const name = builtinName(id);
    if (!(NETWORK.includes(name) || OTHERS.includes(name)) || !isOfProject(importer)) return false;
    // jco has its own `node:net` on the sockets of WASI, which a host provides. It may add their imports to a copy of the WIT.
    if (id === "node:net" && (world.includes("// import wasi:sockets/") || argv.includes("build/wit"))) return false;
    const family = name.replace("https", "http").replace("vfs", "fs").replace("_", "-");
    const hasOption = argv.some((option) => option.includes(`nodejs-${family}-via`));
    if (hasOption || world.includes(`// import jco:node/${family}@`)) return false;
    if (id.startsWith("node:")) return true;
    const isInstalled = createRequire(importer).resolve.paths(`${name}/`)?.some((folder) => existsSync(join(folder, name)));
    return !isInstalled && !(id in aliases) && (kind === "import-statement" || !PREFIXED.includes(name));
  };
}

/**
 * A plugin of the bundler. It replaces each such module with one that throws when it is loaded, so a package can try it and do without.
 * @param {NeedsNode} needsNode
 * @param {string[]} emptyModules
 */
export function replaceNodeModules(needsNode, emptyModules) {
  /** @type {Map<string, Import>} */
  const missing = new Map();
  /** @type {Option} */
  const option = (names) => `\`emptyModules: ${JSON.stringify([...emptyModules, ...names])}\``;
  return {
    name: "bellwether-node-modules",
    /** @type {(id: string, importer: string | undefined, options: { kind: string }) => unknown} */
    resolveId(id, importer = "", { kind }) {
      if (!(id.endsWith(".node") && packageOf(importer)) && !needsNode(id, importer, kind)) return null;
      const description = `\0bellwether-empty-${builtinName(id)}.cjs`;
      if (emptyModules.map(builtinName).includes(builtinName(id))) return DESCRIPTIONS.has(description) ? description : EMPTY;
      if (builtinName(id) === "process") return "\0jco-node-builtin:process-globals";
      const key = `${MISSING}${kind} ${id} ${relative(cwd(), importer)}.cjs`;
      missing.set(key, { id, importer, kind });
      return { id: key, moduleSideEffects: false };
    },
    /** @type {(key: string) => string | null} */
    load(key) {
      const found = missing.get(key);
      if (found === undefined) return key === EMPTY ? "module.exports = {};" : (DESCRIPTIONS.get(key) ?? null);
      // Only the end of the build knows all modules that the option has to name.
      const text = explain([found.importer], [found.id], () => "that the build's warning has");
      return `module.exports = {};\nthrow new Error(${JSON.stringify(text)});`;
    },
    /** @type {(this: Graph, options: unknown, bundle: Record<string, import("./optional-http.mjs").Output>) => void} */
    generateBundle(_, bundle) {
      const modules = Object.values(bundle).flatMap(({ modules = {} }) => Object.entries(modules));
      const reports = reportsOf(this, modules.flatMap(([key, { code }]) => (code ? (missing.get(key) ?? []) : [])), option);
      for (const { isCertain, text } of reports) if (!isCertain) console.warn(`warning: ${text}`);
      const refusals = reports.flatMap(({ isCertain, text }) => (isCertain ? [text] : []));
      if (refusals.length > 0) throw Object.assign(new Error(refusals.join("\n")), { stack: refusals.join("\n") });
    },
    // A package for Node.js can fail earlier, because one of its dependencies has fewer exports elsewhere.
    /** @type {(this: Graph, error: Error) => void} */
    renderError({ message }) {
      if (!/MISSING_EXPORT[^]*node_modules/.test(message)) return;
      for (const { text } of reportsOf(this, [...missing.values()], option)) console.warn(`warning: ${text}`);
    },
  };
}

/**
 * One report for each package that the author has imported. It is certain if the top of a module is known to need Node.js.
 * @param {Graph} graph
 * @param {Import[]} imports
 * @param {Option} option
 */
function reportsOf(graph, imports, option) {
  /** @type {Map<string, { paths: string[], ids: string[], isCertain: boolean }>} */
  const users = new Map();
  for (const { id, importer, kind } of imports) {
    const eager = pathFromEntry(graph, importer, false);
    const path = eager ?? pathFromEntry(graph, importer, true) ?? [importer];
    const { paths = [], ids = [], isCertain = false } = users.get(subjectOf(path)) ?? {};
    const isNeeded = eager !== undefined && kind === "import-statement";
    users.set(subjectOf(path), { paths: [...paths, ...path], ids: [...ids, id], isCertain: isCertain || isNeeded });
  }
  return [...users.values()].map(({ paths, ids, isCertain }) => ({ isCertain, text: explain(paths, ids, option) }));
}

/**
 * The shortest chain of imports from the entry to a module.
 * @param {Graph} graph
 * @param {string} module
 * @param {boolean} mayBeDynamic
 */
function pathFromEntry(graph, module, mayBeDynamic) {
  const paths = new Map([[module, [module]]]);
  for (const [id, path] of paths) {
    const { importers = [], dynamicImporters = [], isEntry = false } = graph.getModuleInfo(id) ?? {};
    if (isEntry) return path;
    for (const importer of [...importers, ...(mayBeDynamic ? dynamicImporters : [])]) if (!paths.has(importer)) paths.set(importer, [importer, ...path]);
  }
  return undefined;
}

/**
 * The package that the author has imported, or else the author's own file.
 * @param {string[]} path
 */
function subjectOf(path) {
  const first = path.map(packageOf).find((found) => found !== undefined);
  return first === undefined ? relative(cwd(), path.at(-1) ?? "") : `the package "${first.name}"`;
}

/**
 * @param {string[]} paths The modules through which the imports are reached.
 * @param {string[]} ids
 * @param {Option} option
 */
function explain(paths, ids, option) {
  const subject = subjectOf(paths);
  if (ids.some((id) => id.endsWith(".node")) || isNative(paths.map(packageOf).find((found) => found !== undefined)?.folder)) {
    return `${subject} needs a native addon, which a component cannot load: choose a package in plain JavaScript`;
  }
  const names = [...new Set(ids.map(builtinName))].sort();
  const needs = `${subject} needs ${names.map((name) => `node:${name}`).join(", ")}, which a component does not have`;
  const remedy = names.some((name) => NETWORK.includes(name))
    ? "use `fetch`, or a package that does"
    : "choose a package for browsers or edge runtimes";
  return `${needs}: ${remedy}. If that code never runs, give \`bundleOptions\` in bundle.mjs the option ${option(names)}`;
}

/** @param {string | undefined} folder */
function isNative(folder) {
  if (folder === undefined) return false;
  const { binary, napi, optionalDependencies = {} } = manifestOf(folder);
  const hasBuilds = Object.keys(optionalDependencies).some((name) => name.includes("linux-"));
  return Boolean(binary ?? napi) || hasBuilds || existsSync(join(folder, "binding.gyp"));
}
