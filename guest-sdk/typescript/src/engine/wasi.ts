// The bindings of WASI that the build gives the SDK, and what their users share.

export interface Source extends Disposable {
  subscribe(): Disposable & { ready(): boolean };
}

export interface InputStream extends Source {
  read(size: bigint): Uint8Array;
}

export interface OutputStream extends Source {
  checkWrite(): bigint;
  write(bytes: Uint8Array): void;
}

export interface Fields extends Disposable {
  append(name: string, value: Uint8Array): void;
  entries(): [string, Uint8Array][];
}

export interface OutgoingBody extends Disposable {
  write(): OutputStream;
}

export interface OutgoingRequest extends Disposable {
  setMethod(method: Variant): void;
  setScheme(scheme: Variant): void;
  setAuthority(authority: string): void;
  setPathWithQuery(path: string): void;
  body(): OutgoingBody;
}

export interface IncomingResponse extends Disposable {
  status(): number;
  headers(): Fields;
  consume(): Disposable & { stream(): InputStream };
}

export interface FutureResponse extends Source {
  get(): { val: { tag: "ok"; val: IncomingResponse } | { tag: "err"; val: Variant } } | undefined;
}

export interface Variant {
  tag: string;
  val?: unknown;
}

export interface Http {
  Fields: new () => Fields;
  OutgoingRequest: new (headers: Fields) => OutgoingRequest;
  OutgoingBody: { finish(body: OutgoingBody, trailers: undefined): void };
  httpErrorCode(error: unknown): Variant | undefined;
  handle(request: OutgoingRequest, options: undefined): FutureResponse;
}

interface Interfaces {
  "wasi:http/types"?: Omit<Http, "handle">;
  "wasi:http/outgoing-handler"?: Pick<Http, "handle">;
  "wasi:cli/environment"?: { getEnvironment: () => [string, string][] };
}

/** Those of `bundler/added-imports.mjs`. A build without `cacheEngine` has none. */
export function addedInterfaces(): Interfaces {
  return (Reflect.get(globalThis, Symbol.for("bellwether.interfaces")) ?? {}) as Interfaces;
}

export function appendHeader(fields: Pick<Fields, "append">, name: string, value: string): void {
  const bytes = new Uint8Array(value.length);
  for (let at = 0; at < value.length; at++) bytes[at] = value.charCodeAt(at);
  try {
    fields.append(name, bytes);
  } catch (thrown) {
    // Libraries set headers such as `connection` and `transfer-encoding`, which only the host may send.
    if (failureOf(thrown)?.tag !== "forbidden") throw new TypeError(`the header \`${name}\` cannot be sent`, { cause: thrown });
  }
}

export function latin1(bytes: Uint8Array): string {
  return Reflect.apply(String.fromCharCode, undefined, bytes) as string;
}

/** Whether the error of a stream is just its end. Drops the handle that another error has. */
export function isClosed(thrown: unknown): boolean {
  const failure = failureOf(thrown);
  if (failure?.tag === "last-operation-failed") (failure.val as Disposable)[Symbol.dispose]();
  return failure?.tag === "closed";
}

export function failureOf(thrown: unknown): Variant | undefined {
  return (thrown as { payload?: Variant } | null | undefined)?.payload;
}

export function withHandle<H extends Disposable, T>(handle: H, use: (handle: H) => T): T {
  try {
    return use(handle);
  } finally {
    handle[Symbol.dispose]();
  }
}
