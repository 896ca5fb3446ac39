// Prints the path of the program for this machine. Each platform has an optional package, of which npm installs one.

import { createRequire } from "node:module";
import process from "node:process";

const require = createRequire(import.meta.url);

/** @type {{ name: string, version: string, optionalDependencies: Record<string, string> }} */
const { name, version, optionalDependencies } = require("./package.json");
const platform = `${process.platform}-${process.arch}`;
const wanted = `${name}-${platform}`;
const BUILD = "build the program with Cargo";

/**
 * @param {string} message
 * @returns {never}
 */
function fail(message) {
  process.stderr.write(`bellwether: ${message}\n`);
  // As a shell ends if it finds no command.
  process.exit(127);
}

function installedVersion() {
  try {
    return String(require(`${wanted}/package.json`).version);
  } catch {
    fail(
      `the package ${wanted} is missing: install version ${version} of it, or install ${name} again on this machine without ` +
        `--omit=optional. On a system without glibc, such as Alpine, ${BUILD}`,
    );
  }
}

if (!(wanted in optionalDependencies)) {
  // The program does not compile for Windows.
  const remedy = process.platform === "win32" ? "install it in WSL 2" : `use Linux on x64 or arm64, macOS on arm64, or ${BUILD}`;
  fail(`there is no package for ${platform}: ${remedy}`);
}
const found = installedVersion();
if (found !== version) fail(`${wanted} has version ${found}, but ${name} has ${version}: install the same version of both`);
process.stdout.write(require.resolve(`${wanted}/bellwether`));
