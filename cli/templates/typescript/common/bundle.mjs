// The options with which jco bundles the sources. They are those of rolldown, and you can add your own.

import { bundleOptions, cacheEngine } from "bellwether-guest/build";

await cacheEngine();

export default bundleOptions();
