// Runs the SDK's common calls once while a component is built.
//
// The engine sets up many of its classes and functions only at their first use. The component is a snapshot of the engine, so each new
// instance would repeat that work.
//
// The bundler puts this module before those of the project. The `await` holds them back, so none of them can see a canned answer.

import { closeCacheHandles } from "../cache-handles";
import { type StandIn, createStandIn } from "./stand-in";
import { progress, steps } from "./steps";

/** The bindings have the stand-in until `work` has ended. */
type WithStandIn = (standIn: StandIn, work: () => Promise<void>) => Promise<void>;

const HOOK = Symbol.for("bellwether.withStandIn");

const withStandIn = Reflect.get(globalThis, HOOK) as WithStandIn | undefined;
Reflect.deleteProperty(globalThis, HOOK);
if (steps.length > 0) await withStandIn?.(createStandIn(), runSteps);

async function runSteps(): Promise<void> {
  for (const step of steps.splice(0)) {
    try {
      await step();
      progress.completedSteps++;
    } catch {
      // A step can fail with a changed copy of the WIT. That costs only speed, so it must not fail the build.
    }
  }
  closeCacheHandles();
}
