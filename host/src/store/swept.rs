//! The progress of a deletion by pattern, so that a dead node of a cluster holds back only its own keys.
//!
//! The progress is known to the task and is no argument, so it passes through a store that wraps another one. A store that records
//! nothing is swept as a whole.
#![cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only a cluster can be swept in part"))]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A cluster has 16,384 slots.
const WORDS: usize = 16_384 / 64;

tokio::task_local! {
    static CURRENT: Tracked;
}

/// The [slots](super::KeyLocation::slot) that a deletion has finished, with one bit for each. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Swept(Arc<[AtomicU64; WORDS]>);

/// What a sweep knows of its deletion.
#[derive(Debug, Clone)]
pub(super) struct Tracked {
    pub(super) swept: Swept,
    /// A repetition waits for no server, because requests wait for it, and another repetition follows.
    pub(super) is_repetition: bool,
}

impl Swept {
    /// Runs one [`delete_matching`](super::EntryStore::delete_matching), which adds the slots that it finishes.
    pub(crate) fn record<F: Future>(&self, deletion: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(Tracked { swept: self.clone(), is_repetition: false }, deletion)
    }

    /// The same for a repetition, which leaves the finished slots alone.
    pub(crate) fn resume<F: Future>(&self, deletion: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(Tracked { swept: self.clone(), is_repetition: true }, deletion)
    }

    pub(crate) fn contains(&self, slot: u16) -> bool {
        self.0.get(usize::from(slot / 64)).is_some_and(|word| word.load(Ordering::Acquire) & (1 << (slot % 64)) != 0)
    }

    pub(super) fn insert(&self, slot: u16) {
        if let Some(word) = self.0.get(usize::from(slot / 64)) {
            word.fetch_or(1 << (slot % 64), Ordering::Release);
        }
    }
}

impl Default for Swept {
    fn default() -> Self {
        Self(Arc::new([const { AtomicU64::new(0) }; WORDS]))
    }
}

impl Tracked {
    pub(super) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }
}
