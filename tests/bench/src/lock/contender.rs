//! The locks that are compared: ours, those of other libraries, and a raw reference.

use anyhow::Context as _;
use bellwether::lock::{Guard, LockHandle, LockOptions};
use clap::ValueEnum;
use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;

/// The kind of lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Contender {
    /// Our lock.
    Bellwether,
    /// Our fair lock.
    Fair,
    /// Our lock without the promise of a full lease, which never waits for the confirmation of a grant.
    Unconfirmed,
    /// A token in a Redis list, as the raw reference.
    Blpop,
    /// The lock of redis-py, which polls every 100 ms by default. Its workers run in Python.
    RedisPy,
    /// The lock of the crate `rslock`, which by default polls after random pauses of up to 200 ms.
    Rslock,
}

impl Contender {
    /// The name in cases and on the command line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Bellwether => "bellwether",
            Self::Fair => "fair",
            Self::Unconfirmed => "unconfirmed",
            Self::Blpop => "blpop",
            Self::RedisPy => "redis-py",
            Self::Rslock => "rslock",
        }
    }
}

/// A client of one lock, in one process.
pub(super) enum LockClient {
    Ours { lock: LockHandle, guard: Option<Guard> },
    Blpop { connection: MultiplexedConnection, name: String },
    Rslock { manager: rslock::LockManager, name: String, held: Option<rslock::Lock> },
}

impl LockClient {
    /// Connects with default options where possible.
    pub(super) async fn open(contender: Contender, url: &str, name: &str) -> anyhow::Result<Self> {
        let name = name.to_owned();
        Ok(match contender {
            Contender::Bellwether | Contender::Fair | Contender::Unconfirmed => {
                let options = LockOptions { fair: contender == Contender::Fair, ..super::options() };
                let locks = super::locks(url).await?.with_full_lease(contender != Contender::Unconfirmed);
                Self::Ours { lock: locks.lock(&name).options(options), guard: None }
            }
            Contender::Blpop => {
                // The wait for a token has no limit.
                let no_timeout = AsyncConnectionConfig::new().set_response_timeout(None);
                let client = redis::Client::open(url)?;
                Self::Blpop { connection: client.get_multiplexed_async_connection_with_config(&no_timeout).await?, name }
            }
            Contender::Rslock => {
                Self::Rslock { manager: rslock::LockManager::from_clients(vec![redis::Client::open(url)?]), name, held: None }
            }
            Contender::RedisPy => anyhow::bail!("the workers of redis-py run in Python"),
        })
    }

    /// Waits for the lock without a limit.
    pub(super) async fn acquire(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Ours { lock, guard } => {
                *guard = Some(lock.acquire().await?);
            }
            Self::Blpop { connection, name } => {
                let mut pop = redis::cmd("BLPOP");
                let _: (String, String) = pop.arg(&*name).arg(0).query_async(connection).await?;
            }
            Self::Rslock { manager, name, held } => *held = Some(manager.acquire_no_guard(name.as_str(), super::LEASE).await?),
        }
        Ok(())
    }

    /// Releases the lock.
    pub(super) async fn release(&mut self) -> anyhow::Result<()> {
        const NOT_HELD: &str = "the worker should release a lock that it does not hold";
        match self {
            Self::Ours { guard, .. } => guard.take().context(NOT_HELD)?.release().await?,
            Self::Blpop { connection, name } => {
                let _: u64 = redis::cmd("RPUSH").arg(&*name).arg("token").query_async(connection).await?;
            }
            Self::Rslock { held, .. } => held.take().context(NOT_HELD)?.release().await,
        }
        Ok(())
    }
}
