// The server that the cases of `fetch` call.

import { once } from "node:events";
import { type IncomingMessage, type ServerResponse, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { brotliCompressSync, constants, createGzip, deflateRawSync, deflateSync, gzipSync } from "node:zlib";

const ENCODED: Record<string, [string, Buffer]> = {
  gzip: ["GZIP", gzipSync("text")],
  deflate: ["deflate", deflateSync("text")],
  raw: ["deflate", deflateRawSync("text")],
  br: ["br", brotliCompressSync("text")],
  archive: ["gzip", gzipSync(gzipSync("text"))],
  large: ["gzip", gzipSync(Array.from({ length: 200_000 }, (_, at) => at).join())],
  members: ["gzip", Buffer.concat([gzipSync("te"), gzipSync("xt")])],
  empty: ["gzip", Buffer.of()],
  damaged: ["gzip", Buffer.from("this is no archive at all")],
};

const ROUTES: Record<string, (response: ServerResponse, detail: string, request: IncomingMessage, body: Buffer) => unknown> = {
  seen: (response, _, { method, url, headers }, body) => response.end(JSON.stringify({ method, url, headers, body: body.toString("latin1") })),
  status: (response, status) => response.writeHead(Number(status)).end("text"),
  headers: (response) => response.writeHead(200, "Fine", { "x-twice": ["1", "2"], "x-empty": "", "x-latin": "é", "set-cookie": ["a=1, b", "c=2"] }).end(),
  archive: (response) => response.end(gzipSync("text")),
  encoded(response, name) {
    if (name !== "live") return response.writeHead(200, { "content-encoding": ENCODED[name][0] }).end(ENCODED[name][1]);
    const gzip = createGzip({ flush: constants.Z_SYNC_FLUSH });
    gzip.pipe(response.writeHead(200, { "content-encoding": "gzip" }));
    return gzip.write("first");
  },
  abroad: (response) => response.writeHead(302, { location: Buffer.from("/seen/é").toString("latin1") }).end(),
  cut(response, place) {
    if (place === "head") response.destroy();
    else response.writeHead(200, place === "length" ? { "content-length": 9 } : {}).write("half", () => setTimeout(() => response.destroy(), 20));
  },
  open: (response) => response.write("a"),
  slow: (response) => response.write("a", () => setTimeout(() => response.end("b"), 100)),
  endless(response) {
    const timer = setInterval(() => response.write("a"), 10);
    response.on("close", () => clearInterval(timer));
  },
};

export async function startServer(): Promise<{ url: string; stop(): void }> {
  const server = createServer(async (request, response) => {
    // These do not wait for the body, and keep none of it.
    if (request.url === "/duplex") return void request.pipe(response);
    if (request.url === "/sink") return void request.resume().on("end", () => response.end("done"));
    const [route, body] = [request.url?.slice(1) ?? "", await buffer(request).catch(() => undefined)];
    if (body === undefined) return;
    const [name, detail] = route.split(/[/?]/);
    const type = request.headers["content-type"] ?? "";
    if (name in ROUTES) ROUTES[name](response, detail, request, body);
    else if (route === "echo") response.end(`${request.method} ${body}`);
    else if (route === "loop") response.writeHead(302, { location: "/loop" }).end();
    else if (route.startsWith("30")) response.writeHead(Number(route), { location: "/echo" }).end();
    // A boundary of the engine has a slash only now and then, so each has to be quoted.
    else if (route === "photo" && /boundary=("|[\w-]+$)/.test(type) && !/boundary=-*Starling/.test(type)) {
      const form = await new Response(body, { headers: { "content-type": type } }).formData();
      response.end(Buffer.from(await (form.get("photo") as File).arrayBuffer()));
    } else if (route !== "never") response.writeHead(400).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, stop: () => server.close().closeAllConnections() };
}
