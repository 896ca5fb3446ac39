//! The raw reference: the simplest possible lock on Redis.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::ensure;
use futures_util::future::try_join_all;
use redis::Script;
use redis::aio::MultiplexedConnection;

const COMPARE_AND_DELETE: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// The least that a lock with fences can do: it needs the server's clock, in the same step.
const SET_AND_TIME: &str = "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) and redis.call('TIME')";

/// The usual cases of our scripts: a lock, a fence that outlives it, a look at the queue, a note of the release.
const OUR_SCRIPTS: [&str; 2] = [
    include_str!("../../../../host/src/store/redis/scripts/acquire_fast.lua"),
    include_str!("../../../../host/src/store/redis/scripts/release_fast.lua"),
];

/// The name of the reference in figures.
pub(super) const NAME: &str = "SET NX PX + compare-and-delete, p50";

/// Takes and releases keys by `SET NX PX` and a compare-and-delete. Clones share the connection.
#[derive(Clone)]
pub(super) struct RawLocks {
    connection: MultiplexedConnection,
}

static DELETE: LazyLock<Script> = LazyLock::new(|| Script::new(COMPARE_AND_DELETE));
static FENCED: LazyLock<Script> = LazyLock::new(|| Script::new(SET_AND_TIME));
static OURS: LazyLock<[Script; 2]> = LazyLock::new(|| OUR_SCRIPTS.map(Script::new));

impl RawLocks {
    /// Opens a connection to the server that owns the keys.
    pub(super) async fn connect(url: &str) -> anyhow::Result<Self> {
        Ok(Self { connection: redis::Client::open(url)?.get_multiplexed_async_connection().await? })
    }

    /// Acquires and releases a lock in two round trips.
    pub(super) async fn cycle(&mut self, key: &str) -> anyhow::Result<()> {
        let token = self.take(key).await?;
        self.release(key, token).await
    }

    /// Like [`Self::cycle`], but a script takes the lock and returns the time.
    pub(super) async fn fenced_cycle(&mut self, key: &str) -> anyhow::Result<()> {
        let token = new_token();
        let time: Option<(u64, u64)> = FENCED.key(key).arg(token).arg(lease()?).invoke_async(&mut self.connection).await?;
        ensure!(time.is_some(), "the raw lock is held by another client");
        self.release(key, token).await
    }

    /// Like [`Self::cycle`], but in between asks all replicas until they have the token, which costs at least a third round trip.
    pub(super) async fn confirmed_cycle(&mut self, key: &str, replicas: &[MultiplexedConnection]) -> anyhow::Result<()> {
        let token = self.take(key).await?;
        let asked = replicas.iter().map(async |replica| {
            let mut replica = replica.clone();
            while redis::cmd("GET").arg(key).query_async::<Option<u64>>(&mut replica).await? != Some(token) {}
            anyhow::Ok(())
        });
        try_join_all(asked).await?;
        self.release(key, token).await
    }

    /// Like [`Self::confirmed_cycle`], with our scripts on the primary and our question to the replicas.
    pub(super) async fn scripts_cycle(&mut self, keys: &[String; 7], replicas: &[MultiplexedConnection]) -> anyhow::Result<()> {
        let (token, [acquire, release]) = (format!("{0:016x}{0:016x}@bench:1234", new_token()), &*OURS);
        let mut acquire = acquire.key(&keys[..2]);
        acquire.key(&keys[5..]);
        let _fence: u64 = acquire.arg(&token).arg(lease()?).arg(lease()? + 300_000).invoke_async(&mut self.connection).await?;
        let asked = replicas.iter().map(async |replica| {
            let (mut replica, mut question) = (replica.clone(), redis::pipe());
            question.get(&keys[0]).pttl(&keys[0]);
            while question.query_async::<(Option<String>, i64)>(&mut replica).await?.0.as_ref() != Some(&token) {}
            anyhow::Ok(())
        });
        try_join_all(asked).await?;
        let _released: u64 = release.key(&keys[..5]).arg(&token).arg("PUBLISH").invoke_async(&mut self.connection).await?;
        Ok(())
    }

    async fn take(&mut self, key: &str) -> anyhow::Result<u64> {
        let token = new_token();
        let mut set = redis::cmd("SET");
        set.arg(key).arg(token).arg("NX").arg("PX").arg(lease()?);
        let set: Option<String> = set.query_async(&mut self.connection).await?;
        ensure!(set.is_some(), "the raw lock is held by another client");
        Ok(token)
    }

    async fn release(&mut self, key: &str, token: u64) -> anyhow::Result<()> {
        let deleted: u64 = DELETE.key(key).arg(token).invoke_async(&mut self.connection).await?;
        ensure!(deleted == 1, "the raw lock was not released");
        Ok(())
    }
}

/// The keys that our scripts get for a lock, in the slot of this name.
pub(super) fn script_keys(slot: &str) -> [String; 7] {
    ["", ":fence", ":queue", ":alive", ":grant:", ":rw", ":permits"].map(|part| format!("{{{slot}}}:bare{part}"))
}

/// A token is new each time, so that a replica that lags does not seem to have the current one.
fn new_token() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

fn lease() -> anyhow::Result<u64> {
    Ok(u64::try_from(super::LEASE.as_millis())?)
}

/// Opens connections to replicas of a cluster, from which they can read.
pub(super) async fn readonly(urls: impl IntoIterator<Item = String>) -> anyhow::Result<Vec<MultiplexedConnection>> {
    let connections = urls.into_iter().map(async |url| {
        let mut connection = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
        redis::cmd("READONLY").exec_async(&mut connection).await?;
        anyhow::Ok(connection)
    });
    try_join_all(connections).await
}
