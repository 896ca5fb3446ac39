// `fetch`, on wasi:http.
//
// The engine's own cannot be repaired. It never drops the handles of a request, hides why one has failed, reads no reply during an upload,
// and traps if the host takes no more of a body.

import { track } from "../background";
import { type Fetch, type Options, checkRedirect, follow, received, untilAborted } from "../fetch-rules";
import { knownBody } from "./body-kinds";
import { bytesOf } from "./bytes";
import { sendByEngine } from "./engine-client";
import { Exchange } from "./exchange";
import { hasStream, headersFor, unusedBodyOf } from "./messages";
import { responseOf } from "./replies";
import { isBeingBuilt } from "./settings";
import { addedInterfaces } from "./wasi";

const METHOD = /^[\w!#$%&'*+.^`|~-]+$/;

export function replaceFetch(): void {
  const { "wasi:http/types": types, "wasi:http/outgoing-handler": handler } = addedInterfaces();
  const http = types && handler && { ...types, ...handler };
  const { fetch: original } = globalThis;
  const send: Fetch = async (url, init) => {
    checkUrl(url);
    url.hash = "";
    if (http === undefined || url.protocol === "blob:") return untilAborted(init.signal ?? null, () => sendByEngine(original, url, init));
    const exchange = new Exchange(http, url, init);
    const head = await exchange.send();
    try {
      return responseOf(exchange, head);
    } catch (error) {
      exchange.close();
      throw error;
    }
  };
  const perform = async (input: RequestInfo | URL, given: RequestInit) => {
    if (isBeingBuilt()) throw new TypeError("`fetch` is called while the component is built: move the call into a function");
    const request = input instanceof Request ? input : undefined;
    const url = new URL(input instanceof Request ? input.url : input);
    // The SDK's own "manual" does not count where the received request only serves as the options.
    const redirect = checkRedirect((given === received.request ? undefined : given.redirect) ?? request?.redirect);
    return follow(send, url, await optionsOf(request, given), redirect);
  };
  globalThis.fetch = (input: RequestInfo | URL, init?: RequestInit) => track(perform(input, init ?? {}));
}

function checkUrl({ protocol, username, password }: URL): void {
  if (!["http:", "https:", "blob:"].includes(protocol)) throw new TypeError(`\`fetch\` cannot load ${protocol} in a component: use http: or https:`);
  if (username !== "" || password !== "") throw new TypeError("`fetch` takes no URL with credentials: send them in the header `authorization`");
}

async function optionsOf(request: Request | undefined, given: RequestInit): Promise<Options> {
  // A `Request` can serve as the options, and has no properties of its own to copy.
  const { method = request?.method ?? "GET", signal = request?.signal, body: own } = given;
  if (!METHOD.test(method)) throw new TypeError(`${JSON.stringify(method)} is no method of HTTP: give one such as "POST"`);
  if (given.integrity) throw new TypeError("`fetch` cannot check `integrity` in a component: compare the `crypto.subtle.digest` of the body");
  const owner = own === undefined || own === null ? request : given instanceof Request ? given : undefined;
  const content = (owner ? unusedBodyOf(owner) : knownBody(own)) ?? undefined;
  if (content !== undefined && /^(GET|HEAD)$/i.test(method)) throw new TypeError(`a ${method} request has no body: give a method such as "POST"`);
  const headers = headersFor(content, given.headers ?? request?.headers, owner);
  // Some APIs refuse a request without these.
  if (!headers.has("accept")) headers.set("accept", "*/*");
  if (!headers.has("user-agent")) headers.set("user-agent", "bellwether");
  if (content instanceof ReadableStream && (owner === undefined || hasStream(owner))) return { method, signal, headers, body: content };
  // Bytes can be sent again after a redirect.
  const body = content === undefined ? undefined : await encode(content, headers);
  // Some servers refuse these methods without `content-length: 0`.
  if (body !== undefined || /^(POST|PUT|PATCH)$/i.test(method)) headers.set("content-length", String(body?.length ?? 0));
  return { method, signal, headers, body };
}

/** A copy of the bytes. Sets their type, unless the headers have one. */
async function encode(content: BodyInit, headers: Headers): Promise<Uint8Array<ArrayBuffer>> {
  if (ArrayBuffer.isView(content)) return bytesOf(content).slice();
  const message = typeof content === "string" ? undefined : new Response(content);
  const type = message === undefined ? "text/plain;charset=UTF-8" : message.headers.get("content-type");
  if (type !== null && !headers.has("content-type")) headers.set("content-type", type);
  return message === undefined ? new TextEncoder().encode(content as string) : new Uint8Array(await message.arrayBuffer());
}
