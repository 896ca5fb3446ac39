// The host of a component.

// The engine cannot find out which imports a world has, so the bundler chooses the version, by the conditions in `package.json`.
import { contract } from "#contract";

import { howToSet, readSetting } from "./engine/settings";
import type { Host } from "./host";
import { pause } from "./instance";

let current: readonly object[] | undefined;

export const host: Host = {
  ...contract,
  now: () => performance.now(),
  sleep: pause,
  passesNegatives: () => Symbol.for("bellwether.repairedBindings") in globalThis,
  setting: readSetting,
  howToSet,
  // The engine has no AsyncLocalStorage, so a computation is only known until its first `await`.
  computing: {
    getStore: () => current,
    run(flights, compute) {
      const outer = current;
      current = flights;
      try {
        return compute();
      } finally {
        current = outer;
      }
    },
  },
};
