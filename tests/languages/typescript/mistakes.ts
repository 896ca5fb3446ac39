// A plugin that makes the mistake that its argument names. `test_mistakes.py` finds each line by its comment.

import { Cache, withErrorText, withLock } from "bellwether-guest";

async function make<T>(mistake: string): Promise<T> {
  const hoard = [];
  if (mistake === "exception") throw new RangeError("no total"); // here: exception
  if (mistake === "long") throw new Error("ö".repeat(10_000)); // here: long
  if (mistake === "unprintable") throw new Error("no total", { cause: Object.create(null) });
  while (mistake === "loop");
  if (mistake === "own-lock") await withLock("stock", () => withLock("stock", () => 0)); // here: own-lock
  if (mistake === "cache-grant") await new Cache("secrets").getOrCompute("key", () => 1); // here: cache-grant
  if (mistake === "lock-grant") await withLock("secrets", () => 0); // here: lock-grant
  while (mistake === "memory") hoard.push(new Uint8Array(1 << 20));
  return (mistake === "type" ? undefined : mistake === "range" ? -1 : "fine") as T;
}

export const greet = withErrorText((name: string) => make<string>(name)); // here: type

export const count = (name: string) => make<number>(name); // here: range
