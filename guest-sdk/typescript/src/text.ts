/** The text of whatever was thrown. */
export function textOf(thrown: unknown): string {
  // Errors of the bindings belong to another realm, so they are no `instanceof Error`.
  const message = (thrown as { message?: unknown } | null | undefined)?.message;
  return typeof message === "string" && message !== "" ? message : String(thrown);
}

/** What was thrown, for the log: an error has its type, its stack and its causes. */
export function reportOf(thrown: unknown, causes = 4): string {
  const { name, message, stack, cause } = Object(thrown) as Partial<Error>;
  if (typeof stack !== "string") return textOf(thrown);
  const head = `${name}: ${message}`;
  // Only under Node.js does a stack begin with the message.
  const report = stack.includes("\n    at ") ? stack.trimEnd() : `${head}\n${stack}`.trimEnd();
  // Such a cause is what `parse` has thrown, and its text can show the stored value.
  const mayShowValue = name === "DecodeError" || name === "EncodeError";
  return cause === undefined || causes === 0 || mayShowValue ? report : `${report}\ncaused by ${reportOf(cause, causes - 1)}`;
}

/** Shortens a report to under 4 KiB, because the host stops a guest that prints more than its `output`. */
export function shortened(report: string): string {
  // Each line is shortened first, so that a long message leaves room for the stack.
  const lines = report.split("\n").map((line) => (line.length > 500 ? `${line.slice(0, 500)} [...]` : line));
  const bytes = new TextEncoder().encode(lines.join("\n"));
  const parts = bytes.length > 4000 ? [bytes.subarray(0, 2000), bytes.subarray(-2000)] : [bytes];
  return parts.map((part) => new TextDecoder().decode(part)).join(" [...] ");
}

/** A key with more digits or other characters is likely to be data, such as an address or a token. */
const NAME = /^(?!(.*\d){3})[a-z_$][\w$-]{0,39}$/i;

/** A key as a message may show it. */
export function nameOf(key: string): string {
  return NAME.test(key) ? key : "*";
}

/** A place for a message, such as `value.rows[0]`. A step is the key of a field, or the index of an item. Any other is not shown. */
export function placeOf(root: string, steps: unknown[]): string {
  return root + steps.map((step) => (typeof step === "string" ? `.${nameOf(step)}` : `[${typeof step === "number" ? step : "…"}]`)).join("");
}

/** Whether UTF-8 can hold the text. Encoders give all halves of surrogate pairs the same bytes. */
export function isWellFormed(text: string): boolean {
  // Projects check this file against the types of ES2022.
  return (text as unknown as { isWellFormed(): boolean }).isWellFormed();
}
