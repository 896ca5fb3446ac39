//! Tells pools that their instances are out of date.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use crate::util::weak_set::WeakSet;

/// The changes of something that instances are started from: the build of a guest, or the stages and the policy of a tenant.
#[derive(Default)]
pub(crate) struct Changes {
    count: AtomicU64,
    followers: WeakSet<dyn Follower>,
}

/// Has instances that a change makes out of date.
pub(crate) trait Follower: Send + Sync {
    fn end_outdated(&self);
}

impl Changes {
    /// Ends the instances that wait. Those in a call end after it. Call this after the change is in its place: an instance is then
    /// never older than its revision says.
    pub(crate) fn record(&self) {
        self.count.fetch_add(1, SeqCst);
        self.followers.members().iter().for_each(|follower| follower.end_outdated());
    }

    pub(super) fn count(&self) -> u64 {
        self.count.load(SeqCst)
    }

    pub(crate) fn add_follower<F: Follower + 'static>(&self, follower: &Arc<F>) {
        self.followers.insert(Arc::downgrade(follower) as Weak<dyn Follower>);
    }
}
