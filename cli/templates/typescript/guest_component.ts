// A program that greets Ann. The greeting is computed once, for all programs with the same store.

import { Cache } from "bellwether:sync/cache@0.2.1";

import { decode, encode, greeting } from "./greeting";

// If the greeting is missing, one caller gets the vacancy and computes it. The others wait in `lookup`.
function cachedGreeting(name: string): string {
  const greetings = Cache.open("greetings", undefined);
  for (;;) {
    const found = greetings.lookup(name, undefined, 30_000n);
    if (found.tag === "hit") return decode(found.val);
    if (found.tag === "busy") continue; // Another caller is still computing it.
    try {
      const text = greeting(name);
      found.val.fill(encode(text), 3_600_000n);
      return text;
    } finally {
      // After an exception, this passes the vacancy to the next caller.
      found.val[Symbol.dispose]();
    }
  }
}

export const run = {
  run(): void {
    try {
      console.log(cachedGreeting("Ann"));
    } catch (why) {
      // An error that nobody catches ends the program without a word. Those of locks and caches have a text, except for a lock that was lost.
      const { payload } = why as { payload?: { tag: string; val?: string } };
      console.error(payload?.val ?? payload?.tag ?? why);
      throw why;
    }
  },
};
