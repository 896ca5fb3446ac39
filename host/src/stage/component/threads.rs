//! Decides which stages are too slow for tokio's workers, and divides its blocking threads among tenants.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::account::turns::Permit;
use crate::account::{self, Account};

/// The number of epoch ticks from which a call counts as slow. Three ticks mean that it took at least some 10 ms.
pub(super) const SLOW_TICKS: u64 = 3;

/// The number of fast calls that make up for a slow one. Every call is slow while the machine is busy with something else.
const SLOW_CALL: u32 = 100;

/// The same for a tenant's shorter call during which a tick passed. Calls of over 0.5 ms on average add up, because a batch of
/// them would hold a worker as long as a loop does.
const TICKED_CALL: u32 = 10;

/// The slowness from which a stage no longer runs on the worker threads of tokio. Three slow calls in short succession reach it.
const TOO_SLOW: u32 = 2 * SLOW_CALL + 1;

/// The most blocking threads of an engine: half of tokio's default.
const THREADS: usize = 256;

/// How many of them can go to pools that have a thread already.
const SPARE_THREADS: usize = 64;

/// How slow a stage is for one tenant. Grows much with each slow call, and shrinks a little with each other one.
#[derive(Debug, Default)]
pub(super) struct Slowness(AtomicU32);

impl Slowness {
    #[inline]
    pub(super) fn is_too_slow(&self) -> bool {
        self.0.load(Relaxed) >= TOO_SLOW
    }

    /// Counts a call on the caller's thread. Returns whether that made the stage too slow, which it then stays.
    #[inline]
    pub(super) fn count_call(&self, ticks: u64, is_tenant: bool) -> bool {
        let next = |slowness: u32| match ticks {
            _ if slowness >= TOO_SLOW => None,
            SLOW_TICKS.. => Some(slowness + SLOW_CALL),
            1.. if is_tenant => Some(slowness + TICKED_CALL),
            _ => slowness.checked_sub(1),
        };
        self.0.try_update(Relaxed, Relaxed, next).is_ok_and(|before| next(before) >= Some(TOO_SLOW))
    }

    /// The same for a call that reached its deadline.
    pub(super) fn count_deadline(&self) -> bool {
        self.0.swap(TOO_SLOW, Relaxed) < TOO_SLOW
    }

    pub(super) fn forget(&self) {
        self.0.store(0, Relaxed);
    }
}

/// The blocking threads of an engine. A call first gets a turn of its pool, and with that it queues for a thread.
#[derive(Debug)]
pub(super) struct Threads {
    all: Arc<Semaphore>,
    spare: Arc<account::Turns>,
}

/// The turns of one tenant, or of a pool without one.
#[derive(Debug)]
pub(super) enum Turns {
    Tenant(Arc<Account>),
    Pool(Arc<account::Turns>),
}

impl Turns {
    pub(super) fn new(owner: Option<&Arc<Account>>) -> Self {
        owner.map_or_else(|| Self::Pool(account::Turns::new(Some(1))), |owner| Self::Tenant(Arc::clone(owner)))
    }
}

// The queues are never closed, so there always is a permit.
impl Threads {
    pub(super) fn new() -> Self {
        Self { all: Arc::new(Semaphore::new(THREADS)), spare: account::Turns::new(Some(SPARE_THREADS)) }
    }

    pub(super) async fn turn(&self, turns: &Turns) -> Option<Permit> {
        let (own, may_borrow) = match turns {
            // A call cannot pause once it runs, so a tenant with a quota of cores gets only as many threads.
            Turns::Tenant(account) => (&account.stage_threads, !account.has_cores()),
            Turns::Pool(own) => (own, true),
        };
        tokio::select! {
            biased;
            own = own.wait() => own,
            spare = self.spare.wait(), if may_borrow => spare,
        }
    }

    pub(super) async fn thread(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.all).acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::account::TenantQuotas;

    #[test]
    fn threads_are_left_for_a_tenant_that_has_none() {
        let threads = Threads::new();
        let taken = [Some(1.5), None, None].map(|cores| {
            let account = Account::new("a", TenantQuotas { cores, ..TenantQuotas::default() }, true, None);
            // Each call is one of another stage.
            std::iter::from_fn(|| threads.turn(&Turns::new(Some(&account))).now_or_never()).collect::<Vec<_>>()
        });
        assert_eq!(taken.map(|turns| turns.len()), [2, 1 + SPARE_THREADS, 1]);
    }

    #[test]
    fn slowness_is_too_much_with_the_third_slow_call() {
        let slowness = Slowness::default();
        assert_eq!([(); 4].map(|()| slowness.count_call(SLOW_TICKS, false)), [false, false, true, false]);
        assert!(slowness.is_too_slow());
    }

    #[test]
    fn slowness_of_a_tenant_grows_with_calls_of_a_millisecond() {
        for (calls_in_a_tick, is_tenant, expected) in [(5, true, 1), (50, true, 0), (5, false, 0)] {
            let slowness = Slowness::default();
            let changes = (0..1000).filter(|call| slowness.count_call(u64::from(call % calls_in_a_tick == 0), is_tenant));
            assert_eq!(changes.count(), expected);
        }
    }
}
