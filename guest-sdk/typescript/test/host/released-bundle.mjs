// The `bundle.mjs` of the projects that released programs have created. They have to build with this SDK too.

import { existsSync, readFileSync } from "node:fs";

// The SDK has to know which version of `bellwether:sync` the world includes. `npm run types` has written it into this file.
const types = "types/interfaces/bellwether-sync-types.d.ts";
const isVersion0 = existsSync(types) && readFileSync(types, "utf8").includes("bellwether:sync/types@0.");

export default {
  // The host provides what imports like "bellwether:sync/lock@1.0.0" name.
  external: [/^(bellwether|wasi):/],
  resolve: isVersion0 ? {} : { conditionNames: ["bellwether-1", "import", "default"] },
  // The engine of the component knows numbers such as `200n`.
  transform: { target: "es2022" },
};
