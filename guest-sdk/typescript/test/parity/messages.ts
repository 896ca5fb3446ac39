// Requests, responses and their parts.

import { type Calls, chunksOf, counting, each, outcomes, utf8, views } from "./call";

const SHOP = "http://shop.example/";
const MAKERS = [(body: BodyInit) => new Response(body), (body: BodyInit) => new Request(SHOP, { method: "POST", body })];

export const MESSAGE_CALLS: Calls = {
  "types of the web have their names": () =>
    [new URL("http://a"), new URLSearchParams(), new Headers(), new FormData(), new File([], "a"), new ReadableStream()].map((value) =>
      Object.prototype.toString.call(value),
    ),
  "body of each kind has its bytes and its type"({ pause }) {
    const messages = MAKERS.flatMap((make) => [...views(), "é", "", new Blob(["a"], { type: "a/b" })].map(make));
    pause();
    return each(messages, async (message) => [message.headers.get("content-type"), await message.arrayBuffer()]);
  },
  "body keeps the search parameters that it was made of"({ pause }) {
    const parameters = new URLSearchParams({ a: "first value" });
    const messages = MAKERS.flatMap((make) => [parameters, new URLSearchParams("b=short-lived"), new URLSearchParams()].map(make));
    parameters.set("a", "other value");
    pause();
    return each(messages, async (message) => [String(parameters), message.headers.get("content-type"), await message.text()]);
  },
  "body keeps the form that it was made of": () =>
    each(MAKERS, async (make) => {
      const form = new FormData();
      form.append("a", "1");
      const message = make(form);
      form.set("a", "changed");
      return [...(await message.formData())];
    }),
  "body is used once": () =>
    each(MAKERS, (make) => {
      const [read, streamed] = [make("a"), make("b")];
      return outcomes(
        () => read.bodyUsed,
        () => read.text(),
        () => read.bodyUsed,
        () => read.text(),
        () => chunksOf(streamed.body as ReadableStream),
        () => streamed.bodyUsed,
        () => streamed.text(),
      );
    }),
  "Response.json": () =>
    each([{ a: "é\ud800", b: new Date(0), c: undefined }, null, "a", undefined, 1n], async (value) => Response.json(value).text()),
  "Response.redirect": () =>
    each<[string, number?]>([[SHOP], [`${SHOP}é b?€`, 308], [`${SHOP}a\r\nb`], [SHOP, 200]], (given) => {
      const { status, headers, url, body } = Response.redirect(...given);
      return [status, [...headers], url, body];
    }),
  "Response checks its status": () => each([201, 204, 99, 600], (status) => new Response("a", { status }).status),
  "Request and Response can be extended"() {
    class Created extends Response {}
    class Order extends Request {}
    return [
      new Created() instanceof Created,
      new Order(SHOP) instanceof Order,
      Response.json(1) instanceof Response,
      new Request(SHOP).clone().constructor === Request,
      Response.name,
    ];
  },
  "Headers are joined and sorted"({ pause }) {
    const headers = new Headers([
      ["B", "1"],
      ["a", "é"],
      ["b", "2"],
      ["set-cookie", "a=1"],
      ["c", "1"],
      ["Set-Cookie", "b=2"],
      ["C", "2"],
    ]);
    headers.append("A", " 3 ");
    pause();
    const copy = new Headers(headers);
    copy.delete("b");
    copy.set("set-cookie", "c=3");
    return outcomes(
      () => [[...headers], [...copy], headers.getSetCookie(), headers.get("none")],
      () => headers.set("a b", ""),
      () => [...new Headers(undefined)],
    );
  },
  "Headers lose all values of a name among many": () =>
    each([20, 40, 70], (length) => {
      const entries = Array.from({ length }, (_, at): [string, string] => [at % 3 ? `x-${at}` : "set-cookie", `${at}`]);
      const [deleted, replaced] = [new Headers(entries), new Headers(entries)];
      deleted.delete("set-cookie");
      replaced.set("set-cookie", "new");
      return [[...deleted].join(), [...replaced].join()];
    }),
  "Blob and File"({ pause }) {
    const [blob, file] = [
      new Blob([...views(), "é\n", new Blob(["b"])], { type: "A/b" }),
      new File(["a"], "é.txt", { lastModified: 1_700_000_000_000 }),
    ];
    pause();
    return outcomes(
      () => blob.arrayBuffer(),
      () => [blob.size, blob.type, blob.slice(1, 2).type, file.name, file.lastModified, file instanceof Blob],
      () => each([[-3], [5, 2], [40, 99], [undefined, 2], [42, undefined]], (range) => blob.slice(...range).arrayBuffer()),
      () => each([utf8("\ufeffa"), Uint8Array.of(255, 254, 97, 0), counting(0)], (bytes) => new Blob([bytes]).text()),
      async () => crypto.subtle.digest("SHA-1", await new Response(new Blob([counting(20_000)]).stream()).arrayBuffer()),
    );
  },
  async FormData({ pause }) {
    const form = new FormData();
    for (const [name, value] of [
      ["a", "1"],
      ['é"', "x\ny"],
      ["a", "2"],
      ["c", "3"],
      ["c", "4"],
      ["d", "5"],
      ["d", 6],
    ])
      form.append(name as string, value as string);
    form.append("file", new Blob(["b"], { type: "a/b" }), "b.txt");
    form.append("renamed", new File(["b"], "old", { type: "a/b" }), "new");
    form.set("a", "3");
    form.delete("c");
    pause();
    return [form, await new Response(form).formData()].map((entries) =>
      [...entries].map(([name, value]) => [name, value instanceof File ? [value.name, value.type, value.size] : value]),
    );
  },
};
