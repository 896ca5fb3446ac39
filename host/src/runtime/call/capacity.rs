//! The capacity that one instance takes, and the limit `reserve_instances`. Idle instances give their slots up when a call needs one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::engine::PoolPermit;
use crate::engine::budget::{Share, SpareInstances};
use crate::util::weak_set::WeakSet;

/// How long a call waits for the slot of an instance that was told to end. One that computes ends at its next epoch.
const ENDING: Duration = Duration::from_secs(1);

/// The room that one instance has in the process.
pub(crate) struct Capacity {
    pub(crate) pooled: Option<PoolPermit>,
    pub(crate) share: Share,
    pub(super) _slot: Slot,
}

pub(crate) struct Slots {
    /// `None` without a limit.
    free: Option<Arc<Semaphore>>,
    spare: WeakSet<dyn SpareInstances>,
}

/// The right to have one instance. Drop it after the instance.
pub(crate) struct Slot {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Slots {
    pub(crate) fn new(reserved: u32) -> Self {
        Self { free: (reserved > 0).then(|| Arc::new(Semaphore::new(reserved as usize))), spare: WeakSet::default() }
    }

    pub(crate) fn add_spare<S: SpareInstances + 'static>(&self, spare: &Arc<S>) {
        self.spare.insert(Arc::downgrade(spare) as Weak<dyn SpareInstances>);
    }

    /// A slot that is free now.
    pub(crate) fn try_take(&self) -> Option<Slot> {
        let permit = self.free.as_ref().map(|free| Arc::clone(free).try_acquire_owned()).transpose().ok()?;
        Some(Slot { _permit: permit })
    }

    /// A slot for a call. `None` if other calls have all of them.
    pub(crate) async fn take(&self) -> Option<Slot> {
        let mut began = None;
        loop {
            if let Some(slot) = self.try_take() {
                return Some(slot);
            }
            let mut had_spare = false;
            for spare in self.spare.members() {
                had_spare |= spare.give_way();
                if let Some(slot) = self.try_take() {
                    return Some(slot);
                }
            }
            if !had_spare || began.get_or_insert_with(tokio::time::Instant::now).elapsed() > ENDING {
                return None;
            }
            // As a waiter, this call gets the next slot before any new start in advance.
            let next = tokio::time::timeout(ENDING / 100, Arc::clone(self.free.as_ref()?).acquire_owned());
            if let Ok(permit) = next.await {
                return Some(Slot { _permit: permit.ok() });
            }
        }
    }
}
