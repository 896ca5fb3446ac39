// Stored data stays in the place of what `parse` has made of it, wherever the reader sees the same either way.

import type { Merged } from "../merge";
import { type Path, idOfPath, idsAround } from "../paths";

/**
 * The merge that keeps most of the `replaced` data. `misread` gives the places at which a merge is read differently, and there the data
 * goes. One round settles all records of a value, so their number does not matter. `undefined` if nothing can stay.
 */
export function keeping(replaced: Path[], merge: (keeps: (path: Path) => boolean) => Merged, misread: (merged: Merged) => Path[]): Merged | undefined {
  for (let kept = replaced.map(idsAround); kept.length > 0; ) {
    const ids = new Set(kept.map(([id]) => id));
    const merged = merge((path) => ids.has(idOfPath(path)));
    const wrong = misread(merged);
    if (wrong.length === 0) return merged;
    // A difference is blamed on the kept data that is nearest to it.
    const holders = new Set(kept.flat());
    const blamed = new Set(wrong.map((path) => idsAround(path).find((id) => holders.has(id))));
    kept = kept.filter((around) => !around.some((id) => blamed.has(id)));
  }
  return undefined;
}
