// The component for `plugin.wit`, in which the build finds no use of wasi:http.

import { withErrorText } from "../../src/exports";
import { number } from "../build/node_modules/early/random.js";
import given from "../build/plugin/given.json";
import { perform, utf8 } from "../parity/call";
import { CRYPTO_CALLS, ECDSA, RSA } from "../parity/crypto";

export * from "./integers";

const [rsaKey, ecKey] = await Promise.all([
  crypto.subtle.importKey("pkcs8", Uint8Array.from(given.rsa.pkcs8), RSA, false, ["sign"]),
  crypto.subtle.importKey("jwk", given.ec.privateJwk, ECDSA, false, ["sign"]),
]);
const signed = async (algorithm: Algorithm, key: CryptoKey) => [...new Uint8Array(await crypto.subtle.sign(algorithm, key, utf8("body")))];
const { random } = Math;
const early = {
  time: Date.now(),
  number,
  errors: await Promise.all(
    [async () => crypto.getRandomValues(new Uint8Array(1)), async () => crypto.randomUUID(), async () => random()].map((draw) => draw().catch(String)),
  ),
  // A generator that this has seeded must not be a part of the component.
  ec: await signed(ECDSA, ecKey),
};

export const load = withErrorText(async (url: string) => (await Reflect.get(globalThis, "fetch")(url)).text());
export const outcome = (name: string) => perform(CRYPTO_CALLS[name], given, true);

export async function report(): Promise<string> {
  const hmac = await outcome("jose with HS256");
  return JSON.stringify({ early, number: random(), hmac, rsa: await signed(RSA, rsaKey), ec: await signed(ECDSA, ecKey) });
}
