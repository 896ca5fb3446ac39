//! One interface to all kinds of locks.

use bellwether::Error;
use bellwether::lock::contract::AnyGuard;
use bellwether::lock::{LockHandle, LockOptions, Locks, MultiLock, Wait};

use crate::history::LockMode;
use crate::lock_kind::{LockKind, PERMITS};

/// The handles of a lock. A kind with an API of its own gets a variant here.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "each task has only one")]
pub(crate) enum AnyLock {
    /// One holder at a time.
    Single(LockHandle),
    /// Many readers or one writer.
    Rw { reader: LockHandle, writer: LockHandle },
    /// A fixed number of holders.
    Semaphore(LockHandle),
    /// Several names, held together.
    Several(LockHandle<MultiLock>),
}

impl AnyLock {
    /// Only the kind `Several` can have more than one name.
    pub(crate) fn new(kind: LockKind, locks: &Locks, names: &[String], options: LockOptions) -> Self {
        let name = names.first().map_or("", String::as_str);
        match kind {
            LockKind::Rw => {
                Self::Rw { reader: locks.read_lock(name).options(options), writer: locks.write_lock(name).options(options) }
            }
            LockKind::Semaphore => Self::Semaphore(locks.permit(name, PERMITS).options(options)),
            LockKind::Several if names.len() > 1 => Self::Several(locks.multi_lock(names).options(options)),
            LockKind::Simple | LockKind::Fair | LockKind::Quorum | LockKind::Several => {
                Self::Single(locks.lock(name).options(options))
            }
        }
    }

    /// Chooses the mode of the next attempt.
    pub(crate) fn mode(&self, random: &mut fastrand::Rng) -> LockMode {
        match self {
            Self::Rw { .. } if random.u8(..3) > 0 => LockMode::Read,
            Self::Single(_) | Self::Several(_) | Self::Rw { .. } => LockMode::Exclusive,
            Self::Semaphore(_) => LockMode::Permit(PERMITS),
        }
    }

    pub(crate) async fn acquire(&self, mode: LockMode, wait: Wait) -> Result<Option<AnyGuard>, Error> {
        Ok(match self {
            Self::Rw { reader, .. } if mode == LockMode::Read => reader.acquire_with(wait).await?.map(AnyGuard::OneName),
            Self::Single(lock) | Self::Semaphore(lock) | Self::Rw { writer: lock, .. } => {
                lock.acquire_with(wait).await?.map(AnyGuard::OneName)
            }
            Self::Several(locks) => locks.acquire_with(wait).await?.map(AnyGuard::ManyNames),
        })
    }

    /// Returns the token for [`Self::adopt`], or `None` for locks that cannot be handed over.
    pub(crate) async fn hand_over(&self, guard: &AnyGuard) -> Result<Option<String>, Error> {
        if matches!(self, Self::Single(_)) { guard.hand_over().await.map(Some) } else { Ok(None) }
    }

    /// Adopts a lock that was handed over. Returns `None` for locks that cannot be handed over.
    pub(crate) async fn adopt(&self, token: &str) -> Result<Option<AnyGuard>, Error> {
        match self {
            Self::Single(lock) => lock.adopt(token).await.map(|guard| Some(AnyGuard::OneName(guard))),
            Self::Rw { .. } | Self::Semaphore(_) | Self::Several(_) => Ok(None),
        }
    }
}

/// Whether anybody holds the lock, or a part of it.
pub(crate) async fn is_held(kind: LockKind, locks: &Locks, name: &str) -> Result<bool, Error> {
    match kind {
        LockKind::Rw => locks.write_lock(name).is_locked().await,
        LockKind::Semaphore => Ok(locks.available_permits(name, PERMITS).await? < PERMITS),
        LockKind::Simple | LockKind::Fair | LockKind::Quorum | LockKind::Several => locks.lock(name).is_locked().await,
    }
}

/// Asks the store whether a guard holds its lock.
pub(crate) async fn holds(guard: &AnyGuard) -> Result<bool, Error> {
    match guard {
        AnyGuard::OneName(guard) => guard.held().await,
        AnyGuard::ManyNames(guard) => guard.held().await,
    }
}
