// The cases that run both in memory and in a component on a real store. Each gets a name of its own for its locks and caches.

import { Buffer } from "node:buffer";

import { decodeItem, encodeItem } from "../src/cbor";
import * as sdk from "../src/index";
import { Cache, Lock, MultiLock, RwLock, Semaphore, withLock, withPermit, withReadLock, withWriteLock } from "../src/index";
import { equal, rejects } from "./assert";

/** `pass` lets time go by in the store. */
export type Case = (name: string, pass: (milliseconds: number) => Promise<void>) => Promise<void>;

export const sleep = (time: number) => new Promise<void>((resolve) => setTimeout(resolve, time));
const times = <T>(count: number, run: (at: number) => Promise<T>) => Promise.all(Array.from({ length: count }, (_, at) => run(at)));
const unexpected = () => Promise.reject(new Error("this was not to be called"));

function text(value: unknown): string {
  if (typeof value !== "string") throw new Error("not a text");
  return value;
}

export async function warningsOf(work: () => Promise<void>): Promise<string[]> {
  const [{ warn }, warnings] = [console, [] as string[]];
  console.warn = (warning: string) => warnings.push(warning);
  await work().finally(() => (console.warn = warn));
  return warnings;
}

/** The most callers that are in their work at once, of six. */
async function mostAtOnce(run: (work: () => Promise<void>, at: number) => Promise<void>): Promise<number> {
  let [inside, most] = [0, 0];
  const work = async () => {
    most = Math.max(most, ++inside);
    await sleep(20);
    inside--;
  };
  await times(6, (at) => run(work, at));
  return most;
}

export const CASES: Record<string, Case> = {
  async "property that is not enumerable is left out, as in JSON"(name) {
    const cache = new Cache(name);
    const annotated = <T extends object>(data: T, value: unknown = "7") => Object.defineProperty(data, "_request_id", { value });
    const warnings = await warningsOf(async () => {
      await cache.getOrCompute("computed", () => annotated({ choices: annotated([1]) }));
      await cache.set("set", annotated({ a: 1 }));
    });
    equal([await cache.getMany(["computed", "set"]), warnings], [[{ choices: [1] }, { a: 1 }], []]);
    await warningsOf(async () => {
      for (const value of [annotated({}), annotated({ a: 1 }, () => 1), annotated(new Map([[1, 2]]))]) await cache.getOrCompute("kept", () => value);
    });
    equal(await cache.exists("kept"), false);
    await rejects(cache.get("key", { content: annotated({ a: 1 }) }), sdk.EncodeError, /_request_id/);
  },

  async "values keep their types and the order of their properties"(name) {
    const cache = new Cache(name);
    const value = { text: "é", big: [2n ** 64n - 1n, -(2n ** 63n)], bytes: Uint8Array.of(1), map: new Map([[1, -0]]), a: new sdk.Tagged(1, 5) };
    await cache.set("value", value);
    await cache.set("null", null);
    await cache.set("holes", { gone: undefined, list: [null] });
    await rejects(cache.set("holes", { list: [undefined] }), sdk.EncodeError, /`value.list\[0\]` is undefined/);
    equal(await cache.getMany(["value", "null", "missing", "holes"]), [value, null, undefined, { list: [null] }]);
    equal(await cache.getOrCompute("null", unexpected), null);
    for (const bad of [undefined, new Date(NaN), new URL("https://example.com")]) await rejects(cache.set("bad", bad), sdk.EncodeError);
  },

  async "lookup with a wait gives up on a slow computation, and gets the value of a quick one"(name) {
    const cache = new Cache(name);
    let finish = () => {};
    const computed = cache.getOrCompute("slow", () => new Promise((resolve) => (finish = () => resolve(1))));
    for (const wait of [0, 20]) await rejects(cache.getOrCompute("slow", unexpected, { wait }), sdk.BusyError, /still computing the entry "slow"/);
    // The free key is computed all the same.
    await rejects(cache.getOrComputeMany(["slow", "free"], () => [2], { wait: 20 }), sdk.BusyError, /"slow"/);
    const waited = cache.getOrCompute("slow", unexpected, { wait: 60_000 });
    finish();
    equal([await computed, await waited, await cache.getOrCompute("free", unexpected, { wait: 0 })], [1, 1, 2]);
    await rejects(cache.getOrCompute("slow", unexpected, { wait: -1 }), sdk.InvalidError, /`wait`/);
  },

  async "sleep lets an entry expire, and refuses unusable times"(name) {
    const cache = new Cache(name);
    await cache.set("key", 1, { expire: 20 });
    await sdk.sleep(50);
    equal(await cache.exists("key"), false);
    for (const time of [-1, NaN, Infinity]) await rejects(sdk.sleep(time), sdk.InvalidError, /`time`/);
  },

  async "hit and miss have the types of the computed value"(name) {
    const value = { when: new Date(1), stock: new Map([["apple", 3n]]), tags: new Set(["a"]), huge: -(2n ** 80n), samples: Float32Array.of(NaN) };
    const cache = new Cache(name);
    equal([await cache.getOrCompute("key", () => value), await cache.getOrCompute("key", unexpected)], [value, value]);
  },

  async "contents with different data have entries of their own"(name) {
    class Author {
      text = "a";
    }
    class Title {
      text = "a";
    }
    const sets = [new Set(["name", "age"]), new Set(["age", "name"]), ["age", "name"]];
    const contents = [{ text: "a" }, new Author(), new Title(), ...sets, Uint8Array.of(255), Int8Array.of(-1)];
    equal(await times(8, (at) => new Cache(name).getOrCompute("key", () => at, { content: contents[at] })), [0, 1, 2, 3, 4, 5, 6, 7]);
  },

  async "contents with equal data share an entry, as in other languages"(name) {
    const cache = new Cache(name);
    await cache.set("key", 1, { content: { data: [Uint8Array.of(1), null] } });
    const { buffer } = Uint8Array.of(1);
    for (const bytes of [buffer, new DataView(buffer), Buffer.from(buffer)]) {
      equal(await cache.get("key", { content: new Map([["data", [bytes, undefined]]]) }), 1);
    }
  },

  async "content with private fields or with equal keys is refused"(name) {
    class Session {
      kind = "session";
      #user = 1;
      user() {
        return this.#user;
      }
    }
    await rejects(new Cache(name).get("key", { content: new Session() }), sdk.EncodeError, /private fields/);
    await rejects(new Cache(name).get("key", { content: new Map<unknown, number>([[7, 1], [7n, 2]]) }), sdk.EncodeError, /two equal keys/);
  },

  async "option `plain` stores instances, and the warning names it"(name) {
    class Customer {
      id = 7;
    }
    const compute = () => [new Customer(), /\d/.exec("a7"), new Date(0)];
    const [cache, read] = [new Cache(name, { plain: true }), [{ id: 7 }, ["7"], new Date(0)]];
    const warnings = await warningsOf(async () => {
      await new Cache(name).getOrCompute("key", compute);
      equal([await cache.getOrCompute("key", compute), await cache.getOrCompute("key", unexpected)], [read, read]);
    });
    equal(warnings.map((warning) => warning.includes(`new Cache("${name}", { plain: true })`)), [true]);
  },

  async "set keeps the numbers of a typed array, and refuses data in private fields"(name) {
    class Money {
      currency = "EUR";
      #cents: unknown;
      constructor(cents: unknown) {
        this.#cents = cents;
      }
      toJSON() {
        return { cents: this.#cents };
      }
    }
    const parse = (value: unknown) => (value instanceof Money ? value : new Money((value as { cents?: number }).cents));
    const [cache, parsing] = [new Cache(name), new Cache(name, { parse })];
    await cache.set("key", Float32Array.of(0.5, 1));
    for (const writer of [cache, parsing]) await rejects(writer.set("key", new Money(150)), sdk.EncodeError, /Money, whose private fields/);
    equal(await cache.get("key"), Float32Array.of(0.5, 1));
  },

  async "date of another language is a Date that keeps its text"(name) {
    const [cache, text] = [new Cache(name), "2026-01-02T03:04:00.123456+01:00"];
    await cache.set("key", new sdk.Tagged(0, text));
    await cache.set("key", await cache.get("key"));
    const read = await cache.get("key");
    equal([read, read instanceof sdk.Tagged], [new Date("2026-01-02T02:04:00.123Z"), false]);
    equal(decodeItem(encodeItem(read)), new sdk.Tagged(0, text));
  },

  async "string in place of a list is refused"(name) {
    const [cache, list] = [new Cache(name), "user" as unknown as string[]];
    const calls = [cache.set("key", 1, { tags: list }), cache.getMany(list), cache.deleteMany(list), cache.getOrComputeMany(list, unexpected)];
    await Promise.all(calls.map((call) => rejects(call, sdk.InvalidError, /give an array/)));
  },

  async "key or name without bytes of its own is refused"(name) {
    const cache = new Cache(name);
    for (const bad of ["\ud83d", 7 as unknown as string]) {
      const reads = [cache.get(bad), cache.getOrCompute(bad, unexpected), cache.exists(bad), new Cache(bad).get("key")];
      const writes = [cache.set(bad, 1), cache.set("key", 1, { tags: [bad] }), cache.delete(bad), cache.invalidateTag(bad)];
      await Promise.all([...reads, ...writes, new Lock(bad).acquire()].map((call) => rejects(call, sdk.InvalidError, /surrogate|a string/)));
    }
  },

  async "serializer refuses what its format lacks"(name) {
    const [json, bytes] = [new Cache(name, { serializer: "json" }), new Cache(name, { serializer: null })];
    await rejects(json.set("key", { when: new Date(0) }), sdk.EncodeError, /`value.when` is a Date/);
    for (const bad of [NaN, Uint8Array.of(1)]) await rejects(json.set("key", { bad }), sdk.StageError);
    await rejects(bytes.set("key", "text"), sdk.InvalidError);
    await json.set("json", { list: [1.5, null], note: undefined });
    await bytes.set("bytes", Uint8Array.of(1));
    equal([await json.get("json"), await bytes.get("bytes")], [{ list: [1.5, null] }, Uint8Array.of(1)]);
  },

  async "serializer stores what it would change only with the option `plain`"(name) {
    const [value, plain] = [{ id: 7n, list: [undefined], stock: new Map([["a", 1]]) }, { id: 7, list: [null], stock: { a: 1 } }];
    const forms = [["json", value, plain], [null, Uint8Array.of(1).buffer, Uint8Array.of(1)], [null, Buffer.from([1]), Uint8Array.of(1)]] as const;
    const warnings = await warningsOf(async () => {
      for (const [at, [serializer, given, read]] of forms.entries()) {
        const [strict, cache] = [false, true].map((plain) => new Cache(`${name} ${at}`, { serializer, plain }));
        equal([(await strict.getOrCompute("refused", () => given)) === given, await strict.exists("refused")], [true, false]);
        await rejects(strict.set("set", given), sdk.EncodeError, /plain: true/);
        equal(await cache.getOrCompute("computed", () => given), read);
        await cache.set("set", given);
        equal(await cache.getMany(["computed", "set"]), [read, read]);
      }
    });
    equal(warnings.map((warning) => /bigint|ArrayBuffer|Buffer/.exec(warning)?.[0]), ["bigint", "ArrayBuffer", "Buffer"]);
  },

  async "entries expire and are deleted"(name, pass) {
    const cache = new Cache(name);
    await cache.setMany(Object.entries({ a1: 1, a2: 2, b1: 3, b2: 4, c: 5, d: 6 }));
    await cache.set("short", 1, { expire: 60 });
    await cache.set("long", 1, { expire: 60_000 });
    equal([await cache.ttl("c"), await cache.ttl("none"), Math.round(((await cache.ttl("long")) ?? 0) / 10_000)], [Infinity, undefined, 6]);
    await pass(100);
    equal([await cache.exists("short"), await cache.delete("c"), await cache.delete("c")], [false, true, false]);
    equal([await cache.deletePattern("[^b-z]?"), await cache.deleteMany(["b1", "x"]), await cache.clear()], [2, 1, 3]);
  },

  async "content and versions have entries of their own"(name) {
    const cache = new Cache(name);
    await cache.set("key", "by content", { content: { a: 1, b: null } });
    await cache.set("key", "by null", { content: null });
    await cache.withVersion(2).set("key", "second");
    equal([await cache.get("key", { content: { b: null, a: 1 } }), await cache.get("key", { content: null })], ["by content", "by null"]);
    equal([await cache.get("key"), await new Cache(name, { version: "2" }).get("key")], [undefined, "second"]);
  },

  async "tags remove entries, also while they are computed"(name) {
    const cache = new Cache(name);
    await cache.set("set", 1, { tags: ["t"] });
    await cache.setMany([["many", 1]], { tags: ["t"] });
    await cache.getOrCompute("early", () => 1, { tags: ["t"] });
    await cache.getOrCompute("late", (entry) => entry.tags.push("t"));
    await cache.getOrCompute("other", () => 1, { tags: ["u"] });
    const keys = ["set", "many", "early", "late", "other"];
    equal(await cache.getMany(keys), [1, 1, 1, 1, 1]);
    equal(await cache.getOrCompute("during", () => cache.invalidateTag("t"), { tags: ["t"] }), true);
    equal(await cache.getMany([...keys, "during"]), [undefined, undefined, undefined, undefined, 1, undefined]);
  },

  async "voided value serves the calls that began before its computation"(name) {
    const cache = new Cache(name);
    let computations = 0;
    const compute = async () => {
      const number = ++computations;
      await sleep(5);
      await cache.invalidateTag("t");
      return number;
    };
    equal(await Promise.all([1, 2, 3, 4].map(() => cache.getOrCompute("page", compute, { tags: ["t"] }))), [1, 2, 2, 2]);
  },

  async "mistakes are errors of their kind"(name) {
    await rejects(new Cache("").getOrCompute("key", unexpected), sdk.InvalidError);
    await rejects(new Cache(name).get(""), sdk.InvalidError, /key is empty/);
    await rejects(new Cache("x".repeat(600)).get("key"), sdk.LimitError);
    await rejects(new Cache(name).getOrCompute("key", unexpected, { expire: -1 }), sdk.InvalidError, /`expire` is -1/);
    await rejects(withLock(name, unexpected, { lease: 100, retry: 100 }), sdk.InvalidError);
    await rejects(withPermit(name, -1, unexpected), sdk.InvalidError);
  },

  async "misspelled kind of lock is refused"(name) {
    await rejects(withLock(name, unexpected, { kind: "qourum" as "quorum" }), sdk.InvalidError, /no kind of lock/);
  },

  async "guard of several locks cannot be handed over"(name) {
    await rejects((await new MultiLock([name]).acquire()).handOver(), sdk.InvalidError);
  },

  async "caches can be many"(name) {
    await times(40, (at) => new Cache(`${name} ${at}`).getOrCompute("key", () => sleep(1).then(() => at)));
    equal(await times(40, (at) => new Cache(`${name} ${at}`).get("key")), await times(40, async (at) => at));
  },

  async "computation runs once for many promises, and each gets a copy"(name) {
    let count = 0;
    const values = await times(20, () => new Cache(name).getOrCompute("key", () => sleep(5).then(() => [++count])));
    equal([values.flat(), new Set(values).size], [Array(20).fill(1), 20]);
  },

  async "computation chooses its expiry"(name, pass) {
    const cache = new Cache(name);
    await cache.getOrCompute("key", (entry) => (entry.expire = 50), { expire: 60_000 });
    await pass(100);
    equal(await cache.exists("key"), false);
  },

  async "computation with an unusable expiry or tag reaches its callers, and leaves no entry or claim"(name, pass) {
    const cache = new Cache(name, { expire: 60_000, herd: { herdTimeout: 60_000, extendTimeout: 60_000 } });
    const mistakes = [...[-1, NaN, 0, Infinity, null, "1"].map((expire) => ({ expire })), { tags: [undefined] }];
    await cache.setMany(mistakes.map((_, at) => [`stale ${at}`, "old"]), { expire: 10 });
    await pass(30);
    for (const [at, mistake] of mistakes.entries()) {
      const [key, stale, token] = [`key ${at}`, `stale ${at}`, { until: new Date(at) }];
      const compute = (entry: object) => sleep(1).then(() => (Object.assign(entry, mistake), token));
      const warnings = await warningsOf(async () => {
        equal(await Promise.all([cache.getOrCompute(key, compute), cache.getOrCompute(key, unexpected)]), [token, token]);
        // The host releases the claim of `key` in the background, so that key could get a batch of its own.
        equal(await cache.getOrComputeMany([`other ${at}`, stale], (keys, entry) => times(keys.length, () => compute(entry))), [token, token]);
      });
      equal(warnings.map((warning) => /cannot store.*(expir|tag)/.test(warning)), [true, true]);
      equal(await cache.getOrCompute(key, () => "next"), "next");
      equal(typeof (await cache.getOrCompute(stale, () => "next")), "string");
    }
  },

  async "computation that fails passes to one waiter, and then fails the rest"(name) {
    let count = 0;
    const compute = () => sleep(2).then(() => Promise.reject(new RangeError(`try ${++count}`)));
    const errors = await times(4, () => new Cache(name).getOrCompute("key", compute).catch(String));
    const others = "ComputationFailedError: computing the value failed recently: try 2";
    equal(errors, ["RangeError: try 1", "RangeError: try 2", others, others]);
    equal(await new Cache(name).getOrCompute("key", () => "fine"), "fine");
  },

  async "computation that failed is not repeated for a time"(name, pass) {
    const cache = new Cache(name);
    const fail = () => Promise.reject(new RangeError("down"));
    await rejects(cache.getOrCompute("long", fail, { failures: 60_000, tags: ["t"] }), RangeError);
    await rejects(cache.getOrCompute("short", fail, { failures: 400 }), RangeError);
    await pass(450);
    await rejects(cache.getOrCompute("long", unexpected), sdk.ComputationFailedError, /down/);
    equal(await cache.getOrCompute("short", () => 1), 1);
    await cache.invalidateTag("t");
    equal(await cache.getOrCompute("long", () => 2), 2);
  },

  async "computation cannot ask for its own key"(name) {
    const cache = new Cache(name);
    const cycle = cache.getOrCompute("a", () => cache.getOrCompute("b", () => cache.getOrCompute("a", unexpected)));
    await rejects(cycle, sdk.InvalidError, /within its own computation/);
    equal(await cache.getOrCompute("a", () => cache.getOrCompute("a", () => 1, { content: 0 })), 1);
  },

  async "computation whose value cannot be stored returns it, with a warning"(name) {
    const cache = new Cache(name);
    const warnings = await warningsOf(async () => {
      equal(await times(2, () => cache.getOrCompute("key", () => sleep(1).then(() => /a/))), [/a/, /a/]);
      for (const value of [new Set([1]), [7, NaN]]) equal(await new Cache(name, { serializer: "json" }).getOrCompute("key", () => value), value);
    });
    equal([await cache.exists("key"), warnings.map((warning) => /RegExp|Set|json/.exec(warning)?.[0])], [false, ["RegExp", "RegExp", "Set", "json"]]);
  },

  async "computation from before a deletion is not shared"(name) {
    const cache = new Cache(name);
    const first = cache.getOrCompute("key", () => sleep(10).then(() => "old"));
    const second = cache.getOrCompute("key", () => "new");
    await cache.delete("key");
    equal([await first, await second, await cache.get("key")], ["old", "new", "new"]);
  },

  async "entry of another type is replaced"(name) {
    await new Cache(name).setMany(Object.entries({ a: true, b: 2.5, c: "kept" }));
    const cache = new Cache(name, { parse: text });
    await rejects(cache.get("a"), sdk.DecodeError, /another type/);
    equal(await cache.get("a").catch(({ cause }) => cause.message), "not a text");
    equal(await cache.getOrCompute("a", () => "one"), "one");
    equal(await cache.getOrComputeMany(["b", "c", "d"], (keys) => keys), ["b", "kept", "d"]);
    equal(await cache.getMany(["a", "b", "d"]), ["one", "b", "d"]);
  },

  async "stale value is served while one caller computes"(name, pass) {
    const cache = new Cache(name, { expire: 60_000, herd: { herdTimeout: 60_000, extendTimeout: 30_000 } });
    await cache.setMany(Object.entries({ a: "old", b: "old" }), { expire: 30 });
    await pass(60);
    equal(await times(3, () => cache.getOrCompute("a", () => sleep(5).then(() => "new"))), ["new", "old", "old"]);
    equal(await cache.get("b"), undefined);
    await cache.set("b", "new");
    equal(await cache.getMany(["a", "b"]), ["new", "new"]);
  },

  async "batches that overlap compute each missing key once"(name) {
    const [cache, asked] = [new Cache(name), [] as string[][]];
    const compute = (keys: string[]) => sleep(asked.push(keys)).then(() => keys.map((key) => key.toUpperCase()));
    await cache.set("b", "set");
    const values = await Promise.all([cache.getOrComputeMany(["a", "b", "c", "a"], compute), cache.getOrComputeMany(["d", "c"], compute)]);
    equal([values.flat(), asked], [["A", "set", "C", "A", "D", "C"], [["a", "c"], ["d"]]]);
    equal([await cache.getMany(["a", "c", "d"]), await cache.getOrComputeMany([], unexpected)], [["A", "C", "D"], []]);
  },

  async "batch that fails gives its keys back"(name) {
    const cache = new Cache(name);
    await rejects(cache.getOrComputeMany(["a", "b"], () => [1]), sdk.InvalidError, /got 2 keys and returned 1 values/);
    await rejects(cache.getOrComputeMany(["a", "b"], () => Promise.reject(new RangeError("down"))), RangeError);
    // The keys come back one by one, so the next batch may get only the first.
    equal(await cache.getOrComputeMany(["a", "b"], (keys) => keys), ["a", "b"]);
  },

  async "lock serves promises in their order, with rising fences"(name) {
    for (const options of [{}, { fair: true }, { kind: "quorum" }, { lease: null }] as const) {
      const seen: [number, bigint][] = [];
      await times(5, (at) => withLock(name, (guard) => sleep(1).then(() => seen.push([at, guard.fence])), options));
      equal(seen.map(([at, fence]) => at === 0 || (seen[at][0] === at && fence > seen[at - 1][1])), Array(5).fill(true));
      equal(await mostAtOnce((work) => withLock(name, work, options)), 1);
    }
  },

  async "lock is released after an error, and a wait can end"(name) {
    await rejects(withLock(name, () => Promise.reject(new RangeError("bad"))), RangeError);
    await withLock(name, async () => {
      equal([await new Lock(name).isLocked(), await new Lock(name).tryAcquire()], [true, undefined]);
      await Promise.all([60, 10, 0].map((wait) => rejects(withLock(name, unexpected, { wait }), sdk.BusyError)));
    });
    equal(await new Lock(name).isLocked(), false);
  },

  async "lock that was lost is reported, and free for other promises"(name, pass) {
    const work = async (guard: sdk.Guard) => {
      await pass(150);
      equal([await guard.held(), await withLock(name, () => "next")], [false, "next"]);
    };
    await rejects(withLock(name, work, { lease: 80, retry: 10, renew: false }), sdk.NotHeldError);
  },

  async "lock is extended and handed over"(name) {
    const lock = new Lock(name, { renew: false });
    const first = await lock.acquire();
    await first.extend(30_000);
    equal(Math.round(((await first.remaining()) ?? 0) / 10_000), 6);
    const token = await first.handOver();
    await rejects(first.release(), sdk.NotHeldError);
    const second = await lock.adopt(token);
    await rejects(lock.adopt(token), sdk.NotHeldError);
    await second.renew();
    equal([second.fence > first.fence, await second.run((guard) => guard.release()), await lock.isLocked()], [true, undefined, false]);
  },

  async "readers share a lock, and a writer has it alone"(name) {
    equal([await mostAtOnce((work) => withReadLock(name, work)), await mostAtOnce((work) => withWriteLock(name, work))], [6, 1]);
    equal(await mostAtOnce((work, at) => (at === 3 ? withWriteLock : withReadLock)(name, work)), 3);
    await withReadLock(name, async () => equal([await new RwLock(name).tryWrite(), await new RwLock(name).isLocked()], [undefined, true]));
  },

  async "semaphore limits its holders"(name) {
    equal(await mostAtOnce((work) => withPermit(name, 2, work)), 2);
    equal(await withPermit(name, 3, () => new Semaphore(name, 3).available()), 2);
  },

  async "name is held by one type at a time"(name) {
    const [plain, book, seats] = [new Lock(name), new RwLock(name), new Semaphore(name, 2)];
    await withLock(name, async () => equal([await book.tryRead(), await seats.tryAcquire(), await seats.available()], [undefined, undefined, 0]));
    await withReadLock(name, async () => equal([await plain.tryAcquire(), await seats.tryAcquire()], [undefined, undefined]));
    await withPermit(name, 2, async () => equal([await plain.tryAcquire(), await book.tryRead()], [undefined, undefined]));
    equal(await mostAtOnce((work, at) => (at % 3 === 2 ? withPermit(name, 1, work) : (at % 3 ? withLock : withWriteLock)(name, work))), 1);
  },

  async "several names exclude each of their locks"(name) {
    const [a, b] = [`${name} a`, `${name} b`];
    equal(await mostAtOnce((work, at) => (at % 3 === 2 ? withLock(a, work) : withLock(at % 3 ? [a, b] : [b, a], work))), 1);
    await withLock(b, async () => equal([await new MultiLock([a, b]).tryAcquire(), await new Lock(a).isLocked()], [undefined, false]));
  },

  async "wait for a lock does not starve the holder of another"(name, pass) {
    // To this instance, a lock that was handed over is that of somebody else.
    const token = await (await new Lock(name).acquire()).handOver();
    const holder = withLock(`${name} other`, async () => {
      await sleep(30).then(() => pass(10));
      await (await new Lock(name).adopt(token)).release();
    });
    await sleep(1);
    equal(await withLock(name, () => "acquired", { wait: 5000 }), "acquired");
    await holder;
  },
};

/** Cases for a store that is unavailable. */
export const OUTAGE_CASES: Record<string, Case> = {
  async "outage fails a lookup with a wait"(name) {
    await rejects(new Cache(name).getOrCompute("key", unexpected, { wait: 20 }), sdk.UnavailableError);
  },

  async "outage fails reads, writes and locks"(name) {
    await rejects(new Cache(name).get("key"), sdk.UnavailableError);
    await rejects(new Cache(name).set("key", 1), sdk.UnavailableError);
    await rejects(withLock(name, unexpected, { wait: 50 }), sdk.UnavailableError);
    await rejects(new Cache(name).getOrCompute("key", () => withLock(name, unexpected, { wait: 50 })), sdk.UnavailableError);
  },

  async "error says whether to try again"(name) {
    const [mistake, outage] = await Promise.all(["", name].map((cache) => new Cache(cache).get("key").catch((error: unknown) => error)));
    equal(mistake instanceof sdk.InvalidError && [mistake.transient, mistake.mayHaveHappened], [false, false]);
    equal(outage instanceof sdk.UnavailableError && outage.transient, true);
  },

  async "outage computes once for many promises, and keeps nothing"(name) {
    let count = 0;
    const get = () => new Cache(name).getOrCompute("key", () => sleep(5).then(() => ++count));
    equal([await times(3, get), await get()], [[1, 1, 1], 2]);
  },

  async "outage computes nested values and batches"(name) {
    const cache = new Cache(name);
    equal(await cache.getOrCompute("outer", () => sleep(1).then(() => cache.getOrComputeMany(["a", "b"], (keys) => keys))), ["a", "b"]);
    await rejects(cache.getOrCompute("own", () => cache.getOrCompute("own", unexpected)), sdk.InvalidError);
  },
};
