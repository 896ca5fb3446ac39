//! Instances of plugins that are started before they are needed.

use std::sync::{Arc, Mutex, PoisonError};

use tokio_util::sync::CancellationToken;

use super::slots::SpareInstances;
use crate::account::Holding;

/// Instances `I` of builds `B`. An instance serves one call, so that it leaves nothing behind for the next.
pub(super) struct Warm<B, I> {
    wanted: usize,
    instances: Mutex<Instances<B, I>>,
}

struct Instances<B, I> {
    ready: Vec<(Arc<B>, I)>,
    /// How many are being started.
    starting: usize,
    /// Cancelled when the starts that are under way are no longer wanted.
    unwanted: CancellationToken,
}

impl<B, I> Warm<B, I> {
    pub(super) fn new(wanted: usize) -> Self {
        Self { wanted, instances: Mutex::new(Instances { ready: Vec::new(), starting: 0, unwanted: CancellationToken::new() }) }
    }

    pub(super) fn wanted(&self) -> usize {
        self.wanted
    }

    /// An instance of this build, if one is ready. Those of former builds end.
    pub(super) fn take(&self, build: &Arc<B>) -> Option<I> {
        let mut former = Vec::new();
        let mut instances = self.instances.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some((of, instance)) = instances.ready.pop() {
            if Arc::ptr_eq(&of, build) {
                return Some(instance);
            }
            former.push(instance);
        }
        None
    }

    /// The places for which instances have to be started now.
    pub(super) fn missing(self: &Arc<Self>) -> Vec<Place<B, I>> {
        let mut instances = self.instances.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = self.wanted.saturating_sub(instances.ready.len() + instances.starting);
        instances.starting += missing;
        (0..missing).map(|_| Place { warm: Arc::clone(self), started: None, unwanted: instances.unwanted.clone() }).collect()
    }
}

impl<B: Send + Sync, I: Send> SpareInstances for Warm<B, I> {
    fn give_way(&self) -> bool {
        let mut instances = self.instances.lock().unwrap_or_else(PoisonError::into_inner);
        let had_any = instances.ready.len() + instances.starting > 0;
        if had_any {
            std::mem::take(&mut instances.unwanted).cancel();
            // Under the lock, so that another call that finds none here finds their slots free.
            instances.ready.clear();
        }
        had_any
    }
}

impl<B: Send + Sync, I: Send> Holding for Warm<B, I> {
    fn close(&self) {
        self.give_way();
    }

    fn release_idle(&self) {
        self.give_way();
    }
}

/// The place of an instance that is being started. Dropping it ends the start, whether or not it succeeded.
pub(super) struct Place<B, I> {
    warm: Arc<Warm<B, I>>,
    started: Option<(Arc<B>, I)>,
    pub(super) unwanted: CancellationToken,
}

impl<B, I> Place<B, I> {
    pub(super) fn fill(&mut self, build: Arc<B>, instance: I) {
        self.started = Some((build, instance));
    }
}

impl<B, I> Drop for Place<B, I> {
    fn drop(&mut self) {
        let mut instances = self.warm.instances.lock().unwrap_or_else(PoisonError::into_inner);
        instances.starting -= 1;
        instances.ready.extend(self.started.take().filter(|_| !self.unwanted.is_cancelled()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warm_instances_serve_once_and_only_their_own_build() {
        let (old, new) = (Arc::new("old"), Arc::new("new"));
        let warm = Arc::new(Warm::new(2));
        assert_eq!(warm.take(&old), None);
        let mut places = warm.missing();
        assert_eq!((places.len(), warm.missing().len()), (2, 0));
        places[0].fill(Arc::clone(&old), 1);
        // The other one could not be started.
        drop(places);
        let mut places = warm.missing();
        assert_eq!((places.len(), warm.take(&old), warm.take(&old)), (1, Some(1), None));
        places[0].fill(old, 2);
        drop(places);
        assert_eq!((warm.take(&new), warm.missing().len()), (None, 2));
    }
}
