// The engine knows only the bundle. This module finds the lines of the sources, for the stacks of a component and of a failed build.

import console from "node:console";
import { SourceMap } from "node:module";
import { basename, dirname, relative, resolve } from "node:path";
import { cwd } from "node:process";
import { format } from "node:util";

import { isOfProject, packageOf } from "./packages.mjs";

/**
 * @typedef {object} SourceLines
 * @property {string} bundle The name that the engine gives the bundle.
 * @property {string} entry The source that has the exports.
 * @property {string[]} files
 * @property {string} rows A row for each line of the bundle, with `COLUMN,FILE,LINE` wherever another line of a source begins. It is one
 *   text, because each instance has it in its memory, and few read it.
 * @property {string[]} [splitRows] The same as a list, from the first use on. Some libraries read the stack of every error.
 * @property {Record<string, string>} exports The place in the bundle where each export is defined.
 */
/** @typedef {{ type: string, code: string, exports: string[], map: import("node:module").SourceMapPayload | null }} Output */

/**
 * What the bundler leaves for the bindings, which jco generates later in the same process.
 * @type {SourceLines}
 */
export const sourceLines = { bundle: "", entry: "", files: [], rows: "", exports: {} };

/**
 * Replaces each place in the bundle with that in a source. The component gets the text of this function, so it can use nothing around it.
 * @param {string} text
 * @param {SourceLines} lines
 */
export function withSourceLines(text, lines) {
  return text.replace(/([^\s@("]+):(\d+):(\d+)/g, (place, name, line, column) => {
    if (name !== lines.bundle) return place;
    const rows = (lines.splitRows ??= lines.rows.split("\n"));
    const starts = (rows[Number(line) - 1] ?? "").split(" ").map((start) => start.split(",").map(Number));
    const [, file, found] = starts.filter(([start = 0], index) => index === 0 || start < Number(column)).pop() ?? [];
    return file === undefined ? `build/${place}` : `${lines.files[file]}:${found}`;
  });
}

/** A plugin of the bundler that fills `sourceLines`. */
export function recordSourceLines() {
  const project = cwd();
  let writesFiles = false;
  /** @type {(source: string, map: string) => string} */
  const sourcemapPathTransform = (source, map) => relative(project, resolve(dirname(map), source));
  return {
    name: "bellwether-source-lines",
    /** @type {(options: { input?: unknown }) => void} */
    options({ input }) {
      if (typeof input !== "string") return;
      // jco can bundle a second time, with an entry of its own around the first.
      sourceLines.entry ||= relative(project, input);
      sourceLines.bundle ||= basename(input).replace(/\.([cm]?ts|tsx)$/, ".js");
    },
    /** @type {(options: { dir?: string, file?: string }) => object} */
    outputOptions(options) {
      // jco takes the bundle from memory. A project that runs the bundler itself keeps its own files and maps.
      writesFiles = options.dir !== undefined || options.file !== undefined;
      return writesFiles ? options : { ...options, dir: project, sourcemap: "hidden", sourcemapPathTransform };
    },
    // A plugin that returns no map costs only the lines of the files that it has changed.
    /** @type {(level: string, log: { code?: string }) => boolean} */
    onLog: (_, { code }) => code !== "SOURCEMAP_BROKEN",
    /** @type {(options: unknown, bundle: Record<string, Output>) => void} */
    generateBundle(_, bundle) {
      for (const [name, { type, code, exports, map }] of Object.entries(bundle)) {
        if (writesFiles || type !== "chunk" || map === null) continue;
        Object.assign(sourceLines, { files: map.sources, rows: rowsOf(code, map), splitRows: undefined, exports: definitionsOf(exports, code) });
        // jco refuses every file beside the bundle.
        Reflect.deleteProperty(bundle, `${name}.map`);
      }
    },
  };
}

/** The top of each module runs during the build, and jco prints what it throws. */
export function explainBuildErrors() {
  const print = console.error.bind(console);
  console.error = (/** @type {unknown[]} */ ...parts) => {
    const [error] = parts;
    // The stack of jco itself would bury that of the sources.
    const text = error instanceof Error && error.message.startsWith("Failed to initialize") ? error.message : format(...parts);
    const placed = withSourceLines(text, sourceLines).replace(`"${sourceLines.bundle}" does not export`, `${sourceLines.entry} does not export`);
    print(placed + (text.startsWith("Failed to initialize") ? blamePackage(placed) : ""));
  };
}

/**
 * Names the package that has missed a global of Node.js or of browsers at the top of a module.
 * @param {string} report
 */
function blamePackage(report) {
  const [, name, stack = ""] = /ReferenceError: (\S+) is not defined([^]*)/.exec(report) ?? [];
  const place = Array.from(stack.matchAll(/@(\S+):\d+/g), ([, file]) => file).find(isOfProject);
  const found = packageOf(place ?? "");
  return found === undefined ? "" : `\nthe package "${found.name}" needs \`${name}\`, which a component does not have: choose a package for edge runtimes`;
}

/**
 * @param {string} code
 * @param {import("node:module").SourceMapPayload} payload
 */
function rowsOf(code, payload) {
  const [map, files] = [new SourceMap(payload), new Map(payload.sources.map((file, index) => [file, index]))];
  const rows = code.split("\n").map((text, line) => {
    const starts = [];
    let last = "";
    for (const { index } of text.matchAll(/[\w$]+/g)) {
      const entry = map.findEntry(line, index);
      if (!("generatedLine" in entry) || entry.generatedLine !== line || !files.has(entry.originalSource)) continue;
      const place = `${files.get(entry.originalSource)},${entry.originalLine + 1}`;
      if (place !== last) starts.push(`${index},${(last = place)}`);
    }
    return starts.join(" ");
  });
  return rows.join("\n");
}

/**
 * @param {string[]} names
 * @param {string} code
 */
function definitionsOf(names, code) {
  const defined = code.split("\n").map((line) => /^(?:const|let|var|(?:async )?function) ([\w$]+)/.exec(line)?.[1]);
  const renamed = code.slice(code.lastIndexOf("export {")).matchAll(/([\w$]+) as ([\w$]+)/g);
  const locals = new Map(Array.from(renamed, ([, local, name]) => [name, local]));
  const lines = names.map((name) => ({ name, line: defined.indexOf(locals.get(name) ?? name) + 1 })).filter(({ line }) => line > 0);
  return Object.fromEntries(lines.map(({ name, line }) => [name, `${sourceLines.bundle}:${line}:1`]));
}
