//! Lists the locks that are held, and breaks them.

use std::time::Duration;

use futures_util::future::try_join_all;

use super::{Confirmation, Locks, Quorum, metrics};
use crate::error::Error;
use crate::names::{LockKeys, LockType};
use crate::store::{BreakOutcome, HolderInfo, LockInfo, LockSelection};

/// A lock that was held when it was inspected: a plain lock, a read-write lock, or a semaphore. A lock that has not changed is
/// equal, whenever it was inspected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldLock(LockInfo);

impl HeldLock {
    fn new(mut info: LockInfo) -> Self {
        info.holders.sort_by_key(|holder| holder.fence);
        Self(info)
    }

    /// The lock's name, without the prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.lock.name()
    }

    /// The type of the lock.
    #[must_use]
    pub fn lock_type(&self) -> LockType {
        self.0.lock.form()
    }

    /// Its holders, by their fences. A plain lock has one. For others, these are at most the thousand whose leases end first.
    #[must_use]
    pub fn holders(&self) -> &[HolderInfo] {
        &self.0.holders
    }

    /// How long one of its holders had held it when it was inspected, by the store's clock: since the holder acquired or adopted it.
    /// `None` for another program, and if the fence was lost or is ahead of the clock.
    #[must_use]
    pub fn held_for(&self, holder: &HolderInfo) -> Option<Duration> {
        self.0.held_for(holder)
    }

    /// The number of its holders.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.count
    }

    /// The last fence that was given; `None` if none is known.
    #[must_use]
    pub fn fence(&self) -> Option<u64> {
        self.0.fence
    }

    /// How many places in the store's queue were taken. Waiters of one process share a place, unless the lock is fair.
    #[must_use]
    pub fn waiters(&self) -> u64 {
        self.0.waiters
    }
}

impl Locks {
    /// The address of each primary, and how its replicas confirm locks. It is empty for a store that cannot have replicas, and with
    /// [`Quorum::Off`].
    ///
    /// # Errors
    /// [`Error::Unavailable`] if a primary does not answer.
    pub async fn confirmations(&self) -> Result<Vec<(String, Confirmation)>, Error> {
        self.owner.charge(1)?;
        match self.shared.queues.store().replicas().filter(|_| self.quorum != Quorum::Off) {
            Some(replicas) => replicas.confirmations().await,
            None => Ok(Vec::new()),
        }
    }

    /// The locks under the prefix that are held, by name.
    ///
    /// They are inspected one after the other while they change, in bounded batches on every node. A plain lock that only other
    /// programs have acquired within the last five minutes is not found; [`Locks::inspect`] finds it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn held_locks(&self) -> Result<Vec<HeldLock>, Error> {
        self.owner.charge(1)?;
        let found = self.shared.queues.store().inspect(LockSelection::Under(&self.prefix)).await?;
        let mut held: Vec<_> = found.into_iter().map(HeldLock::new).collect();
        held.sort_unstable_by(|one, other| (one.name(), one.lock_type()).cmp(&(other.name(), other.lock_type())));
        Ok(held)
    }

    /// The locks that are held under this name, by this program or others: any of a plain lock, a read-write lock and a
    /// semaphore.
    ///
    /// # Errors
    /// [`Error::Invalid`] and [`Error::Limit`] for a name that no lock can have, or if the name's key holds something that is no
    /// lock; [`Error::Unavailable`] if the store cannot be reached.
    pub async fn inspect(&self, name: &str) -> Result<Vec<HeldLock>, Error> {
        let inspected = LockType::ALL.map(|lock_type| self.inspect_type(name, lock_type));
        Ok(try_join_all(inspected).await?.into_iter().flatten().collect())
    }

    /// Inspects the lock of one type.
    ///
    /// # Errors
    /// As of [`Locks::inspect`].
    pub async fn inspect_type(&self, name: &str, lock_type: LockType) -> Result<Option<HeldLock>, Error> {
        self.check_apart_from_caches(name)?;
        let keys = LockKeys::for_type(&self.prefix, name, lock_type)?;
        self.owner.charge(1)?;
        Ok(self.shared.queues.store().inspect(LockSelection::One(&keys)).await?.pop().map(HeldLock::new))
    }

    /// Takes a lock away from a holder that was inspected, and gives it to the next waiter. Does nothing if that holder does not
    /// hold it any longer. Other holders, such as readers beside it, keep the lock.
    ///
    /// The holder's guard notices when its lease is renewed or it asks the store, and works on until then. Meanwhile the fence
    /// keeps it out: it has risen, so a receiver that has seen the new one refuses the old holder.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached; the lock may or may not be broken then.
    #[doc(alias = "force unlock")]
    pub async fn break_lock(&self, seen: &HeldLock, holder: &HolderInfo) -> Result<BreakOutcome, Error> {
        let lock = &seen.0.lock;
        let fingerprint = &holder.fingerprint;
        self.owner.charge(1)?;
        let broken = self.shared.queues.store().break_lock(lock, fingerprint).await?;
        if let BreakOutcome::Yes { fence, handed_on } = broken {
            let label = holder.label.as_ref().map(crate::names::Holder::as_str);
            let (name, lock_type) = (lock.name(), lock.form().as_str());
            let tenant = self.owner.label();
            tracing::warn!(tenant, lock = name, "type" = lock_type, holder = label, %fingerprint, fence, handed_on, "broken");
            metrics::broken();
        }
        Ok(broken)
    }
}
