//! Units of memory that count against two limits: that of a guest, and that of its tenant.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(in crate::cache) struct Pool {
    own: Arc<Semaphore>,
    outer: Option<Arc<Semaphore>>,
}

/// Units that are taken until this is dropped.
#[derive(Debug)]
pub(in crate::cache) struct Permit {
    own: OwnedSemaphorePermit,
    outer: Option<OwnedSemaphorePermit>,
}

impl Pool {
    pub(in crate::cache) fn new(units: u32) -> Self {
        Self { own: Arc::new(Semaphore::new(units as usize)), outer: None }
    }

    /// A pool whose units are also taken from this one. It must not be larger.
    pub(in crate::cache) fn part(&self, units: u32) -> Self {
        Self { outer: Some(Arc::clone(&self.own)), ..Self::new(units) }
    }

    pub(in crate::cache) fn try_take(&self, units: u32) -> Option<Permit> {
        let take = |pool: &Arc<Semaphore>| Arc::clone(pool).try_acquire_many_owned(units);
        Some(Permit { own: take(&self.own).ok()?, outer: self.outer.as_ref().map(take).transpose().ok()? })
    }

    /// Waits for units. Never `None`, because the semaphores are never closed.
    pub(in crate::cache) async fn take(&self, units: u32) -> Option<Permit> {
        // In this order, a guest at its own limit keeps nothing from the tenant's other guests.
        let own = Arc::clone(&self.own).acquire_many_owned(units).await.ok()?;
        let Some(outer) = &self.outer else { return Some(Permit { own, outer: None }) };
        Some(Permit { own, outer: Arc::clone(outer).acquire_many_owned(units).await.ok() })
    }

    #[cfg(test)]
    pub(in crate::cache) fn available(&self) -> usize {
        self.own.available_permits()
    }
}

impl Permit {
    pub(in crate::cache) fn units(&self) -> usize {
        self.own.num_permits()
    }

    /// Adds a permit of the same pool.
    pub(in crate::cache) fn merge(&mut self, more: Self) {
        self.own.merge(more.own);
        if let Some((outer, more)) = self.outer.as_mut().zip(more.outer) {
            outer.merge(more);
        }
    }

    /// Moves up to this many units to a permit of their own; `None` if that would have none.
    pub(in crate::cache) fn split(&mut self, units: usize) -> Option<Self> {
        let units = Some(units.min(self.units())).filter(|units| *units > 0)?;
        Some(Self { own: self.own.split(units)?, outer: self.outer.as_mut().and_then(|outer| outer.split(units)) })
    }

    /// Keeps at most this many units.
    pub(in crate::cache) fn shrink(&mut self, units: usize) {
        drop(self.split(self.units().saturating_sub(units)));
    }
}
