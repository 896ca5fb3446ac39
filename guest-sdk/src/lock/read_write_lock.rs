//! Read-write locks.

use std::time::Duration;

use super::{Guard, Lock, wit};
use crate::{LockOptions, Result};

/// A named lock that many readers or one writer can hold. It excludes a [`Lock`] and a semaphore of the same name.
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
    reading: Lock,
    writing: Lock,
}

impl RwLock {
    /// Checks the name and the options. Does not access the store. The lock counts as two of the guest's open resources.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), [`Error::Limit`](crate::Error::Limit) for a name that is too long,
    /// [`Error::Denied`](crate::Error::Denied).
    pub fn open(name: &str, options: LockOptions) -> Result<Self> {
        Ok(Self {
            reading: Lock::open_target(name, &wit::Target::Read(name.to_owned()), options.clone(), None)?,
            writing: Lock::open_target(name, &wit::Target::Write(name.to_owned()), options, None)?,
        })
    }

    /// The lock's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.reading.name()
    }

    /// Acquires the lock for reading, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn read(&self) -> Result<Guard> {
        self.reading.acquire().await
    }

    /// Acquires the lock for reading if there is no writer, neither holding nor waiting.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_read(&self) -> Result<Option<Guard>> {
        self.reading.try_acquire().await
    }

    /// Acquires the lock for reading, and waits for up to `time`; `None` if that was not possible.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn read_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.reading.acquire_within(time).await
    }

    /// Acquires the lock for writing, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn write(&self) -> Result<Guard> {
        self.writing.acquire().await
    }

    /// Acquires the lock for writing if nobody holds it.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_write(&self) -> Result<Option<Guard>> {
        self.writing.try_acquire().await
    }

    /// Acquires the lock for writing, and waits for up to `time`; `None` if somebody else still holds it then.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn write_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.writing.acquire_within(time).await
    }

    /// Whether anybody holds the lock now, as a reader or as the writer.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn is_locked(&self) -> Result<bool> {
        self.writing.is_locked().await
    }
}
