// The open handles of caches.
//
// Caches with the same name and options share one, so a `new Cache` for each request leaks nothing. It stays open between calls: with herd
// protection, a `set` completes the `get` of the same handle.

import type * as wit from "./host";

/** An instance that keeps many handles is not used again. */
const MAX_HANDLES = 16;

const handles = new Map<string, wit.Cache>();
/** The one that was used most recently. */
let last: { id: string; handle: wit.Cache } | undefined;

/** The handle for `id`. Do not keep it across an `await`: it may be closed to make room for another. */
export function cacheHandle(id: string, open: () => wit.Cache): wit.Cache {
  if (last?.id === id) return last.handle;
  const handle = handles.get(id) ?? open();
  last = { id, handle };
  // A map keeps the order of insertion, so the first is the one that was used least recently.
  handles.delete(id);
  handles.set(id, handle);
  if (handles.size > MAX_HANDLES) {
    const [oldest = id] = handles.keys();
    handles.get(oldest)?.[Symbol.dispose]();
    handles.delete(oldest);
  }
  return handle;
}

/** The next call of each cache opens a new handle. */
export function closeCacheHandles(): void {
  for (const handle of handles.values()) handle[Symbol.dispose]();
  handles.clear();
  last = undefined;
}
