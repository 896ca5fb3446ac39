// What a host provides, in memory: for the tests of guests.
//
// No call waits. Only promises of the same instance can hold something here, and the SDK lets those run between its attempts. An outage fails a
// wait for a lock at once, so that tests are fast.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Host } from "../host";
import { caches } from "./caches";
import { locks } from "./locks";
import { sleep } from "./sleep";
import { store } from "./store";

export const host: Host = {
  ...caches,
  ...locks,
  now: () => performance.now(),
  sleep,
  passesNegatives: () => true,
  setting: (name) => store.settings.get(name) ?? (Object.hasOwn(process.env, name) ? process.env[name] : undefined),
  howToSet: (name) => `give it with \`setSetting("${name}", value)\` in a test, and in \`config\` of the guest's table for a component`,
  computing: new AsyncLocalStorage(),
};
