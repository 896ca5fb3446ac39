// What the `bundle.mjs` of a project gives jco. It runs under Node.js without a bundler, so its types are in comments.

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

import { findSetting } from "./added-imports.mjs";
import { warnOfIntl } from "./intl.mjs";
import { needingNode, replaceNodeModules } from "./node-modules.mjs";
import { findFetch } from "./optional-http.mjs";
import { recordSourceLines } from "./source-lines.mjs";
import { warmUpModules } from "./warm-up.mjs";
import { webBuildsForComponent } from "./web-builds.mjs";
import { copyWit } from "./wit-copy.mjs";
import { checkContract, readTypes } from "./world.mjs";

export { cacheEngine } from "./engine.mjs";
export { testOptions } from "./tests.mjs";

/**
 * The options of the bundler, for the world whose types `jco guest-types` has written into `types`. With `optionalHttp` and `cacheEngine`, the
 * component imports wasi:http only if its code uses it. That option also writes `build/wit`. `emptyModules` names modules of Node.js that a
 * package imports and never calls. With `settingsFromEnvironment`, `setting` also reads `--env` in a world that has only wasi:config.
 * @param {{ optionalHttp?: boolean, emptyModules?: string[], settingsFromEnvironment?: boolean }} options
 */
export function bundleOptions({ optionalHttp = false, emptyModules = [], settingsFromEnvironment = false } = {}) {
  const { modules, world } = readTypes("types");
  const imports = (/** @type {string} */ name) => world.includes(`// import ${name}`);
  const hasEnvironment = imports("wasi:cli/environment@0.2.10");
  const isStage = world.includes("// export bellwether:");
  // A module cannot find out which imports its world has, so these conditions choose the modules of the SDK that use them.
  const conditions = [
    imports("wasi:config/store@0.2.0-rc.1") ? ["wasi-config"] : [],
    imports("wasi:config/store@0.2.0-draft") ? ["wasi-config-draft"] : [],
    hasEnvironment ? ["wasi-environment"] : [],
  ];
  return {
    // The host provides what imports like "bellwether:sync/lock@1.4.0" name, and the platform the other interfaces of its world.
    external: [/^(bellwether|wasi):/, ...modules.keys()],
    resolve: { conditionNames: [...conditions.flat(), "import", "default"] },
    // The engine of the component knows numbers such as `200n`.
    transform: { target: "es2022" },
    plugins: [
      // jco would report a refusal in this function itself as a failure to load `bundle.mjs`.
      { name: "bellwether-contract", options: () => checkContract(world) },
      // A stage has no timers and no requests.
      importFirst(() => (isStage ? ["engine/crypto.ts"] : ["engine/index.ts", ...warmUpModules(world)])),
      !hasEnvironment && warnOfEnvironment(),
      optionalHttp && [findFetch(), copyWit()],
      fitPackages(world, emptyModules),
      warnOfIntl(),
      settingsFromEnvironment && imports("wasi:config/store@") && findSetting(),
      recordSourceLines(),
      keepBundle(resolve("build/component.js")),
    ],
  };
}

/**
 * Lets modules of the SDK run before all others. An import in the entry itself would come after those that jco adds to it.
 * @param {() => string[]} modules
 */
function importFirst(modules) {
  const prefix = "\0bellwether-entry:";
  return {
    name: "bellwether-import-first",
    /** @type {(id: string, importer: unknown, options: { isEntry: boolean }) => string | null} */
    resolveId: (id, _, { isEntry }) => (isEntry ? `${prefix}${id}.js` : null),
    /** @type {(id: string) => string | null} */
    load(id) {
      if (!id.startsWith(prefix)) return null;
      const imports = modules().map((name) => `import ${JSON.stringify(join(import.meta.dirname, "..", name))};\n`);
      return `${imports.join("")}export * from ${JSON.stringify(id.slice(prefix.length, -".js".length))};`;
    },
  };
}

/**
 * Adds the plugins for packages after those of the author, which may replace a module, and before that of jco.
 * @param {string} world
 * @param {string[]} emptyModules
 */
function fitPackages(world, emptyModules) {
  return {
    name: "bellwether-packages",
    /** @type {(options: { plugins?: unknown, resolve?: { alias?: object } }) => object} */
    options(options) {
      const plugins = /** @type {({ name?: string } | null | undefined)[]} */ ([options.plugins].flat(Infinity));
      const at = plugins.findIndex((plugin) => plugin?.name === "jco-node-builtins");
      if (at < 0) return options;
      const needsNode = needingNode(world, options.resolve?.alias ?? {});
      plugins.splice(at, 0, webBuildsForComponent(needsNode, options.resolve), replaceNodeModules(needsNode, emptyModules));
      return { ...options, plugins };
    },
  };
}

function warnOfEnvironment() {
  const ownSources = resolve("src");
  return {
    name: "bellwether-environment",
    /** @type {(this: { warn(message: string): void }, code: string, id: string) => void} */
    transform(code, id) {
      if (!id.startsWith(ownSources) || !code.includes("process.env")) return;
      this.warn(`${id} uses \`process.env\`, which will be empty: add \`import wasi:cli/environment@0.2.10;\` to the world`);
    },
  };
}

/**
 * Writes the bundle, because a stack names its lines for code that has no source.
 * @param {string} path
 */
function keepBundle(path) {
  return {
    name: "bellwether-keep-bundle",
    /** @type {(options: unknown, bundle: Record<string, { code?: string }>) => void} */
    generateBundle(_, bundle) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, Object.values(bundle)[0]?.code ?? "");
    },
  };
}
