//! Several locks, acquired together.

use std::time::Duration;

use super::{Lock, MultiGuard, wit};
use crate::{LockOptions, Result};

/// Several named locks, of which a caller gets all or none. Each excludes a [`Lock`] of the same name.
///
/// ```no_run
/// # use bellwether_guest::{LockOptions, MultiLock};
/// # async fn example() -> bellwether_guest::Result<()> {
/// let accounts = MultiLock::open(["account-{7}-from", "account-{7}-to"], LockOptions::default())?;
/// let guard = accounts.acquire().await?;
/// guard.release().await
/// # }
/// ```
#[derive(Debug)]
pub struct MultiLock {
    all: Lock,
    names: Vec<String>,
}

impl MultiLock {
    /// Checks the names and the options. Does not access the store.
    ///
    /// The order of the names does not matter: callers whose names overlap never deadlock. In a Redis Cluster all names have to be in
    /// one slot; a common part in braces puts them there.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), [`Error::Limit`](crate::Error::Limit) for a name that is too long or too many
    /// names, [`Error::Denied`](crate::Error::Denied).
    pub fn open<N: Into<String>>(names: impl IntoIterator<Item = N>, options: LockOptions) -> Result<Self> {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        Ok(Self { all: Lock::open_target(&names.join(", "), &wit::Target::All(names.clone()), options, None)?, names })
    }

    /// The names of the locks, as they were given.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Acquires all of the locks, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn acquire(&self) -> Result<MultiGuard> {
        self.all.acquire().await.map(MultiGuard::of)
    }

    /// Acquires all of the locks if none of them is held.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn try_acquire(&self) -> Result<Option<MultiGuard>> {
        Ok(self.all.try_acquire().await?.map(MultiGuard::of))
    }

    /// Acquires all of the locks, and waits for up to `time`; `None` if somebody else still holds one then.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable) if the store cannot be reached.
    pub async fn acquire_within(&self, time: Duration) -> Result<Option<MultiGuard>> {
        Ok(self.all.acquire_within(time).await?.map(MultiGuard::of))
    }
}
