//! The crate `moka` in front of Redis: its `try_get_with` lets one task of the process read Redis, and compute a missing value.
//!
//! A copy expires together with its entry in Redis. With a TTL of its own, it would be served for up to twice as long as ours.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use moka::Expiry;
use moka::future::Cache;
use redis::AsyncCommands as _;
use redis::aio::MultiplexedConnection;

use super::EXPIRES;

/// A value, and its remaining TTL in Redis.
type Entry = (String, Duration);

#[derive(Debug, Clone)]
pub(super) struct Moka {
    copies: Cache<String, Entry>,
    redis: MultiplexedConnection,
}

impl Moka {
    pub(super) async fn open(url: &str) -> Result<Self> {
        let copies = Cache::builder().max_capacity(10_000).expire_after(WithRedis).build();
        Ok(Self { copies, redis: redis::Client::open(url)?.get_multiplexed_async_connection().await? })
    }

    pub(super) async fn get_or_compute(&self, key: &str, compute: impl Future<Output = String>) -> Result<String> {
        let load = async {
            let mut redis = self.redis.clone();
            let (value, ttl): (Option<String>, i64) = redis::pipe().get(key).pttl(key).query_async(&mut redis).await?;
            if let Some(value) = value {
                return Ok((value, Duration::from_millis(ttl.try_into().unwrap_or(0))));
            }
            let value = compute.await;
            let () = redis.pset_ex(key, &value, EXPIRES.as_millis().try_into()?).await?;
            anyhow::Ok((value, EXPIRES))
        };
        Ok(self.copies.try_get_with_by_ref(key, load).await.map_err(|why| anyhow!("{why:#}"))?.0)
    }
}

struct WithRedis;

impl Expiry<String, Entry> for WithRedis {
    fn expire_after_create(&self, _key: &String, (_, ttl): &Entry, _at: Instant) -> Option<Duration> {
        Some(*ttl)
    }

    /// A value that replaces an expired one, which is not yet evicted, can count as an update.
    fn expire_after_update(&self, _key: &String, (_, ttl): &Entry, _at: Instant, _left: Option<Duration>) -> Option<Duration> {
        Some(*ttl)
    }
}
