//! Gives calls their instances: one that has served earlier calls, or one that was started in advance.
//!
//! An instance that cannot simply go on ends instead, as every instance does without reuse. So nothing has to be undone in a guest.

use std::sync::{Arc, Once};

pub(crate) use self::changes::{Changes, Follower};
use self::waiting::{Waiting, WarmStart};
pub(crate) use self::wear::{Room, Wear};
use super::Sandbox;
use crate::engine::Revision;
use crate::engine::budget::BUDGET;
use crate::runtime::loaded::Loaded;

mod changes;
mod waiting;
mod wear;

/// The instances `I` of one guest with one policy and one set of settings.
pub(crate) struct Pool<I> {
    waiting: Arc<Waiting<I>>,
    /// How many instances are started in advance.
    warm: usize,
    /// Most pools never keep an instance, so their tenant and their runtime need not know them.
    registration: Once,
}

/// Lets the instance of a call wait for the next one. Dropping it has no effect.
pub(crate) struct Ticket<I> {
    waiting: Arc<Waiting<I>>,
    revision: Revision,
    /// The most calls of an instance.
    calls: u32,
}

impl<I: AsMut<Sandbox> + Send + 'static> Pool<I> {
    /// `replacements` are those of the guest's build.
    pub(crate) fn new(loaded: &Loaded, replacements: &Arc<Changes>, warm: usize) -> Arc<Self> {
        let waiting = Waiting::new(loaded.account().number, [Arc::clone(replacements), Arc::clone(&loaded.tenant.state.changes)]);
        Arc::new(Self { waiting, warm, registration: Once::new() })
    }

    pub(crate) fn warm(&self) -> usize {
        self.warm
    }

    /// An instance that has served earlier calls, and a ticket if `reuse` allows more than one call. Call it on the caller's tokio
    /// runtime, and before the build is read: a ticket must not be newer than its instance.
    pub(crate) fn begin_call(&self, loaded: &Loaded, reuse: u32) -> (Option<I>, Option<Ticket<I>>) {
        if reuse <= 1 {
            return (None, None);
        }
        let waiting = self.registered(loaded);
        let revision = waiting.revision();
        (waiting.take_used(revision).map(resumed), Some(Ticket { waiting: Arc::clone(waiting), revision, calls: reuse }))
    }

    /// An instance that was started in advance. Call it on the caller's tokio runtime.
    pub(crate) fn take_warm(&self) -> Option<I> {
        (self.warm > 0).then(|| self.waiting.take_warm(self.waiting.revision())).flatten().map(resumed)
    }

    /// The starts in advance that have to begin now. Call it before the build is read.
    pub(crate) fn missing(&self, loaded: &Loaded) -> Vec<WarmStart<I>> {
        if self.warm > 0 { self.registered(loaded).missing(self.warm) } else { Vec::new() }
    }

    fn registered(&self, loaded: &Loaded) -> &Arc<Waiting<I>> {
        self.registration.call_once(|| {
            self.waiting.follow_changes();
            loaded.account().hold(&self.waiting);
            loaded.tenant.runtime.slots.add_spare(&self.waiting);
            BUDGET.add_spare(&self.waiting);
        });
        &self.waiting
    }
}

fn resumed<I: AsMut<Sandbox>>(mut instance: I) -> I {
    instance.as_mut().resume();
    instance
}

impl<I: AsMut<Sandbox> + Send + 'static> Ticket<I> {
    /// Keeps or ends an instance whose call has succeeded. Has to be called inside a tokio runtime.
    pub(crate) fn end_call(self, mut instance: I) {
        let sandbox = instance.as_mut();
        if !sandbox.wear.count_call(self.calls) {
            return;
        }
        match sandbox.suspend() {
            Ok(()) => self.waiting.put_used(instance, self.revision),
            Err(why) => log_end(why),
        }
    }
}

/// Tells the author of a guest why reuse does not make it faster.
pub(crate) fn log_end(why: &str) {
    tracing::debug!("an instance is not used again, because {why}");
}
