//! Locks that are opened first and acquired afterwards, with a type for each kind.

use crate::clock::Wait;
use crate::error::Error;
use crate::lock::{Guard, Lock, LockOptions, Locks, MultiLock, WaitReason};
use crate::names::LockMode;

impl Locks {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `lock(name).options(options)`")]
    pub fn open(&self, name: &str, options: LockOptions) -> Result<Lock, Error> {
        self.open_lock(name, LockMode::Alone, options)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `lock(name).class(class, note)`")]
    pub fn open_as(&self, class: &str, name: &str, note: Option<&str>, options: LockOptions) -> Result<Lock, Error> {
        self.put_in_class(self.open(name, options)?, class, note)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `read_lock` and `write_lock`")]
    pub fn open_rw(&self, name: &str, options: LockOptions) -> Result<RwLock, Error> {
        let open = |mode| self.open_lock(name, mode, options);
        Ok(RwLock { reader: open(LockMode::Reader)?, writer: open(LockMode::Writer)? })
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `permit` and `available_permits`")]
    pub fn open_semaphore(&self, name: &str, permits: u32, options: LockOptions) -> Result<Semaphore, Error> {
        Ok(Semaphore { permits, lock: self.open_permit(name, permits, options)? })
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `multi_lock`")]
    pub fn open_many(&self, names: impl IntoIterator<Item = impl AsRef<str>>, options: LockOptions) -> Result<MultiLock, Error> {
        MultiLock::open(self, names, options)
    }
}

#[doc(hidden)]
#[deprecated(since = "0.1.0", note = "use `Locks::read_lock` and `Locks::write_lock`")]
#[derive(Debug, Clone)]
pub struct RwLock {
    pub(crate) reader: Lock,
    pub(crate) writer: Lock,
}

impl RwLock {
    #[must_use]
    pub fn name(&self) -> &str {
        self.writer.name()
    }

    pub async fn read(&self, wait: Wait) -> Result<Option<Guard>, Error> {
        self.reader.acquire(wait).await
    }

    pub async fn write(&self, wait: Wait) -> Result<Option<Guard>, Error> {
        self.writer.acquire(wait).await
    }

    #[must_use]
    pub fn waiting_for(&self) -> Option<WaitReason> {
        self.writer.waiting_for()
    }

    pub async fn is_locked(&self) -> Result<bool, Error> {
        self.writer.is_locked().await
    }
}

#[doc(hidden)]
#[deprecated(since = "0.1.0", note = "use `Locks::permit` and `Locks::available_permits`")]
#[derive(Debug, Clone)]
pub struct Semaphore {
    permits: u32,
    pub(crate) lock: Lock,
}

impl Semaphore {
    #[must_use]
    pub fn name(&self) -> &str {
        self.lock.name()
    }

    #[must_use]
    pub fn permits(&self) -> u32 {
        self.permits
    }

    pub async fn acquire(&self, wait: Wait) -> Result<Option<Guard>, Error> {
        self.lock.acquire(wait).await
    }

    #[must_use]
    pub fn waiting_for(&self) -> Option<WaitReason> {
        self.lock.waiting_for()
    }

    pub async fn available(&self) -> Result<u32, Error> {
        self.lock.available().await
    }
}
