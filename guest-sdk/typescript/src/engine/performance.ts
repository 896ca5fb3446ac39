// The engine's `performance.timeOrigin` is a time of its monotonic clock. Tracing libraries add `performance.now()` to it for the time of day.
// Both trap while the component is built.

import { isBeingBuilt } from "./settings";
import { wrapMethod } from "./wrap";

export function repairPerformance(): void {
  let origin: number | undefined;
  wrapMethod(performance, "now", (_, now) => (isBeingBuilt() ? 0 : now()));
  // Each instance has another origin.
  const get = () => (isBeingBuilt() ? Date.now() : (origin ??= Date.now() - performance.now()));
  Object.defineProperty(performance, "timeOrigin", { configurable: true, get });
}
