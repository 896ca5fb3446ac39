// Forwards each signed webhook to an API once, with one token and one rate for the whole fleet.

import { Cache, DELETE, KEEP, RateLimiter, setting, sleep, withErrorText, withLock } from "bellwether-guest";
import type { Outcome } from "local:plugin/plugin";
import recordUsage from "record-usage";

type Bytes = Uint8Array<ArrayBuffer>;

const DAY = 86_400_000;

const delivered = new Cache<boolean>("delivered");
// Herd protection would serve a token after its expiry.
const tokens = new Cache<string>("tokens", { herd: null });
const limiter = new RateLimiter("upstream", { count: 50, period: 1000, capacity: 5 });

export const deliver = withErrorText(async (body: Bytes, signature: string): Promise<Outcome> => {
  if (!(await isSigned(body, signature))) return "rejected";
  const id: unknown = JSON.parse(new TextDecoder().decode(body))?.id;
  if (typeof id !== "string") throw new Error("the event has no id: send a JSON object whose `id` is a string");

  return withLock(`event:${id}`, async () => {
    if (await delivered.exists(id)) return "duplicate";
    let answer = await forward(id, body);
    if (answer.status === 401) answer = await forward(id, body);
    if (!answer.ok) throw new Error(`/events has answered ${answer.status}`);
    await delivered.set(id, true, { expire: DAY });
    recordUsage(id);
    console.error(`forwarded the event ${id}`);
    return "forwarded";
  });
});

async function isSigned(body: Bytes, signature: string): Promise<boolean> {
  if (!/^[\da-f]{64}$/i.test(signature)) return false;
  const secret = new TextEncoder().encode(setting("webhook-secret"));
  const key = await crypto.subtle.importKey("raw", secret, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
  return crypto.subtle.verify("HMAC", key, Buffer.from(signature, "hex"), body);
}

async function forward(id: string, body: Bytes) {
  const token = await currentToken();
  await waitForRate();
  const answer = await post("/events", { body, headers: { authorization: `Bearer ${token}`, "idempotency-key": id } });
  // Another caller may already have stored the next token, which has to stay.
  if (answer.status === 401) await tokens.update("api", (stored) => (stored === token ? DELETE : KEEP));
  return answer;
}

function currentToken(): Promise<string> {
  return tokens.getOrCompute("api", async (entry) => {
    // The platform adds the credentials.
    const answer = await post("/token");
    if (!answer.ok) throw new Error(`/token has answered ${answer.status}`);
    const grant: { access_token: string; expires_in: number } = JSON.parse(answer.text);
    entry.expire = 0.9 * grant.expires_in * 1000;
    return grant.access_token;
  });
}

async function waitForRate(): Promise<void> {
  while (true) {
    const { allowed, retryAfter } = await limiter.take("api");
    if (allowed) return;
    await sleep(retryAfter);
  }
}

async function post(path: string, options?: RequestInit) {
  const response = await fetch(setting("upstream") + path, { method: "POST", redirect: "error", ...options });
  return { ok: response.ok, status: response.status, text: await response.text() };
}
