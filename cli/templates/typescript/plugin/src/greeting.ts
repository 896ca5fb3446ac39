// What the plugin does.

import { Cache } from "bellwether-guest";

const greetings = new Cache<string>("greetings");
const counters = new Cache<number>("counters");

// A new name gets the next number, and keeps it for an hour.
export async function greet(name: string): Promise<string> {
  if (name === "") throw new Error("the name is missing");
  return greetings.getOrCompute(name, async () => `Hello ${name}, you are visitor ${await nextVisitor()}`, { expire: 3_600_000 });
}

// Two visitors can come at the same time, so a `get` and then a `set` could lose one. `increment` and `update` do not.
function nextVisitor(): Promise<number> {
  return counters.increment("visitors");
}
