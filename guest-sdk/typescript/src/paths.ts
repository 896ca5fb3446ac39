// The places of items within an encoded value.

import { TAG, decode } from "./cbor";
import { type Item, MAJOR, charactersOf, isSameBytes } from "./cbor-items";
import { nameOf } from "./text";

/** `undefined` is the whole value. A step is the key of a field, or the index of an item. */
export type Path = { parent: Path; step: Item | number } | undefined;

export type Fields = Map<string, { key: Item; value: Item }>;

/** `undefined` if it is no map, or has a key twice. */
export function fieldsOf(item: Item): Fields | undefined {
  const map = item.major === MAJOR.tag && item.argument === TAG.map ? item.parts[0] : item;
  if (map?.major !== MAJOR.map) return undefined;
  const fields: Fields = new Map();
  map.parts.forEach((key, at) => {
    const value = map.parts[at + 1];
    if (at % 2 === 0 && value !== undefined) fields.set(idOf(key), { key, value });
  });
  return 2 * fields.size === map.parts.length ? fields : undefined;
}

/** The items of a list or a set. */
export function itemsOf(item: Item): Item[] | undefined {
  const list = item.major === MAJOR.tag && item.argument === TAG.set ? item.parts[0] : item;
  return list?.major === MAJOR.list ? list.parts : undefined;
}

/** A text that only equal items share. The length of a stored text need not have its shortest form. */
export function idOf({ major, argument, bytes }: Item): string {
  return String(major) + charactersOf(bytes, major === MAJOR.text ? bytes.length - argument : 0);
}

/** A text that only equal paths share. */
export function idOfPath(path: Path): string {
  return path === undefined ? "" : `${idOfPath(path.parent)}/${JSON.stringify(typeof path.step === "number" ? path.step : idOf(path.step))}`;
}

/** The ids of a path and of all that contain it, from the inside out. */
export function idsAround(path: Path): string[] {
  return path === undefined ? [""] : [idOfPath(path), ...idsAround(path.parent)];
}

/** For a message, such as `items[].plan`. */
export function textOfPath(path: Path): string {
  if (path === undefined) return "";
  const { parent, step } = path;
  if (typeof step === "number") return `${textOfPath(parent)}[]`;
  const key = step.major === MAJOR.text ? String(decode(step.bytes)) : "";
  return `${textOfPath(parent)}${parent ? "." : ""}${nameOf(key)}`;
}

/** The innermost parts of `item` that agree with none of the `others`. The order of fields does not count. */
export function differences(item: Item | undefined, others: (Item | undefined)[], path?: Path): Path[] {
  if (others.some((other) => (item && other ? isSameBytes(item.bytes, other.bytes) : item === other))) return [];
  if (item === undefined) return [path];
  const alike = others.filter((other): other is Item => other?.major === item.major);
  if (item.major === MAJOR.list) {
    const lists = alike.filter(({ parts }) => parts.length === item.parts.length);
    if (lists.length === 0) return [path];
    return item.parts.flatMap((part, step) => differences(part, lists.map(({ parts }) => parts[step]), { parent: path, step }));
  }
  const [fields, maps] = [fieldsOf(item), alike.flatMap((other) => fieldsOf(other) ?? [])];
  if (fields === undefined || maps.length === 0) return [path];
  return [...new Map([fields, ...maps].flatMap((map) => [...map]))].flatMap(([id, { key }]) =>
    differences(fields.get(id)?.value, maps.map((map) => map.get(id)?.value), { parent: path, step: key }),
  );
}
