// Makes the keys for the calls, under Node.js.

import { type KeyPairKeyObjectResult, generateKeyPairSync, sign } from "node:crypto";

import type { Given, KeyPair } from "./call";

export function makeGiven(server: string): Given {
  return {
    server,
    rsa: formsOf(generateKeyPairSync("rsa", { modulusLength: 2048 })),
    ec: formsOf(generateKeyPairSync("ec", { namedCurve: "P-256" })),
  };
}

function formsOf({ publicKey, privateKey }: KeyPairKeyObjectResult): KeyPair {
  return {
    spki: [...publicKey.export({ type: "spki", format: "der" })],
    pkcs8: [...privateKey.export({ type: "pkcs8", format: "der" })],
    publicJwk: publicKey.export({ format: "jwk" }),
    privateJwk: privateKey.export({ format: "jwk" }),
    publicPem: String(publicKey.export({ type: "spki", format: "pem" })),
    privatePem: String(privateKey.export({ type: "pkcs8", format: "pem" })),
    signature: [...sign("sha256", Buffer.from("body"), { key: privateKey, dsaEncoding: "ieee-p1363" })],
  };
}
