//! Takes a guest's locks and caches from the end of one call to the beginning of the next, if its instance is used again.
//!
//! Nothing is taken away from a guest. One that still has a lock or a claim is not used again, and its end releases them.

use std::any::Any;

use super::call::Entry;
use super::keyvalue::{Bucket, Cas};
use super::view::{BellwetherCtx, BellwetherCtxView};
use crate::cache::Cache;
use crate::cache::contract::Revision;
use crate::error::LossReason;
use crate::lock::LossReport;
use crate::lock::contract::{AnyGuard, AnyLock};

impl BellwetherCtxView<'_> {
    /// Ends a call that has returned, and resets what is counted for each run. An error says why no further call may follow.
    pub(crate) fn end_call(&mut self) -> Result<(), &'static str> {
        self.check_holds_nothing()?;
        let (_, handles) = self.ctx.quota.in_use();
        if handles > self.ctx.quota.max_resources() / 2 {
            return Err("it has kept handles for half of its `resources`");
        }
        if handles > 0 {
            self.natives().for_each(Cache::forget_claims);
        }
        self.reset_counts();
        Ok(())
    }

    /// Resets what is counted for each call.
    pub(crate) fn reset_counts(&mut self) {
        let open_names = self.table.iter_mut().flat_map(|resource| {
            let of_lock = resource.downcast_ref::<Entry<AnyLock>>().map(|lock| lock.native.names());
            let of_guard = resource.downcast_ref::<Entry<AnyGuard>>().map(|guard| guard.native.names());
            of_lock.into_iter().flatten().chain(of_guard.into_iter().flatten())
        });
        self.ctx.lock_use.reset(open_names);
        self.ctx.caches.reset_write_quota();
        self.ctx.last_error = None;
    }

    /// Whether it has a lock or a claim, or is about to get one. Other calls may then wait for it.
    pub(crate) fn holds_locks(&mut self) -> bool {
        self.check_holds_nothing().is_err()
    }

    fn check_holds_nothing(&mut self) -> Result<(), &'static str> {
        let (calls, handles) = self.ctx.quota.in_use();
        if calls > 0 {
            return Err("a call of a lock or a cache is still running");
        }
        if handles > 0 {
            // Counted from the harmless side, so that a new type of resource is never overlooked.
            if self.table.iter_mut().filter_map(|resource| harmless_share(resource)).sum::<u64>() < handles {
                return Err("it still has a lock or a vacancy, or is updating an entry");
            }
            if self.ctx.lock_use.has_name_without_lease() {
                return Err("it may have kept a lock that it opened without a lease");
            }
        }
        Ok(())
    }
}

impl BellwetherCtx {
    /// Lets the next call use the tokio runtime of its own caller. That of the last one may have ended.
    pub(crate) fn move_here(&mut self) {
        self.executor.move_here();
    }
}

/// A resource's share of the quota. `None` if it must not outlive this call, or is WASI's.
fn harmless_share(resource: &dyn Any) -> Option<u64> {
    fn share<N: 'static>(resource: &dyn Any, is_harmless: impl FnOnce(&N) -> bool) -> Option<u64> {
        resource.downcast_ref::<Entry<N>>().filter(|entry| is_harmless(&entry.native)).map(|entry| entry.share.amount)
    }
    // Languages with a garbage collector drop a guard long after its release.
    let is_given_up = |loss: Option<LossReport>| {
        loss.is_some_and(|loss| matches!(loss.reason(), LossReason::Released | LossReason::HandedOver))
    };
    share(resource, |_: &Cache| true)
        .or_else(|| share(resource, |_: &AnyLock| true))
        .or_else(|| share(resource, |guard: &AnyGuard| is_given_up(guard.loss())))
        .or_else(|| share(resource, |_: &Bucket| true))
        .or_else(|| share(resource, |_: &Cas| true))
        .or_else(|| share(resource, |revision: &Revision| !revision.is_open()))
}
