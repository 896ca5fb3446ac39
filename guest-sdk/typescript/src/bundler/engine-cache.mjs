// Keeps the two results of componentize-js that do not depend on the sources. Making them takes most of a build.
//
// It adds the world's bindings to the engine, runs the sources in that, and then replaces the imports that the world lacks.

import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { deserialize, serialize } from "node:v8";

/**
 * @template T
 * @typedef {(module: Uint8Array, features: string[], source: unknown, witPath: string, ...more: unknown[]) => T} Step
 */
/** @typedef {{ spliceBindings: Step<unknown>, stubWasi: Step<Uint8Array> }} Splicer */
/** @typedef {{ id: number, bytes: Uint8Array }} Section */

const DIGEST_SIZE = 32;
const HEADER_SIZE = 8;

/** The sections of a module that running the sources changes: the size of the memory, its data, and the number of their segments. */
const MEMORY_SECTIONS = [5, 11, 12];

/**
 * The same steps, with their latest results in a folder.
 * @param {Splicer} splicer
 * @param {string} folder
 * @param {string} version
 * @returns {Splicer}
 */
export function withCache({ spliceBindings, stubWasi }, folder, version) {
  /** @type {Step<import("node:crypto").Hash>} */
  const hash = (module, features, source, witPath, ...more) =>
    createHash("sha256").update(module).update(JSON.stringify([version, features, source, textsIn(witPath), more]));
  return {
    spliceBindings(...given) {
      const [path, inputs] = [join(folder, "with-bindings"), hash(...given)];
      return read(path, inputs) ?? write(path, inputs, spliceBindings(...given));
    },
    stubWasi(module, ...rest) {
      const sections = sectionsOf(module);
      const code = Buffer.concat(sections.filter(({ id }) => !MEMORY_SECTIONS.includes(id)).map(({ bytes }) => bytes));
      const [path, inputs] = [join(folder, "with-stubs"), hash(code, ...rest)];
      const kept = read(path, inputs);
      if (kept instanceof Uint8Array) return withMemory(kept, sections);
      const made = stubWasi(module, ...rest);
      // The result can serve for other sources only if the step leaves the memory as it is.
      return withMemory(made, sections).equals(made) ? write(path, inputs, made) : made;
    },
  };
}

/**
 * A module with the memory of another.
 * @param {Uint8Array} module
 * @param {Section[]} other
 */
function withMemory(module, other) {
  const memory = new Map(other.filter(({ id }) => MEMORY_SECTIONS.includes(id)).map(({ id, bytes }) => [id, bytes]));
  const sections = sectionsOf(module).map(({ id, bytes }) => memory.get(id) ?? bytes);
  return Buffer.concat([module.subarray(0, HEADER_SIZE), ...sections]);
}

/**
 * Each section is its id, its size in LEB128, and its contents.
 * @param {Uint8Array} module
 * @returns {Section[]}
 */
function sectionsOf(module) {
  const view = new DataView(module.buffer, module.byteOffset, module.length);
  const sections = [];
  for (let at = HEADER_SIZE; at < module.length; ) {
    const start = at++;
    let size = 0;
    for (let [unit, byte] = [1, 128]; byte >= 128; unit *= 128) size += ((byte = view.getUint8(at++)) % 128) * unit;
    sections.push({ id: view.getUint8(start), bytes: module.subarray(start, (at += size)) });
  }
  return sections;
}

/**
 * A file begins with a digest of the inputs and the result. So other inputs and an incomplete file both give `undefined`.
 * @param {string} path
 * @param {import("node:crypto").Hash} inputs
 * @returns {unknown}
 */
function read(path, inputs) {
  if (!existsSync(path)) return undefined;
  const file = readFileSync(path);
  const result = file.subarray(DIGEST_SIZE);
  return inputs.copy().update(result).digest().equals(file.subarray(0, DIGEST_SIZE)) ? deserialize(result) : undefined;
}

/**
 * @template T
 * @param {string} path
 * @param {import("node:crypto").Hash} inputs
 * @param {T} made
 */
function write(path, inputs, made) {
  const result = serialize(made);
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, Buffer.concat([inputs.copy().update(result).digest(), result]));
  } catch (error) {
    // A build has to work with a `node_modules` that is read-only.
    globalThis.console.warn(`warning: the next build will be as slow as this one: ${String(error)}`);
  }
  return made;
}

/**
 * The text of a file, or the names and texts of all files in a folder.
 * @param {string} path
 * @returns {unknown}
 */
function textsIn(path) {
  if (!statSync(path).isDirectory()) return readFileSync(path, "utf8");
  // Editors keep their locks as links to nothing.
  const names = readdirSync(path).filter((name) => existsSync(join(path, name)));
  return names.sort().map((name) => [name, textsIn(join(path, name))]);
}
