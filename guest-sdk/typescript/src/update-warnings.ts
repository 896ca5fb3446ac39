// Tells the author of a cache where an update has lost stored data. It names no values, because those can be secrets.
//
// There are three kinds of warnings:
// - The update stores a fallback of `parse` in place of stored data.
// - `parse` changes its own result again, so the value drifts with each update.
// - The update cannot keep data that `parse` has ignored or replaced: in a changed item of a list, in a result that is written whole, or in
//   a changed list that `parse` filters.
//
// There is no warning for the unknown fields of a value that moves to another key, of a changed `Set`, or of a changed map whose keys
// `parse` converts.

import { type Path, textOfPath } from "./paths";

const MESSAGES = {
  drifting: (at: string) =>
    `has a \`parse\` that changes its own result again, at ${at}. Each update stores that result, so the data drifts: ` +
    "convert it outside `parse`",
  replaced: (at: string) =>
    `has updated a value with what \`parse\` made of the stored data at ${at}, such as a fallback. ` +
    "Give the cache `keepStored: true` to keep the stored data, or `keepStored: false` to accept that",
  lost: (at: string) =>
    `cannot keep the stored data at ${at} in an update, because it cannot tell where that belongs in the result. ` +
    "Let `parse` return that data, or keep the items of a list in an object by their ids",
};

export type Findings = Partial<Record<keyof typeof MESSAGES, Path[]>>;

/** For one cache and one kind of finding. The keys of a value can be data, so there can be any number of paths. */
const MAX_WARNINGS = 5;
const MAX_PATHS = 8;

/** The fields that each earlier warning has named. */
const warned = new Map<string, Set<string>[]>();

export function warnOfFindings(cache: string, findings: Findings): void {
  for (const kind of ["drifting", "replaced", "lost"] as const) {
    const earlier = warned.get(`${kind} ${cache}`) ?? [];
    if (earlier.length >= MAX_WARNINGS) continue;
    const fresh = [...byField(findings[kind] ?? [])].filter(([field]) => !earlier.some((fields) => fields.has(field)));
    if (fresh.length === 0) continue;
    const named = fresh.slice(0, MAX_PATHS);
    warned.set(`${kind} ${cache}`, [...earlier, new Set(named.map(([field]) => field))]);
    const at = named.map(([, text]) => (text === "" ? "the top level" : `\`${text}\``)).join(", ");
    console.warn(`the cache ${JSON.stringify(cache)} ${MESSAGES[kind](fresh.length > MAX_PATHS ? `${at} and more` : at)}`);
  }
}

/** One path for each last name, so that one field in many records of a map does not hide the others. */
function byField(paths: Path[]): Map<string, string> {
  return new Map(paths.map(textOfPath).map((text) => [text.slice(text.lastIndexOf(".") + 1), text]));
}
