// Reads the exact form of the SDK for Python, as the plain items that it stands for.

import { Tagged } from "cborg";

import { DATE_TAG, SET_TAG } from "./shared-tags";
import { Uuid } from "./uuid";

/** The start of version 1: `27(["python", 1, simple(0), 29(0), …`, and the value follows. */
export const PYTHON_EXACT = Uint8Array.from("\xd8\x1b\x85\x66python\x01\xe0\xd8\x1d\x00", (letter) => letter.charCodeAt(0));

/** An object: the name of its class, and its parts. */
export const OBJECT_TAG = 27;

const DAY_TAG = 1004;

/** Converts an item in which each map is a `Map` and each tag a `Tagged`. Throws for a class without a plain form. */
export function plainOfPython(item: unknown): unknown {
  if (Array.isArray(item)) return item.map(plainOfPython);
  if (item instanceof Map) return new Map(Array.from(item, ([key, value]) => [plainOfPython(key), plainOfPython(value)]));
  if (!(item instanceof Tagged)) return item;
  if (item.tag !== OBJECT_TAG) return new Tagged(item.tag, plainOfPython(item.value));
  const [name, ...parts] = partsOf(item);
  const [first] = parts;
  switch (name) {
    case "builtins.tuple":
    case "builtins.list":
      return plainOfPython(parts);
    case "builtins.set":
    case "builtins.frozenset":
      return new Tagged(SET_TAG, plainOfPython(parts));
    case "builtins.dict":
    case "collections.Counter":
    case "collections.OrderedDict":
      if (parts.length % 2 !== 0) damaged();
      return plainOfPython(new Map(Array.from({ length: parts.length / 2 }, (_, at) => [parts[2 * at], parts[2 * at + 1]])));
    case "builtins.bytearray":
      return first instanceof Uint8Array ? first : damaged();
    case "uuid.UUID":
      return typeof first === "string" ? new Uuid(first) : damaged();
    case "decimal.Decimal":
      return typeof first === "string" ? first : damaged();
    case "datetime.date":
      return new Tagged(DAY_TAG, dayOf(parts));
    case "datetime.datetime":
      return dateOf(parts);
    default:
      throw new Error(`Python has stored a ${String(name)}, which only Python reads: convert it to plain data there`);
  }
}

function partsOf(item: unknown): unknown[] {
  return item instanceof Tagged && item.tag === OBJECT_TAG && Array.isArray(item.value) ? item.value : damaged();
}

function dayOf([year, month, day]: unknown[]): string {
  return `${digits(year, 4)}-${digits(month)}-${digits(day)}`;
}

/** As `isoformat` writes it. Without a zone it is no point in time, and so only a text. */
function dateOf(parts: unknown[]): unknown {
  const [hour, minute, second, microsecond, zone] = parts.slice(3);
  const local = `${dayOf(parts)}T${digits(hour)}:${digits(minute)}:${digits(second)}${microsecond === 0 ? "" : `.${digits(microsecond, 6)}`}`;
  return zone === null ? local : new Tagged(DATE_TAG, local + offsetOf(zone));
}

function offsetOf(zone: unknown): string {
  const [name, offset] = partsOf(zone);
  const [, days, seconds, microseconds] = name === "datetime.timezone" ? partsOf(offset) : [];
  const minutes = Number(days) * 1440 + Number(seconds) / 60;
  if (!Number.isInteger(minutes) || microseconds !== 0) {
    throw new Error(`Python has stored a datetime.datetime whose ${String(name)} only Python reads: convert it with \`astimezone(UTC)\` there`);
  }
  return `${minutes < 0 ? "-" : "+"}${digits(Math.floor(Math.abs(minutes) / 60))}:${digits(Math.abs(minutes) % 60)}`;
}

function digits(part: unknown, count = 2): string {
  return typeof part === "number" && Number.isInteger(part) && part >= 0 ? String(part).padStart(count, "0") : damaged();
}

function damaged(): never {
  throw new Error("an object of Python has other parts than its class: delete the entry");
}
