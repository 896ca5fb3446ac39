// What the plugin does.

import { Cache, withLock } from "bellwether-guest";

const greetings = new Cache<string>("greetings");
const counters = new Cache<number>("counters");

// A new name gets the next number, and keeps it for an hour.
export async function greet(name: string): Promise<string> {
  if (name === "") throw new Error("the name is missing");
  return greetings.getOrCompute(name, async () => `Hello ${name}, you are visitor ${await nextVisitor()}`, { expire: 3_600_000 });
}

// One caller at a time, on all machines. Work that must not overlap belongs under the lock; a counter alone needs none.
function nextVisitor(): Promise<number> {
  // A `get` and then a `set` could lose a visitor, even under a lock. `increment` and `update` do not.
  return withLock("reception", () => counters.increment("visitors"), { wait: 10_000 });
}
