/** The text of whatever was thrown. */
export function textOf(thrown: unknown): string {
  // Errors of the bindings belong to another realm, so they are no `instanceof Error`.
  const message = (thrown as { message?: unknown } | null | undefined)?.message;
  return typeof message === "string" && message !== "" ? message : String(thrown);
}
