// The server that the cases of `fetch` call.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

export async function startServer(): Promise<{ url: string; stop(): void }> {
  const server = createServer(async (request, response) => {
    const [route, body] = [request.url?.slice(1) ?? "", await buffer(request)];
    const type = request.headers["content-type"] ?? "";
    if (route === "echo") response.end(`${request.method} ${body}`);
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
