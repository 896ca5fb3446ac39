// Under an older Node.js, the tools fail with errors that do not name the cause.

import process from "node:process";

const [major = 0, minor = 0] = process.versions.node.split(".").map(Number);

if (!(major > 22 || (major === 22 && minor >= 12) || (major === 20 && minor >= 19))) {
  // npm has left out the compiled parts of the tools, and does not add them later.
  const remedy = "install a newer one, and delete node_modules";
  process.stderr.write(`the build needs Node.js 20.19, 22.12 or newer, and has found ${process.versions.node}: ${remedy}\n`);
  process.exit(1);
}
