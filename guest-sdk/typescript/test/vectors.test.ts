// The table of values that all languages share, and what becomes of such values when they are written back.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import * as template from "../../../cli/templates/typescript/serializer/src/stage";
import rows from "../../../wit/values.json";
import { attempt } from "../src/calls";
import { decode, decodeItem, encodeItem, hasExactForm } from "../src/cbor";
import { Cache, KEEP, Tagged, Uuid } from "../src/index";
import { store } from "../src/memory/store";
import { checkValue, preferringJson, received } from "../src/memory/values";
import { PYTHON_EXACT } from "../src/python-form";
import { defineSerializer } from "../src/stage";
import { reset } from "../src/testing";

beforeEach(reset);

const PRECISE = "2026-01-02T03:04:00.123456+01:00";
const cache = new Cache("values");
const stored = () => [...store.entries.values()][0].value ?? assert.fail("nothing is stored");
const storedItem = () => decodeItem(stored().cbor);
const json = defineSerializer({
  serialize: (value) => new TextEncoder().encode(JSON.stringify(value)),
  deserialize: (bytes) => JSON.parse(new TextDecoder().decode(bytes)),
});

for (const row of rows) {
  const cbor = Uint8Array.from(Buffer.from(row.cbor, "hex"));

  test(`vector ${row.name} is read and written`, async () => {
    assert.equal(attempt(() => checkValue("json", cbor)).tag === "ok", row.json);
    await cache.set("key", 0);
    stored().cbor = cbor;
    const error = /^error: (.*)/.exec(row.typescript)?.[1];
    if (error !== undefined) return assert.rejects(cache.get("key"), { name: "DecodeError", message: new RegExp(`${error}.*: convert`) });
    const value = new Function("Tagged", "Uuid", `return ${row.typescript}`)(Tagged, Uuid);
    assert.deepEqual(await cache.get("key"), value);
    if (!row.writers.includes("typescript")) return;
    await cache.set("key", value);
    assert.deepEqual(decodeItem(stored().cbor), decodeItem(cbor));
  });

  test(`vector ${row.name} is kept and written by an update`, async () => {
    await cache.set("key", 0);
    stored().cbor = cbor;
    if (row.typescript.startsWith("error: ")) return assert.rejects(cache.update("key", () => 1), { name: "DecodeError" });
    const value = await cache.update("key", (read) => read);
    assert.equal(Buffer.from(stored().cbor).toString("hex"), row.cbor);
    await cache.update("other", () => value);
    assert.deepEqual(await cache.get("other"), value);
    // An exact form is never a field.
    if (/^(python|typescript)-/.test(row.name)) return;
    stored().cbor = Buffer.from(`a2616e016178${row.cbor}`, "hex");
    await cache.update("key", (read) => ({ ...(read as object), n: 2 }));
    assert.equal(Buffer.from(stored().cbor).toString("hex"), `a2616e026178${row.cbor}`);
  });

  test(`vector ${row.name} passes the template of a serializer, and a naive one keeps or refuses it`, () => {
    const { serialize, deserialize } = defineSerializer(template);
    assert.equal(Buffer.from(deserialize(serialize(cbor))).toString("hex"), row.cbor);
    const [withJson, list] = [defineSerializer(template), Buffer.from(`81${row.cbor}`, "hex")];
    withJson.useJson();
    assert.deepEqual(withJson.serialize(preferringJson(list)), serialize(list));
    assert.deepEqual(received(withJson.deserialize(serialize(list))), deserialize(serialize(list)));
    if (row.json && !/\dn\b/.test(row.typescript)) assert.deepEqual(decode(json.deserialize(json.serialize(cbor))), decode(cbor));
    else assert.throws(() => json.serialize(cbor), /(lacks|would change) .*: convert it/);
  });
}

test("serializer keeps or refuses the date in a large value too", () => {
  const [cbor, { serialize, deserialize }] = [encodeItem(["a".repeat(300_000), new Tagged(0, PRECISE)]), defineSerializer(template)];
  assert.deepEqual(decodeItem(deserialize(serialize(cbor))), decodeItem(cbor));
  assert.throws(() => json.serialize(cbor), /would change a date/);
});

const order = { due: new Tagged(0, PRECISE), sizes: new Tagged(258, [1]), id: new Tagged(2, new Uint8Array(9).fill(1)) };

test("plain value is written back as it came, also if `parse` copies it", async () => {
  for (const value of [order, ...Object.values(order)]) {
    await cache.set("key", value);
    // A bigint alone does not tell `set` where it came from.
    await new Cache("values", { plain: value === order.id }).set("key", await cache.get("key"));
    await cache.update("key", (read) => read);
    await new Cache("values", { parse: structuredClone }).update("key", (read) => read);
    assert.deepEqual(storedItem(), value);
  }
});

test("plain value stays plain when its dates and sets change", async () => {
  await cache.set("key", order);
  const read = (await cache.get("key")) as { due: Date; sizes: Set<number> };
  read.due.setTime(0);
  await cache.set("key", { ...read, sizes: read.sizes.add(2), paid: new Date(0) });
  const start = new Tagged(0, "1970-01-01T00:00:00.000+00:00");
  assert.deepEqual(storedItem(), { ...order, due: start, paid: start, sizes: new Tagged(258, [1, 2]) });
  read.due.setTime(NaN);
  await assert.rejects(cache.set("key", read), /`value.due` is a Date that is invalid/);
});

test("plain value without tags gets none, but the exact form", async () => {
  const id = decode(encodeItem(order.id));
  for (const value of [{ due: new Date(0) }, new Set([1]), id, { id, due: new Date(0) }]) {
    for (const write of [() => cache.update("key", () => value), () => cache.set("key", value)]) {
      await cache.set("key", { n: 1 });
      await write();
      assert.ok(hasExactForm(stored().cbor));
      assert.deepEqual(await cache.get("key"), value);
    }
  }
});

test("update does not drop the types of Python", async () => {
  await cache.set("key", 0);
  const cbor = (stored().cbor = Buffer.concat([PYTHON_EXACT, encodeItem(new Tagged(27, ["decimal.Decimal", "1.5"]))]));
  await cache.update("key", () => KEEP);
  await assert.rejects(cache.update("key", () => "2.5"), { name: "EncodeError", message: /the top level.*Python's calls name their `type`/ });
  assert.equal(stored().cbor, cbor);
});

test("typed array beside a Tagged of another type is refused, and the error names `plain`", async () => {
  for (const s of [order.sizes, new Tagged(64, Uint8Array.of(1))]) await assert.rejects(cache.set("key", { f: Float32Array.of(1), s }), /`value.s`.*plain: true/);
});

test("typed array beside an instance keeps its numbers through `parse`", async () => {
  class Point {
    x = 1;
  }
  const value = { point: new Point(), f: Float32Array.of(1, 2, 3, 4) };
  const through = async (convert: (f: Uint8Array) => unknown) => {
    const cache = new Cache("parsed", { parse: (read) => ({ point: new Point(), f: convert((read as { f: Uint8Array }).f) }) });
    await cache.set("key", value);
    return (await cache.get("key"))?.f;
  };
  assert.deepEqual(await through((f) => f), value.f);
  assert.deepEqual(await through((f) => Float32Array.from(f)), value.f);
  assert.deepEqual(await through((bytes) => new Float32Array(Uint8Array.from(bytes).buffer)), value.f);
  assert.deepEqual(await through((f) => [...f]), [1, 2, 3, 4]);
});

test("computed tags are stored, and read as an ordinary date and set", async () => {
  const { due, sizes } = await cache.getOrCompute("key", () => order);
  assert.deepEqual([await cache.exists("key"), due, sizes], [true, new Date(PRECISE), new Set([1])]);
  for (const read of [due, sizes]) assert.deepEqual([read instanceof Tagged, Reflect.ownKeys(read)], [false, []]);
});

test("date keeps its text in the exact form too", async () => {
  const due = decode(encodeItem(order.due));
  const read = await cache.getOrCompute("key", () => ({ due, count: 7n }));
  assert.deepEqual([decodeItem(encodeItem(read.due)), read.count], [order.due, 7n]);
});

test("tag whose content does not fit its type stays a Tagged", () => {
  const dates = ["2026-02-30T00:00:00Z", "2016-12-31T23:59:60Z", "2026-01-02T03:04:00", 1].map((text) => new Tagged(0, text));
  const items = [...dates, new Tagged(258, 1), new Tagged(37, Uint8Array.of(1))];
  assert.deepEqual(decode(encodeItem(items)), items);
});

test("Python's dates are read with their offsets, or name their zone", () => {
  const object = (...parts: unknown[]) => new Tagged(27, parts);
  const read = (zone: unknown) => decode(Buffer.concat([PYTHON_EXACT, encodeItem(object("datetime.datetime", 2026, 1, 2, 3, 4, 0, 0, zone, 0))]));
  const west = (seconds: number) => object("datetime.timezone", object("datetime.timedelta", -1, seconds, 0));
  assert.deepEqual(decodeItem(encodeItem(read(west(73_800)))), new Tagged(0, "2026-01-02T03:04:00-03:30"));
  assert.throws(() => read(west(1)), /datetime.timezone.*astimezone/);
  assert.throws(() => read(object("zoneinfo.ZoneInfo", "Europe/Oslo")), /ZoneInfo.*astimezone/);
  assert.throws(() => read(1), { name: "DecodeError" });
});

test("Uuid takes a text or 16 bytes, and gives the text", () => {
  const text = "123e4567-e89b-12d3-a456-426614174000";
  const id = new Uuid(text.toUpperCase());
  assert.deepEqual([String(new Uuid(id.value)), JSON.stringify(new Uuid(id))], [text, `"${text}"`]);
  for (const bad of ["7", `${text}0`, new Uint8Array(15), null as never]) assert.throws(() => new Uuid(bad), /no UUID: give/);
});

test("json refuses what is nested too deeply, or too long as a text", async () => {
  const [cache, nested] = [new Cache("values", { serializer: "json" }), JSON.parse("[".repeat(127) + "]".repeat(127))];
  await cache.set("key", nested);
  for (const bad of [[nested], "\0".repeat(3_000_000)]) await assert.rejects(cache.set("key", bad), { name: "StageError" });
});
