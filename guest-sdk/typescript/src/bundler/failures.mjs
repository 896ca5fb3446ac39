// Lets the bindings say where an export has failed. They surround every export, also one that uses nothing of the SDK.

import { sourceLines, withSourceLines } from "./source-lines.mjs";

/** The engine calls this function when the top of each module has run. */
export const END_OF_BUILD = "function bindExports(sourceName) {";

// The bindings have a realm of their own, and `contentGlobal` is that of the sources.
const REPORTS = String.raw`
// The engine throws this text, which has no stack.
const $NO_MEMORY = "out of memory";
let [$isBuilt, $subject] = [false, ""];

for (const { prototype } of [Error, contentGlobal.Error]) {
  const { get } = Object.getOwnPropertyDescriptor(prototype, "stack");
  Object.defineProperty(prototype, "stack", {
    get() {
      const stack = $withSourceLines(get.call(this).replace(/^.*initializer\.js:.*\n/gm, ""), $sourceLines);
      // For an error of the SDK, the line that has called the SDK matters.
      return ("mayHaveHappened" in this && stack.replace(/^.*\/bellwether-guest\/src\/.*\n/gm, "")) || stack;
    },
  });
}
// Whether the project's own code has called the function that asks, and not a package. jco and the SDK only pass such a call on.
contentGlobal[Symbol.for("bellwether.isOwnCall")] = () => {
  const files = new Error().stack.split("\n").map((frame) => frame.replace(/^[^@]*@|:\d+$/g, ""));
  const caller = files.find((file) => !/\/engine\/settings\.ts$|node_modules\/(unenv|@bytecodealliance)\//.test(file));
  return $sourceLines.files.includes(caller) && !caller.includes("node_modules/");
};
function $isError(thrown) {
  return thrown instanceof Error || thrown instanceof contentGlobal.Error;
}
function $describe(thrown, causes = 4) {
  if (thrown === $NO_MEMORY) return '"out of memory", and the interpreter hides the line';
  if (!$isError(thrown)) return typeof thrown === "object" ? "an object that is no Error" : String(thrown);
  const cause = thrown.cause === undefined || causes === 0 ? "" : "\ncaused by " + $describe(thrown.cause, causes - 1);
  return (thrown + "\n" + thrown.stack).trimEnd() + cause;
}
function $report(thrown, most = Infinity) {
  try {
    // Without a line of the sources, the error is from the conversion of the result.
    const what = $isError(thrown) && thrown.stack === "" ? " has a result that does not fit the world: " : " has thrown ";
    const text = $subject + what + $describe(thrown);
    contentGlobal.console.error(text.length > most ? text.slice(0, most / 2) + " [...] " + text.slice(-most / 2) : text);
  } catch {
    // The result of the call must not depend on its report.
  }
}
function $printed(thrown) {
  // An error can fit a record of the world. The call then goes on, so this stays under 4 KiB, at 3 bytes for a character.
  if ($isError(thrown) || thrown === $NO_MEMORY) $report(thrown, 1300);
  return thrown;
}
function $trap(thrown) {
  $report(thrown);
  // The engine prints what is thrown. For an error, it would add the lines of the bundle.
  throw $isError(thrown) ? "the export has failed" : thrown;
}
function $reporting(exported, subject) {
  return (...args) => {
    $subject = subject;
    return exported(...args).catch($trap);
  };
}
function $tooEarly() {
  throw new contentGlobal.Error("the host is called while the component is built: move the call from the top of the module into a function");
}
`;

/** @param {string} bindings */
export function withFailureReports(bindings) {
  if (sourceLines.bundle === "" || !bindings.includes(END_OF_BUILD)) return bindings;
  const exported = Array.from(bindings.matchAll(/^ *async function export_([\w$]+)\(/gm), ([, name = ""]) => name);
  const changed = bindings
    // An export with a `result` takes an `Error` for the value of `err`, and would only say that it is no string.
    .replaceAll("val: getErrorPayload(e)", "val: $printed(getErrorPayload(e))")
    // There is no host during the build, and a call would trap without a line.
    .replace(/(?<=ret = |^ *)\$import_(?!wasi_)[\w$]+\(/gm, (call) => `!$isBuilt ? $tooEarly() : ${call}`)
    .replace(END_OF_BUILD, `${END_OF_BUILD} $isBuilt = true;`);
  return [
    changed,
    `const $sourceLines = ${JSON.stringify({ ...sourceLines, splitRows: undefined })};`,
    `const $withSourceLines = ${withSourceLines.toString()};`,
    REPORTS,
    ...exported.map((name) => `export_${name} = $reporting(export_${name}, ${JSON.stringify(subjectOf(name))});`),
  ].join("\n");
}

/**
 * The place and the name of an export. The bindings call a function of an interface `INTERFACE$FUNCTION`, with or without a version.
 * @param {string} name
 */
function subjectOf(name) {
  const plain = (/** @type {string} */ text) => text.replaceAll("_", "").toLowerCase();
  const [first = "", ...rest] = name.split("$");
  const fitting = Object.entries(sourceLines.exports).filter(([own]) => plain(first).includes(plain(own)));
  const [own, place] = fitting.sort(([a], [b]) => b.length - a.length)[0] ?? [first, sourceLines.entry];
  return `${withSourceLines(place, sourceLines)}: \`${[own, ...rest].join(".")}\``;
}
