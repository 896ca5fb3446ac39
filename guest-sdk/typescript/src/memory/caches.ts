// Caches in memory. They have no stages.

import { ENDLESS } from "../calls";
import { crc32 } from "../crc32";
import type * as wit from "../host";
import { type Entry, checkAvailable, checkName, checkSize, checkTime, fail, refuse, store } from "./store";

const MAX_TAGS = 16;
const MAX_TAG = 128;

type Content = Uint8Array | undefined;
type Expire = bigint | undefined;

export const caches: Pick<wit.Host, "Cache" | "Vacancy"> = {
  Cache: {
    open: (name, options) => new Cache(name, "", options),
    openVersion: (name, version, options) => new Cache(name, version, options),
  },
  Vacancy: {
    fillMany: (fills, expire) =>
      fills.map(([vacancy, cbor]) => {
        try {
          return { tag: "ok", val: vacancy.fillTagged(cbor, expire, []) };
        } catch {
          return { tag: "err" };
        }
      }),
    // As on a platform without settings for failures: the next caller tries at once, and nobody gets an old value instead.
    computationFailed(vacancy) {
      vacancy[Symbol.dispose]();
      return undefined;
    },
  },
};

class Cache implements wit.Cache {
  readonly #name: string;
  readonly #version: string;
  readonly #options: wit.CacheOptions | undefined;

  constructor(name: string, version: string, options: wit.CacheOptions | undefined) {
    checkName("cache name", name);
    if (version !== "") checkName("version", version);
    checkTime("expiry", options?.expire);
    this.#name = name;
    this.#version = version;
    this.#options = options;
  }

  get(key: string, content: Content): Uint8Array | undefined {
    const entry = this.#entry(key, content);
    if (entry.value === undefined || !isDue(entry)) return entry.value?.cbor;
    this.#claim(entry, []);
    return undefined;
  }

  getMany(keys: string[], content: Content): (Uint8Array | undefined)[] {
    return keys.map((key) => this.get(key, content));
  }

  set(key: string, cbor: Uint8Array, content: Content, expire: Expire): void {
    this.setTagged(key, cbor, content, expire, []);
  }

  setTagged(key: string, cbor: Uint8Array, content: Content, expire: Expire, tags: string[]): void {
    this.#write(this.#entry(key, content), cbor, expire, tags);
  }

  setMany(entries: [string, Uint8Array][], content: Content, expire: Expire): void {
    this.setManyTagged(entries, content, expire, []);
  }

  setManyTagged(entries: [string, Uint8Array][], content: Content, expire: Expire, tags: string[]): void {
    for (const [key, cbor] of entries) this.setTagged(key, cbor, content, expire, tags);
  }

  exists(key: string, content: Content): boolean {
    return this.#entry(key, content).value !== undefined;
  }

  ttl(key: string, content: Content): wit.TimeToLive {
    const { value } = this.#entry(key, content);
    if (value === undefined) return { tag: "absent" };
    if (value.expires === Infinity) return { tag: "persistent" };
    return { tag: "remaining", val: BigInt(Math.ceil(Math.max(0, value.expires - store.now))) };
  }

  delete(key: string, content: Content): boolean {
    return remove(this.#entry(key, content));
  }

  deleteMany(keys: string[], content: Content): bigint {
    return BigInt(keys.filter((key) => this.delete(key, content)).length);
  }

  deletePattern(pattern: string): bigint {
    const matcher = globToRegExp(pattern);
    return BigInt(this.#all().filter((entry) => matcher.test(entry.key) && remove(entry)).length);
  }

  clear(): bigint {
    return this.deletePattern("*");
  }

  invalidateTag(tag: string): boolean {
    checkTags([tag]);
    const entries = this.#all();
    const tagged = entries.filter(({ value, claim }) => [...(value?.tags ?? []), ...(claim?.tags ?? [])].includes(tag));
    for (const { claim } of entries) claim?.invalidated.add(tag);
    tagged.forEach(remove);
    return tagged.length > 0;
  }

  lookupTagged(key: string, content: Content, wait: bigint, tags: string[], unreadable: Uint32Array = new Uint32Array()): wit.Outcome {
    checkTags(tags);
    if (store.isDown && wait === ENDLESS) {
      return { tag: "vacant", val: this.#vacancy({ cache: this.#name, key }, undefined) };
    }
    const entry = this.#entry(key, content);
    if (entry.value !== undefined && unreadable.length > 0 && unreadable.includes(crc32(entry.value.cbor))) remove(entry);
    if (isDue(entry)) return { tag: "vacant", val: this.#vacancy(entry, this.#claim(entry, tags)) };
    if (entry.value !== undefined) return { tag: "hit", val: entry.value.cbor };
    return entry.failure === undefined ? { tag: "busy" } : { tag: "failed", val: entry.failure.why };
  }

  lookupMany(keys: string[], content: Content, wait: bigint, tags: string[], unreadable: Uint32Array): wit.Outcome[] {
    return keys.map((key) => this.lookupTagged(key, content, wait, tags, unreadable));
  }

  [Symbol.dispose](): void {
    // The entries belong to the store.
  }

  #entry(key: string, content: Content): Entry {
    if (key === "") refuse("the key is empty");
    checkAvailable();
    const id = JSON.stringify([this.#name, this.#version, key, content?.join()]);
    const entry = store.entries.get(id) ?? { cache: this.#name, key };
    store.entries.set(id, entry);
    return withoutExpired(entry);
  }

  /** The entries of all versions. */
  #all(): Entry[] {
    checkAvailable();
    return [...store.entries.values()].filter(({ cache }) => cache === this.#name).map(withoutExpired);
  }

  #write(entry: Entry, cbor: Uint8Array, expire: Expire, tags: string[]): void {
    checkTags(tags);
    checkTime("expiry", expire);
    if (cbor.length === 0) refuse("the value is not CBOR");
    const expires = store.now + Number(expire ?? this.#options?.expire ?? Infinity);
    remove(entry);
    entry.value = { cbor: cbor.slice(), tags, expires, staleUntil: expires + Number(this.#options?.herd?.herdTimeout ?? 0) };
  }

  #claim(entry: Entry, tags: string[]): Entry["claim"] {
    // Only a reader of a stale value has a time limit.
    const until = store.now + Number((entry.value && this.#options?.herd?.extendTimeout) ?? Infinity);
    return (entry.claim = { until, tags, invalidated: new Set() });
  }

  /** Without a claim, it stores nothing. */
  #vacancy(entry: Entry, claim: Entry["claim"]): wit.Vacancy {
    const isValid = () => claim !== undefined && entry.claim === claim;
    return {
      fillTagged: (cbor, expire, tags) => {
        if (claim === undefined) return false;
        checkAvailable();
        if (!isValid() || tags.some((tag) => claim.invalidated.has(tag))) return false;
        this.#write(entry, cbor, expire, [...claim.tags, ...tags]);
        return true;
      },
      fail(why, expire) {
        if (!isValid()) return false;
        checkAvailable();
        entry.claim = undefined;
        entry.failure = { why, until: Math.min(store.now + Number(expire), entry.value?.staleUntil ?? Infinity) };
        return true;
      },
      [Symbol.dispose]() {
        if (isValid()) entry.claim = undefined;
      },
    };
  }
}

function withoutExpired(entry: Entry): Entry {
  if (entry.value !== undefined && entry.value.staleUntil <= store.now) entry.value = undefined;
  if (entry.failure !== undefined && entry.failure.until <= store.now) entry.failure = undefined;
  return entry;
}

/** Whether the next caller has to compute the entry. */
function isDue({ value, failure, claim }: Entry): boolean {
  return (value?.expires ?? 0) <= store.now && failure === undefined && (claim?.until ?? 0) <= store.now;
}

/** Returns whether there was a value. */
function remove(entry: Entry): boolean {
  const existed = entry.value !== undefined;
  entry.value = entry.failure = entry.claim = undefined;
  return existed;
}

function checkTags(tags: string[]): void {
  if (new Set(tags).size > MAX_TAGS) fail({ tag: "limit", val: `an entry has more than ${MAX_TAGS} tags` });
  for (const tag of tags) checkSize("tag", tag, MAX_TAG);
}

function globToRegExp(pattern: string): RegExp {
  const literal = (part: string) => `\\u{${(part.replace(/^\\/, "").codePointAt(0) ?? 0).toString(16)}}`;
  const source = pattern.replace(/\\.|\[(\^?)((?:\\.|[^\]\\])+)\]|./gsu, (part, not: string | undefined, set: string | undefined) => {
    if (part === "[" || part === "\\") refuse(`the pattern ${JSON.stringify(pattern)} has an unfinished set or escape`);
    if (set !== undefined) return `[${not ?? ""}${set.replace(/\\.|[^-]/gsu, literal)}]`;
    if (part === "*") return ".*";
    return part === "?" ? "." : literal(part);
  });
  return new RegExp(`^${source}$`, "su");
}
