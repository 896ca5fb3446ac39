// Refuses an update that would lose stored data. The error names no values, because those can be secrets.
//
// There are three kinds of losses:
// - `parse` changes its own result again, so the value would drift with each update.
// - The update cannot keep data that `parse` has ignored or replaced: in a changed item of a list, in a record that moves, or in a result
//   that is written whole.
// - The update would store a fallback of `parse` in place of stored data.

import { EncodeError } from "./errors";
import { type Path, textOfPath } from "./paths";

const MESSAGES = {
  drifting: (at: string) =>
    `has a \`parse\` that changes its own result again, at ${at}. The data would drift with each update: convert it outside \`parse\``,
  lost: (at: string) =>
    `cannot keep the stored data at ${at} in an update, because it cannot tell where that belongs in the result. ` +
    "Let `parse` return that data, keep the items of a list in an object by their ids, or give the update `replace: true` to drop it",
  replaced: (at: string) =>
    `would lose the stored data at ${at} in an update, because \`parse\` replaces it, as with a fallback. ` +
    "Give the cache `keepStored: true` to keep the stored data, or `keepStored: false` to store what `parse` has made of it",
};

export type Losses = Partial<Record<keyof typeof MESSAGES, Path[]>>;

/** The keys of a value can be data, so there can be any number of paths. */
const MAX_PATHS = 8;

export function refuseLosses(cache: string, losses: Losses): void {
  for (const kind of ["drifting", "lost", "replaced"] as const) {
    const paths = losses[kind];
    if (paths?.length) throw new EncodeError(`the cache ${JSON.stringify(cache)} ${MESSAGES[kind](textOfPaths(paths))}`);
  }
}

/** One path for each last name, so that one field in many records of a map does not hide the others. */
export function textOfPaths(paths: Path[]): string {
  const texts = [...new Map(paths.map(textOfPath).map((text) => [text.slice(text.lastIndexOf(".") + 1), text])).values()];
  const named = texts.slice(0, MAX_PATHS).map((text) => (text === "" ? "the top level" : `\`${text}\``));
  return named.join(", ") + (texts.length > MAX_PATHS ? " and more" : "");
}
