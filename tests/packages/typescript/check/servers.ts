// The servers and programs of the check.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { type RequestListener, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";

import { newApi } from "../src/upstream";

export async function listen(listener?: RequestListener): Promise<{ address: string; stop(): void }> {
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, stop: () => server.close().closeAllConnections() };
}

export async function freeAddress(): Promise<string> {
  const { address, stop } = await listen();
  stop();
  return address;
}

export function apiListener(): RequestListener {
  const api = newApi();
  return async (incoming, outgoing) => {
    try {
      const [{ method, url, headers }, body] = [incoming, await buffer(incoming)];
      const reply = await api(new Request(`http://api${url}`, { method, headers: headers as HeadersInit, body: body.length > 0 ? body : null }));
      const [bytes, isPacked] = [Buffer.from(await reply.arrayBuffer()), url === "/packed"];
      if (isPacked) reply.headers.set("content-encoding", "gzip");
      outgoing.writeHead(reply.status, Object.fromEntries(reply.headers)).end(isPacked ? gzipSync(bytes) : bytes);
    } catch {
      outgoing.destroy();
    }
  };
}

/** Starts a program, and returns when it has printed `ready`. */
export function start(program: string, args: string[], ready: RegExp): Promise<ChildProcess> {
  const child = spawn(program, args);
  process.on("exit", () => child.kill("SIGKILL"));
  return new Promise((resolve, reject) => {
    let output = "";
    const read = (chunk: Buffer) => ready.test((output += chunk)) && resolve(child);
    for (const stream of [child.stdout, child.stderr]) stream.on("data", read);
    child.on("error", reject).on("exit", () => reject(new Error(`${program} has ended: ${output}`)));
  });
}
