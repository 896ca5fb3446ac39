// Digests, signatures and random numbers.

import { createHash, createHmac, pbkdf2Sync, randomBytes, randomFillSync, subtle as exportedSubtle, timingSafeEqual } from "node:crypto";

import { SignJWT, createLocalJWKSet, importJWK, importPKCS8, importSPKI, jwtVerify } from "jose";

import { type Calls, type KeyPair, counting, each, outcomes, utf8, views } from "./call";

const { subtle } = crypto;
const HASHES = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
const HMAC = { name: "HMAC", hash: "SHA-256" };
export const RSA = { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" };
export const ECDSA = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const SECRET_JWK = { kty: "oct", k: Buffer.from(counting(64)).toString("base64url") };

const rawKey = (bytes: BufferSource, more = {}) => subtle.importKey("raw", bytes, { ...HMAC, ...more }, false, ["sign", "verify"]);
const jwkKey = (more = {}) => subtle.importKey("jwk", { ...SECRET_JWK, ...more }, HMAC, true, ["sign"]);
const mac = async (key: CryptoKey | Promise<CryptoKey>) => subtle.sign("HMAC", await key, utf8("body"));
const outline = (key: CryptoKey) => [key instanceof CryptoKey, key.type, key.extractable, key.usages, Object.entries(key.algorithm).sort()];
const token = (alg: string) => new SignJWT({ name: "Åse" }).setProtectedHeader({ alg }).setExpirationTime(2 ** 33);
const forged = (jwt: string) => jwt.replace(/\..*\./, ".e30.");

const EARLY_KEYS = [rawKey(counting(32)), jwkKey()];
let keptKey: Promise<CryptoKey> | undefined;

async function verifies(algorithm: Algorithm, { spki, publicJwk, signature }: KeyPair, pause: () => void) {
  const keys = [
    await subtle.importKey("spki", Uint8Array.of(0, ...spki).subarray(1), algorithm, true, ["verify"]),
    await subtle.importKey("jwk", { ...publicJwk, use: "sig" }, algorithm, false, ["verify"]),
  ];
  pause();
  const verify = (key: CryptoKey, bytes: number[], text = "body") => subtle.verify(algorithm, key, Uint8Array.from(bytes), utf8(text));
  return each(keys, (key) =>
    Promise.all([outline(key), verify(key, signature), verify(key, signature, "other"), verify(key, signature.slice(1)), verify(key, [])]),
  );
}

async function signs(algorithm: Algorithm, { pkcs8, privateJwk }: KeyPair, pause: () => void) {
  const keys = [
    await subtle.importKey("pkcs8", Uint8Array.from(pkcs8), algorithm, false, ["sign"]),
    await subtle.importKey("jwk", privateJwk, algorithm, false, ["sign"]),
  ];
  pause();
  return Promise.all(keys.map((key) => subtle.sign(algorithm, key, utf8("body"))));
}

export const CRYPTO_CALLS: Calls = {
  "digest of each kind of bytes": () =>
    each([...HASHES, "sha-256", "SHA-3"], (hash) =>
      each([...views(), counting(0), counting(2000), "text"], (data) => subtle.digest(hash, data as never)),
    ),
  async "HMAC with each hash and size of key"({ pause }) {
    const keys = await Promise.all(HASHES.flatMap((hash) => [1, 32, 96, 97, 256, 2000].map((size) => rawKey(counting(size), { hash }))));
    pause();
    return [keys.map(outline), await each(keys, mac)];
  },
  "HMAC with each kind of bytes": () => each(views(), async (bytes) => subtle.sign({ name: "hmac" }, await rawKey(bytes), bytes)),
  "HMAC after the secret was wiped": () =>
    each([counting(32), counting(2000)], (bytes) => mac([rawKey(bytes), bytes.fill(0)][0] as Promise<CryptoKey>)),
  async "HMAC with a JSON Web Key"({ pause }) {
    const keys = await Promise.all(
      [{}, { alg: "HS256", use: "sig", key_ops: ["sign"], ext: true }, { k: "-_8" }, { k: "+/8=" }].map(jwkKey),
    );
    pause();
    return [keys.map(outline), await each(keys, mac)];
  },
  "HMAC with keys from the top of the module and from an earlier call"({ pause }) {
    keptKey ??= rawKey(counting(20));
    pause();
    return each([...EARLY_KEYS, keptKey], mac);
  },
  async "HMAC verifies 300 webhooks"() {
    const [key, answers] = [await rawKey(counting(32)), [] as boolean[]];
    const [signature, event] = [await mac(key), JSON.stringify(Array.from({ length: 200 }, (_, id) => ({ id })))];
    for (let count = 0; count < 300; count++, JSON.parse(event))
      answers.push(await subtle.verify("HMAC", key, signature, utf8(count % 10 ? "body" : "other")));
    return answers;
  },
  "HMAC refuses a JSON Web Key that does not fit": () =>
    each([{ kty: "RSA" }, { alg: "HS512" }, { use: "enc" }, { key_ops: ["verify"] }, { key_ops: [] }, { ext: false }], jwkKey),
  "HMAC checks its options": () =>
    each(
      [{ length: undefined }, { length: 256 }, { length: 8 }, { hash: { name: "SHA-1" } }, { hash: undefined }, { hash: "SHA-3" }],
      (more) => mac(rawKey(counting(32), more)),
    ),
  "HMAC refuses another use": () =>
    outcomes(
      () => rawKey(counting(0)),
      () => rawKey("secret" as never),
      () => subtle.importKey("spki", counting(8), HMAC, false, ["sign"]).catch(() => "refused"),
      () => subtle.importKey("raw", counting(8), HMAC, false, ["encrypt"]),
      () => mac(subtle.importKey("raw", counting(8), HMAC, false, ["verify"])),
      () => each([RSA, "SHA-256", "AES-GCM"], async (algorithm) => subtle.sign(algorithm, await jwkKey(), counting(1))),
    ),
  "RSA verifies": ({ rsa, pause }) => verifies(RSA, rsa, pause),
  "RSA signs": ({ rsa, pause }) => signs(RSA, rsa, pause),
  "RSA keeps the options of each import": ({ rsa }) =>
    each(HASHES.slice(1), async (hash) => outline(await subtle.importKey("jwk", rsa.publicJwk, { ...RSA, hash }, false, ["verify"]))),
  "RSA refuses what is no key": ({ rsa, ec }) =>
    outcomes(
      () => subtle.importKey("raw", counting(8), RSA, false, ["verify"]),
      () => each([rsa.spki.slice(0, 99), ec.spki, []], (bytes) => subtle.importKey("spki", Uint8Array.from(bytes), RSA, false, ["verify"])),
      () =>
        each([{ alg: "RS512" }, { use: "enc" }, { kty: "EC" }, { n: undefined }], (more) =>
          subtle.importKey("jwk", { ...rsa.publicJwk, ...more }, RSA, false, ["verify"]),
        ),
      () => subtle.importKey("jwk", { ...rsa.publicJwk, d: rsa.privateJwk.d }, RSA, false, ["sign"]),
      () => subtle.importKey("jwk", rsa.publicJwk, RSA, false, ["sign"]).catch(() => "refused"),
    ),
  "ECDSA verifies": ({ ec, pause }) => verifies(ECDSA, ec, pause),
  async "ECDSA signs"({ ec, pause }) {
    const key = await subtle.importKey("jwk", ec.publicJwk, ECDSA, false, ["verify"]);
    return each(await signs(ECDSA, ec, pause), (signature) => subtle.verify(ECDSA, key, signature, utf8("body")));
  },
  "ECDSA refuses what is no key": ({ ec }) =>
    outcomes(
      () =>
        each([{ x: "" }, { x: "AAAA" }, { x: ec.publicJwk.y }, { crv: "P-384" }], (more) =>
          subtle.importKey("jwk", { ...ec.publicJwk, ...more }, ECDSA, false, ["verify"]),
        ),
      () => subtle.importKey("jwk", ec.publicJwk, { ...ECDSA, namedCurve: "P-1" }, false, ["verify"]),
    ),
  async "jose with HS256"({ pause }) {
    const [key, jwt] = [await importJWK(SECRET_JWK, "HS256"), await token("HS256").sign(counting(64))];
    pause();
    return [jwt, await each([jwt, forged(jwt)], (text) => jwtVerify(text, key))];
  },
  async "jose with RS256"({ rsa, pause }) {
    const [secret, key] = [await importPKCS8(rsa.privatePem, "RS256"), await importSPKI(rsa.publicPem, "RS256")];
    pause();
    const jwt = await token("RS256").sign(secret);
    return [
      jwt,
      await each([jwt, forged(jwt)], (text) => jwtVerify(text, key)),
      (await jwtVerify(jwt, createLocalJWKSet({ keys: [rsa.publicJwk] }))).payload,
    ];
  },
  "random numbers differ, and fill only their view"() {
    const bytes = new Uint8Array(40);
    crypto.getRandomValues(new Uint32Array(bytes.buffer, 4, 8));
    const drawn = [Math.random, () => crypto.randomUUID(), () => randomBytes(16).join()].map((draw) => draw() === draw());
    return outcomes(
      () => [drawn, bytes.slice(0, 4), bytes.slice(36), bytes.some(Boolean), randomFillSync(new Uint8Array(8), 4).slice(0, 4)],
      () => /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/.test(crypto.randomUUID()),
      () => each([new Uint8Array(0), new Uint8Array(65_537), new Float32Array(1)], (array) => crypto.getRandomValues(array as never)),
    );
  },
  "node:crypto hashes": () =>
    outcomes(
      () =>
        each(["sha1", "sha256", "sha384", "sha512"], (hash) => [
          createHash(hash).update("é").update("ff", "hex").digest("base64url"),
          createHmac(hash, counting(200)).update("é").digest("hex"),
        ]),
      () =>
        each(views().slice(1) as Uint8Array[], (bytes) => [
          createHmac("sha256", bytes).update(bytes).digest("base64"),
          timingSafeEqual(bytes, counting(16).slice(8)),
          timingSafeEqual(bytes, counting(8)),
        ]),
      () => pbkdf2Sync("é", "salt", 2, 20, "sha256"),
      () => exportedSubtle.digest("SHA-1", counting(3)),
    ),
};
