// Hooks into componentize-js. It has no options for that, so only a version that is known to fit gets the hooks.

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { argv } from "node:process";
import { pathToFileURL } from "node:url";

import { ENVIRONMENT, HTTP, exposing, found, withImports } from "./added-imports.mjs";
import { repairBindings } from "./bindings.mjs";
import { withCache } from "./engine-cache.mjs";
import { withFailureReports } from "./failures.mjs";
import { neededFeatures } from "./optional-http.mjs";
import { keepingEntropy, withRandomNumbers } from "./random.mjs";
import { checkSizeAtExit } from "./size.mjs";
import { explainBuildErrors } from "./source-lines.mjs";
import { enableWarmUp, withStandInHook } from "./warm-up.mjs";
import { checkExports, readTypes } from "./world.mjs";

/**
 * Makes the build in this process correct the engine and its bindings, name the lines of failures, warm the SDK, and keep the prepared engine
 * for later builds.
 */
export async function cacheEngine() {
  const folders = createRequire(realpathSync(argv[1] ?? ".")).resolve.paths("componentize-js") ?? [];
  const tool = folders.map((folder) => join(folder, "@bytecodealliance/componentize-js")).find(existsSync);
  const manifest = tool === undefined ? "" : readFileSync(join(tool, "package.json"), "utf8");
  if (tool === undefined || !manifest.includes('"version": "0.23.')) return;
  /** @type {unknown} */
  const library = await import(pathToFileURL(join(tool, "lib/spidermonkey-embedding-splicer.js")).href);
  const { splicer } = /** @type {{ splicer: import("./engine-cache.mjs").Splicer }} */ (library);
  const cached = withCache(splicer, resolve("node_modules/.cache/bellwether-guest"), manifest);
  // jco changes the working directory before these steps.
  const types = readTypes("types");
  splicer.spliceBindings = (module, enabled, ...more) => {
    checkExports(types);
    // The waits of `fetch` are timers.
    const http = enabled.includes("clocks") ? HTTP : [];
    const sends = (types.world.includes("// export wasi:http/") ? enabled : neededFeatures(enabled, "")).includes("http");
    const added = [...(sends ? http : []), ...(found.setting && !types.world.includes("// import wasi:cli/environment@") ? ENVIRONMENT : [])];
    const spliced = /** @type {{ jsBindings: string }} */ (withImports(cached.spliceBindings, added)(module, enabled, ...more));
    const features = neededFeatures(enabled, spliced.jsBindings);
    splicer.stubWasi = (built, _, ...rest) => keepingEntropy(withImports(cached.stubWasi, added))(built, features, ...rest);
    const bindings = exposing(repairBindings(spliced.jsBindings, features), [...http, ...ENVIRONMENT]);
    return { ...spliced, jsBindings: withStandInHook(withRandomNumbers(withFailureReports(bindings), features)) };
  };
  explainBuildErrors();
  enableWarmUp();
  checkSizeAtExit();
}
