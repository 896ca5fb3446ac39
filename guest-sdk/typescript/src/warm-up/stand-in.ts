// Canned answers for the bindings, in place of the host that a build does not have.
//
// They replace the raw imports, so that the bindings warm up too. An answer therefore has the layout of the canonical ABI.

/** A word of 32 bits, or a list. A list takes two words: its address and its length. */
type Field = number | Uint8Array | Field[][];

/** What `bundler/warm-up.mjs` puts in place of the imports of the bindings. */
export interface StandIn {
  memory: { buffer: ArrayBuffer };
  realloc: (address: number, oldSize: number, alignment: number, size: number) => number;
  /** The function for a name such as `cache.open`. `drop` is that of every resource. */
  importOf(name: string): () => unknown;
}

const MEMORY_SIZE = 8192;

// The first word of a variant is the number of its case.
const [OK, SOME, HIT, VACANT, STORED, DONE, SUM] = [0, 1, 0, 1, 0, 0, 1];
/** A host never gives out this handle. */
const HANDLE = 0;
/** It aligns a field of 64 bits, or is the upper half of one. */
const PAD = 0;

export function createStandIn(): StandIn {
  // The CBOR of `40`, and an object as JSON. The encoder would enlarge a component that has only locks.
  const values = [Uint8Array.of(0x18, 40), new TextEncoder().encode('\x1e{"name":"a"}')];
  // A memory of its own keeps the warm-up out of the engine's heap, which would free those blocks in each instance.
  const buffer = new ArrayBuffer(MEMORY_SIZE);
  let end = 8;

  function allocate(size: number): number {
    const address = end;
    end += 8 * Math.ceil(size / 8);
    // This also ends a call that asks again and again, because a changed copy of the WIT gives an answer another meaning.
    if (end > MEMORY_SIZE) throw new RangeError("the warm-up has used up its memory");
    return address;
  }

  function place(bytes: Uint8Array): number {
    const address = allocate(bytes.length);
    new Uint8Array(buffer).set(bytes, address);
    return address;
  }

  function write(fields: Field[]): number {
    const words = fields.flatMap((field) =>
      typeof field === "number" ? [field] : [field instanceof Uint8Array ? place(field) : write(field.flat()), field.length],
    );
    return place(new Uint8Array(Uint32Array.from(words).buffer));
  }

  function inTurn(...answers: Field[][]): () => number {
    let calls = 0;
    return () => write(answers[calls++ % answers.length] ?? []);
  }

  const imports: Record<string, () => unknown> = {
    "cache.open": inTurn([OK, HANDLE]),
    "cache.valueForm": () => 0,
    "cache.useJson": () => undefined,
    "cache.get": inTurn(...values.map((value) => [OK, [[OK, HIT, value]]])),
    "cache.lookup": inTurn(...values.flatMap((value) => [[OK, [[HIT, value]]], [OK, [[VACANT, HANDLE]]]])),
    "cache.set": inTurn([OK, Uint8Array.of(1)]),
    "cache.revise": inTurn(...values.map((value) => [OK, SOME, value, HANDLE])),
    "cache.apply": inTurn([OK, PAD, SUM, PAD, 1, PAD]),
    "cache.limit": inTurn([OK, PAD, 1, 0, 0, PAD, 0, PAD]),
    "vacancy.fill": inTurn([OK, [[OK, STORED]]]),
    "revision.commit": inTurn([OK, PAD, DONE]),
    "lock.open": inTurn([OK, HANDLE]),
    "lock.acquire": inTurn([OK, SOME, HANDLE]),
    "guard.fence": () => 1n,
    "guard.release": inTurn([OK]),
    dealloc: () => undefined,
    drop: () => undefined,
  };
  return { memory: { buffer }, realloc: (_address, _oldSize, _alignment, size) => allocate(size), importOf: (name) => imports[name] ?? refuse };
}

function refuse(): never {
  throw new Error("the warm-up has no answer for this call");
}
