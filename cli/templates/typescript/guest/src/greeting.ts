// What the program does.

import { Cache } from "bellwether-guest";

const greetings = new Cache<string>("greetings");

// If the greeting is missing, one caller among all programs with the same store computes it. The others wait for that.
export function greet(name: string): Promise<string> {
  return greetings.getOrCompute(name, () => `Hello ${name}`, { expire: 3_600_000 });
}
