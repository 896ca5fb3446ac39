// Corrects the bindings that componentize-js generates for a world.
//
// They wrap an integer around that is out of its range. They also assume the integers of WebAssembly's API for JavaScript, but the engine
// gives and takes 64 bits only without a sign (ComponentizeJS#343), and 32 bits only with one.

const LOWERING = `
function $refuseInteger(value, type, min, max) {
  const remedy = "give a whole number from " + min + " to " + max + ", or change the type in the WIT";
  throw new contentGlobal.RangeError(String(value) + " is no " + type + ": " + remedy);
}
function $lower32(type, min, max, value) {
  return Number.isInteger(value) && value >= min && value <= max ? value | 0 : $refuseInteger(value, type, min, max);
}
function $lower64(type, min, max, value) {
  const isWhole = typeof value === "bigint" || Number.isInteger(value);
  return isWhole && value >= min && value <= max ? BigInt.asUintN(64, BigInt(value)) : $refuseInteger(value, type, min, max);
}
`;

/** Tells `component-host.ts` that the bindings are corrected. */
const MARK = 'contentGlobal[Symbol.for("bellwether.repairedBindings")] = true;\n';

const NO_HTTP =
  "`fetch` needs wasi:http, which this component does not import: write `fetch` or `globalThis.fetch` so that the build finds it, " +
  "remove `--disable http` if the script `build` in package.json has it, and let the platform allow the server, as with `--allow HOST`. " +
  "A stage cannot send requests.";

/**
 * @param {string} source
 * @param {string[]} features Those of the engine that the build has not disabled.
 */
export function repairBindings(source, features) {
  const repaired = source
    .replace(/(?<!function |[\w$.])to(Uint|Int)(8|16|32|64)\((?=[^)])/g, (call, sign, bits, at) =>
      // An export of the world can have such a name too.
      source.endsWith("await ", Number(at)) || isDefinition(source, Number(at)) ? call : lowering(sign === "Int", BigInt(String(bits))),
    )
    // A string of the host would lose a byte order mark at its start.
    .replace("new TextDecoder()", 'new TextDecoder("utf-8", { ignoreBOM: true })')
    // The cases of a variant share their places, so one with a smaller integer or a float can travel in 64 bits.
    .replace(/\b(variant\d+_\d+ = )((?:BigInt|f64ToI64)\(.*\));$/gm, "$1BigInt.asUintN(64, $2);")
    .replace(/(?<![\w$.]|new |await )Number\((arg\d+)\)/g, "Number(BigInt.asIntN(32, BigInt($1)))")
    // The bindings take the sign from a `u64` again.
    .replace(/function export_[\w$]+\(([^)]+)\) \{/g, (head, names) => head + String(names).split(", ").map(withSign).join(""))
    .replace(/\bret = \$import_.*\);$/gm, (call) => call + withSign("ret"))
    // The bindings never free the copies of their arguments, so an upload would stay in the memory.
    .replace(/\bret = \$import_wasi_(?:io|http)_.*$/gm, (call) => call + freeing(call));
  // The engine's own `fetch` would trap without a word.
  const canFetch = features.includes("http") || source.includes("wasi:http/outgoing-handler");
  const refusal = `contentGlobal.fetch = () => contentGlobal.Promise.reject(new contentGlobal.TypeError(${JSON.stringify(NO_HTTP)}));\n`;
  return repaired + LOWERING + MARK + (canFetch ? "" : refusal);
}

/**
 * Whether a method of a resource is defined at this position.
 * @param {string} source
 * @param {number} at
 */
function isDefinition(source, at) {
  return source.endsWith("{", source.indexOf("\n", at));
}

/**
 * The start of a call whose last argument is the integer.
 * @param {boolean} isSigned
 * @param {bigint} bits
 */
function lowering(isSigned, bits) {
  const min = isSigned ? -(2n ** (bits - 1n)) : 0n;
  const [type, max] = [`"${isSigned ? "s" : "u"}${bits}"`, min + 2n ** bits - 1n];
  return bits === 64n ? `$lower64(${type}, ${min}n, ${max}n, ` : `$lower32(${type}, ${min}, ${max}, `;
}

/**
 * The statements that free the bytes and texts of a call.
 * @param {string} call
 */
function freeing(call) {
  const pattern = /\$set(Authority|PathWithQuery)\(/.test(call) ? /(\w+_1), (\w+_2)/g : /\b(ptr\d+), (len\d+)/g;
  return Array.from(call.matchAll(pattern), ([, address, size]) => ` if (${size} !== 0) $dealloc(${address}, ${size}, 1);`).join("");
}

/** @param {string} name */
function withSign(name) {
  return ` if (typeof ${name} === "bigint") ${name} = BigInt.asIntN(64, ${name});`;
}
