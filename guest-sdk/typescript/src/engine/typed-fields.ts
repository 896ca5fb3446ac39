// Fields of a form that have a type and no file name, as the package `form-data` sends them. The engine has types only for files.

/** For each name, the types of its fields by their position. */
const typesOfForms = new WeakMap<FormData, Map<string, (string | undefined)[]>>();

/** Gives the last field of this name a type, unless it is a file. */
export function setFieldType(form: FormData, name: unknown, type: string): void {
  const [key, fields] = [keyOf(name), form.getAll(name as string)];
  if (typeof fields.at(-1) !== "string") return;
  const types = typesOfForms.get(form) ?? new Map<string, (string | undefined)[]>();
  typesOfForms.set(form, types.set(key, Object.assign(types.get(key) ?? [], { [fields.length - 1]: type })));
}

export function forgetFieldTypes(form: FormData, name: unknown): void {
  typesOfForms.get(form)?.delete(keyOf(name));
}

export function hasTypedFields(form: FormData): boolean {
  return (typesOfForms.get(form)?.size ?? 0) > 0;
}

/** The body of the form (RFC 7578). A typed field keeps its line breaks. */
export function encodeForm(form: FormData, boundary: string): Blob {
  const [parts, counts] = [[] as BlobPart[], new Map<string, number>()];
  for (const [name, value] of form) {
    const at = counts.get(name) ?? 0;
    counts.set(name, at + 1);
    const isText = typeof value === "string";
    const type = isText ? typesOfForms.get(form)?.get(name)?.[at] : value.type || "application/octet-stream";
    const names = `name=${quoted(withCrLf(name))}${isText ? "" : `; filename=${quoted(value.name)}`}`;
    const typeLine = type === undefined ? "" : `Content-Type: ${type.replace(/[\r\n]/g, encodeURIComponent)}\r\n`;
    parts.push(`--${boundary}\r\nContent-Disposition: form-data; ${names}\r\n${typeLine}\r\n`);
    parts.push(isText && type === undefined ? withCrLf(value) : value, "\r\n");
  }
  return new Blob([...parts, `--${boundary}--\r\n`]);
}

/** The name as the form has it, without lone surrogates. */
function keyOf(name: unknown): string {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(new TextEncoder().encode(String(name)));
}

function quoted(name: string): string {
  return `"${name.replace(/["\r\n]/g, encodeURIComponent)}"`;
}

function withCrLf(text: string): string {
  return text.replace(/\r\n?|\n/g, "\r\n");
}
