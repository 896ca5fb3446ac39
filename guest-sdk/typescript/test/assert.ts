// Assertions that also work in a component, which has no `node:assert`.

export function equal(found: unknown, expected: unknown): void {
  if (describe(found) !== describe(expected)) throw new Error(`got ${describe(found)}, expected ${describe(expected)}`);
}

export async function rejects(promise: Promise<unknown>, type: abstract new (...args: never[]) => Error, text = /./): Promise<void> {
  const outcome = await promise.then(describe, (thrown: unknown) => thrown);
  if (!(outcome instanceof type && text.test(outcome.message))) throw new Error(`got ${outcome}, expected ${type.name} with ${text}`);
}

function describe(value: unknown): string {
  if (typeof value !== "object" || value === null) return `${typeof value} ${Object.is(value, -0) ? "-0" : String(value)}`;
  if (value instanceof Date) return `Date(${value.getTime()})`;
  const parts = Symbol.iterator in value ? [...(value as Iterable<unknown>)] : Object.entries(value);
  return `${value.constructor.name}(${parts.map(describe).join(", ")})`;
}
