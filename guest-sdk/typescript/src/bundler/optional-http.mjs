// Leaves wasi:http out of a component that sends nothing, so that a host without HTTP can load it.

import { join, resolve } from "node:path";

/** @typedef {{ type?: string, name?: string, value?: unknown, object?: Node, property?: Node, key?: Node, properties?: Node[] }} Node */
/** @typedef {{ modules?: Record<string, { code: string | null }> }} Output */

/** The SDK repairs `fetch` in every component, which is no use of it. */
const REPAIRS = join(import.meta.dirname, "../engine/");

let isUnused = false;

/** A plugin of the bundler that looks for `fetch`. */
export function findFetch() {
  return {
    name: "bellwether-optional-http",
    /** @type {(this: { parse(code: string): unknown }, options: unknown, bundle: Record<string, Output>) => void} */
    generateBundle(_, bundle) {
      const modules = Object.values(bundle).flatMap(({ modules = {} }) => Object.entries(modules));
      isUnused = !modules.some(([id, { code }]) => !resolve(id).startsWith(REPAIRS) && code?.includes("fetch") && usesFetch(this.parse(code)));
    },
  };
}

/**
 * The features of the engine that the component needs.
 * @param {string[]} features
 * @param {string} bindings
 */
export function neededFeatures(features, bindings) {
  const isNeeded = !isUnused || features.includes("fetch-event") || bindings.includes("wasi:http/");
  return features.filter((feature) => isNeeded || feature !== "http");
}

/**
 * Whether a syntax tree has the variable `fetch`, or takes it from the global object. Libraries have names such as `_global` for that.
 * @param {unknown} tree
 * @returns {boolean}
 */
function usesFetch(tree) {
  if (typeof tree !== "object" || tree === null) return false;
  const { type, name, object, property, properties } = /** @type {Node} */ (tree);
  const isFetch = (/** @type {Node | undefined} */ key) => (key?.name ?? key?.value) === "fetch";
  if (type === "Identifier") return name === "fetch";
  if (isFetch(property)) return /global|self|window/i.test(object?.name ?? "") || usesFetch(object);
  if (type === "ObjectPattern" && properties?.some(({ key }) => isFetch(key))) return true;
  return Object.entries(tree).some(([part, below]) => part !== "key" && usesFetch(below));
}
