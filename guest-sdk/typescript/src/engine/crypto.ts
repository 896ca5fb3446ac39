// Keys and signatures. The engine's OpenSSL computes everything; this module only prepares its input.
//
// The engine's key for HMAC has just the address of its secret, which is already freed for a JSON Web Key (StarlingMonkey#322). For many
// kinds of bad input, the engine stops the caller without an exception.
//
// Importing this module applies the repair, so that a component can have it without the others.

import { fixed, fixedCopy } from "./bytes";
import { IS_DEFAULT_ENGINE } from "./kind";

type Options = Algorithm & Partial<HmacImportParams & EcKeyImportParams>;
type ImportKey = (format: KeyFormat, data: unknown, options: Options, extractable: boolean, usages: KeyUsage[]) => Promise<CryptoKey>;

const FORMATS = new Map([
  ["HMAC", ["raw", "jwk"]],
  ["RSASSA-PKCS1-V1_5", ["spki", "pkcs8", "jwk"]],
  ["ECDSA", ["spki", "pkcs8", "jwk"]],
]);
const CURVES = ["P-256", "P-384", "P-521"];
const MAX_RECENT_KEYS = 16;

/** Keeps each secret alive as long as its key. */
const secrets = new WeakMap<CryptoKey, unknown>();
/** The latest keys for RSA and ECDSA. The engine never frees one, and tests the primes at each import. Hono imports for each token. */
const recentKeys = new Map<string, CryptoKey>();
let hasWarned = false;

if (IS_DEFAULT_ENGINE) repairCrypto();

function repairCrypto(): void {
  const { subtle } = crypto;
  const [digest, sign, verify] = [subtle.digest.bind(subtle), subtle.sign.bind(subtle), subtle.verify.bind(subtle)];
  const importKey = subtle.importKey.bind(subtle) as ImportKey;
  // `webcrypto` of node:crypto is a proxy, which the engine refuses as the object of a method.
  Object.assign(Crypto.prototype, { getRandomValues: crypto.getRandomValues.bind(crypto), randomUUID: crypto.randomUUID.bind(crypto) });
  Object.assign(SubtleCrypto.prototype, {
    digest: async (algorithm: AlgorithmIdentifier, data: unknown) => digest(algorithm, fixed(data)),
    sign: async (algorithm: AlgorithmIdentifier, key: CryptoKey, data: unknown) => sign(optionsOf(algorithm), key, fixed(data)),
    verify: async (algorithm: AlgorithmIdentifier, key: CryptoKey, signature: unknown, data: unknown) =>
      verify(optionsOf(algorithm), key, fixed(signature), fixed(data)),
    async importKey(format: KeyFormat, given: unknown, algorithm: AlgorithmIdentifier, extractable: boolean, uses: Iterable<KeyUsage>) {
      const [options, usages] = [optionsOf(algorithm), [...uses]];
      checkImport(format, options);
      if (options.name === "HMAC") {
        const secret = fixedCopy(format === "jwk" ? secretOf(given as JsonWebKey, options, extractable, usages) : given);
        const key = await importKey("raw", secret, options, extractable, usages);
        secrets.set(key, secret);
        return key;
      }
      if (options.name !== "ECDSA" || usages.includes("sign")) warnWithoutEntropy();
      const data = format === "jwk" ? { ...(given as JsonWebKey) } : fixedCopy(given);
      const id = JSON.stringify([format, data instanceof Uint8Array ? data.join() : data, options, extractable, usages]);
      return remembered(id, recentKeys.get(id) ?? (await orDataError(() => importKey(format, data, options, extractable, usages))));
    },
  });
}

function remembered(id: string, key: CryptoKey): CryptoKey {
  recentKeys.delete(id);
  recentKeys.set(id, key);
  for (const oldest of recentKeys.keys()) if (recentKeys.size > MAX_RECENT_KEYS) recentKeys.delete(oldest);
  return key;
}

function optionsOf(algorithm: AlgorithmIdentifier): Options {
  const { name: given, hash, length, namedCurve }: Options = typeof algorithm === "string" ? { name: algorithm } : algorithm;
  const name = String(given).toUpperCase();
  if (!FORMATS.has(name)) throw unsupported(`keys for ${given}`, ["HMAC", "RSASSA-PKCS1-v1_5", "ECDSA"]);
  return length === undefined ? { name, hash, namedCurve } : { name, hash, length: Number(length), namedCurve };
}

function checkImport(format: KeyFormat, { name, hash, namedCurve }: Options): void {
  const formats = FORMATS.get(name) ?? [];
  if (!formats.includes(format)) throw unsupported(`format ${format} for ${name}`, formats);
  if (name === "ECDSA" && !CURVES.includes(String(namedCurve))) throw unsupported(`curve ${namedCurve}`, CURVES);
  if (name !== "ECDSA" && hash === undefined) throw new TypeError(`a key for ${name} needs the option \`hash\`, such as "SHA-256"`);
}

function unsupported(what: string, others: string[]): DOMException {
  return new DOMException(`a component has no ${what}: use one of ${others.join(", ")}`, "NotSupportedError");
}

/** Checks a JSON Web Key for HMAC by the rules of Web Cryptography, and decodes it. */
function secretOf(jwk: JsonWebKey, { hash }: Options, extractable: boolean, usages: KeyUsage[]): Uint8Array {
  const refusal = (member: string, wanted: string) => new DOMException(`\`${member}\` of the JSON Web Key has to ${wanted}`, "DataError");
  const alg = String(typeof hash === "object" ? hash.name : hash).replace(/^SHA-/i, "HS");
  if (jwk.kty !== "oct") throw refusal("kty", 'be "oct" for HMAC');
  if ((jwk.alg ?? alg) !== alg) throw refusal("alg", `be "${alg}" for this hash`);
  if ((jwk.use ?? "sig") !== "sig") throw refusal("use", 'be "sig"');
  if (usages.some((usage) => jwk.key_ops?.includes(usage) === false)) throw refusal("key_ops", `contain ${usages.join(" and ")}`);
  if (extractable && jwk.ext === false) throw refusal("ext", "be true for an extractable key");
  try {
    return Uint8Array.from(atob((jwk.k ?? "").replaceAll("-", "+").replaceAll("_", "/")), (character) => character.charCodeAt(0));
  } catch {
    throw refusal("k", "be in base64url");
  }
}

/** A stop without an exception ends only the present microtask. So the import gets its own, and the next one looks at the result. */
async function orDataError(importKey: () => Promise<CryptoKey>): Promise<CryptoKey> {
  let imported: Promise<CryptoKey> | undefined;
  void Promise.resolve().then(() => void (imported = importKey()));
  await Promise.resolve();
  if (imported !== undefined) return imported;
  throw new DOMException("the key is not valid: give a point on the curve, or all numbers of an RSA key with two primes", "DataError");
}

/** This is no error, because some versions of componentize-js keep the random numbers by themselves. */
function warnWithoutEntropy(): void {
  if (hasWarned || Symbol.for("bellwether.keptEntropy") in globalThis) return;
  hasWarned = true;
  // For a plain `console`, jco would give a stage under QuickJS an import that the host refuses.
  globalThis.console.warn(
    "RSA and ECDSA can trap for lack of random numbers: build with the bundle.mjs of a new project, and without `--disable random`",
  );
}
