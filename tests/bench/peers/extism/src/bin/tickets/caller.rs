//! What the host functions do on Redis. A sale takes five round trips, and its lock has no renewal, fence or wait queue.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, Script, ScriptInvocation};
use tokio::runtime::Handle;

/// Longer than the timeout of a call, so nothing has to renew it.
const LEASE_MILLIS: u32 = 30_000;

/// A waiter sleeps for a random part of a pause, which doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

static SWAP: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return redis.error_reply('the lock is lost') end
         if (redis.call('GET', KEYS[2]) or '') ~= ARGV[2] then return 0 end
         redis.call('SET', KEYS[2], ARGV[3])
         return 1",
    )
});

static RELEASE: LazyLock<Script> =
    LazyLock::new(|| Script::new("if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"));

/// Either way, the calling thread blocks: Extism has no asynchronous host functions.
pub(crate) enum Connection {
    Own(Box<redis::Connection>),
    /// Requests of several callers travel together.
    Shared(MultiplexedConnection, Handle),
}

/// The state of one thread, which it keeps between calls.
pub(crate) struct Caller {
    connection: Connection,
    /// The key and the token of its lock.
    held: Option<(String, [u8; 16])>,
}

impl Caller {
    pub(crate) fn new(connection: Connection) -> Self {
        Self { connection, held: None }
    }

    pub(crate) fn get(&mut self, key: &str) -> Result<Vec<u8>> {
        self.connection.query(redis::cmd("GET").arg(key))
    }

    /// Extism's timeout does not interrupt a host function, so this one watches the time itself.
    pub(crate) fn acquire(&mut self, lock: &str, patience: Duration) -> Result<()> {
        ensure!(self.held.is_none(), "the plugin holds a lock already");
        let (key, token) = (format!("locks:{lock}"), fastrand::u128(..).to_le_bytes());
        let (began, mut pause) = (Instant::now(), FIRST_PAUSE);
        while !self.connection.query::<bool>(redis::cmd("SET").arg(&key).arg(&token).arg("NX").arg("PX").arg(LEASE_MILLIS))? {
            ensure!(began.elapsed() < patience, "the lock {lock} was not free in time");
            std::thread::sleep(pause.mul_f64(fastrand::f64()));
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        self.held = Some((key, token));
        Ok(())
    }

    /// Writes only while the lock is held and the value is still `old`, so a late write loses no sale.
    pub(crate) fn swap(&mut self, key: &str, old: &[u8], new: &[u8]) -> Result<bool> {
        let (lock, token) = self.held.as_ref().context("the plugin holds no lock")?;
        self.connection.invoke(SWAP.key(lock).key(key).arg(token).arg(old).arg(new))
    }

    /// Releases the lock, if there is one.
    pub(crate) fn release(&mut self) -> Result<()> {
        if let Some((lock, token)) = self.held.take() {
            ensure!(self.connection.invoke(RELEASE.key(lock).arg(&token))?, "the lock is lost");
        }
        Ok(())
    }
}

impl Connection {
    fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T> {
        Ok(match self {
            Self::Own(connection) => command.query(connection.as_mut())?,
            Self::Shared(connection, runtime) => runtime.block_on(command.query_async(connection))?,
        })
    }

    fn invoke(&mut self, script: &ScriptInvocation<'_>) -> Result<bool> {
        Ok(match self {
            Self::Own(connection) => script.invoke(connection.as_mut())?,
            Self::Shared(connection, runtime) => runtime.block_on(script.invoke_async(connection))?,
        })
    }
}
