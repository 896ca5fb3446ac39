// The host of a component.

import { Cache, Vacancy } from "bellwether:sync/cache@1.4.0";
import { Lock } from "bellwether:sync/lock@1.4.0";

import { howToSet, readSetting } from "./engine/settings";
import type { Host } from "./host";
import { pause } from "./instance";

let current: readonly object[] | undefined;

export const host: Host = {
  Cache,
  Vacancy,
  Lock,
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
