// Making requests and responses, with their headers and forms.

import { checkRedirect } from "../fetch-rules";
import { isForeignBlob, isForm, knownBody, knownField, streamOfBlob, typeOfField, withFields } from "./body-kinds";
import { encodeForm, forgetFieldTypes, hasTypedFields, setFieldType } from "./typed-fields";
import { wrapConstructor, wrapMethod } from "./wrap";

/** What the engine's `Request` forgets. */
interface Details {
  redirect: RequestRedirect;
  /** Whether its body was given as a stream, which cannot be sent twice. */
  hasStream: boolean;
}

const details = new WeakMap<object, Details>();

export function repairMessages(): void {
  wrapConstructor(Response, (create, body?: BodyInit, init?: ResponseInit) => withBody(knownBody(body), init?.headers, (safe) => create(safe, init)));
  wrapConstructor(Request, createRequest);
  wrapMethod(Request.prototype, "clone", (request, clone) => withDetails(clone() as Request, request.redirect, hasStream(request)));
  Object.defineProperty(Request.prototype, "redirect", {
    configurable: true,
    enumerable: true,
    get(this: Request) {
      return details.get(this)?.redirect ?? "follow";
    },
  });
  // The engine does not encode the location, and gives the response no `url`.
  wrapMethod(Response, "redirect", (_, redirect, url: string | URL, status?: number) =>
    Object.defineProperty(redirect(URL.canParse(url) ? new URL(url).href : url, status), "url", { value: "" }),
  );
  repairHeaders();
  repairForms();
}

function repairForms(): void {
  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with a form
  const { delete: remove } = FormData.prototype;
  wrapMethod(FormData.prototype, "set", (form, set, name: string, ...rest: unknown[]) => {
    set(name, ...rest);
    dropLaterFields(form, name, remove.bind(form));
    forgetFieldTypes(form, name);
  });
  wrapMethod(FormData.prototype, "delete", (form, remove, ...given: [name: string]) => {
    remove(...given);
    forgetFieldTypes(form, ...given);
  });
  for (const method of ["append", "set"] as const) {
    wrapMethod(FormData.prototype, method, (form, add, name: string, ...field: Parameters<typeof knownField>) => {
      add(name, ...knownField(...field));
      const type = typeOfField(...field);
      if (type) setFieldType(form, name, type);
    });
  }
}

export function hasStream(request: object | undefined): boolean {
  return (request && details.get(request)?.hasStream) ?? false;
}

function withDetails(request: Request, redirect: RequestRedirect, hasStream: boolean): Request {
  if (hasStream || redirect !== "follow") details.set(request, { redirect, hasStream });
  return request;
}

/**
 * A copy of the headers. The engine puts `content-length` among them, which is wrong for another body. Without it, the engine counts again.
 * It cannot count a stream, so the length comes from `owner`, the request whose body this is.
 */
export function headersFor(body: BodyInit | null | undefined, given: HeadersInit | undefined, owner?: Request): Headers {
  const [headers, length] = [new Headers(given ?? {}), owner?.headers.get("content-length")];
  if (!(body instanceof ReadableStream)) headers.delete("content-length");
  else if (length) headers.set("content-length", length);
  return headers;
}

function createRequest(create: (...args: unknown[]) => Request, input: RequestInfo | URL, init?: RequestInit): Request {
  const base = input instanceof Request ? input : undefined;
  // A `Request` can serve as the options, and has no properties of its own to copy.
  const { method, headers: given = base?.headers, signal, redirect = base?.redirect } = init ?? {};
  const own = knownBody(init?.body);
  // Libraries send streams only if the constructor reads this option.
  if (own instanceof ReadableStream) Reflect.get(init ?? {}, "duplex");
  // The engine's own pipe would trap, see `streams.ts`.
  const body = own ?? (base && unusedBodyOf(base)?.pipeThrough(new TransformStream()));
  const owner = body === own ? undefined : base;
  const headers = body !== undefined && (owner || given instanceof Headers) ? headersFor(body, given, owner) : given;
  const make = (body: unknown) => create(input, { method, headers, signal, body });
  const isStream = body instanceof ReadableStream && (owner || init instanceof Request ? hasStream(owner ?? init) : true);
  return withDetails(withBody(body, headers, make), checkRedirect(redirect), isStream);
}

export function unusedBodyOf(request: Request): ReadableStream<Uint8Array> | null {
  if (request.bodyUsed) throw new TypeError("the body of the request was used already: `clone` the request before its first use");
  return request.body;
}

function withBody<M extends Request | Response>(body: unknown, headers: HeadersInit | undefined, make: (body: unknown) => M): M {
  if (isForm(body)) return withForm(body, headers, make);
  if (!isForeignBlob(body)) return make(body);
  const message = make(streamOfBlob(body));
  if (body.type && !message.headers.has("content-type")) message.headers.set("content-type", body.type);
  return message;
}

/** The engine frees the text of search parameters twice. It reads a `FormData` only later, and its boundary has slashes without quotes. */
function withForm<M extends Request | Response>(
  form: FormData | URLSearchParams,
  headers: HeadersInit | undefined,
  make: (body: BodyInit) => M,
): M {
  if (form instanceof FormData && hasTypedFields(form)) return withTypedFields(form, headers, make);
  const message = make(form instanceof FormData ? withFields(new FormData(), form) : String(form));
  if (new Headers(headers ?? {}).has("content-type")) return message;
  const quoted = (message.headers.get("content-type") ?? "").replace(/=(.*)/, '="$1"');
  message.headers.set("content-type", form instanceof FormData ? quoted : "application/x-www-form-urlencoded;charset=UTF-8");
  return message;
}

function withTypedFields<M extends Request | Response>(form: FormData, headers: HeadersInit | undefined, make: (body: BodyInit) => M): M {
  // The engine chooses the boundary.
  const type = new Response(new FormData()).headers.get("content-type") ?? "";
  const message = make(encodeForm(form, type.split('"')[1] ?? ""));
  if (!new Headers(headers ?? {}).has("content-type")) message.headers.set("content-type", type);
  return message;
}

/** The engine's `set` keeps the later fields of the name. */
function dropLaterFields(form: FormData, name: string, remove: (name: string) => void): void {
  if (form.getAll(name).length === 1) return;
  const fields = [...form];
  const first = fields.findIndex(([other]) => other === name);
  for (const [other] of fields) remove(other);
  withFields(
    form,
    fields.filter(([other], at) => other !== name || at === first),
  );
}

/** Among many headers, the engine removes only some values of a name. */
function repairHeaders(): void {
  wrapMethod(Headers.prototype, "delete", (headers, remove, name: string) => {
    do remove(name);
    while (headers.has(name));
  });
  wrapMethod(Headers.prototype, "set", (headers, set, name: string, value: string) => {
    set(name, value);
    if (!headers.get(name)?.includes(", ")) return;
    headers.delete(name);
    set(name, value);
  });
}
