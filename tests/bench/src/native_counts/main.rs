//! Counts an everyday call of one task, and its raw reference. This is a program of its own, so that the timed cases keep their
//! allocator, and no other case allocates meanwhile.
//!
//! It prints a list in JSON, with the [counts] of both sides for each batch.

#[path = "../counter/mod.rs"]
mod counter;
#[path = "../counts.rs"]
mod counts;
#[path = "../document.rs"]
mod document;

use anyhow::{Result, ensure};
use bellwether::lock::LockHandle;
use bellwether::store::StoreBuilder;
use bellwether::{Cache, Caches, Locks};
use clap::{Parser, ValueEnum};
use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands as _, Script};

use self::counter::{BATCH_CALLS, BATCHES, Counter};
use self::counts::Counts;

const KEY: &str = "key";

/// After more misses, a cache would send its claims behind its reads.
const RARE_MISSES: u32 = 11;

#[derive(Parser)]
struct Args {
    /// An empty server.
    store: String,
    case: Case,
}

/// The calls of the timed cases with the same names.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Case {
    CacheComputeHit,
    CacheComputeMiss,
    CacheComputeMissFirst,
    /// The same with two tags.
    CacheComputeMissTagged,
    CacheUpdate,
    LockAcquireRelease,
}

struct Sides {
    args: Args,
    caches: Caches,
    cache: Cache,
    locks: Locks,
    lock: LockHandle,
    raw: MultiplexedConnection,
    raw_release: Script,
    text: String,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let store = StoreBuilder::new(&args.store).open().await?;
    let (locks, caches) = (Locks::new(store.clone()), Caches::new(store));
    let tags: &[&str] = if args.case == Case::CacheComputeMissTagged { &["news", "user:1"] } else { &[] };
    let sides = Sides {
        cache: caches.cache("bench").open()?.with_tags(tags)?,
        lock: locks.lock("bench"),
        raw: redis::Client::open(&*args.store)?.get_multiplexed_async_connection().await?,
        raw_release: Script::new("return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])"),
        text: String::from_utf8(document::document(1_200))?,
        args,
        caches,
        locks,
    };
    println!("{}", serde_json::to_string(&[sides.count(Sides::ours).await?, sides.count(Sides::raw).await?])?);
    Ok(())
}

impl Sides {
    async fn count(&self, call: impl AsyncFn(&Self, &str) -> Result<()>) -> Result<Vec<Counts>> {
        let calls = async |keys: &[String]| {
            for key in keys {
                call(self, key).await?;
            }
            // What goes on in the background is a part of the call.
            self.caches.wait_idle().await;
            self.locks.wait_idle().await;
            Ok(u32::try_from(keys.len())?)
        };
        let mut counter = Counter::start(&self.args.store, calls(&[KEY.to_owned()])).await?;
        for batch in 0..BATCHES {
            let reads_first = matches!(self.args.case, Case::CacheComputeMissFirst | Case::CacheComputeMissTagged);
            // A cache that mostly hits reads before it claims.
            for _ in 0..if reads_first { 32 } else { 0 } {
                call(self, KEY).await?;
            }
            let key = |number| match self.args.case {
                Case::CacheComputeMiss | Case::CacheComputeMissFirst | Case::CacheComputeMissTagged => {
                    format!("{batch}-{number}")
                }
                _ => KEY.to_owned(),
            };
            let keys: Vec<_> = (0..if reads_first { RARE_MISSES } else { BATCH_CALLS }).map(key).collect();
            counter.add(calls(&keys)).await?;
        }
        Ok(counter.finish())
    }

    async fn ours(&self, key: &str) -> Result<()> {
        match self.args.case {
            Case::CacheComputeHit | Case::CacheComputeMiss | Case::CacheComputeMissFirst | Case::CacheComputeMissTagged => {
                let compute = || async {
                    // An entry has a shorter header if its computation took under a millisecond, which would depend on the machine.
                    if key == KEY {
                        std::thread::sleep(std::time::Duration::from_millis(2));
                    }
                    self.text.clone()
                };
                let value = self.cache.get_or_insert_with(key, compute).await?;
                ensure!(value == self.text, "the value has changed");
            }
            Case::CacheUpdate => {
                self.cache.update(key, |count: Option<u64>| count.unwrap_or(0) + 1).await?;
            }
            Case::LockAcquireRelease => self.lock.acquire().await?.release().await?,
        }
        Ok(())
    }

    async fn raw(&self, key: &str) -> Result<()> {
        let mut raw = self.raw.clone();
        match self.args.case {
            Case::CacheComputeHit | Case::CacheComputeMiss | Case::CacheComputeMissFirst | Case::CacheComputeMissTagged => {
                if raw.get::<_, Option<String>>(key).await?.is_none() {
                    let () = raw.set(key, &self.text).await?;
                }
            }
            Case::CacheUpdate => {
                let count: Option<u64> = raw.get(key).await?;
                let () = raw.set(key, count.unwrap_or(0) + 1).await?;
            }
            Case::LockAcquireRelease => {
                redis::cmd("SET").arg(key).arg("token").arg("NX").arg("PX").arg(30_000).exec_async(&mut raw).await?;
                let () = self.raw_release.key(key).arg("token").invoke_async(&mut raw).await?;
            }
        }
        Ok(())
    }
}
