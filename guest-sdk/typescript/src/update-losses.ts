// Refuses an update that would lose stored data. The error names no values, because those can be secrets.
//
// There are two kinds of losses:
// - `parse` changes its own result again, so the value would drift with each update.
// - The update cannot keep data that `parse` has ignored or replaced: in a changed item of a list, in a record that moves, in a result
//   that is written whole, or where the data would change what readers get.

import { EncodeError } from "./errors";
import { type Path, textOfPath } from "./paths";
import type { Unseen } from "./unseen";

const MESSAGES = {
  drifting: (at: string) =>
    `has a \`parse\` that changes its own result again, at ${at}. The data would drift with each update: convert it outside \`parse\``,
  lost: (at: string) =>
    `cannot keep the stored data at ${at} in an update, because it cannot tell where that belongs in the result. ` +
    "Let `parse` return that data, keep the items of a list in an object by their ids, or give the update `replace: true` to drop it",
  replaced: (at: string) =>
    `cannot keep the stored data at ${at} in an update, because \`parse\` replaces it, and it does not fit into the result. ` +
    "Give the cache `keepStored: false` to store what `parse` has made of it, or give the update `replace: true`",
};

export interface Losses {
  drifting?: Path[];
  lost?: Unseen[];
}

/** The keys of a value can be data, so there can be any number of paths. */
const MAX_PATHS = 8;

export function refuseLosses(cache: string, { drifting = [], lost = [] }: Losses): void {
  const refuse = (kind: keyof typeof MESSAGES, paths: Path[]) => {
    throw new EncodeError(`the cache ${JSON.stringify(cache)} ${MESSAGES[kind](textOfPaths(paths))}`);
  };
  if (drifting.length > 0) refuse("drifting", drifting);
  if (lost.length > 0) refuse(lost.every(({ isReplaced }) => isReplaced) ? "replaced" : "lost", lost.map(({ path }) => path));
}

/** One path for each last name, so that one field in many records of a map does not hide the others. */
export function textOfPaths(paths: Path[]): string {
  const texts = [...new Map(paths.map(textOfPath).map((text) => [text.slice(text.lastIndexOf(".") + 1), text])).values()];
  const named = texts.slice(0, MAX_PATHS).map((text) => (text === "" ? "the top level" : `\`${text}\``));
  return named.join(", ") + (texts.length > MAX_PATHS ? " and more" : "");
}
