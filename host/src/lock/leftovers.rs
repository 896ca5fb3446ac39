//! Ends the locks that a removed tenant has left in the store: those that it handed over, and those of processes that died.

use std::collections::HashSet;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::Locks;
use crate::error::Error;
use crate::store::{HolderInfo, LockSelection};

/// A lock with less time left is never broken. It ends as soon as the key of its fence would, unless a living holder renews it.
pub(super) const LONG_LEASE: Duration = Duration::from_mins(5);

/// How many locks are broken at once.
const AT_ONCE: usize = 64;

impl Locks {
    /// Breaks the locks under the prefix that would stay for long, except those of this process's guards and of other programs.
    #[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only a runtime has tenants"))]
    pub(crate) async fn break_leftovers(&self) -> Result<(), Error> {
        let store = self.shared.queues.store();
        // The guards are listed first. One that is released later has no holder left to break.
        let guards = self.shared.long_holds.members();
        let held = guards.iter().filter(|held| held.lease().is_ok());
        let held: HashSet<_> = held.map(|held| held.lock.key().to_owned()).collect();
        drop(guards);
        let mut leftovers = Vec::new();
        for found in store.inspect(LockSelection::Under(&self.prefix)).await? {
            if !held.contains(found.lock.key()) {
                let holders = found.holders.into_iter().filter(is_leftover);
                leftovers.extend(holders.map(|holder| (found.lock.clone(), holder.fingerprint)));
            }
        }
        let breaks = stream::iter(leftovers).map(Ok);
        breaks
            .try_for_each_concurrent(AT_ONCE, |(lock, holder)| async move { store.break_lock(&lock, &holder).await.map(drop) })
            .await
    }
}

/// Holders of other programs have no label.
fn is_leftover(holder: &HolderInfo) -> bool {
    holder.label.is_some() && holder.lease_left.is_none_or(|left| left > LONG_LEASE)
}
