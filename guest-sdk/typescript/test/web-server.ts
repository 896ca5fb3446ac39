// The server that the cases of `fetch` call.

import { once } from "node:events";
import { type IncomingMessage, type ServerResponse, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";

const ROUTES: Record<string, (response: ServerResponse, detail: string, request: IncomingMessage, body: Buffer) => unknown> = {
  seen: (response, _, { method, url, headers }, body) => response.end(JSON.stringify({ method, url, headers, body: body.toString("latin1") })),
  status: (response, status) => response.writeHead(Number(status)).end("text"),
  headers: (response) => response.writeHead(200, "Fine", { "x-twice": ["1", "2"], "x-empty": "", "x-latin": "é", "set-cookie": ["a=1, b", "c=2"] }).end(),
  archive: (response, encoding) => response.writeHead(200, encoding ? { "content-encoding": encoding } : {}).end(gzipSync("text")),
  cut(response, place) {
    if (place === "head") response.destroy();
    else response.writeHead(200, place === "length" ? { "content-length": 9 } : {}).write("half", () => setTimeout(() => response.destroy(), 20));
  },
  slow: (response) => response.write("a", () => setTimeout(() => response.end("b"), 100)),
  endless(response) {
    const timer = setInterval(() => response.write("a"), 10);
    response.on("close", () => clearInterval(timer));
  },
};

export async function startServer(): Promise<{ url: string; stop(): void }> {
  const server = createServer(async (request, response) => {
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
