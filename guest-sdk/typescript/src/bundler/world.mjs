// What the declarations of `jco guest-types` tell about the world of a project.

import { globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";

/** The version that `component-host.ts` imports. */
const CONTRACT = "1.4.0";

/**
 * The declaration of each module by its name, and that of the world, whose comments name its imports and exports.
 * @param {string} folder
 */
export function readTypes(folder) {
  const paths = globSync("**/*.d.ts", { cwd: folder }).map((name) => join(folder, name));
  // jco leaves the files of earlier worlds in the folder, so the latest comes first.
  const texts = paths.sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs).map((path) => readFileSync(path, "utf8"));
  /** @type {Map<string, string>} */
  const modules = new Map();
  for (const declaration of texts.flatMap((text) => text.split(/^(?=declare module )/m))) {
    const name = /^declare module ['"](.+)['"]/.exec(declaration)?.[1];
    if (name !== undefined && !modules.has(name)) modules.set(name, declaration);
  }
  return { modules, world: [...modules.values()].find((text) => /; \/\/ (import|export) /.test(text)) ?? "" };
}

/**
 * Refuses a world that has `bellwether:sync` only in another version than the SDK imports. jco would only report a missing module.
 * @param {string} world
 */
export function checkContract(world) {
  const versions = Array.from(world.matchAll(/; \/\/ import bellwether:sync\/\S+@(\S+)/g), ([, version]) => version);
  if (versions.length === 0 || versions.includes(CONTRACT)) return;
  const remedy =
    `write \`include bellwether:sync/imports@${CONTRACT};\` in the world, ` +
    "run `bellwether wit DIR`, and replace `wit/deps/sync` with `DIR/sync`";
  // eslint-disable-next-line @typescript-eslint/only-throw-error -- jco would bury the message of an Error under its own stack.
  throw `the world imports bellwether:sync@${versions[0]}, but this SDK needs ${CONTRACT}: ${remedy}`;
}

/**
 * Refuses what `bellwether new` refuses, for a world that has changed since. componentize-js would panic, and name nothing.
 * @param {ReturnType<typeof readTypes>} types
 */
export function checkExports({ modules, world }) {
  const interfaces = Array.from(world.matchAll(/; \/\/ export (\S+)/g), ([, name = ""]) => modules.get(name) ?? "");
  const [, name] = /^ *(?:export |static |function |async )*(\w+)\(.*\): Promise<.*;$/m.exec([world, ...interfaces].join("\n")) ?? [];
  if (name === undefined) return;
  const inWit = name.replace(/^_/, "").replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  // eslint-disable-next-line @typescript-eslint/only-throw-error -- jco would bury the message of an Error under its own stack.
  throw `the engine of JavaScript cannot export the \`async func\` \`${inWit}\`: declare it without \`async\`, or choose another language`;
}

/**
 * The functions and classes of a module.
 * @param {string} declaration
 */
export function valuesOf(declaration) {
  return Array.from(declaration.matchAll(/^ *export (?:(?:async )?function|class|\{ \w+ as) (\w+)/gm), ([, name = ""]) => name);
}
