// The API that the clients call: behind a real server in the check, and behind `answerRequests` in the unit tests.

export const eventOf = (content: string) => `data: ${JSON.stringify({ choices: [{ delta: { content } }] })}\n\n`;
export const LAST_EVENT = "data: [DONE]\n\n";

async function outline([name, field]: [string, FormDataEntryValue]): Promise<unknown[]> {
  return typeof field === "string" ? [name, field] : [name, field.name, ...new Uint8Array(await field.arrayBuffer())];
}

/** If the function throws, the connection is reset. */
export function newApi(): (request: Request) => Promise<Response> {
  const visited = new Set<string>();
  return async (request) => {
    if (request.url.endsWith("/form")) return Response.json(await Promise.all(Array.from(await request.formData(), outline)));
    const [{ pathname, search }, body] = [new URL(request.url), await request.text()];
    const [, route = ""] = pathname.split("/");
    const isFirst = !visited.has(route);
    visited.add(route);
    if (route === "silent") return new Promise(() => undefined);
    if (route === "reset-once" && isFirst) throw new Error("reset");
    if (route === "busy-once" && isFirst) return new Response("busy", { status: 503, headers: { "retry-after-ms": "1" } });
    if (route === "missing") return new Response("no such thing", { status: 404 });
    if (route === "moved") return new Response("moved", { status: 307, headers: { location: pathname.replace("moved", "seen") + search } });
    if (route === "packed") return Response.json(["text".repeat(9)]);
    if (route === "chat" && JSON.parse(body).stream) return new Response(eventOf("Hello") + eventOf("🐑") + LAST_EVENT);
    if (route === "chat") return Response.json({ choices: [{ message: { content: "Hello" } }] }, { headers: { "x-request-id": "7" } });
    const headers = ["authorization", "content-type"].map((name) => request.headers.get(name));
    return Response.json({ ok: true, method: request.method, target: pathname + search, headers, body });
  };
}
