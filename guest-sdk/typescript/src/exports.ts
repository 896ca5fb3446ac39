// Functions that a component exports.

// A build without `bundleOptions` adds no repairs, and the engine alone can get the keys of HMAC wrong.
import "./engine/crypto";

import { beginWork, finishWork } from "./background";
import { IS_DEFAULT_ENGINE } from "./engine/kind";
import { reportOf, shortened, textOf } from "./text";

let watcher: ((thrown: unknown) => void) | undefined;

/**
 * Makes a function fit for an export that returns `result<_, string>`: the host gets the text of what it throws. jco passes on a string,
 * but traps on an `Error`. A component also prints an `Error` with its stack.
 */
export function withErrorText<A extends unknown[], R>(exported: (...args: A) => R): (...args: A) => R {
  return (...args) => {
    try {
      const result = exported(...args);
      return result instanceof Promise ? (result.catch(fail) as R) : result;
    } catch (thrown) {
      return fail(thrown);
    }
  };
}

/** The export `run` of a program. An error that `program` throws is printed with its stack, and ends it with status 1. */
export function main(program: () => unknown): { run(): Promise<void> } {
  return {
    async run() {
      beginWork();
      try {
        await program();
        await finishWork();
      } catch (thrown) {
        console.error(reportOf(thrown));
        throwText(thrown);
      }
    },
  };
}

/** Shows tests the errors that `withErrorText` turns into texts. */
export function watchErrors(watch: (thrown: unknown) => void): void {
  watcher = watch;
}

function fail(thrown: unknown): never {
  watcher?.(thrown);
  try {
    // Tests under Node.js expect their errors. A stage under QuickJS traps if it prints, and is refused for a plain `console`.
    if (IS_DEFAULT_ENGINE && typeof thrown !== "string") globalThis.console.error(shortened(reportOf(thrown)));
  } catch {
    // The caller has to get the error even if it cannot be printed, as with a cause that has no text.
  }
  return throwText(thrown);
}

function throwText(thrown: unknown): never {
  // eslint-disable-next-line @typescript-eslint/only-throw-error -- the bindings need a string
  throw textOf(thrown);
}
