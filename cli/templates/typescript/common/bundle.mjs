// The options with which jco bundles the sources. They are those of rolldown, and you can add your own.

import { bundleOptions, cacheEngine } from "bellwether-guest/build";

// This also corrects how the engine passes integers to and from the host.
await cacheEngine();

// Code that never names `fetch` gets no import of wasi:http, so that a host without HTTP can load it.
// The first option also writes `build/wit`, from which plugins and stages are built: a copy of `wit` without such imports.
// With the second option, code that calls `setting` imports the environment, so that `--env` reaches it too.
export default bundleOptions({ optionalHttp: true, settingsFromEnvironment: true });
