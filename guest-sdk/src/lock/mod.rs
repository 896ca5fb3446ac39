//! Locks that exclude each other across processes, machines and languages.

// `cargo xtask wit` makes the locks of `crate::blocking` from `src/lock`.

use std::time::Duration;

use crate::imports::asynchronous::lock as wit;
use crate::time::millis;
use crate::{Error, LockOptions, Result, Token};

mod convert;
mod guard;
mod multi_lock;
mod read_write_lock;
mod semaphore;

pub use guard::{Guard, MultiGuard};
pub use multi_lock::MultiLock;
pub use read_write_lock::RwLock;
pub use semaphore::Semaphore;

/// A named lock that can be acquired.
#[derive(Debug)]
pub struct Lock {
    inner: wit::Lock,
    name: String,
}

impl Lock {
    /// Checks the name and the options. Does not access the store.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Limit`] for a name that is too long, [`Error::Denied`].
    pub fn open(name: &str, options: LockOptions) -> Result<Self> {
        Ok(Self { inner: wit::Lock::open(name, convert::options(options))?, name: name.to_owned() })
    }

    /// Opens a lock of a class. The platform registers classes, which add behaviour: recording the current holder, for example. `note`
    /// gives the class the purpose of the lock, in at most 1,024 bytes.
    ///
    /// # Errors
    /// As [`Lock::open`]; [`Error::Invalid`] for an unknown class, [`Error::Limit`] for a note that is too long.
    pub fn open_as(class: &str, name: &str, note: Option<&str>, options: LockOptions) -> Result<Self> {
        Ok(Self { inner: wit::Lock::open_as(class, name, note, convert::options(options))?, name: name.to_owned() })
    }

    /// The lock's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Acquires the lock, and waits as long as that takes.
    #[doc = crate::imports::asynchronous::while_waiting!()]
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn acquire(&self) -> Result<Guard> {
        self.take(wit::Wait::Forever).await?.ok_or_else(|| gave_up("lock", &self.name))
    }

    /// Acquires the lock if nobody holds it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn try_acquire(&self) -> Result<Option<Guard>> {
        self.take(wit::Wait::None).await
    }

    /// Acquires the lock, and waits for up to `time`; `None` if somebody else still holds it then.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn acquire_within(&self, time: Duration) -> Result<Option<Guard>> {
        self.take(wit::Wait::UpTo(millis(time))).await
    }

    /// Whether anybody holds the lock now.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn is_locked(&self) -> Result<bool> {
        Ok(self.inner.is_locked().await?)
    }

    /// Takes over a lock from [`Guard::hand_over`]. The lease continues unchanged; the fence is new and larger.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the token does not or no longer hold this lock, [`Error::Invalid`] for a text that is not a token,
    /// [`Error::Unavailable`].
    pub async fn adopt(&self, token: &Token) -> Result<Guard> {
        Ok(Guard { inner: self.inner.adopt(token.as_str().into()).await? })
    }

    async fn take(&self, wait: wit::Wait) -> Result<Option<Guard>> {
        Ok(self.inner.acquire(wait).await?.map(|inner| Guard { inner }))
    }
}

/// The error for a wait without a limit that ended all the same. No host does that.
fn gave_up(what: &str, name: &str) -> Error {
    Error::Unavailable(format!("the host gave up waiting for the {what} {name:?}: try again"))
}
