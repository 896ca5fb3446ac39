//! Semaphores: a limited number of holders at a time.

use std::num::NonZeroU32;

use super::{Guard, Lock, WaitReason};
use crate::clock::Wait;
use crate::error::Error;

/// A named counting semaphore. Clones are cheap.
///
/// Each permit has a lease of its own, so the permits of a holder that died come back by themselves. Waiters are served in the
/// order in which they came, over all processes. Of each process, the first 16 waiters have a place in that order, and the others
/// get one as these are served, so that a crowd in one process does not hold up the others. With the option `fair`, each waiter
/// has a place at once.
#[derive(Debug, Clone)]
pub struct Semaphore {
    pub(super) permits: NonZeroU32,
    pub(super) lock: Lock,
}

impl Semaphore {
    /// The semaphore's name, without the prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.lock.name()
    }

    /// The number of permits with which it was opened.
    #[must_use]
    pub fn permits(&self) -> u32 {
        self.permits.get()
    }

    /// Acquires one permit. `None` if all are still taken when `wait` is over.
    ///
    /// It gets one when fewer are taken than the number with which this semaphore was opened. The store keeps no number: if
    /// others opened it with another one, each goes by its own, and a waiter with the smaller number is not overtaken by those
    /// behind it.
    ///
    /// The future can be dropped at any await, and it retries while the store cannot be reached, as [`Lock::acquire`] does.
    ///
    /// # Errors
    /// As of [`Lock::acquire`].
    pub async fn acquire(&self, wait: Wait) -> Result<Option<Guard>, Error> {
        self.lock.acquire(wait).await
    }

    /// What the waiters of this process wait for; see [`Lock::waiting_for`].
    #[must_use]
    pub fn waiting_for(&self) -> Option<WaitReason> {
        self.lock.waiting_for()
    }

    /// How many permits are free at the moment. Others may already wait for them.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn available(&self) -> Result<u32, Error> {
        self.lock.owner.charge(1)?;
        let holders = self.lock.shared.queues.store().holders(&self.lock.keys).await?;
        Ok(self.permits.get().saturating_sub(u32::try_from(holders).unwrap_or(u32::MAX)))
    }
}
