// Caches in memory. They have no stages, but refuse the values that the serializer `json` or no serializer would.

import { attempt, fail, failure } from "../calls";
import { add } from "../counter";
import { crc32 } from "../crc32";
import type * as wit from "../host";
import { limit } from "./rate-limits";
import { type Access, type Origin, apply, revise } from "./revisions";
import { type Entry, checkAvailable, checkKey, checkLimit, checkName, checkSize, checkTime, deleting, refuse, store, timeOf } from "./store";
import { checkValue, preferringJson, received, valueFormOf } from "./values";

const MAX_TAGS = 16;
const MAX_TAG = 128;
const MAX_PATTERN = 1024;
const MAX_CONTENT = 2 ** 20;
const MAX_BATCH_ENTRIES = 10_000;
const MAX_BATCH_BYTES = 64 * 2 ** 20;

/** The expiry of a computed value if nobody has chosen one. */
const COMPUTED_EXPIRY = 86_400_000n;

type Content = Uint8Array | undefined;

interface Vacancy extends wit.Vacancy {
  fill(cbor: Uint8Array, options: wit.FillOptions): wit.Filling;
}

export const caches: Pick<wit.Host, "Cache" | "Vacancy"> = {
  Cache: { open: (name, options) => new Cache(name, options) },
  Vacancy: { fill: (values: [Vacancy, Uint8Array][], options) => values.map(([vacancy, cbor]) => attempt(() => vacancy.fill(cbor, options))) },
};

class Cache implements wit.Cache {
  readonly #name: string;
  readonly #version: string;
  readonly #form: wit.ValueForm;
  readonly #hasIdentity: boolean;
  readonly #expire: bigint | undefined;
  readonly #computedExpire: bigint | undefined;
  readonly #herd: { herdTimeout: bigint; extendTimeout: bigint } | undefined;
  /** What a call gets for a stored value. */
  #send = (cbor: Uint8Array) => cbor;

  constructor(name: string, { version = "", expire, herd, identity, serializer }: wit.CacheOptions) {
    this.#name = name;
    this.#version = version;
    this.#form = valueFormOf(serializer);
    this.#hasIdentity = identity.tag !== "none";
    this.#expire = timeOf(expire);
    this.#computedExpire = expire.tag === "default" ? COMPUTED_EXPIRY : undefined;
    this.#herd = herd.tag === "on" ? herd.val : undefined;
    checkName("cache name", name);
    if (version !== "") checkName("version", version);
    checkTime("expiry", this.#expire);
    checkTime("herd timeout", this.#herd?.herdTimeout);
    checkTime("extend timeout", this.#herd?.extendTimeout);
  }

  valueForm(): wit.ValueForm {
    return this.#form;
  }

  useJson(): void {
    this.#send = preferringJson;
  }

  get(keys: string[], { content }: wit.EntryOptions): wit.Result<wit.Reading>[] {
    this.#checkKeys(keys, content);
    const readings = keys.map((key) => this.#read(this.#entry(key, content)));
    checkBatchBytes(readings.flatMap((reading) => (reading.tag === "hit" ? [reading.val] : [])));
    return readings.map((val) => ({ tag: "ok", val: val.tag === "hit" ? { tag: "hit", val: this.#send(val.val) } : val }));
  }

  lookup(keys: string[], { content, wait, tags, unreadable }: wit.LookupOptions): wit.Outcome[] {
    checkLimit("entries in one call", keys.length, MAX_BATCH_ENTRIES);
    const checks = keys.map((key) => attempt(() => this.#checkKeys([key], content)));
    for (const { val } of checks) if (val && val.kind !== "limit") fail(val);
    checkTags(tags);
    return keys.map((key, at) => {
      // The value of a key or a content that is too large is computed all the same.
      const isUnstored = checks[at]?.tag === "err" || (store.isDown && wait.tag === "forever");
      const unstored = (): wit.Outcome => ({ tag: "vacant", val: this.#vacancy({ cache: this.#name, key }, undefined) });
      if (isUnstored) return unstored();
      const entry = this.#entry(key, content);
      if (entry.value !== undefined && unreadable.length > 0 && unreadable.includes(crc32(this.#send(entry.value.cbor)))) {
        if (entry.value.isComputed || !isCounter(entry.value.cbor, this.#form)) remove(entry);
        else if (wait.tag === "forever") return unstored();
        else fail(failure("corrupt", `the counter ${JSON.stringify(key)} has another type than the caller expects: read it as an integer`));
      }
      if (isDue(entry)) return { tag: "vacant", val: this.#vacancy(entry, this.#claim(entry, tags)) };
      if (entry.value !== undefined) return { tag: "hit", val: this.#send(entry.value.cbor) };
      return entry.failure === undefined ? { tag: "busy" } : { tag: "failed", val: entry.failure.why };
    });
  }

  set(given: [string, Uint8Array][], { content, expire, tags }: wit.EntryOptions & wit.FillOptions): void {
    const entries = given.map(([key, value]) => [key, received(value)] as const);
    // A batch with one bad entry stores nothing.
    this.#checkKeys(entries.map(([key]) => key), content);
    checkOptions({ expire, tags });
    for (const [, cbor] of entries) checkValue(this.#form, cbor);
    checkBatchBytes(entries.map(([, cbor]) => cbor));
    for (const [key, cbor] of entries) this.#write(this.#entry(key, content), cbor, { expire, tags }, { hasStalePeriod: true, isComputed: false });
  }

  ttl(keys: string[], { content }: wit.EntryOptions): wit.TimeToLive[] {
    this.#checkKeys(keys, content);
    return keys.map((key) => {
      const { value } = this.#entry(key, content);
      if (value === undefined) return { tag: "absent" };
      if (value.expires === Infinity) return { tag: "persistent" };
      return { tag: "remaining", val: BigInt(Math.ceil(Math.max(0, value.expires - store.now))) };
    });
  }

  delete(keys: string[], { content }: wit.EntryOptions): bigint {
    this.#checkKeys(keys, content);
    if (keys.length === 0) return 0n;
    return deleting(() => BigInt(keys.filter((key) => remove(this.#entry(key, content))).length));
  }

  deletePattern(pattern: string): bigint {
    checkSize("pattern", pattern, MAX_PATTERN);
    const matcher = globToRegExp(pattern);
    return deleting(() => BigInt(this.#all().filter((entry) => matcher.test(entry.key) && remove(entry)).length));
  }

  clear(): bigint {
    store.buckets.delete(this.#name);
    return this.deletePattern("*");
  }

  invalidateTag(tag: string): boolean {
    checkTags([tag]);
    return deleting(() => {
      const entries = this.#all();
      const tagged = entries.filter((entry) => [entry.value, entry.claim, entry.failure].some((part) => part?.tags.includes(tag)));
      for (const { claim } of entries) claim?.invalidated.add(tag);
      tagged.forEach(remove);
      return tagged.length > 0;
    });
  }

  revise(key: string, { content }: wit.EntryOptions): [Uint8Array | undefined, wit.Revision] {
    return revise(this.#access(key, content));
  }

  apply(key: string, operation: wit.Operation, options: wit.EntryOptions & wit.FillOptions): wit.Applied {
    return apply(this.#access(key, options.content), operation, options);
  }

  limit(key: string, action: wit.LimitAction, { rate }: { rate?: wit.Rate }): wit.LimitOutcome {
    const perform = () => limit(this.#name, key, action, rate);
    return action.tag === "reset" ? deleting(perform) : perform();
  }

  [Symbol.dispose](): void {
    // The entries belong to the store.
  }

  #access(key: string, content: Content): Access {
    this.#checkKeys([key], content);
    const read = () => this.#entry(key, content);
    return {
      form: this.#form,
      read,
      send: this.#send,
      check: checkOptions,
      hasExpiry: this.#expire !== undefined,
      write: (value, options, origin, old) => this.#write(read(), received(value), options, origin, old),
      remove: () => remove(read()),
    };
  }

  #checkKeys(keys: string[], content: Content): void {
    checkLimit("entries in one call", keys.length, MAX_BATCH_ENTRIES);
    keys.forEach(checkKey);
    if (content === undefined) return;
    checkLimit("bytes of content", content.length, MAX_CONTENT);
    if (!this.#hasIdentity) refuse("a cache without an identity takes no content: put it into the key, or choose an identity");
  }

  #entry(key: string, content: Content): Entry {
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

  #write(entry: Entry, cbor: Uint8Array, { expire, tags }: wit.FillOptions, origin: Origin, old?: Entry["value"]): void {
    checkOptions({ expire, tags });
    checkValue(this.#form, cbor);
    const lifetime = expire ?? this.#expire;
    if (lifetime !== undefined && this.#herd !== undefined) checkTime("expiry with the herd timeout", lifetime + this.#herd.herdTimeout);
    const expires = old?.expires ?? store.now + Number(lifetime ?? Infinity);
    if (old === undefined) remove(entry);
    // The result of a refresh is discarded, but no second one begins before its end.
    if (entry.claim !== undefined) entry.claim.isVoided = true;
    entry.writes = (entry.writes ?? 0) + 1;
    const staleUntil = old?.staleUntil ?? expires + (origin.hasStalePeriod ? Number(this.#herd?.herdTimeout ?? 0) : 0);
    entry.value = { cbor: cbor.slice(), tags, expires, staleUntil, isComputed: origin.isComputed, hasDefaultExpiry: origin.hasDefaultExpiry ?? false };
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
      fill: (value, { expire, tags }) => {
        if (claim === undefined) return "without-store";
        checkAvailable();
        if (!isValid() || claim.isVoided === true || tags.some((tag) => claim.invalidated.has(tag))) return "outdated";
        const options = { expire: expire ?? this.#computedExpire, tags: [...claim.tags, ...tags] };
        const hasDefaultExpiry = options.expire !== expire;
        this.#write(entry, received(value), options, { hasStalePeriod: !hasDefaultExpiry, isComputed: true, hasDefaultExpiry });
        return "stored";
      },
      // As on a platform without settings for failures: it has no pause of its own, and serves no stale value after an error.
      fail(why, pause) {
        checkTime("pause after a failure", pause);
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

function isCounter(cbor: Uint8Array, form: wit.ValueForm): boolean {
  return attempt(() => add(cbor, 0n, form)).tag === "ok";
}

/** Returns whether there was a value. */
function remove(entry: Entry): boolean {
  const existed = entry.value !== undefined;
  entry.value = entry.failure = entry.claim = undefined;
  return existed;
}

function checkBatchBytes(values: Uint8Array[]): void {
  checkLimit("bytes of values in one call", values.reduce((size, cbor) => size + cbor.length, 0), MAX_BATCH_BYTES);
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
  const codeOf = (part: string) => part.replace(/^\\/, "").codePointAt(0) ?? 0;
  const literal = (part: string) => `\\u{${codeOf(part).toString(16)}}`;
  const range = (_: string, from: string, to = from) => [from, to].sort((a, b) => codeOf(a) - codeOf(b)).map(literal).join("-");
  const source = pattern.replace(/\\.|\[(\^?)((?:\\.|[^\]\\])*)\]|./gsu, (part, not: string | undefined, set: string | undefined) => {
    if (part === "[" || part === "\\") refuse(`the pattern ${JSON.stringify(pattern)} has an unfinished set or escape`);
    if (set !== undefined) return `[${not ?? ""}${set.replace(/(\\.|.)(?:-(\\.|.))?/gsu, range)}]`;
    if (part === "*") return ".*";
    return part === "?" ? "." : literal(part);
  });
  return new RegExp(`^${source}$`, "su");
}
