// Encoders, `Buffer` and `URL`.

import { type Calls, counting, each, outcomes, utf8, views } from "./call";

const TEXTS = ["", "a\0b", "é€🐑", "\ufeffa", "a\ud800", "\udc00\ud800b"];
const BYTES = [[], [0xef, 0xbb, 0xbf, 97], [0xff, 0xfe, 97, 0], [0xe2, 0x82, 97], [0xf0, 0x9f, 0x90], [0xed, 0xa0, 0x80], [0xc0, 0x80]].map(
  (bytes) => Uint8Array.from(bytes),
);
const ENCODINGS = ["utf8", "utf16le", "latin1", "ascii", "hex", "base64", "base64url"] as const;
const PARTS = ["href", "origin", "protocol", "username", "password", "host", "hostname", "port", "pathname", "search", "hash"] as const;
const partsOf = (url: URL) => PARTS.map((part) => url[part]);

export const TEXT_CALLS: Calls = {
  TextEncoder: () =>
    each(TEXTS, (text) => {
      const target = new Uint8Array(9);
      return [utf8(text), new TextEncoder().encodeInto(text, target.subarray(2, 8)), target];
    }),
  "TextEncoder without a text": () => [new TextEncoder().encode(), new TextEncoder().encode(undefined), utf8(5 as never)],
  "TextDecoder with each option": () =>
    each([{}, { fatal: true }, { ignoreBOM: true }], (options) =>
      each([...BYTES, ...views(), undefined], (bytes) => new TextDecoder("utf-8", options).decode(bytes)),
    ),
  "TextDecoder with each encoding": () =>
    each(["UTF8", "utf-16le", "utf-16be", "latin1", "iso-8859-2", "shift_jis", "none"], (label) => [
      new TextDecoder(label).encoding,
      new TextDecoder(label).decode(Uint8Array.of(0xb1, 97, 0xc6, 98)),
    ]),
  "TextDecoder keeps half a character"({ pause }) {
    const decoder = new TextDecoder();
    return [decoder.decode(utf8("a🐑").slice(0, 3), { stream: true }), pause(), decoder.decode(utf8("🐑").slice(2))];
  },
  "TextDecoder is used again after an error"() {
    const decoder = new TextDecoder("utf-8", { fatal: true });
    return each(
      BYTES.flatMap((bytes) => [bytes, utf8("good")]),
      (bytes) => decoder.decode(bytes),
    );
  },
  "atob and btoa": () => [
    ["", "YQ", " Y Q==\n", "/+8="].map((text) => atob(text)),
    ["", "a\0b", "\xff\x80", "é€".slice(0, 1)].map((text) => btoa(text)),
  ],
  "Buffer from text": () =>
    each(ENCODINGS.slice(0, 4), (encoding) => TEXTS.map((text) => [Buffer.from(text, encoding).join(), Buffer.byteLength(text, encoding)])),
  "Buffer from hex": () => each(["", "0aFf", "abc", "1g22", "aa 1b", "-1", "0x11"], (text) => Buffer.from(text, "hex").join()),
  "Buffer from base64": () =>
    each(["YQ", "Y Q\n==", "-_8", "+/8=", "Y", "YW*Jj", "YWJjZ"], (text) => [
      Buffer.from(text, "base64").join(),
      Buffer.from(text, "base64url").join(),
    ]),
  "Buffer to text": () =>
    each([...ENCODINGS], (encoding) =>
      BYTES.map((bytes) => [Buffer.from(bytes).toString(encoding), Buffer.from(bytes).toString(encoding, 1, 3)]),
    ),
  "Buffer shares or copies its bytes"({ pause }) {
    const bytes = counting(8);
    const made = [
      Buffer.from(bytes),
      Buffer.from(bytes.buffer, 2, 4),
      Buffer.from(bytes.buffer).slice(-3),
      Buffer.from(bytes.buffer).slice(),
      Buffer.concat([bytes.subarray(5), bytes], 6),
      Buffer.from(Uint16Array.of(1, 258)),
    ];
    pause();
    bytes.reverse();
    return made;
  },
  "Buffer is searched and compared"() {
    const [buffer, target] = [Buffer.from("abcéabc"), new Uint8Array(6)];
    return outcomes(
      () =>
        each(["bc", "é", "", "x", 98, utf8("abc").subarray(1), Buffer.from("c")], (part) => [
          buffer.indexOf(part),
          buffer.indexOf(part, -3),
          buffer.lastIndexOf(part),
          buffer.lastIndexOf(part, "utf8"),
          buffer.includes(part),
        ]),
      () => [buffer.equals(utf8("abcéabc")), buffer.compare(utf8("b")), buffer.copy(target.subarray(1), 1, 2), target],
    );
  },
  "Buffer is read and written"() {
    const buffer = Buffer.alloc(16, "é!");
    return outcomes(
      () => [buffer.readBigInt64BE(1), buffer.readBigUInt64LE(), buffer.readIntLE(1, 6), buffer.readFloatBE(), buffer.readDoubleLE(2)],
      () => [buffer.writeBigInt64LE(-2n), buffer.writeFloatLE(0.1, 8), buffer.write("a€€", 11), buffer.join()],
      () => [16_777_217, 1e-46, 1e39, -0].map((number) => [buffer.writeFloatBE(number), buffer.toString("hex", 0, 4)]),
      () => buffer.writeUInt8(256),
      () => buffer.readUInt32BE(13),
      () => Buffer.alloc(3, Uint8Array.of(1, 2)),
    );
  },
  "URL is parsed": () =>
    each(
      [
        "HTTP://a:p%40@Bücher.example:80/a/../é b?q=é '#x y",
        "http://[2001:db8:0::1]:81\\a",
        "redis://store.example:1/0",
        "mailto:a@shop.example",
        "file:///a/%2e%2e/b",
        "http://shop.example/?#",
        "/a",
        "http://a b",
        "",
      ],
      (text) => partsOf(new URL(text)),
    ),
  "URL is resolved": () =>
    each(["../c", "//other.example", "?b", "", "\ud800"], (text) => [
      new URL(text, "https://shop.example/a/b?a#h").href,
      new URL(text, new URL("http://shop.example")),
    ]),
  "URL is changed": () =>
    each(
      Object.entries({
        protocol: "https",
        username: "é@",
        host: "b.example:1",
        hostname: "a b",
        port: "80",
        pathname: "a?b",
        search: "a=é#",
        hash: "",
        href: "no URL",
      }),
      ([part, value]) => Object.assign(new URL("http://shop.example:8/p?q#h"), { [part]: value }).href,
    ),
  "URL.canParse": () => [URL.canParse("/a"), URL.canParse("/a", "http://shop.example")],
  "URL and its parameters change together"({ pause }) {
    const [url, orphan] = [new URL("http://shop.example/?a=1"), new URL("http://shop.example/?kept=yes").searchParams];
    const parameters = url.searchParams;
    pause();
    orphan.append("b", "2");
    return [
      String(orphan),
      parameters.append("b", "é ~"),
      url.href,
      (url.search = "c=3"),
      [...parameters],
      (url.href = "http://shop.example/?d=4"),
      [...parameters],
      parameters.delete("d"),
      url.href,
    ];
  },
  "URLSearchParams outlive their URL"({ pause }) {
    const makeUrls = (name: string) => Array.from({ length: 100 }, (_, at) => new URL(`http://shop.example/?${name}=${at}`));
    const orphans = makeUrls("old").map((url) => url.searchParams);
    pause();
    const others = makeUrls("new");
    for (const orphan of orphans) orphan.append("a", "1");
    return [orphans.join(), others.join()];
  },
  "URLSearchParams are parsed": () =>
    each(
      [
        "?a=1&&b&=c&d=%zz+%C3&e==",
        { a: "é\ud800", b: "*~'\0" },
        [
          ["a", "1"],
          ["a", ""],
        ],
        new URLSearchParams("a=1"),
        undefined,
      ],
      (given) => [String(new URLSearchParams(given)), [...new URLSearchParams(given)]],
    ),
  "URLSearchParams are changed"() {
    const query = new URLSearchParams("b=2&a=1&b=1&c=1&c=2&\uffff=1&🐑=1&e=");
    return [
      query.size,
      query.has("b", "3"),
      query.has("b", "1"),
      query.get("e"),
      query.get("x"),
      void query.set("c", "3"),
      query.sort(),
      String(query),
      query.delete("b", "2"),
      query.getAll("b"),
      String(query),
    ];
  },
  structuredClone() {
    const copy = structuredClone({ map: new Map([[1, new Date(5)]]), bytes: views()[1], error: new RangeError("a"), large: 2n ** 70n });
    return outcomes(
      () => [[...copy.map], copy.bytes, String(copy.error), copy.large],
      () => structuredClone(() => 1),
    );
  },
  "letters beyond ASCII": () =>
    outcomes(
      () => ["ßéİ".toUpperCase(), "ÉΣΑ".toLowerCase()],
      () => new RegExp("é", "i").test("É"),
      () => new RegExp("é", "iu").test("É"),
    ),
};
