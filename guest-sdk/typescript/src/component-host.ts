// The host of a component.

import { Cache, Vacancy } from "bellwether:sync/cache@0.2.1";
import { Lock } from "bellwether:sync/lock@0.2.1";
import { MultiLock } from "bellwether:sync/multi-lock@0.2.1";
import { ReadWriteLock } from "bellwether:sync/read-write-lock@0.2.1";
import { Semaphore } from "bellwether:sync/semaphore@0.2.1";

import type { Host } from "./host";

let current: readonly object[] | undefined;

export const host: Host = {
  Cache,
  Vacancy,
  Lock,
  ReadWriteLock,
  Semaphore,
  MultiLock,
  now: () => performance.now(),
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
