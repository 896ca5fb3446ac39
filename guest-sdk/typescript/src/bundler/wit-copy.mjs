// The WIT that jco gets for a plugin, whose platform can have imports of wasi:http in its world.
//
// `fetch` brings its own imports. Those of the world would stay in a plugin that sends nothing. For a version before 0.2.10, jco would also
// choose an older engine, which lacks our corrections and can trap.

import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

const ATTRIBUTES = String.raw`(?:@(?:since|unstable|deprecated)\s*\([^)]*\)\s*)*`;
const HTTP_IMPORT = new RegExp(String.raw`${ATTRIBUTES}\bimport\s+wasi:http/[\w@.+-]+\s*;`, "g");
/** In the worlds of wasi:http itself, which a platform can include. */
const OWN_IMPORT = new RegExp(String.raw`${ATTRIBUTES}\bimport\s+(?:outgoing-handler|types)\s*;`, "g");

/** A plugin of the bundler that copies `wit` to `build/wit`. The copy imports wasi:http only if the code imports its bindings. */
export function copyWit() {
  const [from, to] = [resolve("wit"), resolve("build/wit")];
  // jco reads the world before it bundles, and again afterwards.
  copy(from, to, (text) => text);
  return {
    name: "bellwether-wit-copy",
    /** @type {(options: unknown, bundle: Record<string, { imports?: string[] }>) => void} */
    generateBundle(_, bundle) {
      const usesBindings = Object.values(bundle).some(({ imports }) => imports?.some((name) => name.startsWith("wasi:http/")));
      if (!usesBindings) copy(from, to, withoutHttp);
    },
  };
}

/** @param {string} text */
function withoutHttp(text) {
  // Errors keep their line numbers.
  const blank = (/** @type {string} */ found) => found.replace(/.+/g, "");
  const packages = text.replace(HTTP_IMPORT, blank).split(/^(?=[ \t]*package\s)/m);
  return packages.map((part) => (/^\s*package\s+wasi:http[@\s;]/.test(part) ? part.replace(OWN_IMPORT, blank) : part)).join("");
}

/**
 * @param {string} from
 * @param {string} to
 * @param {(text: string) => string} change
 */
function copy(from, to, change) {
  // Editors keep their locks as links to nothing.
  if (!existsSync(from)) return;
  if (!statSync(from).isDirectory()) return writeFileSync(to, from.endsWith(".wit") ? change(readFileSync(from, "utf8")) : readFileSync(from));
  rmSync(to, { recursive: true, force: true });
  mkdirSync(to, { recursive: true });
  for (const name of readdirSync(from)) copy(join(from, name), join(to, name), change);
}
