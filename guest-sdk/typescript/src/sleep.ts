// A pause that the clock of tests takes part in.

import { host } from "#host";

import { invalid, milliseconds } from "./calls";

/** A longer timer overflows. */
const MAX_TIME = 2 ** 31 - 1;

/** Waits this many milliseconds. In a test, it moves the clock of expiries, leases and rates instead, so a wait for `retryAfter` ends. */
export async function sleep(time: number): Promise<void> {
  if (time > MAX_TIME) throw invalid(`\`time\` is ${time}: give at most ${MAX_TIME} milliseconds`);
  await host.sleep(Number(milliseconds(time, "time")));
}
