// The usual ways to relay an event stream. Each has to bill once, however its client leaves.

import { Cache, sleep } from "bellwether-guest";
import type { Context } from "hono";
import { stream } from "hono/streaming";
import OpenAI from "openai";

import { LAST_EVENT } from "./upstream";

export const bills = new Cache<number>("bills");

const utf8 = (text: string) => new TextEncoder().encode(text);
const respond = (body: ReadableStream) => new Response(body, { headers: { "content-type": "text/event-stream" } });

/** The model is the name of the customer. */
async function* events(baseURL: string, model: string): AsyncGenerator<Uint8Array> {
  const answer = await new OpenAI({ baseURL, apiKey: "key" }).chat.completions.create({ model, messages: [], stream: true });
  for await (const event of answer) yield utf8(`data: ${JSON.stringify(event)}\n\n`);
  yield utf8(LAST_EVENT);
}

async function bill(customer: string): Promise<void> {
  // A client that leaves at the last event is gone by then.
  await sleep(50);
  await bills.increment(customer);
}

export const RELAYS: Record<string, (server: string, customer: string, c: Context) => Response> = {
  "pull and cancel"(server, customer) {
    const source = events(server, customer);
    let billed: Promise<void> | undefined;
    return respond(
      new ReadableStream({
        async pull(output) {
          const { done, value } = await source.next();
          if (!done) return output.enqueue(value);
          await (billed ??= bill(customer));
          output.close();
        },
        cancel: () => source.return(undefined).then(() => (billed ??= bill(customer))),
      }),
    );
  },
  "start and finally": (server, customer) => pushing(server, customer, 0),
  "long timers": (server, customer) => pushing(server, customer, 300),
  waitUntil(server, customer, c) {
    const { readable, writable } = new TransformStream();
    const writer = writable.getWriter();
    const relay = async () => {
      for await (const event of events(server, customer)) await writer.write(event);
      await writer.close();
    };
    c.executionCtx.waitUntil(relay().then(() => bill(customer), () => bill(customer)));
    return respond(readable);
  },
  "Hono's helper": (server, customer, c) =>
    stream(c, async (output) => {
      try {
        for await (const event of events(server, customer)) if ((await output.write(event)).aborted) break;
      } finally {
        await bill(customer);
      }
    }),
};

/** Nothing tells the SDK of this producer. */
function pushing(server: string, customer: string, pause: number): Response {
  return respond(
    new ReadableStream({
      async start(output) {
        try {
          for await (const event of events(server, customer)) {
            output.enqueue(event);
            if (pause > 0) await new Promise((resolve) => setTimeout(resolve, pause));
          }
        } finally {
          await bill(customer);
        }
        output.close();
      },
    }),
  );
}
