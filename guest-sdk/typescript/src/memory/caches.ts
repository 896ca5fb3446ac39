// Caches in memory. They have no stages, but refuse the values that the serializer `json` or no serializer would.

import { attempt, fail, failure, timeOf, valueFormOf } from "../calls";
import { Float, Tagged, decodeItem } from "../cbor";
import { crc32 } from "../crc32";
import type * as wit from "../host";
import { take } from "./rate-limits";
import { revise } from "./revisions";
import { type Entry, checkAvailable, checkName, checkSize, checkTime, refuse, store } from "./store";

const MAX_TAGS = 16;
const MAX_TAG = 128;

type Content = Uint8Array | undefined;

interface Vacancy extends wit.Vacancy {
  fill(cbor: Uint8Array, options: wit.FillOptions): wit.Filling;
}

export const caches: Pick<wit.Contract, "Cache" | "Vacancy"> = {
  Cache: { open: (name, options) => new Cache(name, options) },
  Vacancy: { fill: (values: [Vacancy, Uint8Array][], options) => values.map(([vacancy, cbor]) => attempt(() => vacancy.fill(cbor, options))) },
};

class Cache implements wit.Cache {
  readonly #name: string;
  readonly #version: string;
  readonly #form: wit.ValueForm;
  readonly #expire: bigint | undefined;
  readonly #herd: { herdTimeout: bigint; extendTimeout: bigint } | undefined;

  constructor(name: string, { version = "", expire, herd, serializer }: wit.CacheOptions) {
    this.#name = name;
    this.#version = version;
    this.#form = valueFormOf(serializer);
    this.#expire = timeOf(expire);
    this.#herd = herd.tag === "on" ? herd.val : undefined;
    checkName("cache name", name);
    if (version !== "") checkName("version", version);
    checkTime("expiry", this.#expire);
  }

  valueForm(): wit.ValueForm {
    return this.#form;
  }

  get(keys: string[], { content }: wit.EntryOptions): wit.Result<wit.Reading>[] {
    return keys.map((key) => attempt(() => this.#read(this.#entry(key, content))));
  }

  lookup(keys: string[], { content, wait, tags, unreadable }: wit.LookupOptions): wit.Outcome[] {
    checkTags(tags);
    return keys.map((key) => {
      if (store.isDown && wait.tag === "forever") return { tag: "vacant", val: this.#vacancy({ cache: this.#name, key }, undefined) };
      const entry = this.#entry(key, content);
      if (entry.value !== undefined && unreadable.length > 0 && unreadable.includes(crc32(entry.value.cbor))) remove(entry);
      if (isDue(entry)) return { tag: "vacant", val: this.#vacancy(entry, this.#claim(entry, tags)) };
      if (entry.value !== undefined) return { tag: "hit", val: entry.value.cbor };
      return entry.failure === undefined ? { tag: "busy" } : { tag: "failed", val: entry.failure.why };
    });
  }

  set(entries: [string, Uint8Array][], { content, expire, tags }: wit.EntryOptions & wit.FillOptions): void {
    for (const [key, cbor] of entries) this.#write(this.#entry(key, content), cbor, expire, tags);
  }

  ttl(keys: string[], { content }: wit.EntryOptions): wit.TimeToLive[] {
    return keys.map((key) => {
      const { value } = this.#entry(key, content);
      if (value === undefined) return { tag: "absent" };
      if (value.expires === Infinity) return { tag: "persistent" };
      return { tag: "remaining", val: BigInt(Math.ceil(Math.max(0, value.expires - store.now))) };
    });
  }

  delete(keys: string[], { content }: wit.EntryOptions): bigint {
    return BigInt(keys.filter((key) => remove(this.#entry(key, content))).length);
  }

  deletePattern(pattern: string): bigint {
    const matcher = globToRegExp(pattern);
    return BigInt(this.#all().filter((entry) => matcher.test(entry.key) && remove(entry)).length);
  }

  clear(): bigint {
    checkAvailable();
    store.buckets.delete(this.#name);
    return this.deletePattern("*");
  }

  invalidateTag(tag: string): boolean {
    checkTags([tag]);
    const entries = this.#all();
    const tagged = entries.filter((entry) => [entry.value, entry.claim, entry.failure].some((part) => part?.tags.includes(tag)));
    for (const { claim } of entries) claim?.invalidated.add(tag);
    tagged.forEach(remove);
    return tagged.length > 0;
  }

  revise(key: string, { content }: wit.EntryOptions): [Uint8Array | undefined, wit.Revision] {
    const read = () => this.#entry(key, content);
    return revise({
      form: this.#form,
      read,
      check: checkOptions,
      write: (cbor, { expire, tags }, old) => this.#write(read(), cbor, expire, tags, old),
      remove: () => remove(read()),
    });
  }

  take(key: string, cost: number, { rate }: { rate?: wit.Rate }): wit.Decision {
    return take(this.#name, key, cost, rate);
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

  #read(entry: Entry): wit.Reading {
    if (entry.value === undefined) return { tag: "miss" };
    if (!isDue(entry)) return { tag: "hit", val: entry.value.cbor };
    this.#claim(entry, []);
    return { tag: "miss" };
  }

  #write(entry: Entry, cbor: Uint8Array, expire: bigint | undefined, tags: string[], old?: Entry["value"]): void {
    checkOptions({ expire, tags });
    if (cbor.length === 0) refuse("the value is not CBOR");
    checkFormat(this.#form, cbor);
    const expires = old?.expires ?? store.now + Number(expire ?? this.#expire ?? Infinity);
    remove(entry);
    entry.writes = (entry.writes ?? 0) + 1;
    entry.value = { cbor: cbor.slice(), tags, expires, staleUntil: old?.staleUntil ?? expires + Number(this.#herd?.herdTimeout ?? 0) };
  }

  #claim(entry: Entry, tags: string[]): Entry["claim"] {
    // Only a reader of a stale value has a time limit.
    const until = store.now + Number((entry.value && this.#herd?.extendTimeout) ?? Infinity);
    return (entry.claim = { until, tags, invalidated: new Set() });
  }

  /** Without a claim, it stores nothing. */
  #vacancy(entry: Entry, claim: Entry["claim"]): Vacancy {
    const isValid = () => claim !== undefined && entry.claim === claim;
    return {
      fill: (cbor, { expire, tags }) => {
        if (claim === undefined) return "without-store";
        checkAvailable();
        if (!isValid() || tags.some((tag) => claim.invalidated.has(tag))) return "outdated";
        this.#write(entry, cbor, expire, [...claim.tags, ...tags]);
        return "stored";
      },
      // As on a platform without settings for failures: it has no pause of its own, and serves no stale value after an error.
      fail(why, pause) {
        if (!isValid()) return {};
        entry.claim = undefined;
        checkAvailable();
        const tags = entry.value === undefined ? (claim?.tags ?? []) : [];
        if (pause !== undefined) entry.failure = { why, tags, until: Math.min(store.now + Number(pause), entry.value?.staleUntil ?? Infinity) };
        return {};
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

function checkFormat(form: wit.ValueForm, cbor: Uint8Array): void {
  if (form === "bytes" && !(decodeItem(cbor) instanceof Uint8Array)) refuse("a cache without a serializer takes only a Uint8Array");
  if (form === "json" && !isJson(decodeItem(cbor))) {
    fail(failure("stage", "the serializer json takes only null, booleans, finite numbers, strings, and arrays and objects of these"));
  }
}

function isJson(item: unknown): boolean {
  if (item === undefined || item instanceof Uint8Array || item instanceof Map || item instanceof Tagged) return false;
  if (typeof item === "number" || item instanceof Float) return Number.isFinite(Number(item));
  return typeof item !== "object" || item === null || Object.values(item).every(isJson);
}

function checkOptions({ expire, tags }: wit.FillOptions): void {
  checkTags(tags);
  checkTime("expiry", expire);
}

function checkTags(tags: string[]): void {
  if (new Set(tags).size > MAX_TAGS) fail(failure("limit", `an entry has more than ${MAX_TAGS} tags`));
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
