// Bundles the tests as a project does. Node.js itself runs no TypeScript that has parameter properties, or imports without an extension.

import { globSync } from "node:fs";
import { resolve } from "node:path";

export default {
  input: [...globSync("*.test.ts"), "host/run.ts", "host/plugin.ts", "host/warm-up.ts"],
  platform: "node",
  // For the guest of tests/languages, and the template of a serializer.
  resolve: {
    alias: {
      "bellwether-guest/stage": resolve("../src/stage.ts"),
      "bellwether-guest": resolve("../src/index.ts"),
      "wasi:cli/environment@0.2.10": resolve("no-arguments.ts"),
    },
  },
  output: { dir: "build/node", cleanDir: true },
};
