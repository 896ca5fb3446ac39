// Pauses that move the clock of the store, and take no real time.

import { store } from "./store";

const sleepers: { until: number; wake: () => void }[] = [];

export function sleep(time: number): Promise<void> {
  return new Promise((wake) => {
    sleepers.push({ until: store.now + time, wake });
    // The other promises run first, and may begin shorter pauses.
    setImmediate(wakeFirst);
  });
}

function wakeFirst(): void {
  const first = sleepers.sort((a, b) => a.until - b.until).shift();
  store.now = Math.max(store.now, first?.until ?? 0);
  first?.wake();
}
