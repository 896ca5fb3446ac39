// The table "Differences from Node.js" of docs/reference/typescript.md. Each name here is the first cell of a row.

import { AsyncLocalStorage } from "node:async_hooks";
import { createCipheriv, createHash, createSign, randomBytes } from "node:crypto";

import { type Call, type Calls, counting, outcomes, streamOf, utf8 } from "./call";
import { ECDSA, RSA } from "./crypto";

const { subtle } = crypto;
const sentHeaders = async (server: string, init?: RequestInit) => (await (await fetch(`${server}/seen`, init)).json()).headers;

const integrityOf = async (text: string) => `sha256-${Buffer.from(await subtle.digest("SHA-256", utf8(text))).toString("base64")}`;

const foreignBlob = () => ({ [Symbol.toStringTag]: "Blob", type: "a/b", size: 4, stream: () => streamOf(Uint8Array.of(137, 255, 10, 0)) }) as unknown as Blob;
const contentOf = async (message: Request | Response) => [message.headers.get("content-type"), ...new Uint8Array(await message.arrayBuffer())];

async function fieldOf(...given: unknown[]): Promise<unknown> {
  const form = new FormData();
  form.append("a", ...(given as [string]));
  const field = (await new Response(form).formData()).get("a");
  return field instanceof File ? [field.name, field.type, ...new Uint8Array(await field.arrayBuffer())] : field;
}

/** The parts of a form with typed fields, after `change`. */
async function partsAfter(server: string, change: (form: FormData) => void): Promise<string[]> {
  const form = new FormData();
  const append = form.append.bind(form) as (...given: unknown[]) => void;
  append("a", "1\n");
  append("a", "2\n", { contentType: "a/B" });
  append('b"', Buffer.from("é"), { contentType: "c/d" });
  append("c", new Blob(["3"]), "c.txt");
  change(form);
  const request = new Request(`${server}/echo`, { method: "POST", body: form });
  const boundary = /boundary="(.+)"/.exec(request.headers.get("content-type") ?? "")?.[1];
  const parts = (await (await fetch(request)).text()).split(`--${boundary}`);
  return parts.slice(1).map((part) => part.replace("\r\nContent-Disposition: form-data; ", "").replaceAll("\r\n", "|"));
}

const LAST_PARTS = ['name="b%22"|Content-Type: c/d||é|', 'name="c"; filename="c.txt"|Content-Type: application/octet-stream||3|'];

/** Calls, each with its outcome in a component. Under Node.js, each has to have another. */
export const DIFFERENCES: Record<string, [Call, unknown][]> = {
  "There is no `Intl`. `toLocaleString` and `localeCompare` throw for a locale or an option, and otherwise warn.": [
    [() => typeof Intl, "undefined"],
    [() => (1234.5).toLocaleString("de-DE"), "throws RangeError"],
    [() => "a10".localeCompare("a9", undefined, { numeric: true }), "throws RangeError"],
    [() => "ä".localeCompare("z") > 0, true],
  ],
  "Strings have no `normalize`, regular expressions no `\\p{…}`, and `toLowerCase` no final sigma.": [
    [() => "é".normalize(), "throws TypeError"],
    [() => new RegExp("\\p{L}", "u").test("é"), "throws SyntaxError"],
    [() => [..."ΑΣ"].join("").toLowerCase(), "ασ"],
  ],
  "`AsyncLocalStorage` loses its value at an `await`, as in `hono/context-storage`.": [
    [
      () => {
        const storage = new AsyncLocalStorage();
        return new Promise((resolve) => storage.run(1, () => void (async () => resolve((await storage).getStore() ?? "lost"))()));
      },
      "lost",
    ],
  ],
  "Timers have no `unref`.": [[() => typeof setTimeout(() => undefined).unref, "undefined"]],
  "`crypto.subtle` has only `digest`, `importKey`, `sign` and `verify`.": [
    [() => Object.keys(Object.getPrototypeOf(subtle)), ["digest", "importKey", "sign", "verify"]],
  ],
  "Keys are only for HMAC, RSASSA-PKCS1-v1_5 and ECDSA, and only those for HMAC can be `raw`.": [
    [({ rsa }) => subtle.importKey("jwk", rsa.publicJwk, { ...RSA, name: "RSA-PSS" }, false, ["verify"]), "throws NotSupportedError"],
    [() => subtle.importKey("raw", counting(16), "AES-GCM", false, ["encrypt"]), "throws NotSupportedError"],
    [({ ec }) => subtle.importKey("raw", Uint8Array.from(ec.spki.slice(-65)), ECDSA, false, ["verify"]), "throws NotSupportedError"],
  ],
  "`node:crypto` throws for ciphers, signatures, MD5, and over 65,536 random bytes.": [
    [() => typeof createCipheriv("aes-128-gcm", counting(16), counting(12)), "throws Error"],
    [() => typeof createSign("sha256"), "throws Error"],
    [() => typeof createHash("md5"), "throws Error"],
    [() => randomBytes(65_537).length, "throws QuotaExceededError"],
  ],
  "Errors have other messages. Some have other classes, as for a bad key, or in `atob` and `btoa`.": [
    [({ rsa }) => subtle.importKey("jwk", rsa.publicJwk, RSA, false, ["sign"]), "throws DataError"],
    [() => atob("-"), "throws RangeError"],
    [() => btoa("€"), "throws RangeError"],
  ],
  "`fetch` adds no `accept-encoding`, and does not decode `br`. A decoded response has no `content-encoding` and no `content-length`.": [
    [async ({ server }) => "accept-encoding" in (await sentHeaders(server)), false],
    [async ({ server }) => (await (await fetch(`${server}/encoded/br`)).text()) === "text", false],
    [async ({ server }) => (await fetch(`${server}/encoded/gzip`)).headers.has("content-encoding"), false],
  ],
  "`fetch` throws while it decodes a reply with several members of `gzip`.": [
    [async ({ server }) => (await fetch(`${server}/encoded/members`)).text(), "throws TypeError"],
  ],
  "A `^` in the path of a URL does not become `%5E`.": [
    [() => new URL("http://shop.example/a^b").pathname, "/a^b"],
    [async ({ server }) => (await (await fetch(`${server}/seen/a^b`)).json()).url, "/seen/a^b"],
  ],
  "A body that is a blob of a package has its bytes and its type.": [
    [() => contentOf(new Response(foreignBlob())), ["a/b", 137, 255, 10, 0]],
    [() => contentOf(new Request("http://shop.example/", { method: "POST", body: foreignBlob() })), ["a/b", 137, 255, 10, 0]],
    [async ({ server }) => (await fetch(`${server}/echo`, { method: "POST", body: foreignBlob() })).text(), "POST \ufffd\ufffd\n\0"],
  ],
  "`fetch` ignores `cache` and `referrer`, and throws for `integrity` and for a `data:` URL.": [
    [async ({ server }) => "cache-control" in (await sentHeaders(server, { cache: "no-store" })), false],
    [async ({ server }) => "referer" in (await sentHeaders(server, { referrer: server })), false],
    [async ({ server }) => (await fetch(`${server}/echo`, { integrity: await integrityOf("GET ") })).status, "throws TypeError"],
    [() => fetch("data:,a"), "throws TypeError"],
  ],
  "A field of a `FormData` with a file name can be bytes or a text. A stream throws. Without a name, so does a `Buffer` that is no text.": [
    [() => fieldOf(Buffer.from([255, 10]), "a.png"), ["a.png", "application/octet-stream", 255, 10]],
    [() => fieldOf("\n", { filename: "a.csv", contentType: "text/csv" }), ["a.csv", "text/csv", 10]],
    ...["", null, 0, {}].map((none): [Call, unknown] => [() => fieldOf("b", none), "b"]),
    [({ server }) => partsAfter(server, () => undefined), ['name="a"||1||', 'name="a"|Content-Type: a/B||2\n|', ...LAST_PARTS, "--|"]],
    [({ server }) => partsAfter(server, (form) => form.set("a", "4")), ['name="a"||4|', ...LAST_PARTS, "--|"]],
    [
      ({ server }) => partsAfter(server, (form) => [form.delete("a"), form.append("a", "4"), form.append("a", "5")]),
      [...LAST_PARTS, 'name="a"||4|', 'name="a"||5|', "--|"],
    ],
    [() => fieldOf(Buffer.from([255])), "throws TypeError"],
    [() => fieldOf(streamOf(utf8("a"))), "throws TypeError"],
  ],
  "A fetched `statusText` is the usual one of its status.": [[async ({ server }) => (await fetch(`${server}/headers`)).statusText, "OK"]],
  "A request has no header `host` or `connection`. A new request or response has a `content-length`.": [
    [({ server }) => [...new Request(server, { headers: { host: "a", connection: "close" } }).headers], []],
    [() => new Response("abc").headers.get("content-length"), "3"],
  ],
  "`Headers` joins cookies with commas. Among more than about 30 headers, the values of one name can change their order.": [
    [
      () =>
        new Headers([
          ["cookie", "a=1"],
          ["cookie", "b=2"],
        ]).get("cookie"),
      "a=1, b=2",
    ],
    [
      () =>
        new Headers(Array.from({ length: 70 }, (_, at): [string, string] => [at % 3 ? `x-${at}` : "set-cookie", `${at}`]))
          .getSetCookie()
          .every((value, at) => value === `${at * 3}`),
      false,
    ],
  ],
  "`bodyUsed` is true as soon as the body has a reader. A body has no reader of the mode `byob`.": [
    [() => [new Response("a")].some((response) => response.body?.getReader() && response.bodyUsed), true],
    [() => typeof new Response("a").body?.getReader({ mode: "byob" }), "throws TypeError"],
  ],
  "`ReadableStream.from` and `Response.error` are missing, and `pipeTo` throws for a `signal`.": [
    [() => "from" in ReadableStream, false],
    [() => "error" in Response, false],
    [() => streamOf(1).pipeTo(new WritableStream(), { signal: new AbortController().signal }), "throws TypeError"],
  ],
  "After an error, a `fatal` decoder keeps the byte order mark of its next text.": [
    [
      () => {
        const decoder = new TextDecoder("utf-8", { fatal: true });
        return outcomes(
          () => decoder.decode(Uint8Array.of(255)),
          () => decoder.decode(utf8("\ufeffa")),
        );
      },
      ["throws TypeError", "\ufeffa"],
    ],
  ],
  "`structuredClone` loses the type of a `Blob`.": [[() => structuredClone(new Blob([], { type: "a/b" })).type, ""]],
};

/** One call for each row, which gives the outcomes of its steps. */
export const DIFFERENT_CALLS: Calls = Object.fromEntries(
  Object.entries(DIFFERENCES).map(([row, steps]): [string, Call] => [
    row,
    (given) =>
      outcomes(
        ...steps.map(
          ([call]) =>
            () =>
              call(given),
        ),
      ),
  ]),
);

/** The rows that need a build or a host. Each is the name of a test in `host`. */
export const HOST_DIFFERENCES = {
  rejection: "A rejected promise that nobody awaits is not reported.",
  earlyValues: "At the top of a module, `Date.now()` gives all instances the time of the build. In a package, `Math.random()` gives them one number, and warns.",
  earlySecrets: "At the top of a module, `crypto.getRandomValues`, `crypto.randomUUID` and your own call of `Math.random()` throw.",
  allowedHosts: "`fetch` reaches only the hosts of `--allow`.",
  noHttp: "With `optionalHttp`, a `fetch` that the code never names throws a `TypeError`.",
};
