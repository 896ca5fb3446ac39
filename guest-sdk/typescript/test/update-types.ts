// What the type checker has to accept and to refuse. It does not run.

import { type Cache, DELETE, KEEP } from "../src/index";

export async function check(seats: Cache<number>): Promise<[number, number, number, bigint]> {
  // @ts-expect-error The function returns nothing.
  await seats.update("key", () => undefined);
  // @ts-expect-error The function is async.
  await seats.update("key", async () => 1);
  // @ts-expect-error The entry can be missing.
  await seats.update("key", (left) => left - 1);
  await seats.update("key", () => DELETE);
  await seats.update("key", (left = 0) => (left > 0 ? left - 1 : KEEP), { expire: (left) => left * 1000 });
  void (seats satisfies Cache<unknown>);
  const left = await seats.update("key", (left = 100) => (left > 0 ? left - 1 : KEEP));
  return [left === KEEP ? 0 : left, await seats.update("key", (left = 0) => left + 1), await seats.increment("key"), await seats.increment("key", 1n)];
}
