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

/// The commands of our scripts without their checks: a lock, a fence that outlives it, a look at the queue, a note of the release.
const COMMANDS_OF_OURS: [&str; 2] = [
    "redis.call('GET', KEYS[2]) redis.call('TIME') redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) \
     redis.call('SET', KEYS[2], ARGV[1], 'PX', ARGV[2]) return 1",
    "redis.call('MGET', KEYS[1], KEYS[2]) redis.call('EXISTS', KEYS[3]) redis.call('DEL', KEYS[1]) \
     redis.call('SET', KEYS[2], ARGV[1], 'PX', '300000') return 1",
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
static UNCHECKED: LazyLock<[Script; 2]> = LazyLock::new(|| COMMANDS_OF_OURS.map(Script::new));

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

    /// Like [`Self::confirmed_cycle`], with the commands that our promises need on the primary and on the replicas. The keys are
    /// those of the lock, its fence and its queue.
    pub(super) async fn unchecked_cycle(&mut self, keys: [&str; 3], replicas: &[MultiplexedConnection]) -> anyhow::Result<()> {
        let (token, [acquire, release]) = (new_token(), &*UNCHECKED);
        acquire.key(&keys[..2]).arg(token).arg(lease()?).invoke_async::<()>(&mut self.connection).await?;
        let asked = replicas.iter().map(async |replica| {
            let (mut replica, mut question) = (replica.clone(), redis::pipe());
            question.get(keys[0]).pttl(keys[0]);
            while question.query_async::<(Option<u64>, i64)>(&mut replica).await?.0 != Some(token) {}
            anyhow::Ok(())
        });
        try_join_all(asked).await?;
        Ok(release.key(&keys[..]).arg(token).invoke_async(&mut self.connection).await?)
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
