import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { VALUES } from "../../../tests/languages/typescript/component";
import { decode, encodeContent, encodeValue } from "../src/cbor";
import { crc32 } from "../src/crc32";
import { Float, Tagged, defineSerializer, withErrorText } from "../src/stage";

const encode = (value: unknown) => encodeValue(value, "plain").cbor;
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
const rows = JSON.parse(readFileSync("../../../wit/values.json", "utf8")) as { name: string; cbor: string }[];
const TABLE = Object.fromEntries(rows.filter(({ name }) => name in VALUES).map(({ name, cbor }) => [name, cbor]));

test("values agree with the table of all SDKs", () => {
  assert.deepEqual(Object.keys(VALUES), Object.keys(TABLE));
  for (const [name, value] of Object.entries(VALUES)) {
    assert.equal(hex(encodeContent(value)), TABLE[name], name);
    assert.equal(hex(encodeContent(decode(encode(value)))), TABLE[name], name);
    assert.deepEqual(decode(Buffer.from(TABLE[name], "hex")), value, name);
  }
});

test("values cannot change a prototype", () => {
  const value = decode(encode(JSON.parse('{ "__proto__": { "isAdmin": true } }'))) as { isAdmin?: boolean };
  assert.deepEqual([Object.keys(value), value.isAdmin], [["__proto__"], undefined]);
});

test("exact form that has lost its tags is no value", () => {
  assert.throws(() => decode(encode([null, 0, "typescript", 1, "1970-01-01T00:00:00.000+00:00"])), { name: "DecodeError" });
});

test("checksum is CRC-32", () => assert.equal(crc32(Buffer.from("123456789")), 0xcbf43926));

test("serializer gets and returns values, and keeps whole floats", () => {
  let kept: unknown;
  const serializer = defineSerializer({
    serialize(value) {
      kept = value;
      return Uint8Array.of(7);
    },
    deserialize: () => kept,
  });
  const cbor = "8301f93c00f93800";
  assert.equal(hex(serializer.deserialize(serializer.serialize(Buffer.from(cbor, "hex")))), cbor);
  assert.deepEqual(kept, [1, new Float(1), 0.5]);
});

test("serializer gets tags as they are, and returns maps, integers and bytes without tags", () => {
  let kept: unknown;
  const { serialize, deserialize } = defineSerializer({
    serialize: (value) => ((kept = value), new Uint8Array()),
    deserialize: () => [new Map([["a", 1n]]), Buffer.of(1), new ArrayBuffer(0), kept],
  });
  assert.equal(hex(deserialize(serialize(Buffer.from("82d9010280f7", "hex")))), "84a161610141014082d9010280f7");
  assert.deepEqual(kept, [new Tagged(258, []), undefined]);
});

test("exports throw the text of an error", async () => {
  const fail = () => {
    throw new Error("why");
  };
  const isText = (thrown: unknown) => thrown === "why";
  assert.throws(() => defineSerializer({ serialize: fail, deserialize: fail }).deserialize(new Uint8Array()), isText);
  await assert.rejects(withErrorText(async () => fail())(), isText);
});

test("package has the version of the workspace", () => {
  const version = /^version = "(.*)"/m.exec(readFileSync("../../../Cargo.toml", "utf8"))?.[1];
  assert.equal(JSON.parse(readFileSync("../package.json", "utf8")).version, version);
});

test("object that hides its data is no value and no content", () => {
  class Secret {
    #id = 1;
    get id() {
      return this.#id;
    }
  }
  for (const opaque of [new URLSearchParams("a=1"), new URL("https://example.com"), new Headers({ a: "1" }), new Secret()]) {
    for (const convert of [encode, encodeContent]) assert.throws(() => convert({ opaque }), { name: "EncodeError" });
  }
});
