// Caches, shared by all processes that open them by the same name.

import { host } from "#host";

import { cacheHandle } from "./cache-handles";
import { call, checkText, checkTexts, milliseconds, optionalMilliseconds, unwrap } from "./calls";
import { encodeContent } from "./cbor";
import { increment } from "./counter";
import type { Guard } from "./guard";
import type * as wit from "./host";
import { type ComputedEntry, type Request, getOrCompute } from "./lookup";
import { type Change, type Target, update } from "./update";
import { Values } from "./values";
import { addCacheStep } from "./warm-up/steps";

/** Herd protection: when an entry expires, only one reader recomputes it, and the others get the stale value. */
export interface Herd {
  /** How long after its expiry an entry is still served. */
  herdTimeout: number;
  /** How long the reader may take before another one is asked to recompute the entry. */
  extendTimeout: number;
}

/** The options of a cache. Times are milliseconds. An option that you leave out is the platform's. */
export interface CacheOptions<T = unknown> {
  /** The expiry of entries that are stored without their own; null for none. */
  expire?: number | null;
  /** Null turns herd protection off. */
  herd?: Herd | null;
  /** With `false`, `expire` and `herd` are off unless you give them. */
  inherit?: boolean;
  /** The name of the stage that derives an entry's name from its key; null for none. */
  identity?: string | null;
  /** The name of the stage that converts values to bytes; null for none, and values are then bytes. */
  serializer?: string | null;
  /** The name of the stage that compresses the bytes; null for none. */
  compressor?: string | null;
  /** A version with entries of its own, in place of the platform's. An empty text is no version. */
  version?: string | number;
  /**
   * Checks a stored or computed value, and throws if it has another type. It has to accept what it returns. It gets an instance
   * of a class as its properties, from which it can make an instance again.
   */
  parse?: (value: unknown) => T;
  /**
   * Stores every value in the plain form, and accepts what that changes: a `Map` becomes an object, and an instance of a class its
   * properties, on a miss too. Without this option, such a change is an `EncodeError`.
   */
  plain?: boolean;
  /**
   * An update keeps stored data that `parse` replaces, as with a fallback, if its function does not change that part. `false` stores the
   * replacement instead, and drops the fields that `parse` reads and does not return.
   */
  keepStored?: boolean;
}

export interface EntryOptions {
  /**
   * The data from which the value is computed: the same key with different content is a different entry.
   *
   * Contents are compared by their data. `7n` equals `7`, and a `Map` equals the object with its entries. `undefined` counts as `null` in
   * an array, and as absent in an object. The order of keys does not count, but the order of a `Set` and the type of a typed array do.
   * An instance counts as the name of its class and its properties. An instance with private fields is refused.
   */
  content?: unknown;
}

export interface WriteOptions extends EntryOptions {
  /** Replaces the cache's own expiry. */
  expire?: number;
  /** Up to 16 tags. `invalidateTag` removes all entries that have one. */
  tags?: readonly string[];
}

export interface ComputeOptions extends WriteOptions {
  /** For how long nobody tries again after a failed computation. Replaces the platform's settings for failures. */
  failures?: number;
  /** How long to wait for another caller's computation before `BusyError` is thrown. An outage is then an `UnavailableError`. */
  wait?: number;
}

export interface UpdateOptions extends WriteOptions {
  /** A lock that is asked between the read and the write. If it is lost, the call throws `NotHeldError` and writes nothing. */
  guard?: Guard;
  /** Stores the result whole, without the fields that `parse` has ignored or any stored form. Expiry and tags stay. */
  replace?: boolean;
}

/** The options of `update`, with an expiry that can depend on its result. */
export interface ResultOptions<T> extends Omit<UpdateOptions, "expire"> {
  /** A function gets the new value. If it returns `undefined`, the entry keeps its expiry. */
  expire?: number | ((value: T) => number | undefined);
}

/** The remaining lifetime of an entry in milliseconds: `Infinity` without an expiry, `undefined` without an entry. */
export type Ttl = number | undefined;

/** A named cache. It is opened by its first call, so it can be created while a module is loaded. */
export class Cache<T = unknown> {
  readonly name: string;
  readonly #options: CacheOptions<T>;
  readonly #id: string;
  readonly #open: () => wit.Cache;
  readonly #values: Values<T>;

  constructor(name: string, options: CacheOptions<T> = {}) {
    const given = convert(options);
    this.name = name;
    this.#options = { ...options };
    this.#id = JSON.stringify([name, given], (_, part: unknown) => (typeof part === "bigint" ? String(part) : part));
    this.#open = () => {
      checkText(given.version ?? "", "version");
      const handle = host.Cache.open(checkText(name, "name of a cache"), given);
      handle.useJson();
      return handle;
    };
    this.#values = new Values(name, options, () => this.#call((cache) => cache.valueForm()) === "any");
  }

  /** The same cache in another version. `invalidateTag`, `deletePattern` and `clear` reach all versions. */
  withVersion(version: string | number): Cache<T> {
    return new Cache(this.name, { ...this.#options, version });
  }

  /**
   * The value of an entry. If there is none, one caller among all processes computes it, and the others wait, by default without end. An
   * entry that cannot be read counts as missing. A value that cannot be stored is returned all the same, with a warning.
   */
  async getOrCompute<V extends T = T>(
    key: string,
    compute: (entry: ComputedEntry) => V | PromiseLike<V>,
    options: ComputeOptions = {},
  ): Promise<V> {
    const values = await getOrCompute(this.#request<V>(options), checkKeys([key]), async (_, entry) => [await compute(entry)]);
    return values[0] as V;
  }

  /** The same for many entries, in the order of the keys. `compute` gets the keys that this caller is to compute, and returns their values. */
  async getOrComputeMany<V extends T = T>(
    keys: readonly string[],
    compute: (missing: string[], entry: ComputedEntry) => readonly V[] | PromiseLike<readonly V[]>,
    options: ComputeOptions = {},
  ): Promise<V[]> {
    return getOrCompute(this.#request<V>(options), checkKeys(keys), compute);
  }

  /** The value of an entry; `undefined` if there is none, or if it is stale and this caller has to recompute and `set` it. */
  async get<V extends T = T>(key: string, options?: EntryOptions): Promise<V | undefined> {
    return this.#get<V>([key], options)[0];
  }

  /** The values of many entries, in the order of the keys. */
  async getMany<V extends T = T>(keys: readonly string[], options?: EntryOptions): Promise<(V | undefined)[]> {
    return this.#get<V>(keys, options);
  }

  /** Stores a value. One that would come back changed is an `EncodeError`. */
  async set(key: string, value: T, options: WriteOptions = {}): Promise<void> {
    this.#set([this.#encoded(key, value)], options);
  }

  /** Stores many values: pairs of key and value, such as a `Map` or `Object.entries`. */
  async setMany(entries: Iterable<readonly [string, T]>, options: WriteOptions = {}): Promise<void> {
    this.#set(Array.from(entries, ([key, value]) => this.#encoded(key, value)), options);
  }

  /**
   * Changes a value without losing the update of another caller, and returns what `compute` returned last. `compute` gets the value or
   * `undefined`, and returns the new value, `KEEP` or `DELETE`. It runs again if the entry has changed meanwhile, and cannot be async.
   * The entry keeps its expiry and tags, unless the options have others. This cache then reads the value as after a `set`. Fields that
   * `parse` ignores stay, and unchanged data keeps its stored form. An update that would lose stored data, or whose result cannot be read
   * back, is an `EncodeError`. A result whose data `parse` changes is returned with that change.
   */
  async update<R extends Change<T>>(key: string, compute: (value: T | undefined) => R, options: ResultOptions<T> = {}): Promise<R> {
    const { content, tags, expire, guard, replace } = options;
    const [fixed, expireOf] = typeof expire === "function" ? [undefined, expire] : [expire, undefined];
    return update(this.#target(key, { content, tags, expire: fixed }), this.#values, compute, { guard, replace, expireOf });
  }

  /**
   * Adds to a counter, and returns the sum. A missing counter begins at 0, and only then gets the expiry. A sum that is no safe integer
   * is an `InvalidError`, and the counter keeps its value unless the error has `mayHaveHappened`.
   */
  increment(key: string, by?: number, options?: WriteOptions): Promise<number>;
  /** The same for sums of up to 64 bits with sign. */
  increment(key: string, by: bigint, options?: WriteOptions): Promise<bigint>;
  async increment(key: string, by: number | bigint = 1, options: WriteOptions = {}): Promise<number | bigint> {
    return increment(this.#target(key, options), by, () => this.#call((cache) => cache.valueForm()), host.passesNegatives());
  }

  /** Restarts the expiry of an entry. If neither the call nor the cache has one, the entry keeps its own. Returns false if there is no entry. */
  async touch(key: string, options: WriteOptions = {}): Promise<boolean> {
    return this.#target(key, options).apply({ tag: "touch" }).tag === "done";
  }

  /** Stores a value if the entry is missing, and returns whether it did. */
  async setIfAbsent(key: string, value: T, options: WriteOptions = {}): Promise<boolean> {
    return this.#target(key, options).apply({ tag: "set-if-absent", val: this.#values.writeGiven(value) }).tag === "done";
  }

  async exists(key: string, options?: EntryOptions): Promise<boolean> {
    return this.#ttl(key, options) !== undefined;
  }

  async ttl(key: string, options?: EntryOptions): Promise<Ttl> {
    return this.#ttl(key, options);
  }

  /** Deletes an entry. Returns false if there was none. */
  async delete(key: string, options?: EntryOptions): Promise<boolean> {
    return this.#delete([key], options) > 0;
  }

  /** Deletes many entries, and returns how many existed. */
  async deleteMany(keys: readonly string[], options?: EntryOptions): Promise<number> {
    return this.#delete(keys, options);
  }

  /** Deletes the entries whose key matches a pattern with `*`, `?` and `[a-z]`, and returns how many there were. */
  async deletePattern(pattern: string): Promise<number> {
    return Number(this.#call((cache) => cache.deletePattern(checkText(pattern, "pattern"))));
  }

  /** Deletes all entries, and returns how many there were. */
  async clear(): Promise<number> {
    return Number(this.#call((cache) => cache.clear()));
  }

  /** Removes all entries with the tag, also those that are still being computed. Returns false if no entry can have it. */
  async invalidateTag(tag: string): Promise<boolean> {
    return this.#call((cache) => cache.invalidateTag(checkText(tag, "tag")));
  }

  #get<V>(keys: readonly string[], options: EntryOptions | undefined): (V | undefined)[] {
    const results = this.#call((cache) => cache.get(checkKeys(keys), { content: contentOf(options), joined: false }));
    const values: (V | undefined)[] = [];
    for (let at = 0; at < results.length; at++) {
      const reading = unwrap(results[at] as wit.Result<wit.Reading>);
      values[at] = reading.tag === "hit" ? (this.#values.read(reading.val) as unknown as V) : undefined;
    }
    return values;
  }

  #encoded(key: string, value: T): [string, Uint8Array] {
    return [checkText(key, "key"), this.#values.writeGiven(value)];
  }

  #set(encoded: [string, Uint8Array][], options: WriteOptions): void {
    const given = { content: contentOf(options), expire: expireOf(options), tags: checkTexts(options.tags, "tag") };
    this.#call((cache) => cache.set(encoded, given));
  }

  #ttl(key: string, options: EntryOptions | undefined): Ttl {
    const [ttl] = this.#call((cache) => cache.ttl(checkKeys([key]), { content: contentOf(options) }));
    if (ttl?.tag === "remaining") return Number(ttl.val);
    return ttl?.tag === "persistent" ? Infinity : undefined;
  }

  #delete(keys: readonly string[], options: EntryOptions | undefined): number {
    return Number(this.#call((cache) => cache.delete(checkKeys(keys), { content: contentOf(options) })));
  }

  #call<R>(perform: (cache: wit.Cache) => R): R {
    return call(() => perform(cacheHandle(this.#id, this.#open)));
  }

  #target(key: string, options: WriteOptions): Target {
    const given = { expire: expireOf(options), tags: checkTexts(options.tags, "tag") };
    return {
      revise: () => this.#call((cache) => cache.revise(checkText(key, "key"), { content: contentOf(options) })),
      apply: (operation) => this.#call((cache) => cache.apply(checkText(key, "key"), operation, { ...given, content: contentOf(options) })),
      options: given,
    };
  }

  #request<V>(options: ComputeOptions): Request<V> {
    const { version, identity } = this.#options;
    const content = contentOf(options);
    // Checked here, so that a mistake does not pass for a value that cannot be stored.
    expireOf(options);
    return {
      cache: this.name,
      scope: () => JSON.stringify([this.name, version?.toString(), stage(identity), content?.join()]),
      content,
      tags: checkTexts(options.tags, "tag"),
      expire: options.expire,
      failures: options.failures === undefined ? undefined : milliseconds(options.failures, "failures") || 1n,
      wait: options.wait === undefined || options.wait === Infinity ? Infinity : Number(milliseconds(options.wait, "wait")),
      call: (perform) => this.#call(perform),
      values: this.#values as Values<unknown> as Values<V>,
    };
  }
}

addCacheStep(Cache);

function checkKeys(keys: readonly string[]): string[] {
  return checkTexts(keys, "key");
}

function contentOf(options: EntryOptions | undefined): Uint8Array | undefined {
  return options?.content === undefined ? undefined : encodeContent(options.content);
}

function expireOf(options: WriteOptions): bigint | undefined {
  return optionalMilliseconds(options.expire, "expire");
}

function stage(name: string | null | undefined): wit.Stage {
  if (name === undefined) return { tag: "default" };
  return name === null ? { tag: "none" } : { tag: "named", val: name };
}

function convert(options: CacheOptions): wit.CacheOptions {
  const unset = options.inherit === false ? null : undefined;
  const { version, expire = unset, herd = unset, identity, serializer, compressor } = options;
  const stages = { identity: stage(identity), serializer: stage(serializer), compressor: stage(compressor) };
  return { version: version?.toString(), ...stages, expire: expiry(expire), herd: protection(herd) };
}

function expiry(expire: number | null | undefined): wit.Expiry {
  if (expire === undefined) return { tag: "default" };
  return expire === null ? { tag: "never" } : { tag: "after", val: milliseconds(expire, "expire") };
}

function protection(herd: Herd | null | undefined): wit.Herd {
  if (!herd) return { tag: herd === undefined ? "default" : "off" };
  const [herdTimeout, extendTimeout] = [milliseconds(herd.herdTimeout, "herdTimeout"), milliseconds(herd.extendTimeout, "extendTimeout")];
  return { tag: "on", val: { herdTimeout, extendTimeout } };
}
