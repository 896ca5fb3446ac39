import assert from "node:assert/strict";
import { test } from "node:test";

import * as fc from "fast-check";

import { parseForm } from "../src/engine/form";

const parse = (text: string, type = 'multipart/form-data; Boundary="b"') => parseForm(new TextEncoder().encode(text), type);
const outline = (form: FormData) =>
  Promise.all(Array.from(form, async ([name, value]) => [name, typeof value === "string" ? value : [value.name, await value.arrayBuffer()]]));

test("form is read as Node.js wrote it, and refused if it is cut off", () => {
  const text = fc.string({ unit: fc.constantFrom("a", "é", "🐑", '"', "\\", ";", "=", " ", "\r\n", "--", "\ufeff") });
  const bytes = fc.oneof(fc.uint8Array(), fc.array(fc.constantFrom(13, 10, 45)).map((bytes) => Uint8Array.from(bytes)));
  const name = text.map((name) => `n${name.replaceAll("\\", "")}`);
  const file = fc.tuple(bytes, text).map(([content, name]) => new File([content], `f${name}`));
  const property = fc.asyncProperty(fc.array(fc.tuple(name, fc.oneof(text, file)), { minLength: 1 }), fc.nat(), async (fields, cut) => {
    const form = new FormData();
    for (const [name, value] of fields) form.append(name, value);
    const encoded = new Response(form);
    const [body, type] = [new Uint8Array(await encoded.arrayBuffer()), encoded.headers.get("content-type") ?? ""];
    assert.deepEqual(await outline(parseForm(body, type)), await outline(form));
    // The line break at the end is optional.
    assert.throws(() => parseForm(body.subarray(0, cut % (body.length - 2)), type), TypeError);
  });
  return fc.assert(property, { seed: 1, numRuns: 200 });
});

test("form of other clients is read", async () => {
  const part = (parameters: string) => `--b \r\nContent-Disposition: form-data; ${parameters}\r\n\r\n\r\n`;
  const parts = ["name=bare", 'name="a\\"b"; filename=""', "name=c; filename=x; filename*=utf-8''%C3%A9"].map(part);
  const none = new ArrayBuffer(0);
  assert.deepEqual(await outline(parse(`preamble\r\n${parts.join("")}--b--`)), [["bare", ""], ['a"b', ["", none]], ["c", ["é", none]]]);
  assert.deepEqual([...parse("?a=1", "application/x-www-form-urlencoded; charset=UTF-8")], [["?a", "1"]]);
  const withBoundary = part("name=a") + part("name=b").replace("--b ", "--bc");
  for (const bad of [part("filename=x"), withBoundary]) assert.throws(() => parse(`${bad}--b--`), TypeError);
});
