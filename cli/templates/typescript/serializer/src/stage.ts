// The format of cache entries: JSON, in which an array begins with the name of its type. A zero byte follows, and then the value's byte
// arrays and long texts. Put your own format in its place.

import { Float, Simple, Tagged, fitsJson } from "bellwether-guest/stage";

// `JSON.stringify` needs many times the size of a text in memory, and a stage has little.
const LONG_TEXT = 4096;

export function serialize(value: unknown): Uint8Array {
  const blobs: Uint8Array[] = [];
  // A component interprets `pack` and `unpack`, so most values are spared both.
  const json = new TextEncoder().encode(JSON.stringify(fitsJson(value) ? ["plain", value] : pack(value, blobs)));
  const stored = new Uint8Array(blobs.reduce((size, blob) => size + blob.length, json.length + 1));
  stored.set(json);
  let end = json.length + 1;
  for (const blob of blobs) {
    stored.set(blob, end);
    end += blob.length;
  }
  return stored;
}

export function deserialize(stored: Uint8Array): unknown {
  const zero = stored.indexOf(0);
  if (zero < 0) throw new Error("the entry has another format");
  let end = zero + 1;
  const nextBlob = (length: number) => stored.subarray(end, (end += length));
  const value = unpack(JSON.parse(new TextDecoder().decode(stored.subarray(0, zero))), nextBlob);
  if (end !== stored.length) throw new Error("the entry is damaged");
  return value;
}

function pack(value: unknown, blobs: Uint8Array[]): unknown {
  if (typeof value === "string" && value.length > LONG_TEXT) return ["text", pack(new TextEncoder().encode(value), blobs)];
  if (value === null || typeof value === "boolean" || typeof value === "string") return value;
  if (value === undefined) return ["undefined"];
  if (typeof value === "bigint") return ["integer", String(value)];
  if (value instanceof Float || typeof value === "number") {
    if (Object.is(Number(value), -0)) return ["float", "-0"];
    return Number.isSafeInteger(value) ? value : ["float", String(value)];
  }
  if (value instanceof Uint8Array) {
    blobs.push(value);
    return ["bytes", value.length];
  }
  // Dates, UUIDs, sets and tuples need these two.
  if (value instanceof Simple) return ["simple", value.value];
  if (value instanceof Tagged) return ["tagged", pack([value.tag, value.value], blobs)];
  if (value instanceof Map) return ["map", pack([...value], blobs)];
  if (Array.isArray(value)) return ["list", value.map((item) => pack(item, blobs))];
  return ["object", pack(Object.entries(value as object), blobs)];
}

function unpack(packed: unknown, nextBlob: (length: number) => Uint8Array): unknown {
  if (!Array.isArray(packed)) return packed;
  const [type, content] = packed;
  if (type === "plain") return content;
  if (type === "undefined") return undefined;
  if (type === "integer") return BigInt(content);
  if (type === "float") return new Float(content);
  if (type === "bytes") return nextBlob(content);
  if (type === "text") return new TextDecoder("utf-8", { ignoreBOM: true }).decode(unpack(content, nextBlob) as Uint8Array);
  if (type === "simple") return new Simple(content);
  if (type === "tagged") return new Tagged(...(unpack(content, nextBlob) as [number, unknown]));
  if (type === "map") return new Map(unpack(content, nextBlob) as [unknown, unknown][]);
  if (type === "list") return content.map((item: unknown) => unpack(item, nextBlob));
  if (type === "object") return Object.fromEntries(unpack(content, nextBlob) as [string, unknown][]);
  throw new Error("the entry has another format");
}
