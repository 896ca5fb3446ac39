// The kinds of bodies and fields that the engine would turn into text.

import { Readable } from "node:stream";

import { type Calls, counting, each } from "./call";

/** Bodies of kinds that the engine does not know. Each is made anew, because it can be read only once. */
function foreignBodies(): BodyInit[] {
  const bytes = () => Buffer.from([137, 255, 10, 0]);
  async function* parts(...chunks: unknown[]) {
    for (const chunk of chunks) yield await (chunk instanceof Error ? Promise.reject(chunk) : chunk);
  }
  const chunks = [[bytes(), "é", counting(9).buffer], [], [bytes(), new TypeError()], [5]];
  return [...chunks.map((list) => parts(...list)), Readable.from([bytes(), bytes()]), Readable.from([]).destroy(), [bytes()], {}] as BodyInit[];
}

const posting = (body: BodyInit) => ({ method: "POST", body, duplex: "half" });

export const BODY_CALLS: Calls = {
  "message has the bytes of an iterable and a stream of Node.js": () =>
    each([(body: BodyInit) => new Response(body), (body: BodyInit) => new Request("http://shop.example/", posting(body))], (make) =>
      each(foreignBodies(), async (body) => {
        const message = make(body);
        return [message.headers.get("content-type"), await message.arrayBuffer()];
      }),
    ),
  "fetch sends an iterable and a stream of Node.js": ({ server }) =>
    each(foreignBodies(), async (body) => (await fetch(`${server}/echo`, posting(body))).arrayBuffer()),
  "form keeps a Buffer that is text": () =>
    each(["append", "set"] as const, (method) => {
      const form = new FormData();
      form[method]("a", Buffer.from("é") as unknown as string);
      return [...form];
    }),
  "form has the text of bytes that are no Buffer": () =>
    each([new Uint8Array([1, 2, 255]), new Float32Array([1.5]), new ArrayBuffer(2), new DataView(new ArrayBuffer(2))], (bytes) => {
      const form = new FormData();
      form.append("a", bytes as unknown as string);
      return [...form];
    }),
  "form refuses a typed array with options": () =>
    each([new Uint8Array([1])], (bytes) => new FormData().append("a", bytes as unknown as Blob, { contentType: "a/b" } as unknown as string)),
  "form has the text of any file name": () =>
    each([new String("n.txt"), null, 5, "", new URL("http://a/b"), ["n.txt"], { toString: () => "n.txt" }], (name) => {
      const form = new FormData();
      form.append("a", new Blob(["b"]), name as string);
      return (form.get("a") as File).name;
    }),
};
