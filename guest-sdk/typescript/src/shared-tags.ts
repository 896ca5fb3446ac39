// The dates and sets that are read from the plain form, and that are written back as they came.

import { Tagged } from "cborg";

export const DATE_TAG = 0;
export const SET_TAG = 258;

/** RFC 3339. */
const DATE = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/;

const [FIRST_TIME, LAST_TIME] = [Date.parse("0000-01-01T00:00:00.000Z"), Date.parse("9999-12-31T23:59:59.999Z")];

/** For each of them, what it is written as now. */
const shared = new WeakMap<object, () => Tagged>();

/** The tag and the content of a date or a set that was read from the plain form. An invalid date has the content `undefined`. */
export function sharedTagOf(value: object): Tagged | undefined {
  return shared.get(value)?.();
}

/** `undefined` for a date that is invalid, or whose year has more than four digits. */
export function textOfDate(date: Date): string | undefined {
  const time = date.getTime();
  return time >= FIRST_TIME && time <= LAST_TIME ? `${date.toISOString().slice(0, -1)}+00:00` : undefined;
}

/** The date whose `textOfDate` is this text. It needs no regular expression, which a component interprets. */
export function dateOfOwnText(text: string): Date | undefined {
  const date = text.length === "2000-01-01T00:00:00.000+00:00".length ? new Date(text) : undefined;
  return date !== undefined && textOfDate(date) === text ? date : undefined;
}

/** NaN for a text that no `Date` stands for, such as that of a leap second. */
export function timeOfText(text: unknown): number {
  const [, local, fraction = "", offset = ""] = (typeof text === "string" && DATE.exec(text.toUpperCase())) || [];
  // Engines would take 30 February for a day in March.
  if (local === undefined || textOfDate(new Date(`${local}Z`))?.startsWith(local) !== true) return NaN;
  return Date.parse(`${local}.${fraction.padEnd(3, "0").slice(0, 3)}${offset}`);
}

/** Until its time is changed, the date keeps its text, which also has microseconds and an offset. */
export function sharedDate(text: string, time: number): Date {
  const date = new Date(time);
  shared.set(date, () => new Tagged(DATE_TAG, date.getTime() === time ? text : textOfDate(date)));
  return date;
}

/** Until its members are changed, the set keeps its items. Some can be equal only in JavaScript. */
export function sharedSet(items: unknown[]): Set<unknown> {
  const set = new Set(items);
  const members = [...set];
  shared.set(set, () => new Tagged(SET_TAG, isSame([...set], members) ? items : [...set]));
  return set;
}

function isSame(a: unknown[], b: unknown[]): boolean {
  return a.length === b.length && a.every((item, at) => Object.is(item, b[at]));
}
