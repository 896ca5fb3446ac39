// Carries out the orders of `situations.py`, in a component or under Node.js.

interface Order {
  url: string;
  method: string;
  body: number | null;
  headers: Record<string, string>;
  timeout: number;
  abort: number | null;
  read: "all" | "first" | "cancel" | "none";
  times: number;
}

async function bodyOf(reply: Response, read: Order["read"]): Promise<string> {
  if (read === "all") return reply.text();
  if (read === "none" || reply.body === null) return "";
  const reader = reply.body.getReader();
  const first = read === "first" ? (await reader.read()).value : undefined;
  await reader.cancel();
  return first === undefined ? "" : new TextDecoder().decode(first);
}

async function outcome({ url, method, body, headers, timeout, abort, read }: Order): Promise<string> {
  const controller = new AbortController();
  const reason = abort === null ? new DOMException("too late", "TimeoutError") : undefined;
  const timer = setTimeout(() => controller.abort(reason), (abort ?? timeout) * 1000);
  try {
    const reply = await fetch(url, { method, headers, body: body === null ? undefined : "x".repeat(body), signal: controller.signal });
    const text = await bodyOf(reply, read);
    return `${reply.status} ${text.length > 100 ? `${text.length} bytes` : text}`;
  } catch (caught) {
    const { name, message, cause } = caught as Error;
    const kind = { TimeoutError: "timeout", AbortError: "aborted", TypeError: "failed" }[name] ?? name;
    return `${kind}: ${message} ${cause instanceof Error ? cause.message : ""}`;
  } finally {
    clearTimeout(timer);
  }
}

export async function carryOut(orders: string): Promise<string> {
  const all: string[][] = [];
  for (const order of JSON.parse(orders) as Order[]) {
    const outcomes = new Set<string>();
    for (let count = 0; count < order.times; count++) outcomes.add(await outcome(order));
    all.push([...outcomes]);
  }
  return JSON.stringify(all);
}
