// A real call of each package. It runs in a component and under Node.js, whose result is the reference.

import Anthropic from "@anthropic-ai/sdk";
import { Octokit } from "@octokit/core";
import { AwsClient } from "aws4fetch";
import axios, { type AxiosError } from "axios";
import { Cache } from "bellwether-guest";
import { addBusinessDays, formatDistanceStrict, parseISO } from "date-fns";
import Form from "form-data";
import { Hono } from "hono";
import { getCookie } from "hono/cookie";
import { SignJWT, jwtVerify } from "jose";
import ky from "ky";
import { groupBy, merge } from "lodash-es";
import moment from "moment-timezone";
import { nanoid } from "nanoid";
import OpenAI from "openai";
import createClient from "openapi-fetch";
import pRetry from "p-retry";
import { Webhook } from "standardwebhooks";
import Stripe from "stripe";
import { v4, v5, validate } from "uuid";
import { parse, stringify } from "yaml";
import { z } from "zod";

interface Paths {
  "/moved/{id}": { put: { parameters: { path: { id: number } }; requestBody: Json; responses: { 200: Json } } };
}
type Json = { content: { "application/json": object } };

const nameOf = (error: Error) => error.constructor.name.replace(/[$\d]+$/, "");
const messages = [{ role: "user" as const, content: "Hi" }];

/** Each gets the URL of a new server of `src/upstream.ts`. */
export const CALLS: Record<string, (server: string) => unknown> = {
  async axios(baseURL) {
    const client = axios.create({ baseURL, auth: { username: "ann", password: "é" } });
    const failure = ({ code, response }: AxiosError) => [code?.replace("ECONNABORTED", "ETIMEDOUT"), response?.status];
    return [
      (await client.get("/seen", { params: { q: "a b" } })).data,
      (await client.post("/moved", { item: "é" })).data,
      (await client.post("/seen", new URLSearchParams({ a: "1" }))).data,
      (await client.get("/packed")).data,
      await client.get("/moved", { maxRedirects: 0 }).catch(failure),
      await client.get("/missing").catch(failure),
      await client.post("/silent", {}, { timeout: 50 }).catch(failure),
    ];
  },
  async "form-data"(server) {
    const form = new Form();
    form.append("logo", Buffer.from([137, 255, 10, 0]), "logo.png");
    form.append("rows", "a\nb", { filename: "rows.csv", contentType: "text/csv" });
    form.append("title", "é");
    return (await axios.post(`${server}/form`, form)).data;
  },
  async ky(baseUrl) {
    const client = ky.create({ baseUrl, retry: { limit: 2, delay: () => 1, methods: ["put"] } });
    let [attempts, progress] = [0, 0];
    const retry = { retryOnTimeout: true };
    return [
      await client.post("moved", { json: { item: "é" }, searchParams: { q: 1 } }).json(),
      await client.put("busy-once", { json: [1] }).json(),
      await client.put("seen", { body: "text", onUploadProgress: ({ percent }) => (progress = percent) }).json(),
      (await client.get("moved", { redirect: "manual", throwHttpErrors: false })).status,
      await client.get("missing", { hooks: { afterResponse: [() => undefined] } }).catch((error) => error.data),
      await client.put("silent", { json: {}, timeout: 50, retry, hooks: { beforeRetry: [() => void attempts++] } }).catch(nameOf),
      attempts,
      progress,
    ];
  },
  "openapi-fetch": async (baseUrl) => (await createClient<Paths>({ baseUrl }).PUT("/moved/{id}", { params: { path: { id: 7 } }, body: { a: 1 } })).data,
  async openai(baseURL) {
    const client = new OpenAI({ baseURL, apiKey: "key" });
    const [cache, words] = [new Cache("answers"), [] as unknown[]];
    let computations = 0;
    const ask = () => (computations++, client.chat.completions.create({ model: "m", messages }));
    const answers = [await cache.getOrCompute(baseURL, ask), await cache.getOrCompute(baseURL, ask)];
    for await (const { choices } of await client.chat.completions.create({ model: "m", messages, stream: true })) words.push(choices[0]?.delta.content);
    return [
      answers,
      computations,
      await cache.exists(baseURL),
      words,
      await client.post("/busy-once", { body: { a: 1 } }),
      await client.get("/missing").catch(nameOf),
      await client.post("/silent", { timeout: 50, maxRetries: 1 }).catch(nameOf),
    ];
  },
  "@anthropic-ai/sdk": (server) => new Anthropic({ baseURL: `${server}/seen`, apiKey: "key" }).messages.create({ model: "m", max_tokens: 9, messages }),
  "@octokit/core": async (baseUrl) => (await new Octokit({ baseUrl, auth: "key" }).request("POST /moved/{repo}", { repo: "a", title: "b" })).data,
  async stripe(server) {
    const { hostname: host, port } = new URL(server);
    return new Stripe("sk_test_key", { host, port, protocol: "http" }).customers.create({ name: "Ann", metadata: { a: "1" } });
  },
  async aws4fetch(server) {
    const client = new AwsClient({ accessKeyId: "id", secretAccessKey: "secret", service: "s3", region: "eu-north-1" });
    const options = { method: "PUT", body: "text", aws: { datetime: "20240101T000000Z" } };
    const signed = await client.sign("https://bucket.example/key", options);
    return [signed.headers.get("authorization"), (await (await client.fetch(`${server}/seen`, options)).json()).body];
  },
  "p-retry": (server) => pRetry(async () => (await fetch(`${server}/reset-once`)).json(), { minTimeout: 1 }),
  async hono() {
    const app = new Hono().post("/:id", async (c) => c.json([c.req.param("id"), getCookie(c), await c.req.parseBody()]));
    return (await app.request("/a%20b", { method: "POST", headers: { cookie: "a=1" }, body: new URLSearchParams({ b: "é" }) })).json();
  },
  zod() {
    const order = z.object({ mail: z.email(), count: z.coerce.number().int(), note: z.string().default("none") });
    return [order.parse({ mail: "ann@shop.example", count: "2" }), order.safeParse({ mail: "ann", count: 0.5 }).error?.issues];
  },
  async jose() {
    const key = new TextEncoder().encode("a secret of at least thirty-two bytes");
    const token = await new SignJWT({ sub: "ann" }).setProtectedHeader({ alg: "HS256" }).sign(key);
    return [token, (await jwtVerify(token, key)).payload, await jwtVerify(token, key.slice(1)).catch((error) => error.code)];
  },
  standardwebhooks: () => new Webhook(btoa("secret")).sign("id", new Date(1e12), "{}"),
  "date-fns"() {
    const start = parseISO("2024-02-28T12:00:00Z");
    return [addBusinessDays(start, 3), formatDistanceStrict(start, 0)];
  },
  "moment-timezone": () => ["2024-01-01", "2024-07-01"].map((day) => moment.utc(day).tz("Europe/Oslo").format()),
  "lodash-es": () => [groupBy([1.5, 2, 1], Math.floor), merge({ a: { b: 1 } }, { a: { c: 2 } })],
  yaml: () => stringify(parse("a: &x [1, é]\nb: *x\nc: |\n  text\n")),
  uuid: () => [v5("shop.example", v5.DNS), validate(v4())],
  nanoid: () => [/^[\w-]{21}$/.test(nanoid()), nanoid() === nanoid()],
};
