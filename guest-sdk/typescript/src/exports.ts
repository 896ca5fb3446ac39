// Functions that a component exports.

import { beginWork, finishWork } from "./background";
import { reportOf, textOf } from "./text";

/**
 * Makes a function fit for an export that returns `result<_, string>`: the host gets the text of what it throws. jco passes on a string,
 * but traps on an `Error`.
 */
export function withErrorText<A extends unknown[], R>(exported: (...args: A) => R): (...args: A) => R {
  return (...args) => {
    try {
      const result = exported(...args);
      return result instanceof Promise ? (result.catch(throwText) as R) : result;
    } catch (thrown) {
      return throwText(thrown);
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

function throwText(thrown: unknown): never {
  // eslint-disable-next-line @typescript-eslint/only-throw-error -- the bindings need a string
  throw textOf(thrown);
}
