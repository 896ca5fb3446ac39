// What the build knows of the packages in a bundle.

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { argv } from "node:process";
import { pathToFileURL } from "node:url";

/**
 * @typedef {object} Manifest
 * @property {string | Record<string, unknown>} [browser]
 * @property {object} [devDependencies]
 * @property {object} [optionalDependencies]
 * @property {unknown} [binary]
 * @property {unknown} [napi]
 */

/**
 * The installed package that has this file.
 * @param {string} path
 */
export function packageOf(path) {
  const [folder, name] = /^(?:.*\/)?node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path.replaceAll("\\", "/")) ?? [];
  return folder === undefined || name === undefined ? undefined : { folder, name };
}

/**
 * Whether a module is the author's or that of a dependency, and not one of jco's stand-ins for Node.js.
 * @param {string | undefined} path
 * @returns {path is string}
 */
export function isOfProject(path) {
  return path !== undefined && !path.startsWith("\0") && !/^(unenv$|@bytecodealliance\/)/.test(packageOf(path)?.name ?? "");
}

/** @param {string} folder */
export function manifestOf(folder) {
  const path = join(folder, "package.json");
  /** @type {unknown} */
  const manifest = existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : {};
  return /** @type {Manifest} */ (manifest);
}

/**
 * Imports a module of the bundler that is running. The SDK has no copy of its own.
 * @param {string} name
 * @returns {Promise<unknown>}
 */
export function importTool(name) {
  return import(pathToFileURL(createRequire(realpathSync(argv[1] ?? ".")).resolve(name)).href);
}
