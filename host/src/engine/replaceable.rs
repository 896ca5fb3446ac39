//! The build of a guest or a stage, which can be replaced while calls are in flight.

use std::sync::{Arc, PoisonError, RwLock};

use crate::account::Holding;

/// The present build, until it is removed. A former build ends with the last call that uses it.
#[derive(Debug)]
pub(crate) struct Replaceable<B>(RwLock<Option<Arc<B>>>);

impl<B> Replaceable<B> {
    pub(crate) fn new(build: Option<Arc<B>>) -> Arc<Self> {
        Arc::new(Self(RwLock::new(build)))
    }

    pub(crate) fn present(&self) -> Option<Arc<B>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Gives all later calls another build, or with `None` removes it. False if it was removed before, which is final.
    pub(crate) fn replace(&self, build: Option<Arc<B>>) -> bool {
        let mut present = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let former = present.take();
        if former.is_some() {
            *present = build;
        }
        // Instances can take a while to end, so the former build ends without the lock.
        drop(present);
        former.is_some()
    }
}

impl<B: Send + Sync> Holding for Replaceable<B> {
    fn close(&self) {
        self.replace(None);
    }
}
