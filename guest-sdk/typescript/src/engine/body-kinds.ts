// The bodies and fields that Node.js or its packages accept. The engine would send `String(value)` for each kind that it does not know.

import { bytesOf } from "./bytes";

/** The third argument of `append` in the package `form-data`, whose variant for browsers is the engine's `FormData`. */
interface FileOptions {
  filename?: string;
  filepath?: string;
  contentType?: string;
}

/** The same body as a kind that the engine knows. A package can have its own classes for forms, blobs and search parameters. */
export function knownBody(body: unknown): BodyInit | null | undefined {
  if (!isObject(body) || isBytes(body) || body instanceof ReadableStream || body instanceof Blob) return body as BodyInit;
  if (isForm(body)) return body;
  if (tagOf(body) === "URLSearchParams") return new URLSearchParams([...(body as URLSearchParams)]);
  if (tagOf(body) === "FormData") return withFields(new FormData(), body as FormData);
  return Symbol.asyncIterator in body ? streamOf(body as AsyncIterable<unknown>) : (body as BodyInit);
}

export function isForm(body: unknown): body is FormData | URLSearchParams {
  return body instanceof FormData || body instanceof URLSearchParams;
}

/** Its bytes are only available later, as a stream. */
export function isForeignBlob(value: unknown): value is Blob {
  return isObject(value) && !(value instanceof Blob) && ["Blob", "File"].includes(tagOf(value));
}

export function streamOfBlob(blob: Blob): ReadableStream<Uint8Array> {
  return streamOf({
    async *[Symbol.asyncIterator]() {
      if (typeof blob.stream === "function") yield* blob.stream() as unknown as AsyncIterable<unknown>;
      else yield await blob.arrayBuffer();
    },
  });
}

export function withFields(form: FormData, fields: Iterable<[string, FormDataEntryValue]>): FormData {
  for (const [name, value] of fields) form.append(name, value);
  return form;
}

/** The arguments of `append` and `set` after the name. They can be meant for the global class of Node.js, or for the package `form-data`. */
export function knownField(value: unknown, file?: unknown): [value: unknown, filename?: string] {
  const { filepath, filename = filepath, contentType } = optionsOf(value, file);
  if (value instanceof Blob) {
    if (contentType !== undefined) return [new Blob([value], { type: contentType }), filename ?? (value instanceof File ? value.name : "blob")];
    return filename === undefined ? [value] : [value, filename];
  }
  if (isForeignBlob(value) || (isObject(value) && (Symbol.asyncIterator in value || "pipe" in value))) {
    throw new TypeError("a field of a form is a stream, or a blob of a package: read its bytes, and give `new Blob([bytes])`");
  }
  if (filename && (typeof value === "string" || isBytes(value))) return [new Blob([value as BlobPart], { type: contentType ?? "" }), filename];
  // Only the global class sends a typed array as its digits, and it takes no options.
  if ((isBuffer(value) || (isBytes(value) && isObject(file))) && !isText(value)) {
    throw new TypeError("a field of a form has bytes that are no text: give a file name, or `new Blob([bytes])`");
  }
  return [value];
}

/** The option `contentType` among the same arguments. */
export function typeOfField(value: unknown, file?: unknown): string | undefined {
  return optionsOf(value, file).contentType;
}

function optionsOf(value: unknown, file: unknown): FileOptions {
  // An object without a text of its own holds options.
  const text = isObject(file) && !("toString" in file) ? undefined : String(file);
  if (isObject(file) && (text === undefined || text === "[object Object]")) return file;
  // The global class takes any value as the name of a blob. `form-data` takes only a string.
  return typeof file === "string" || (value instanceof Blob && file !== undefined) ? { filename: text } : {};
}

/** A bundle can have several classes `Buffer`. `form-data` takes no other kind of bytes. */
function isBuffer(value: unknown): boolean {
  return ArrayBuffer.isView(value) && "readUInt8" in value;
}

/** Whether `String(bytes)` has these bytes, as with a `Buffer` of UTF-8. */
function isText(value: unknown): boolean {
  const [bytes, written] = [bytesOf(value), new TextEncoder().encode(String(value))];
  return bytes.length === written.length && bytes.every((byte, at) => byte === written[at]);
}

function streamOf(chunks: AsyncIterable<unknown>): ReadableStream<Uint8Array> {
  // A stream of Node.js would give the rest of its bytes, or none.
  const { readableDidRead, destroyed } = chunks as { readableDidRead?: boolean; destroyed?: boolean };
  if (readableDidRead === true || destroyed === true) throw new TypeError("the stream of the body was read already: give a new one, or bytes");
  const iterator = chunks[Symbol.asyncIterator]();
  return new ReadableStream<Uint8Array>(
    {
      async pull(stream) {
        const next = await iterator.next();
        if (next.done) stream.close();
        // The source may use its buffer again.
        else stream.enqueue(typeof next.value === "string" ? new TextEncoder().encode(next.value) : bytesOf(next.value).slice());
      },
      cancel: async () => void (await iterator.return?.()),
    },
    // The source is read only when the body is.
    { highWaterMark: 0 },
  );
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

function isBytes(value: unknown): boolean {
  return ArrayBuffer.isView(value) || tagOf(value) === "ArrayBuffer";
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
