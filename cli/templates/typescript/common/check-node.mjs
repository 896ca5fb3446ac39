// Under an older Node.js, npm only warns, and the tools can fail with errors that do not name the cause.

import process from "node:process";

if (Number.parseInt(process.versions.node) < 26) {
  // npm may have left out the compiled parts of the tools, and does not add them later.
  const remedy = "install a newer one, and delete node_modules";
  process.stderr.write(`the build needs Node.js 26 or newer, and has found ${process.versions.node}: ${remedy}\n`);
  process.exit(1);
}
