//! Semaphores.

use std::time::Duration;

use super::{Guard, convert, gave_up};
use crate::imports::asynchronous::lock::Wait;
use crate::imports::asynchronous::semaphore as wit;
use crate::time::millis;
use crate::{LockOptions, Result};

/// A named semaphore: it has a fixed number of permits for all processes together. It is independent of a [`Lock`](super::Lock) of the
/// same name.
///
/// The semaphore is always fair. Each permit has its own lease, so the permit of a holder that died becomes free by itself. Only the first
/// 16 waiters of a host process are queued among those of other processes; each later one joins that queue when one of them has been
/// served, unless the options say `fair`. The guards cannot be handed over.
///
/// ```no_run
/// # use bellwether_guest::{LockOptions, Semaphore};
/// # async fn example() -> bellwether_guest::Result<()> {
/// let downloads = Semaphore::open("downloads", 3, LockOptions::default())?;
/// let permit = downloads.acquire().await?;
/// // At most two others can download at the same time.
/// permit.release().await
/// # }
/// ```
#[derive(Debug)]
pub struct Semaphore {
    inner: wit::Semaphore,
    name: String,
}

impl Semaphore {
    /// Checks the name, the number of permits (at least 1) and the options. Does not access the store. All users of a name should give
    /// the same number.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), [`Error::Limit`](crate::Error::Limit) for a name that is too long,
    /// [`Error::Denied`](crate::Error::Denied).
    pub fn open(name: &str, permits: u32, options: LockOptions) -> Result<Self> {
        Ok(Self { inner: wit::Semaphore::open(name, permits, convert::options(options))?, name: name.to_owned() })
    }

    /// The semaphore's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Acquires a permit, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn acquire(&self) -> Result<Guard> {
        self.take(Wait::Forever).await?.ok_or_else(|| gave_up("semaphore", &self.name))
    }

    /// Acquires a permit if one is free.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_acquire(&self) -> Result<Option<Guard>> {
        self.take(Wait::None).await
    }

    /// Acquires a permit, and waits for up to `time`; `None` if none is free then.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn acquire_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.take(Wait::UpTo(millis(time))).await
    }

    /// The number of free permits. Others may already be waiting for them.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn available(&self) -> Result<u32> {
        Ok(self.inner.available().await?)
    }

    async fn take(&self, wait: Wait) -> Result<Option<Guard>> {
        Ok(self.inner.acquire(wait).await?.map(|inner| Guard { inner }))
    }
}
