import { existsSync } from "node:fs";

/** Why the comparisons with the last release cannot run, or false. */
export const skip = !existsSync("build/release/sdk.tar") && "this checkout lacks the last release: run `git fetch --unshallow`";
