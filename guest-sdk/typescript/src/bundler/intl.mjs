// Warns of code that needs `Intl`. Unit tests have it, and some packages catch the error of a component and go on with NaN.

import console from "node:console";
import { relative } from "node:path";
import { cwd } from "node:process";

import { isOfProject, packageOf } from "./packages.mjs";

/** @typedef {{ type?: string, name?: string, operator?: string, argument?: Node, object?: Node, property?: Node, callee?: Node, arguments?: Node[] }} Node */

const POLYFILL = /\.Intl\s*(\|\||\?\?)?=[^=]|defineProperty\([\w$]+,\s*["']Intl["']/;

/** A plugin of the bundler. */
export function warnOfIntl() {
  return {
    name: "bellwether-intl",
    /** @type {(this: { parse(code: string): unknown }, options: unknown, bundle: Record<string, import("./optional-http.mjs").Output>) => void} */
    generateBundle(_, bundle) {
      const modules = Object.values(bundle).flatMap(({ modules = {} }) => Object.entries(modules));
      const users = modules.flatMap(([id, { code }]) => (isOfProject(id) && code?.includes("Intl") ? [{ id, code }] : []));
      if (users.some(({ code }) => POLYFILL.test(code))) return;
      /** @type {Map<string, string[]>} */
      const needs = new Map();
      for (const { id, code } of users) {
        const { name } = packageOf(id) ?? {};
        const subject = name === undefined ? relative(cwd(), id) : `the package "${name}"`;
        needs.set(subject, [...(needs.get(subject) ?? []), ...neededParts(this.parse(code))]);
      }
      for (const [subject, parts] of needs) if (parts.length > 0) console.warn(`warning: ${explain(subject, parts)}`);
    },
  };
}

/**
 * The parts of `Intl` that a syntax tree uses, such as "NumberFormat", unless it looks for `Intl` first.
 * @param {unknown} tree
 * @returns {string[]}
 */
export function neededParts(tree, isTried = false) {
  if (typeof tree !== "object" || tree === null) return [];
  const node = /** @type {Node} */ (tree);
  if (isIntl(node.object)) return [node.property?.name ?? "DateTimeFormat"];
  // Without arguments, it only asks for the locale or the zone of the machine, and the `catch` has another source.
  if (isTried && isIntl(node.callee?.object) && node.arguments?.length === 0) return [];
  if (/Function|^(If|Conditional|Logical)/.test(node.type ?? "") && looksForIntl(Object.values(node))) return [];
  return Object.entries(node).flatMap(([part, below]) => neededParts(below, isTried || (node.type === "TryStatement" && part === "block")));
}

/**
 * Whether code has `typeof Intl`, outside of the functions that it defines.
 * @param {unknown} tree
 * @returns {boolean}
 */
function looksForIntl(tree) {
  if (typeof tree !== "object" || tree === null) return false;
  const { type = "", operator, argument } = /** @type {Node} */ (tree);
  return (operator === "typeof" && isIntl(argument)) || (!type.includes("Function") && Object.values(tree).some(looksForIntl));
}

/** @param {Node | undefined} node */
function isIntl(node) {
  return node?.type === "Identifier" && node.name === "Intl";
}

/**
 * @param {string} subject
 * @param {string[]} parts
 */
function explain(subject, parts) {
  const problem = `${subject} needs ${[...new Set(parts)].map((part) => `Intl.${part}`).join(", ")}, which a component does not have`;
  const remedy = parts.includes("DateTimeFormat")
    ? 'give an offset such as "+02:00" for a time zone, or use a package without Intl, such as date-fns or moment-timezone'
    : "leave those calls out, or use a package without Intl";
  return `${problem}. That code throws, or gives a wrong result such as NaN: ${remedy}`;
}
