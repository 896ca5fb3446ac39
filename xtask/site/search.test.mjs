// Asks the search of the built site, with the site's own index, library and settings. SITE names its folder.
//
// Language models wrote the queries without seeing the manual. The sections that answer them are model-labelled. Headings and
// questions.md were then adapted to all sets but the last. New queries can do worse. FIRST_STEPS was written with the manual at hand.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { env } from "node:process";
import { test } from "node:test";
import { URL } from "node:url";
import { createContext, runInContext } from "node:vm";

const QUESTIONS = {
  "a developer who adopts it": {
    "rust quick start": "/index#quick-start-in-native-rust",
    "connect to sentinel": "connecting#connect-to-sentinel",
    "cluster hash tags": "connecting#redis-cluster-and-hash-tags",
    "tls and password": "connecting#tls connecting#passwords",
    "redis acl permissions": "reference/servers#acl-permissions operating#what-the-server-has-to-allow",
    "lock auto renewal": "locks#the-guard-renew-extend-and-release-a-lock locks#distributed-locks",
    "lock safety during failover": "failover#safety-of-locks-and-caches-during-a-failover reference/locks#who-can-hold-a-lock-at-the-same-time locks#quorum-locks",
    "fencing token": "locks#fencing-tokens-what-no-lock-can-promise",
    "lock acquire timeout": "locks#acquire-a-lock",
    "run command with lock": "jobs#run-a-command-with-a-lock jobs#run-a-cron-job-on-only-one-machine",
    "force release stuck lock": "troubleshooting#a-lock-is-stuck-lost-or-held-twice operating#break-a-lock-force-its-release",
    "cache stampede protection": "caches#cache-stampede-protection-singleflight",
    "stale while revalidate": "caches#stale-values-stale-while-revalidate",
    "invalidate cache by prefix": "caches#delete-or-invalidate-by-prefix",
    "redis down fallback": "connecting#when-redis-is-down",
    "rate limit per user": "rate-limits#distributed-rate-limiting",
    "rotate encryption key": "encryption#rotate-a-key",
    "python plugin example": "/guest-sdk/python/index#install-and-build-an-example-plugin",
    "tenant isolation and quotas": "tenants#tenants tenants#quotas",
    "prometheus metrics": "reference/metrics#prometheus-metrics monitoring#monitoring-with-prometheus-grafana-and-top",
  },
  "an operator": {
    "show lock holder": "operating#who-holds-a-lock reference/operating#the-list-of-locks",
    "force release stuck lock": "troubleshooting#a-lock-is-stuck-lost-or-held-twice operating#break-a-lock-force-its-release",
    "lock lost kill command": "jobs#exit-codes-and-a-lost-lock",
    "cli exit codes": "jobs#exit-codes-and-a-lost-lock",
    "semaphore limit concurrency": "locks#semaphores-read-write-locks-and-other-types",
    "fair lock queue order": "reference/locks#fairness-the-order-of-waiters",
    "invalidate by tag or prefix": "caches#invalidation-by-tags caches#delete-or-invalidate-by-prefix",
    "serve stale on error": "caches#errors-and-negative-caching reference/caches#failures-and-early-refreshes",
    "negative caching ttl": "caches#errors-and-negative-caching",
    "cache schema change versioning": "caches#versions reference/caches#versions",
    "maxmemory eviction policy": "operating#servers-that-delete-locks",
    "rotate encryption key": "encryption#rotate-a-key",
    "rate limit fail open": "rate-limits#fail-open-or-closed",
    "rate limit retry after": "rate-limits#distributed-rate-limiting",
    "counter expiry reset": "updates#a-counter-that-resets",
    "http cache miss reason": "reference/http-cache#cache-status-and-age",
    "per tenant quota": "tenants#quotas",
    "plugin memory limit timeout": "guests#limits-and-timeouts",
    "rolling upgrade compatibility": "upgrading#upgrading",
    "testing without redis": "connecting#test-without-redis guests#test-a-guest-without-redis",
  },
  "a platform engineer": {
    "getting started": "tutorial#tutorial-getting-started",
    "sentinel configuration": "connecting#connect-to-sentinel reference/connecting#sentinels",
    "tls custom ca": "connecting#tls",
    "redis acl permissions": "reference/servers#acl-permissions operating#what-the-server-has-to-allow",
    "extend lock ttl": "locks#the-guard-renew-extend-and-release-a-lock",
    "fencing token failover": "locks#fencing-tokens-what-no-lock-can-promise reference/locks#what-every-lock-promises",
    "run command with lock": "jobs#run-a-command-with-a-lock jobs#run-a-cron-job-on-only-one-machine",
    "force release lock": "operating#break-a-lock-force-its-release",
    "cache stampede protection": "caches#cache-stampede-protection-singleflight",
    "stale while revalidate": "caches#stale-values-stale-while-revalidate",
    "invalidate by prefix": "caches#delete-or-invalidate-by-prefix",
    "redis unavailable timeout": "connecting#when-redis-is-down",
    "crossslot hash tags": "connecting#redis-cluster-and-hash-tags",
    "rate limit per user": "rate-limits#distributed-rate-limiting",
    "http cache-control headers": "reference/http-cache#response-headers-cache-control-vary-etag",
    "rotate encryption key": "encryption#rotate-a-key",
    "build python plugin": "/guest-sdk/python/index#install-and-build-an-example-plugin",
    "host tenant isolation": "tenants#tenants",
    "plugin memory limit": "guests#limits-and-timeouts guests#what-a-guest-may-do troubleshooting#a-guest-or-plugin-fails",
    "prometheus metrics": "reference/metrics#prometheus-metrics monitoring#monitoring-with-prometheus-grafana-and-top",
  },
  "a reader who asks in sentences": {
    "What happens to a lock if the process holding it crashes?": "locks#distributed-locks locks#the-guard-renew-extend-and-release-a-lock reference/locks#what-every-lock-promises",
    "Can two clients hold the same lock during a Sentinel failover?": "failover#safety-of-locks-and-caches-during-a-failover reference/locks#who-can-hold-a-lock-at-the-same-time locks#quorum-locks",
    "Which versions of Redis are supported?": "reference/servers#servers-and-services /index#limits operating#set-up-the-server",
    "How do I connect to Redis over TLS with my own CA certificate?": "connecting#tls",
    "What is the minimum set of ACL permissions the Redis user needs?": "reference/servers#acl-permissions operating#what-the-server-has-to-allow",
    "How can I find out who is holding a lock right now?": "operating#who-holds-a-lock reference/operating#the-list-of-locks",
    "How do I force release a stuck lock?": "troubleshooting#a-lock-is-stuck-lost-or-held-twice operating#break-a-lock-force-its-release",
    "How does my code know when a lock failed to renew?": "locks#the-guard-renew-extend-and-release-a-lock locks#acquire-a-lock failover#safety-of-locks-and-caches-during-a-failover",
    "Is it safe to run with allkeys-lru as the eviction policy?": "operating#servers-that-delete-locks",
    "How many connections does each process open to Redis?": "reference/connecting#connections",
    "Does the cache keep serving requests when Redis is down?": "caches#while-the-store-is-unavailable connecting#when-redis-is-down reference/caches#outages",
    "How do I stop everyone recomputing a hot key when it expires?": "caches#cache-stampede-protection-singleflight caches#stale-values-stale-while-revalidate",
    "Can I clear all cached entries for one customer at once?": "caches#invalidation-by-tags caches#delete-or-invalidate-by-prefix tenants#remove-a-tenant-and-shut-down",
    "Why is my cache hit rate so low after a deploy?": "caches#versions reference/caches#versions stages#change-a-stage",
    "What happens while the cluster is being resharded?": "reference/locks#resharding",
    "Does it work with ElastiCache or Valkey?": "reference/servers#servers-and-services operating#set-up-the-server",
    "Can I send cache reads to replicas?": "reference/connecting#connections",
    "How do I limit each user to 100 requests a minute?": "rate-limits#distributed-rate-limiting",
    "Does clock drift between servers affect locks or rate limits?": "locks#fencing-tokens-what-no-lock-can-promise reference/caches#clock-skew reference/locks#what-every-lock-promises",
    "Can a counter be incremented twice if a request is retried?": "updates#after-an-error reference/caches#updates",
  },
  "the builder of a platform": {
    "How do I install bellwether and connect it to my Redis server?": "/index#install connecting#connecting-to-redis",
    "How do I load and run a customer's plugin from my Rust host?": "embedding#run-guests embedding#call-plugins",
    "How do I compile a Python or TypeScript plugin to WebAssembly?": "languages#components-in-python-typescript-c-and-go",
    "How do I acquire a lock with a timeout from inside a plugin?": "reference/python#distributed-locks reference/typescript#distributed-locks /guest-sdk/python/index#distributed-locks /guest-sdk/typescript/index#distributed-locks",
    "How long until a lock is released after a plugin crashes?": "locks#distributed-locks guests#limits-and-timeouts",
    "How does my code find out that a lock was lost because renewal failed?": "locks#the-guard-renew-extend-and-release-a-lock",
    "Do locks give me fencing tokens?": "locks#fencing-tokens-what-no-lock-can-promise",
    "Are locks still safe during a Redis failover?": "failover#safety-of-locks-and-caches-during-a-failover",
    "Does it work with Redis Cluster?": "connecting#connecting-to-redis connecting#redis-cluster-and-hash-tags",
    "How do I keep one customer from reading another customer's keys?": "reference/tenants#what-a-tenant-has-for-itself",
    "How do I limit how much memory a plugin can use?": "guests#limits-and-timeouts",
    "How do I stop a plugin that runs forever?": "guests#limits-and-timeouts",
    "How do I control which hosts a plugin can reach over the network?": "reference/guests#hosts-the-egress-allowlist",
    "How do I cap how much data each customer stores in Redis?": "tenants#quotas",
    "How do I make only one caller recompute an expired cache value?": "caches#cache-stampede-protection-singleflight",
    "How do I invalidate a cache entry when the data changes?": "caches#invalidation-by-tags caches#delete-or-invalidate-by-prefix",
    "How do I set a rate limit per customer?": "rate-limits#distributed-rate-limiting",
    "How do I increment a counter atomically to track usage for billing?": "updates#change-a-value-compare-and-swap",
    "What happens to plugin calls when Redis is down?": "caches#while-the-store-is-unavailable connecting#when-redis-is-down",
    "How do I export metrics to Prometheus?": "reference/metrics#prometheus-metrics monitoring#monitoring-with-prometheus-grafana-and-top",
  },
};

/** A new user cannot go on without these answers, so the search may miss none. */
const FIRST_STEPS = {
  "How do I write a plugin in Rust?": "rust-plugin#write-a-plugin-in-rust",
  "rust plugin example": "rust-plugin#write-a-plugin-in-rust",
  "How do I compile my Rust plugin to wasm?": "rust-plugin#write-a-plugin-in-rust",
  "What goes into Cargo.toml?": "rust-plugin#cargotoml embedding#cargotoml",
  "Which crates does a Rust plugin depend on?": "rust-plugin#cargotoml",
  "Which dependencies do I add to my service?": "embedding#cargotoml",
  "cargo features": "embedding#cargotoml",
  "cache-aside": "caches#distributed-caches",
  "How do I implement the cache aside pattern?": "caches#distributed-caches",
  "How can customers upload their own plugins?": "uploads#let-tenants-upload-plugins uploads#upload-and-replace-a-plugin",
  "host function with shared state": "uploads#a-typed-host-function-with-shared-state",
};

const page = createContext({ window: { search: {} } });
for (const start of ["elasticlunr-", "searchindex-"]) {
  const script = readdirSync(env.SITE).find((name) => name.startsWith(start));
  runInContext(readFileSync(`${env.SITE}/${script}`, "utf8"), page);
}
const { index, doc_urls: urls } = page.window.search;
const search = page.elasticlunr.Index.load(index);

const firstThree = (query) => search.search(query).slice(0, 3);

/** Pages of the manual have no folder, and the others begin with a slash. */
const section = ({ ref }) => `/${urls[ref]}`.replace(/^\/docs\//, "").replace(".html", "");

/** A line for each question whose first three results have none of its answers. */
const missesOf = (questions) =>
  Object.entries(questions).flatMap(([query, answers]) => {
    const found = firstThree(query).map(section);
    return found.some((it) => answers.split(" ").includes(it)) ? [] : [`"${query}" finds ${found.join(", ")}`];
  });

for (const [reader, questions] of Object.entries(QUESTIONS)) {
  test(`search answers 18 of 20 questions of ${reader} within three results`, (context) => {
    const missed = missesOf(questions);
    missed.forEach((line) => context.diagnostic(line));
    assert.ok(Object.keys(questions).length - missed.length >= 18, missed.join("\n"));
  });
}

test("search answers each question about the first steps within three results", () => {
  assert.deepEqual(missesOf(FIRST_STEPS), []);
});

test("each question of questions.md finds its own answer within three results", () => {
  const isAnswer = (target) => ({ ref }) => urls[ref] === target || urls[ref].startsWith(`${target}#`);
  const missed = page.window.search.questions.filter(([question, target]) => !firstThree(question).some(isAnswer(target)));
  assert.ok(page.window.search.questions.length > 0);
  assert.equal(missed.join("\n"), "");
});

test("each message on the page for troubleshooting finds that page", () => {
  const rows = readFileSync(new URL("../../docs/troubleshooting.md", import.meta.url), "utf8").matchAll(/^\| `([^`]+)`/gm);
  const messages = [...rows].map(([, message]) => message);
  assert.ok(messages.length > 0);
  assert.deepEqual(messages.filter((message) => !firstThree(message).some((it) => section(it).startsWith("troubleshooting#"))), []);
});

test("the name of a setting or a function finds a section that has it", () => {
  const names = ["max_wait", "while_held", "get_many", "with_policy", "http_response", "BELLWETHER_STORE"];
  assert.deepEqual(names.filter((name) => !search.search(name)[0].doc.body.includes(name)), []);
});

test("an incomplete last word finds what the whole word finds", () => {
  for (const word of ["plugin", "configuration", "watchdog", "fencing"]) {
    assert.equal(firstThree(word.slice(0, -1)).map(section).join(), firstThree(word).map(section).join());
  }
});

test("pages highlight only the words of a question that say something", () => {
  assert.equal(search.keywords("How do I break a lock in C?").join(" "), "break lock");
});
