// The bodies of forms (RFC 7578).

const CR = 13;
const PARAMETER = /;\s*([\w*-]+)\s*=\s*(?:"((?:\\"|[^"])*)"(?=\s*(?:;|$))|([^;\s]*))/g;

/** Throws a `TypeError` if the body is no form, or not all of one. */
export function parseForm(body: Uint8Array<ArrayBuffer>, contentType: string): FormData {
  const [form, mediaType] = [new FormData(), contentType.replace(/;.*/s, "").trim().toLowerCase()];
  if (mediaType === "application/x-www-form-urlencoded") {
    // The constructor would drop a question mark at the start.
    for (const [name, value] of new URLSearchParams(`&${textOf(body)}`)) form.append(name, value);
    return form;
  }
  const boundary = mediaType === "multipart/form-data" ? parametersOf(contentType).get("boundary") : undefined;
  if (!boundary) throw new TypeError(`a body of the type ${JSON.stringify(contentType)} is no form`);
  for (const { head, content } of partsOf(body, boundary)) {
    const header = (name: string) => new RegExp(`\r\n${name}:([^\r]*)`, "i").exec(head)?.[1]?.trim();
    const parameters = parametersOf(header("content-disposition") ?? "");
    const name = nameOf(parameters.get("name"));
    const filename = extendedName(parameters.get("filename*")) ?? nameOf(parameters.get("filename"));
    if (name === undefined) throw new TypeError("a part of the form has no name");
    if (filename === undefined) form.append(name, textOf(content));
    else form.append(name, new File([content], filename, { type: header("content-type") ?? "text/plain" }));
  }
  return form;
}

function* partsOf(body: Uint8Array<ArrayBuffer>, boundary: string): Generator<{ head: string; content: Uint8Array<ArrayBuffer> }> {
  const bytesOf = (text: string) => new TextEncoder().encode(text);
  const [delimiter, emptyLine, last] = [bytesOf(`\r\n--${boundary}`), bytesOf("\r\n\r\n"), bytesOf("--")];
  // The first delimiter needs no line break before it.
  let at = (isAt(body, 0, delimiter.subarray(2)) ? -2 : find(body, 0, delimiter)) + delimiter.length;
  while (!isAt(body, at, last)) {
    const headEnd = find(body, at, emptyLine);
    const [head, end] = [textOf(body.subarray(at, headEnd)), find(body, headEnd + 2, delimiter)];
    if (!/^[ \t]*\r\n/.test(head)) throw new TypeError("a part of the form has no headers, or contains the boundary");
    yield { head, content: body.subarray(headEnd + emptyLine.length, end) };
    at = end + delimiter.length;
  }
}

/** The pattern has to begin with CR. The engine finds that byte much faster than a loop could. */
function find(body: Uint8Array, from: number, pattern: Uint8Array): number {
  for (let at = body.indexOf(CR, from); at >= 0; at = body.indexOf(CR, at + 1)) if (isAt(body, at, pattern)) return at;
  throw new TypeError("the form is incomplete, or has another boundary");
}

function isAt(body: Uint8Array, at: number, pattern: Uint8Array): boolean {
  for (let offset = 0; offset < pattern.length; offset++) if (body[at + offset] !== pattern[offset]) return false;
  return true;
}

function parametersOf(header: string): Map<string, string> {
  const found = Array.from(header.matchAll(PARAMETER));
  return new Map(found.map(([, name = "", quoted, bare = ""]) => [name.toLowerCase(), quoted?.replaceAll('\\"', '"') ?? bare]));
}

/** Browsers escape only line breaks and quotes in the name of a field or a file. */
function nameOf(parameter: string | undefined): string | undefined {
  return parameter?.replace(/%(0A|0D|22)/gi, (escape) => decodeURIComponent(escape));
}

/** A name in the form of RFC 8187, as .NET sends it. */
function extendedName(parameter: string | undefined): string | undefined {
  try {
    const encoded = /^utf-8'[^']*'(.*)/i.exec(parameter ?? "")?.[1];
    return encoded === undefined ? undefined : decodeURIComponent(encoded);
  } catch (cause) {
    throw new TypeError("the name of a file in the form is not UTF-8", { cause });
  }
}

function textOf(bytes: Uint8Array): string {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
}
