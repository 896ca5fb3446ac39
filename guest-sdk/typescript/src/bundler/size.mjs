// Warns of a component that a host with its default settings would refuse.

import console from "node:console";
import { statSync } from "node:fs";
import { resolve } from "node:path";
import process from "node:process";

/** The default of a host's `max_size`. */
const MAX_MIB = 64;

/** jco has no hook after it has written the file. */
export function checkSizeAtExit() {
  const at = process.argv.findIndex((option) => ["-o", "--out"].includes(option));
  if (at < 0) return;
  const path = resolve(process.argv[at + 1] ?? "");
  process.once("exit", (status) => {
    const warning = status === 0 ? sizeWarning(statSync(path, { throwIfNoEntry: false })?.size ?? 0) : undefined;
    if (warning !== undefined) console.warn(`warning: ${warning}`);
  });
}

/** @param {number} bytes */
export function sizeWarning(bytes) {
  const size = Math.ceil(bytes / 2 ** 20);
  if (size <= MAX_MIB) return undefined;
  const setting = `max_size = "${Math.ceil(size / MAX_MIB) * MAX_MIB}MiB"`;
  const problem = `the component has ${size} MiB, but a host accepts ${MAX_MIB} MiB by default`;
  return `${problem}: import fewer packages, or set \`${setting}\` under \`[code]\` in its bellwether.toml`;
}
