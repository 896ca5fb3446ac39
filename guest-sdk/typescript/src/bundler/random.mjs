// Random numbers, for the cryptography of the engine and for the top of a module.

import { Buffer } from "node:buffer";

import { END_OF_BUILD } from "./failures.mjs";

/** An import as a module has it: two names, each after its length. */
const IMPORT = "\x16wasi_snapshot_preview1\x0arandom_get";
const DISGUISED = IMPORT.toUpperCase();

/** Tells `engine/crypto.ts` that the import is kept. */
const MARK = 'contentGlobal[Symbol.for("bellwether.keptEntropy")] = true;\n';

// The build has no wasi:random, so the engine's functions would trap without a line. The realm of the bindings has a `Math` that needs none.
const DURING_BUILD = String.raw`
let [$hasRandom, $hasWarnedOfRandom] = [false, false];

function $untilBuilt(owner, name, substitute) {
  const original = owner[name];
  // A module can keep the function that it has found at its top.
  owner[name] = function (...args) {
    return $hasRandom ? original.apply(this, args) : substitute();
  };
}
function $refuseRandom(name) {
  const problem = name + " is called while the component is built, and all instances would share the result";
  throw new contentGlobal.Error(problem + ": move the call from the top of the module into a function");
}
$untilBuilt(contentGlobal.Math, "random", () => {
  // Packages draw the names of their private keys at their tops, and the author cannot move that.
  if (contentGlobal[Symbol.for("bellwether.isOwnCall")]?.()) $refuseRandom("Math.random");
  const place = new Error().stack.split("\n")[0];
  const warning = "warning: Math.random() is called while the component is built, so all instances get the same number: " + place;
  // The build shows only the standard output.
  if (!$hasWarnedOfRandom) contentGlobal.console.log(warning);
  $hasWarnedOfRandom = true;
  return Math.random();
});
for (const name of ["getRandomValues", "randomUUID"]) {
  $untilBuilt(contentGlobal.Crypto.prototype, name, () => $refuseRandom("crypto." + name));
}
`;

/**
 * componentize-js replaces the import with a trap, although OpenSSL needs it for RSA and ECDSA (ComponentizeJS#334). Under another name,
 * the import outlasts that step. The adapter for WASI then connects it to wasi:random.
 * @param {import("./engine-cache.mjs").Step<Uint8Array>} stubWasi
 * @returns {import("./engine-cache.mjs").Step<Uint8Array>}
 */
export function keepingEntropy(stubWasi) {
  return (module, features, ...more) =>
    features.includes("random")
      ? renamed(stubWasi(renamed(module, IMPORT, DISGUISED), features, ...more), DISGUISED, IMPORT)
      : stubWasi(module, features, ...more);
}

/**
 * @param {string} bindings
 * @param {string[]} features Those of the engine that the build has not disabled.
 */
export function withRandomNumbers(bindings, features) {
  const marked = features.includes("random") ? `${bindings}\n${MARK}` : bindings;
  return marked.includes(END_OF_BUILD) ? marked.replace(END_OF_BUILD, `${END_OF_BUILD} $hasRandom = true;`) + DURING_BUILD : marked;
}

/**
 * The imports of a module come before its code and data, so the first match is the right one.
 * @param {Uint8Array} module
 * @param {string} from
 * @param {string} to
 */
function renamed(module, from, to) {
  const copy = Buffer.from(module);
  const at = copy.indexOf(from);
  if (at >= 0) copy.write(to, at);
  return copy;
}
