// Takes the build for browsers of a package whose usual build needs Node.js.
//
// The condition `browser` for all packages would break those whose usual build works, and whose other one needs a DOM.

import { readFileSync, statSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, isAbsolute, join } from "node:path";
import { cwd } from "node:process";

import { EMPTY, NETWORK, builtinName } from "./node-modules.mjs";
import { importTool, isOfProject, manifestOf, packageOf } from "./packages.mjs";

/** @typedef {import("./node-modules.mjs").NeedsNode} NeedsNode */
/** @typedef {{ sync(folder: string, id: string): { path?: string, packageJsonPath?: string, error?: string } }} Resolver */
/** @typedef {{ resolve(id: string, importer: string, options: object): Promise<{ id: string, external?: unknown } | null> }} Context */
/** @typedef {{ generate(options: object): Promise<{ output: { code?: string }[] }>, close(): Promise<void> }} Bundler */

const WEB = { aliasFields: [["browser"]], mainFields: ["browser", "module", "main"], extensions: [".js", ".mjs", ".cjs", ".json"] };
const CONDITIONS = ["worker", "browser", "default"];

/**
 * The plugin for a component.
 * @param {NeedsNode} needsNode
 * @param {object | undefined} resolve The bundler's option.
 */
export function webBuildsForComponent(needsNode, resolve) {
  const options = { platform: "neutral", resolve: { mainFields: ["module", "main"], ...resolve } };
  return webBuilds(async (usual) => (await tryBundle(usual, options, needsNode)).hasImport);
}

/** The plugin for unit tests, in which `answerRequests` can only answer `fetch`. The tools of the tests keep their builds for Node.js. */
export function webBuildsForTests() {
  const { devDependencies = {} } = manifestOf(cwd());
  /** @type {NeedsNode} */
  const connects = (id) => NETWORK.includes(builtinName(id));
  const plugin = webBuilds(async (usual, web) => {
    if ((packageOf(usual)?.name ?? "") in devDependencies || !(await tryBundle(usual, { platform: "node" }, connects)).hasImport) return false;
    return /\bfetch\b/.test((await tryBundle(web, { platform: "browser", resolve: WEB }, connects)).code);
  });
  return [globalForm(devDependencies), plugin];
}

/**
 * A package's variant for browsers can be just the global `FormData`. `fetch` would send the form of its variant for Node.js as a text.
 * @param {object} tools The packages that keep that variant.
 */
function globalForm(tools) {
  const [standIn, source] = ["\0bellwether-form.cjs", join(import.meta.dirname, "../testing/form.ts")];
  return {
    name: "bellwether-global-form",
    /** @type {(id: string, importer: string | undefined) => string | null} */
    resolveId(id, importer) {
      if (!isOfProject(importer) || packageOf(importer) !== undefined || id in tools || !/^[\w@]/.test(id)) return null;
      const folder = join(cwd(), "node_modules", id);
      const { browser } = manifestOf(folder);
      const file = typeof browser === "string" ? [browser, `${browser}.js`].map((name) => join(folder, name)).find(isFile) : undefined;
      return file !== undefined && /^module\.exports = [^;{]*\bself\.FormData\b/m.test(readFileSync(file, "utf8")) ? standIn : null;
    },
    /** @type {(id: string) => string | null} */
    load: (id) => (id === standIn ? `module.exports = require(${JSON.stringify(source)}).ComponentForm;` : null),
  };
}

/** @param {string} path */
function isFile(path) {
  return statSync(path, { throwIfNoEntry: false })?.isFile() ?? false;
}

/** @param {(usual: string, web: string) => Promise<boolean>} prefersWeb Gets the two entries of a package. */
function webBuilds(prefersWeb) {
  /** @type {Map<string, Promise<boolean>>} */
  const decisions = new Map();
  /** @type {Set<string>} */
  const webModules = new Set();
  /** @type {Record<string, Resolver>} */
  const resolvers = {};
  /** @type {(id: string, importer: string, kind: string) => Promise<ReturnType<Resolver["sync"]>>} */
  async function resolveForWeb(id, importer, kind) {
    const { ResolverFactory } = /** @type {{ ResolverFactory: new (options: object) => Resolver }} */ (await importTool("rolldown/experimental"));
    const condition = kind === "require-call" ? "require" : "import";
    return (resolvers[condition] ??= new ResolverFactory({ ...WEB, conditionNames: [condition, ...CONDITIONS] })).sync(dirname(importer), id);
  }
  /** @type {(resolved: ReturnType<Resolver["sync"]>) => unknown} */
  function take({ path, packageJsonPath, error }) {
    // The field `browser` can replace a module with `false`.
    if (path === undefined) return /ignored/i.test(error ?? "") ? EMPTY : null;
    webModules.add(path);
    return { id: path, packageJsonPath };
  }
  return {
    name: "bellwether-web-builds",
    /** @type {(this: Context, id: string, importer: string | undefined, options: { kind: string }) => Promise<unknown>} */
    async resolveId(id, importer, { kind }) {
      if (!isOfProject(importer)) return null;
      const isInner = /^[.#]/.test(id);
      if (webModules.has(importer) && (isInner || id in replacementsOf(importer))) return take(await resolveForWeb(id, importer, kind));
      if (isInner || isAbsolute(id) || isBuiltin(id) || id.includes(":")) return null;
      const web = await resolveForWeb(id, importer, kind);
      const folder = packageOf(web.path ?? "")?.folder;
      if (web.path === undefined || folder === undefined) return null;
      const usual = await this.resolve(id, importer, { kind, skipSelf: true });
      if (usual === null) return take(web);
      // An alias of the author can lead elsewhere.
      if (usual.external || packageOf(usual.id)?.folder !== folder) return usual;
      if (usual.id === web.path && Object.keys(replacementsOf(web.path)).length === 0) return usual;
      if (!decisions.has(usual.id)) decisions.set(usual.id, prefersWeb(usual.id, web.path));
      return (await decisions.get(usual.id)) ? take(web) : usual;
    },
    /** @type {(id: string) => string | null} */
    load: (id) => (id === EMPTY ? "module.exports = {};" : null),
  };
}

/**
 * The modules that the package of a file replaces in browsers.
 * @param {string} path
 */
function replacementsOf(path) {
  const { browser } = manifestOf(packageOf(path)?.folder ?? dirname(path));
  return typeof browser === "object" ? browser : {};
}

/**
 * Bundles one package, to see whether it has a certain import.
 * @param {string} input
 * @param {object} options
 * @param {NeedsNode} isSought
 */
async function tryBundle(input, options, isSought) {
  const { rolldown } = /** @type {{ rolldown: (options: object) => Promise<Bundler> }} */ (await importTool("rolldown"));
  let hasImport = false;
  const search = {
    name: "bellwether-search",
    /** @type {(id: string, importer: string | undefined, options: { kind: string }) => false | null} */
    resolveId(id, importer, { kind }) {
      if (!isSought(id, importer, kind)) return null;
      hasImport = true;
      return false;
    },
  };
  const bundler = await rolldown({ ...options, input, logLevel: "silent", plugins: [search] });
  // The real bundle reports what is wrong with the package.
  const { output } = await bundler.generate({}).catch(() => ({ output: [] }));
  await bundler.close();
  return { hasImport, code: output.map(({ code }) => code).join() };
}
