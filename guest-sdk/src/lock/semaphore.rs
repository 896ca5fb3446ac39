//! Semaphores.

use std::time::Duration;

use super::{Guard, Lock, wit};
use crate::{LockOptions, Result};

/// A named semaphore: it has a fixed number of permits for all processes together. It excludes a [`Lock`] and a
/// read-write lock of the same name.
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
    permit: Lock,
}

impl Semaphore {
    /// Checks the name, the number of permits (at least 1) and the options. Does not access the store. All users of a name should give
    /// the same number.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), [`Error::Limit`](crate::Error::Limit) for a name that is too long,
    /// [`Error::Denied`](crate::Error::Denied).
    pub fn open(name: &str, permits: u32, options: LockOptions) -> Result<Self> {
        let target = wit::Target::Permit(wit::Semaphore { name: name.to_owned(), permits });
        Ok(Self { permit: Lock::open_target(name, &target, options, None)? })
    }

    /// The semaphore's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.permit.name()
    }

    /// Acquires a permit, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn acquire(&self) -> Result<Guard> {
        self.permit.acquire().await
    }

    /// Acquires a permit if one is free.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_acquire(&self) -> Result<Option<Guard>> {
        self.permit.try_acquire().await
    }

    /// Acquires a permit, and waits for up to `time`; `None` if none is free then.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn acquire_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.permit.acquire_within(time).await
    }

    /// The number of free permits. Others may already be waiting for them.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn available(&self) -> Result<u32> {
        Ok(self.permit.inner.available().await?)
    }
}
