//! Uses an instance for several calls, one after the other.
//!
//! An instance that cannot simply go on ends instead, as every instance does without reuse. So nothing has to be undone in a guest.

use std::sync::Arc;

use self::idle::Idle;
pub(super) use self::wear::{Room, Wear};
use super::loaded::{Loaded, Prepared};
use crate::weak_set::WeakSet;

mod idle;
mod wear;

/// The instances `I` of one guest with one policy and one set of settings. Clones share them.
pub(super) struct Reuse<I> {
    /// `None` if each instance serves one call.
    idle: Option<Arc<Idle<I>>>,
    /// Those of all guests that share the code, because a replacement concerns them all.
    of_same_code: Arc<WeakSet<Idle<I>>>,
}

/// Lets the instance of a call wait for the next one. Dropping it has no effect.
pub(super) struct Ticket<I> {
    idle: Arc<Idle<I>>,
    build: u64,
    /// The most calls of an instance.
    calls: u32,
}

impl<I: AsMut<Prepared> + Send + 'static> Reuse<I> {
    pub(super) fn new(loaded: &Loaded) -> Self {
        Self { idle: None, of_same_code: Arc::default() }.renewed(loaded)
    }

    /// For the same code with another policy or other settings. Instances keep those with which they were started.
    pub(super) fn renewed(&self, loaded: &Loaded) -> Self {
        let idle = (loaded.policy().reuse > 1).then(Idle::new);
        if let Some(idle) = &idle {
            self.of_same_code.insert(Arc::downgrade(idle));
            loaded.account().hold(idle);
            loaded.code().slots.add_spare(idle);
        }
        Self { idle, of_same_code: Arc::clone(&self.of_same_code) }
    }

    /// An instance that waits, and a ticket if the policy has reuse. Call it on the caller's tokio runtime, and before the build is
    /// read: a ticket must not be newer than its instance.
    pub(super) fn begin_call(&self, loaded: &Loaded) -> (Option<I>, Option<Ticket<I>>) {
        let Some(idle) = &self.idle else { return (None, None) };
        loop {
            let (mut instance, build) = idle.take();
            if let Some(prepared) = instance.as_mut().map(I::as_mut) {
                if prepared.wear.stage_changes != loaded.tenant.state.stages.changes() {
                    continue;
                }
                prepared.resume();
            }
            return (instance, Some(Ticket { idle: Arc::clone(idle), build, calls: loaded.policy().reuse }));
        }
    }

    /// Ends the instances of former builds: at once, or after their calls. Call it after the new build is in its place.
    pub(super) fn replaced(&self) {
        self.of_same_code.members().iter().for_each(|idle| idle.replaced());
    }
}

impl<I> Clone for Reuse<I> {
    fn clone(&self) -> Self {
        Self { idle: self.idle.clone(), of_same_code: Arc::clone(&self.of_same_code) }
    }
}

impl<I: AsMut<Prepared> + Send + 'static> Ticket<I> {
    /// Keeps or ends an instance whose call has succeeded. Has to be called inside a tokio runtime.
    pub(super) fn end_call(self, mut instance: I) {
        let prepared = instance.as_mut();
        if !prepared.wear.count_call(self.calls) {
            return;
        }
        match prepared.suspend() {
            Ok(()) => self.idle.put(instance, self.build),
            Err(why) => log_end(why),
        }
    }
}

/// Tells the author of a guest why reuse does not make it faster.
pub(super) fn log_end(why: &str) {
    tracing::debug!("an instance is not used again, because {why}");
}
