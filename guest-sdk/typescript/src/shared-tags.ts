// The dates and sets that are read from the plain form, and that are written back as they came.
//
// Released versions read them as `Tagged`. For the code that expects this, such a `Date` or `Set` also passes for one.

import { Tagged } from "cborg";

export const DATE_TAG = 0;
export const SET_TAG = 258;

/** RFC 3339. */
const DATE = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/;

const shared = new WeakSet<object>();

Object.defineProperty(Tagged, Symbol.hasInstance, {
  configurable: true,
  value(this: typeof Tagged, given: object) {
    return Object.prototype.isPrototypeOf.call(this.prototype, given) || (this === Tagged && shared.has(given));
  },
});

/** Whether it was read from the plain form. */
export function isShared(value: object): boolean {
  return shared.has(value);
}

/** `undefined` for a date that is invalid, or whose year has more than four digits. */
export function textOfDate(date: Date): string | undefined {
  const text = Number.isNaN(date.getTime()) ? "" : date.toISOString().replace("Z", "+00:00");
  return DATE.test(text) ? text : undefined;
}

/** NaN for a text that no `Date` stands for, such as that of a leap second. */
export function timeOfText(text: unknown): number {
  const [, local, fraction = "", offset = ""] = (typeof text === "string" && DATE.exec(text.toUpperCase())) || [];
  // Engines would take 30 February for a day in March.
  if (local === undefined || textOfDate(new Date(`${local}Z`))?.startsWith(local) !== true) return NaN;
  return Date.parse(`${local}.${fraction.padEnd(3, "0").slice(0, 3)}${offset}`);
}

/** Until its time is changed, the date keeps its text, which also has microseconds and an offset. */
export function sharedDate(text: unknown, time: number): Date {
  const date = new Date(time);
  const get = () => (Object.is(date.getTime(), time) ? text : textOfDate(date));
  return share(date, DATE_TAG, get, (given) => (time = date.setTime(timeOfText((text = given)))));
}

/** Code can change either the set or the array that is its `value`. */
export function sharedSet(items: unknown[]): Set<unknown> {
  const set = new Set(items);
  let [knownItems, knownMembers] = [[...items], [...set]];
  const get = () => {
    if (!isSame(items, knownItems)) {
      const [before, now] = [new Set(knownItems), new Set(items)];
      for (const item of before) if (!now.has(item)) set.delete(item);
      for (const item of now) if (!before.has(item)) set.add(item);
      if (set.size !== now.size || !items.every((item) => set.has(item))) items = [...set];
    } else if (isSame([...set], knownMembers)) {
      return items;
    } else {
      items = [...set];
    }
    [knownItems, knownMembers] = [[...items], [...set]];
    return items;
  };
  return share(set, SET_TAG, get, (given) => ((items = given as unknown[]), get()));
}

function share<T extends object>(object: T, tag: number, get: () => unknown, set: (value: unknown) => unknown): T {
  shared.add(object);
  // They are not enumerable, so the object still equals an ordinary one.
  return Object.defineProperties(object, { tag: { value: tag }, value: { get, set } });
}

function isSame(a: unknown[], b: unknown[]): boolean {
  return a.length === b.length && a.every((item, at) => Object.is(item, b[at]));
}
