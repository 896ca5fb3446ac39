//! What a caller may hold in the store without a guard, and how that is released if the caller stops.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::background::{Cleanup, PendingRelease};
use super::lease::held::HeldState;
use super::owner::Owner;
use super::{Lock, Shared, runtime};
use crate::error::{Error, LossReason};
use crate::names::LockKeys;
use crate::store::AcquireRequest;
use crate::util::supervisor::{Duty, Phase, Supervised, TakenOver};

/// How often an acquire's own request is taken back after one offer. A caller that is always late needs more time, or it would never
/// get a lock.
const PROMPT_TAKE_BACKS: u32 = 2;

pub(super) enum Stake {
    Acquire(AcquireStake),
    /// A call that releases a guard.
    Release(Arc<HeldState>),
    /// A release in the background.
    Cleanup(Cleanup),
}

/// The token of an acquire, which may have a place in a queue or the lock.
pub(super) struct AcquireStake {
    shared: Arc<Shared>,
    owner: Owner,
    first: LockKeys,
    /// The further names of a lock over several names, and those that it has so far.
    others: Vec<LockKeys>,
    pub(super) held: Vec<Arc<HeldState>>,
    pub(super) request: AcquireRequest,
}

/// How often one acquire was not polled during a request of its own.
#[derive(Debug, Default)]
pub(super) struct TakeBacks(u32);

impl TakeBacks {
    /// Supervises the acquire's next token.
    pub(super) fn supervise(&self, first: &Lock, others: &[Lock], request: AcquireRequest) -> Result<Supervised<Stake>, Error> {
        let (shared, owner, patience) = (Arc::clone(&first.shared), first.owner.clone(), request.kept.duration());
        let others = others.iter().map(|lock| lock.keys.clone()).collect();
        let stake = AcquireStake { shared, owner, first: first.keys.clone(), others, held: Vec::new(), request };
        let call = first.shared.background.supervise(Stake::Acquire(stake), patience, &runtime()?);
        if let Some(further) = self.0.checked_sub(PROMPT_TAKE_BACKS) {
            call.extend_work(4_u32.saturating_pow(further + 1));
        }
        Ok(call)
    }

    pub(super) fn count(&mut self, taken: TakenOver) {
        self.0 = self.0.saturating_add((taken.phase == Phase::Working).into());
    }
}

impl Stake {
    pub(super) fn of_acquire(&mut self) -> Option<&mut AcquireStake> {
        if let Self::Acquire(stake) = self { Some(stake) } else { None }
    }
}

impl Duty for Stake {
    fn take_over(self, runtime: &Handle) {
        match self {
            Self::Acquire(stake) => stake.take_back(runtime),
            Self::Release(held) => held.take_over_release(runtime),
            Self::Cleanup(cleanup) => cleanup.take_over(runtime, |_| ()),
        }
    }

    fn outlive_task(self, runtime: &Handle) {
        if let Self::Cleanup(cleanup) = self {
            cleanup.outlive_runtime(runtime);
        }
    }

    /// The parked waiters of a lock are taken back together. Otherwise the lock would visit each of them.
    fn group(&self) -> Option<&str> {
        if let Self::Acquire(stake) = self { Some(stake.first.key()) } else { None }
    }
}

impl AcquireStake {
    /// Releases the token. The acquire begins again with a new one if it is polled, so this release cannot end a later hold.
    fn take_back(self, runtime: &Handle) {
        let Self { shared, owner, first, others, held, request } = self;
        tracing::debug!(lock = first.name(), "taken back from an acquire that is not polled");
        for held in held {
            // It fails for a lock that is lost, which needs no end of its renewals.
            _ = held.give_up(LossReason::Released);
        }
        let until = PendingRelease::until(request.lease, None, Instant::now());
        for lock in std::iter::once(first).chain(others) {
            if shared.queues.withdraw(&lock, &request.token) {
                let (token, withdraws) = (request.token.clone(), Some(request.clone()));
                let pending = PendingRelease { lock, token, withdraws, until, may_arrive_late: true, may_have_lease: true };
                shared.background.cleanup(pending, &owner).take_over(runtime, |_| ());
            }
        }
    }
}
