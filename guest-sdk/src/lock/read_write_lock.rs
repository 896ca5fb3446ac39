//! Read-write locks.

use std::time::Duration;

use super::{Guard, convert, gave_up};
use crate::imports::asynchronous::lock::Wait;
use crate::imports::asynchronous::read_write_lock as wit;
use crate::time::millis;
use crate::{LockOptions, Result};

/// A named lock that many readers or one writer can hold. It is independent of a [`Lock`](super::Lock) of the same name.
///
/// The lock is always fair: a waiting writer blocks readers that arrive later, and waits for those that arrived before. So never read
/// again while you already hold the lock for reading: a writer may be waiting in between, and both would wait for ever. Only the first 16
/// waiters of a host process are queued among those of other processes; each later one joins that queue when one of them has been served,
/// unless the options say `fair`. The guards cannot be handed over.
///
/// ```no_run
/// # use bellwether_guest::{LockOptions, RwLock};
/// # async fn example() -> bellwether_guest::Result<()> {
/// let catalogue = RwLock::open("catalogue", LockOptions::default())?;
/// let reading = catalogue.read().await?;
/// // Others can read at the same time, and nobody can write.
/// reading.release().await
/// # }
/// ```
#[derive(Debug)]
pub struct RwLock {
    inner: wit::ReadWriteLock,
    name: String,
}

impl RwLock {
    /// Checks the name and the options. Does not access the store.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), [`Error::Limit`](crate::Error::Limit) for a name that is too long,
    /// [`Error::Denied`](crate::Error::Denied).
    pub fn open(name: &str, options: LockOptions) -> Result<Self> {
        Ok(Self { inner: wit::ReadWriteLock::open(name, convert::options(options))?, name: name.to_owned() })
    }

    /// The lock's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Acquires the lock for reading, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn read(&self) -> Result<Guard> {
        self.take(false, Wait::Forever).await?.ok_or_else(|| gave_up("lock", &self.name))
    }

    /// Acquires the lock for reading if there is no writer, neither holding nor waiting.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_read(&self) -> Result<Option<Guard>> {
        self.take(false, Wait::None).await
    }

    /// Acquires the lock for reading, and waits for up to `time`; `None` if that was not possible.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn read_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.take(false, Wait::UpTo(millis(time))).await
    }

    /// Acquires the lock for writing, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn write(&self) -> Result<Guard> {
        self.take(true, Wait::Forever).await?.ok_or_else(|| gave_up("lock", &self.name))
    }

    /// Acquires the lock for writing if nobody holds it.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_write(&self) -> Result<Option<Guard>> {
        self.take(true, Wait::None).await
    }

    /// Acquires the lock for writing, and waits for up to `time`; `None` if somebody else still holds it then.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn write_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.take(true, Wait::UpTo(millis(time))).await
    }

    /// Whether anybody holds the lock now, as a reader or as the writer.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn is_locked(&self) -> Result<bool> {
        Ok(self.inner.is_locked().await?)
    }

    async fn take(&self, alone: bool, wait: Wait) -> Result<Option<Guard>> {
        let taken = if alone { self.inner.write(wait).await } else { self.inner.read(wait).await };
        Ok(taken?.map(|inner| Guard { inner }))
    }
}
