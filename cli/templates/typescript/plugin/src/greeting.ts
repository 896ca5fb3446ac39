// What the plugin does.

import { Cache, withLock } from "bellwether-guest";

const greetings = new Cache<string>("greetings");
const counters = new Cache<number>("counters");

// A new name gets the next number, and keeps it for an hour.
export async function greet(name: string): Promise<string> {
  if (name === "") throw new Error("the name is missing");
  return greetings.getOrCompute(name, async () => `Hello ${name}, you are visitor ${await nextVisitor()}`, { expire: 3_600_000 });
}

// Two visitors can come at the same time, so reading and writing need a lock. Without `wait`, a call would wait for the end of an outage.
function nextVisitor(): Promise<number> {
  return withLock("visitors", async () => {
    const count = ((await counters.get("visitors")) ?? 0) + 1;
    await counters.set("visitors", count);
    return count;
  }, { wait: 10_000 });
}
