// The interfaces of the web. These cases run under Node.js and in a component, so the component does what Node.js does.

import { equal, rejects } from "./assert";

/** `server` is the URL of `startServer`. */
type WebCase = (server: string) => Promise<void>;

const ALL_BYTES = Uint8Array.from({ length: 512 }, (_, at) => at % 256);
const bytesOf = async (body: Blob | Response) => new Uint8Array(await body.arrayBuffer());
const typed = (body: BodyInit, type: string) => new Response(body, { headers: { "content-type": type } });

function streamOf<T>(...chunks: T[]): ReadableStream<T> {
  return new ReadableStream({ pull: (stream) => (chunks.length > 0 ? stream.enqueue(chunks.shift()) : stream.close()) });
}

export const WEB_CASES: Record<string, WebCase> = {
  async "form keeps its fields and the bytes of its files"() {
    const given = new FormData();
    given.append("tag", "é");
    given.append("tag", "");
    given.append("photo", new File([ALL_BYTES], 'a "é".png', { type: "image/png" }));
    given.append("empty", new File([], "empty"));
    for (const body of [new Response(given), new Request("http://shop.example", { method: "POST", body: given })]) {
      const form = await body.formData();
      const [photo, empty] = [form.get("photo") as File, form.get("empty") as File];
      equal([form.getAll("tag"), photo.name, photo.type, await bytesOf(photo), empty.size], [["é", ""], 'a "é".png', "image/png", ALL_BYTES, 0]);
    }
    equal([...(await typed("a=1+2&a=%C3%A9", "application/x-www-form-urlencoded").formData())], [["a", "1 2"], ["a", "é"]]);
  },

  async "form that is cut off, or of another type, is refused"() {
    await rejects(typed('--b\r\ncontent-disposition: form-data; name="a"\r\n\r\nhal', "multipart/form-data; boundary=b").formData(), TypeError);
    await rejects(typed("{}", "application/json").formData(), TypeError);
  },

  async "text has no byte order mark, and a blob has its type"() {
    equal(await new Response(Uint8Array.of(0xef, 0xbb, 0xbf, 104, 255)).text(), "h\ufffd");
    equal(await new Response(Uint8Array.of(0xef, 0xbb, 0xbf, 49)).json(), 1);
    equal((await typed("x", "image/png").blob()).type, "image/png");
  },

  async "response is cloned"() {
    const first = new Response(ALL_BYTES, { status: 201, headers: { a: "1" } });
    const [second, third] = [first.clone(), first.clone()];
    equal([second.status, second.headers.get("a"), new Response(null, { status: 204 }).clone().body], [201, "1", null]);
    equal([await bytesOf(second), await bytesOf(first), await bytesOf(third), first.bodyUsed], [ALL_BYTES, ALL_BYTES, ALL_BYTES, true]);
    await rejects(first.text(), TypeError);
  },

  async "stream is iterated, and converts text"() {
    const bytes = streamOf("a\ud83d", "\udc11").pipeThrough(new TextEncoderStream());
    let text = "";
    for await (const chunk of bytes.pipeThrough(new TextDecoderStream())) text += chunk;
    for await (const chunk of streamOf(Uint8Array.of(0xc3), Uint8Array.of(0xa9)).pipeThrough(new TextDecoderStream())) text += chunk;
    equal(text, "a🐑é");
  },

  async "fetch follows redirects"(server) {
    const post = async (status: number) => (await fetch(`${server}/${status}`, { method: "POST", body: "hi" })).text();
    equal([await post(302), await post(303), await post(307)], ["GET ", "GET ", "POST hi"]);
    const response = await fetch(`${server}/301`);
    equal([response.url, response.redirected, await response.text()], [`${server}/echo`, true, "GET "]);
    equal((await fetch(`${server}/301`, { redirect: "manual" })).status, 301);
    await rejects(fetch(`${server}/301`, { redirect: "error" }), TypeError);
    await rejects(fetch(`${server}/loop`), TypeError);
  },

  async "fetch with a body is aborted"(server) {
    const options = { method: "POST", body: "hi", signal: AbortSignal.timeout(20) };
    equal(await fetch(`${server}/never`, options).catch((error) => error.name), "TimeoutError");
  },

  async "fetch sends a form"(server) {
    const body = new FormData();
    body.append("photo", new File([ALL_BYTES], "photo"));
    equal(await bytesOf(await fetch(`${server}/photo`, { method: "POST", body })), ALL_BYTES);
  },
};
