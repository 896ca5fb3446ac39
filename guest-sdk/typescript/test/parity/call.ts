// A call runs under Node.js and in a component. It has no expected result, because that of Node.js is the reference.

export interface KeyPair {
  spki: number[];
  pkcs8: number[];
  publicJwk: JsonWebKey;
  privateJwk: JsonWebKey;
  publicPem: string;
  privatePem: string;
  /** What `node:crypto` has made of the text "body" with SHA-256. */
  signature: number[];
}

/** What both sides get. It travels as JSON. */
export interface Given {
  /** The URL of `startServer`. */
  server: string;
  rsa: KeyPair;
  ec: KeyPair;
}

/** A call runs `pause` between making an object and using it. In one of its runs, the pause causes garbage collections. */
export type Call = (given: Given & { pause(): void }) => unknown;
export type Calls = Record<string, Call>;

/** The result as JSON. */
export async function perform(call: Call, given: Given, collects = false): Promise<string> {
  return JSON.stringify(await call({ ...given, pause: collects ? collectGarbage : () => undefined }), comparable);
}

/** The result of each step, or the name of its error. Engines differ in their messages. */
export async function outcomes(...steps: (() => unknown)[]): Promise<unknown[]> {
  const found = [];
  for (const step of steps) found.push(await (async () => step())().catch((error: Error) => `throws ${error.name}`));
  return found;
}

export const each = <T>(inputs: T[], step: (input: T) => unknown) => outcomes(...inputs.map((input) => () => step(input)));
export const utf8 = (text: string) => new TextEncoder().encode(text);
export const counting = (length: number) => Uint8Array.from({ length }, (_, at) => (at * 7 + 1) % 251);
export const delay = (time: number) => new Promise((resolve) => setTimeout(resolve, time));

/** The same eight bytes in each kind of container. The views begin in the middle of their buffer. */
export function views(): BufferSource[] {
  const { buffer } = counting(24);
  return [
    buffer.slice(8, 16),
    new Uint8Array(buffer, 8, 8),
    new Uint32Array(buffer, 8, 2),
    new DataView(buffer, 8, 8),
    Buffer.from(buffer, 8, 8),
  ];
}

export function streamOf<T>(...chunks: T[]): ReadableStream<T> {
  return new ReadableStream({ pull: (stream) => (chunks.length > 0 ? stream.enqueue(chunks.shift()) : stream.close()) });
}

export async function chunksOf<T>(stream: ReadableStream<T>): Promise<T[]> {
  const chunks = [];
  for await (const chunk of stream) chunks.push(chunk);
  return chunks;
}

/** The engine has no function for this. Large buffers cause full collections, and small ones then overwrite what was freed. */
function collectGarbage(): void {
  // Without the assignment, the bundler would remove the allocations.
  const discard = (garbage: unknown) => Object.assign(globalThis, { garbage });
  for (let count = 0; count < 100; count++) discard(new ArrayBuffer(1 << 20));
  for (let count = 0; count < 3000; count++) discard(new Uint8Array(utf8("#".repeat(count % 300))));
}

function comparable(_: string, value: unknown): unknown {
  if (value instanceof ArrayBuffer || value instanceof Uint8Array) return `${value.constructor.name} ${new Uint8Array(value).join()}`;
  if (typeof value === "bigint") return `${value}n`;
  return value === undefined || Number.isNaN(value) ? `(${value})` : value;
}
