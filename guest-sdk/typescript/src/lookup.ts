// Lookups that let one caller among all processes compute a missing value. A single entry is a batch of one.

import { host } from "#host";

import { attempt, checkTexts, invalid, optionalMilliseconds, orUndefined, waitFor } from "./calls";
import { crc32 } from "./crc32";
import { BellwetherError, BusyError, ComputationFailedError, CorruptError, DeniedError, InvalidError } from "./errors";
import type * as wit from "./host";
import { type Flight, SLICE, Signal, holdsAnything, instance, pause } from "./instance";
import { textOf } from "./text";
import type { Sent, Values } from "./values";

/** How often one lookup asks the host, while others keep storing values of another type. */
const MAX_LOOKUPS = 3;

/** How many characters of an error's text are sent. The host keeps 1 KiB, and would refuse a text that is too long for a call. */
const MAX_TEXT = 1024;

/** How many computations have begun in this instance. */
let computations = 0;

/** What a computation can decide about the entries that it computes. */
export interface ComputedEntry {
  /** Their lifetime in milliseconds; `undefined` for that of the cache. With an unusable one, the values are returned but not stored. */
  expire: number | undefined;
  /** Further tags, which became known during the computation. */
  readonly tags: string[];
}

/** A call of `getOrCompute` or `getOrComputeMany`. */
export interface Request<T> {
  readonly cache: string;
  /** What identifies an entry, apart from its key. */
  scope(): string;
  readonly content: Uint8Array | undefined;
  readonly tags: string[];
  readonly expire: number | undefined;
  readonly failures: bigint | undefined;
  /** How long to wait for the computations of others. */
  readonly wait: number;
  call<R>(perform: (cache: wit.Cache) => R): R;
  readonly values: Values<T>;
}

type Compute<T> = (missing: string[], entry: ComputedEntry) => readonly T[] | PromiseLike<readonly T[]>;

/** The value of a missing entry without a vacancy is computed, but not stored. */
type Found<T> = { tag: "hit"; value: T } | { tag: "missing"; vacancy?: wit.Vacancy } | { tag: "busy" } | { tag: "failed"; why: string };

/** One entry of a batch that is being computed. */
interface Part {
  key: string;
  flight: Flight;
}

/** A computed value on its way into the store. */
interface Fill<T> {
  readonly flight: Flight;
  readonly computed: T;
  written?: Sent<T>;
  /** Why it cannot be stored. */
  refusal?: string;
  /** Whether that is the fault of a stage. */
  isStageError?: boolean;
}

/** The expiry and the tags that a computation has chosen. */
interface Terms {
  readonly options: wit.FillOptions;
  /** Why they are unusable. */
  readonly refusal?: string;
}

export async function getOrCompute<T>(request: Request<T>, keys: readonly string[], compute: Compute<T>): Promise<T[]> {
  const values = new Map<string, T>();
  const within = host.computing.getStore() ?? [];
  const left = countdown(request.wait);
  const began = computations;
  let isRetry = false;
  for (let open = [...new Set(keys)]; open.length > 0; open = open.filter((key) => !values.has(key))) {
    const flights = flightsOf(request, open);
    const found = flights.size > 0 ? lookBesideFlights(request, open) : lookAndWait(request, open, left);
    const missing = new Map<string, wit.Vacancy | undefined>();
    let error: Error | undefined;
    for (const [key, outcome] of found) {
      const flight = flights.get(key);
      if (outcome.tag === "hit") values.set(key, outcome.value);
      else if (outcome.tag === "failed") error ??= new ComputationFailedError(outcome.why);
      else if (flight !== undefined && within.includes(flight)) error ??= recursive(request, key);
      if (outcome.tag === "missing") missing.set(key, outcome.vacancy);
    }
    if (error !== undefined) {
      dropVacancies(found);
      throw error;
    }
    const awaited = [...flights].filter(([key]) => !values.has(key));
    if (missing.size > 0) {
      // The vacancies end here, before the next lookup can wait. So callers whose keys overlap do not deadlock.
      for (const [key, value] of await computeBatch(request, missing, compute, within, isRetry)) values.set(key, value);
    } else if (left() <= 0 && open.every((key) => !values.has(key))) {
      throw busy(request, open);
    } else if (awaited.length > 0) {
      await Promise.all(awaited.map(([, flight]) => flight.ended.wait(left())));
      for (const [key, { shared, failure, isRetry: wasRetry, isOutdated, number }] of awaited) {
        // After one failure the next waiter tries. If that one fails too, the others do not repeat it one by one.
        if (failure !== undefined && wasRetry) throw new ComputationFailedError(failure);
        isRetry ||= failure !== undefined;
        // A change during the computation may have ended before a later call began.
        if (isOutdated && number <= began) continue;
        const read = shared && tryRead(request, shared);
        if (read !== undefined) values.set(key, read.value);
      }
    } else if (open.every((key) => !values.has(key))) {
      await pause(1);
    }
  }
  return keys.map((key) => values.get(key) as T);
}

/** Tells how much of a wait is left. An endless one saves the calls of the clock. */
function countdown(wait: number): () => number {
  if (wait === Infinity) return () => Infinity;
  const deadline = host.now() + wait;
  return () => Math.max(0, deadline - host.now());
}

function flightsOf(request: Request<unknown>, keys: string[]): Map<string, Flight> {
  const flights = new Map<string, Flight>();
  if (instance.flights.size === 0) return flights;
  const scope = request.scope();
  for (const key of keys) {
    const flight = instance.flights.get(scope + key);
    if (flight !== undefined) flights.set(key, flight);
  }
  return flights;
}

/** Looks up entries of which this instance is computing one. That must not wait, but there may be a stale or a newer value. */
function lookBesideFlights<T>(request: Request<T>, keys: string[]): Map<string, Found<T>> {
  try {
    return look(request, keys, () => 0);
  } catch (error) {
    if (isMistake(error)) throw error;
    return new Map(keys.map((key) => [key, { tag: "busy" }]));
  }
}

function lookAndWait<T>(request: Request<T>, keys: string[], left: () => number): Map<string, Found<T>> {
  if (holdsAnything()) {
    try {
      return look(request, keys, () => Math.min(SLICE, left()));
    } catch (error) {
      if (isMistake(error) || error instanceof CorruptError || request.wait !== Infinity) throw error;
      // If the store is back by then, an endless wait could be for somebody who needs this instance's lock.
      if (instance.holdings.size > 0) return new Map(keys.map((key) => [key, { tag: "missing" }]));
      // Only an endless wait lets the platform decide about computing without the store. It can be for another instance, which must not
      // be left waiting for this one.
      for (const flight of instance.claims) takeVacancy(flight)?.[Symbol.dispose]();
    }
  }
  return look(request, keys, left);
}

/** Asks the host, and asks it again for the entries whose values have another type. It replaces those that have not changed. */
function look<T>(request: Request<T>, keys: string[], wait: () => number): Map<string, Found<T>> {
  const found = new Map<string, Found<T>>();
  let [open, checksums, hasWork] = [keys, [] as number[], false];
  for (let lookups = 0; lookups < MAX_LOOKUPS && open.length > 0; lookups++) {
    let outcomes: wit.Outcome[];
    try {
      outcomes = ask(request, open, hasWork ? 0 : wait(), checksums);
    } catch (error) {
      if (!hasWork) throw error;
      // The caller deals with the other entries, and then asks again with its own wait.
      for (const key of open) found.set(key, { tag: "busy" });
      break;
    }
    const unreadable: string[] = [];
    checksums = [];
    for (const [at, key] of open.entries()) {
      const outcome = outcomes[at] ?? { tag: "busy" };
      const converted = convert(request, outcome);
      found.set(key, converted ?? { tag: "missing" });
      if (outcome.tag === "hit" && converted === undefined) {
        unreadable.push(key);
        checksums.push(crc32(outcome.val));
      } else if (outcome.tag !== "busy") {
        // The caller has something to do, and may have a vacancy that others wait for.
        hasWork = true;
      }
    }
    open = unreadable;
  }
  return found;
}

function ask(request: Request<unknown>, keys: string[], wait: number, unreadable: number[]): wit.Outcome[] {
  const options = { content: request.content, wait: waitFor(wait), tags: request.tags, unreadable: Uint32Array.from(unreadable) };
  return request.call((cache) => cache.lookup(keys, options));
}

/** `undefined` for a value of another type. */
function convert<T>(request: Request<T>, outcome: wit.Outcome): Found<T> | undefined {
  if (outcome.tag === "hit") return tryRead(request, outcome.val);
  if (outcome.tag === "vacant") return { tag: "missing", vacancy: outcome.val };
  return outcome.tag === "failed" ? { tag: "failed", why: outcome.val } : outcome;
}

function tryRead<T>(request: Request<T>, cbor: Uint8Array): { tag: "hit"; value: T } | undefined {
  return orUndefined(() => ({ tag: "hit", value: request.values.read(cbor) }));
}

/** Computes one value for each key, and stores those that have a vacancy. */
async function computeBatch<T>(
  request: Request<T>,
  missing: Map<string, wit.Vacancy | undefined>,
  compute: Compute<T>,
  within: readonly object[],
  isRetry: boolean,
): Promise<[string, T][]> {
  const scope = request.scope();
  const number = ++computations;
  const batch = Array.from(missing, ([key, vacancy]): Part => ({ key, flight: { ended: new Signal(), number, isRetry, vacancy } }));
  const flights = batch.map(({ flight }) => flight);
  for (const { key, flight } of batch) {
    instance.flights.set(scope + key, flight);
    if (flight.vacancy !== undefined) instance.claims.add(flight);
  }
  try {
    const entry: ComputedEntry = { expire: request.expire, tags: [] };
    let values: readonly T[];
    try {
      values = await host.computing.run([...within, ...flights], () => compute([...missing.keys()], entry));
    } catch (thrown) {
      const why = textOf(thrown).slice(0, MAX_TEXT);
      const old = batch.flatMap(({ key, flight }) => fail(request, flight, why).map((value): [string, T] => [key, value]));
      if (old.length < batch.length) throw thrown;
      return old;
    }
    const count = Array.isArray(values) ? values.length : "no array of";
    if (count !== batch.length) {
      throw invalid(`the computation got ${batch.length} keys and returned ${count} values: return one value for each key, in their order`);
    }
    const stored = store(request, flights, values, entry);
    return batch.map(({ key }, at) => [key, stored[at] as T]);
  } finally {
    for (const { key, flight } of batch) {
      takeVacancy(flight)?.[Symbol.dispose]();
      if (instance.flights.get(scope + key) === flight) instance.flights.delete(scope + key);
      flight.ended.notify();
    }
  }
}

/** Stores the values that have a vacancy, and returns all in the form that a hit will have. */
function store<T>(request: Request<T>, flights: Flight[], computed: readonly T[], entry: ComputedEntry): T[] {
  const terms = termsOf(entry);
  const fills = flights.map((flight, at): Fill<T> => ({ flight, computed: computed[at] as T }));
  const unfit = fill(fills, (value) => request.values.writeFilled(value), terms);
  // The host does not know what a serializer of the platform's own can store.
  const exact = unfit.filter(({ written }) => written?.isExact);
  const plain = exact.map((first) => ({ ...first, first }));
  fill(plain, (value) => request.values.withoutExactForm().writeComputed(value), terms);
  for (const { first, written, refusal, flight } of plain) {
    // An expiry that the host refuses fails both forms. The waiters then get the exact one.
    if (refusal === undefined || first.isStageError) [first.written, first.refusal] = [written, refusal];
    else flight.shared = first.written?.cbor;
  }
  const refusal = fills.find(({ refusal }) => refusal !== undefined)?.refusal;
  if (refusal !== undefined) console.warn(`the cache ${JSON.stringify(request.cache)} cannot store a value, so each call computes it: ${refusal}`);
  return fills.map(({ flight, computed, written }) => {
    if (written !== undefined) return written.value;
    // There will be no hit, so nobody has to get a changed value.
    flight.shared = undefined;
    return computed;
  });
}

function termsOf({ expire, tags }: ComputedEntry): Terms {
  try {
    return { options: { expire: optionalMilliseconds(expire, "expire"), tags: checkTexts(tags, "tag") } };
  } catch (error) {
    // The host refuses this expiry too, and then gives the value to the other instances that wait for it.
    return { options: { expire: 0n, tags: [] }, refusal: textOf(error) };
  }
}

/** Returns those whose form the serializer has refused. Their vacancies can be filled again. */
function fill<T>(fills: Fill<T>[], write: (value: T) => Sent<T>, { options, refusal }: Terms): Fill<T>[] {
  for (const fill of fills) {
    try {
      [fill.written, fill.refusal] = [write(fill.computed), refusal];
    } catch (error) {
      [fill.written, fill.refusal] = [undefined, textOf(error)];
    }
    fill.flight.shared = fill.written?.cbor;
  }
  const claimed = fills.flatMap((fill) => (fill.flight.vacancy === undefined ? [] : [{ fill, vacancy: fill.flight.vacancy }]));
  if (claimed.length === 0) return [];
  // The host counts what it cannot store. That includes no bytes, for a value that was refused here.
  const pairs = claimed.map(({ fill, vacancy }): [wit.Vacancy, Uint8Array] => [vacancy, fill.written?.cbor ?? new Uint8Array()]);
  const outcome = attempt(() => host.Vacancy.fill(pairs, options));
  return claimed.flatMap(({ fill }, at) => {
    const result = outcome.tag === "ok" ? outcome.val[at] : outcome;
    if (result?.val === "outdated") fill.flight.isOutdated = true;
    if (result?.tag !== "err" || result.val.transient) return [];
    fill.refusal ??= result.val.message;
    fill.isStageError = result.val.kind === "stage";
    return refusal === undefined && (fill.isStageError || result.val.kind === "invalid") ? [fill] : [];
  });
}

/** Reports a failed computation. Returns the old value, if the platform serves it in place of the error. */
function fail<T>(request: Request<T>, flight: Flight, why: string): T[] {
  flight.failure = why;
  // The error of the computation says more than why there is no old value.
  const old = orUndefined(() => flight.vacancy?.fail(why, request.failures).value);
  const read = old && tryRead(request, old);
  if (read === undefined) return [];
  [flight.shared, flight.failure] = [old, undefined];
  return [read.value];
}

function takeVacancy(flight: Flight): wit.Vacancy | undefined {
  const { vacancy } = flight;
  flight.vacancy = undefined;
  instance.claims.delete(flight);
  return vacancy;
}

function dropVacancies(found: Map<string, Found<unknown>>): void {
  for (const outcome of found.values()) if (outcome.tag === "missing") outcome.vacancy?.[Symbol.dispose]();
}

/** Whether the call itself is wrong, whatever the state of the store. */
function isMistake(error: unknown): boolean {
  return error instanceof InvalidError || error instanceof DeniedError || !(error instanceof BellwetherError);
}

function busy({ cache, wait }: Request<unknown>, [key]: string[]): BusyError {
  const entry = `the entry ${JSON.stringify(key)} of the cache ${JSON.stringify(cache)}`;
  return new BusyError(`somebody else is still computing ${entry} after ${wait} ms: try again, or wait longer`);
}

function recursive({ cache }: Request<unknown>, key: string): InvalidError {
  return invalid(
    `the entry ${JSON.stringify(key)} of the cache ${JSON.stringify(cache)} is looked up within its own computation, which would wait ` +
      "for itself: compute it without that lookup",
  );
}
