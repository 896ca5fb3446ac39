//! Work that outlives its caller: releases of guards that were dropped and of acquires that were cancelled, and what a class does
//! at the end of a hold.
//!
//! A release begins on its caller's runtime. If that runtime idles or ends, the runtime for renewals takes the release over.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::metrics;
use super::owner::Owner;
use super::stake::Stake;
use super::wait_queue::WaitQueues;
use super::wait_queue::queue::HandoffOffer;
use crate::clock::{Millis, after};
use crate::error::{Error, UnavailableReason};
use crate::names::{LockKeys, LockMode, LockType, Prefix};
use crate::store::{AcquireRequest, ReleaseOutcome, Token, is_forgotten_release};
use crate::util::backoff::{back_off, random};
use crate::util::supervisor::{Supervised, Supervisor, TASK_PATIENCE};

/// The tasks under way.
#[derive(Debug)]
pub(super) struct Background {
    queues: WaitQueues,
    tasks: TaskTracker,
    supervisor: Supervisor<Stake>,
}

/// A release for which [`Background::wait_idle`] and the removal of its owner wait.
pub(super) struct Cleanup {
    queues: WaitQueues,
    pending: PendingRelease,
    owner: Owner,
    _waited_for: (TaskTrackerToken, Option<TaskTrackerToken>),
}

/// The sender of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Caller,
    /// It takes the connections for renewals, because the caller's runtime may drive the others.
    Supervisor,
}

/// A token to release.
#[derive(Debug, Clone)]
pub(super) struct PendingRelease {
    pub(super) lock: LockKeys,
    pub(super) token: Token,
    /// The place in the store's queue that is given up with it.
    pub(super) withdraws: Option<AcquireRequest>,
    /// When the store releases it by itself.
    pub(super) until: Instant,
    /// Whether a request that sets the token may still reach the store.
    pub(super) may_arrive_late: bool,
    /// Whether the token may have more than a place and a short grant.
    pub(super) may_have_lease: bool,
}

/// How long a cancelled request may still be on its way, on another connection than the release.
const LATE_REQUEST: Duration = Duration::from_millis(100);

/// The longest time for which an unconfirmed grant lasts.
const MAX_GRANT: Duration = Duration::from_secs(7);

/// How long to retry the release of a lock without a lease, and of a place in the queue that is not polled any longer.
const WITHOUT_LEASE: Duration = Duration::from_mins(10);

/// How long a release that was taken over waits for a connection for renewals, before it tries the shared one.
const CONNECT_PATIENCE: Duration = Duration::from_secs(1);

impl Background {
    pub(super) fn new(queues: WaitQueues) -> Self {
        let tasks = TaskTracker::new();
        // A closed tracker still accepts tasks. `wait` returns once it is closed and empty.
        tasks.close();
        Self { queues, tasks, supervisor: Supervisor::default() }
    }

    /// Releases a token, and retries until its lease has ended.
    pub(super) fn release(&self, pending: PendingRelease, owner: &Owner, runtime: &Handle) {
        let release = release_until_done(self.queues.clone(), pending.clone(), owner.clone(), Sender::Caller);
        let supervised = self.supervise(Stake::Cleanup(self.cleanup(pending, owner)), TASK_PATIENCE, runtime);
        supervised.spawn(owner.charged(release).map(drop), runtime);
    }

    /// Has the runtime for renewals release a stake, if its future on `runtime` stays unpolled for longer than `patience`.
    pub(super) fn supervise(&self, stake: Stake, patience: Duration, runtime: &Handle) -> Supervised<Stake> {
        self.supervisor.supervise(stake, patience, self.queues.store().renewal_runtime(runtime))
    }

    pub(super) fn cleanup(&self, pending: PendingRelease, owner: &Owner) -> Cleanup {
        Cleanup {
            queues: self.queues.clone(),
            pending,
            owner: owner.clone(),
            _waited_for: (self.tasks.token(), owner.cleanup_token()),
        }
    }

    /// Runs another task that [`Background::wait_idle`] and the removal of the owner wait for.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static, owner: &Owner, runtime: &Handle) {
        let cleanup = owner.cleanup_token();
        self.tasks.spawn_on(owner.charged(task).map(|()| drop(cleanup)), runtime);
    }

    /// Waits until no task is under way, and no parked call may hold a lock.
    pub(super) async fn wait_idle(&self) {
        // In this order, because a release can hand its lock to a parked waiter.
        self.tasks.wait().await;
        self.supervisor.roll_call().await;
        self.tasks.wait().await;
    }
}

impl Cleanup {
    /// Releases only a lease. The places of a runtime that has ended can be thousands, and expire as those of a dead process do.
    pub(super) fn outlive_runtime(mut self, runtime: &Handle) {
        if self.pending.may_have_lease {
            self.pending.withdraws = None;
            self.take_over(runtime, |_| ());
        }
    }

    /// Performs the release on the runtime for renewals. `then` learns whether the token had held the lock.
    pub(super) fn take_over(self, runtime: &Handle, then: impl FnOnce(bool) + Send + 'static) {
        let release = release_until_done(self.queues.clone(), self.pending.clone(), self.owner.clone(), Sender::Supervisor);
        runtime.spawn(self.owner.charged(release).map(then).map(move |()| drop(self)));
    }
}

impl PendingRelease {
    /// The latest end of a lease that may have been set or renewed until `now`, and that is known to end at `ends`.
    pub(super) fn until(lease: Option<Millis>, ends: Option<Instant>, now: Instant) -> Instant {
        let latest = after(now, lease.map_or(WITHOUT_LEASE, Millis::duration));
        ends.map_or(latest, |end| end.max(latest))
    }
}

/// Returns whether the token had held the lock.
async fn release_until_done(queues: WaitQueues, pending: PendingRelease, owner: Owner, sender: Sender) -> bool {
    let lock = pending.lock.name();
    let has_held = |outcome: &Result<_, _>| {
        matches!(outcome, Ok(ReleaseOutcome::Now | ReleaseOutcome::Passed { .. } | ReleaseOutcome::Before))
    };
    let released = match retry_release(&queues, &pending, pending.until, sender).await {
        // A full store may have released the token and failed only to record that.
        first @ (Ok(_) | Err(Error::Limit(_))) if pending.may_arrive_late => {
            sleep(LATE_REQUEST).await;
            let second = retry_release(&queues, &pending, pending.until, sender).await;
            if has_held(&first) { first } else { second }
        }
        outcome => outcome,
    };
    queues.mark_released(&pending.lock, &pending.token);
    match &released {
        Ok(released) => tracing::debug!(lock, ?released, "released in the background"),
        Err(error) => {
            tracing::warn!(tenant = owner.label(), lock, %error, "not released: it stays held until its lease ends");
            if pending.withdraws.is_some() && may_change(error) {
                // Waiters of this process keep the place alive, so the lock would be granted to it. `wait_idle` need not wait for
                // this: the place ends with the process.
                tokio::spawn(owner.charged(async move {
                    let outcome = retry_release(&queues, &pending, after(Instant::now(), WITHOUT_LEASE), sender).await;
                    tracing::debug!(lock = pending.lock.name(), ?outcome, "tried to give up a place in the queue");
                }));
            }
        }
    }
    has_held(&released)
}

/// Releases a lock that was granted to a token that is not in use; see [`super::wait_queue::TokenInUse`]. If that fails, the
/// grant ends soon, unless the waiter had reported that it was ready a moment before it left.
pub(super) async fn release_unclaimed_grant(queues: WaitQueues, lock: LockKeys, token: Token, owner: Owner) {
    tracing::debug!(lock = lock.name(), "granted to a waiter that has left");
    let until = after(Instant::now(), MAX_GRANT);
    for lock in possible_modes(&lock) {
        let pending =
            PendingRelease { lock, token: token.clone(), withdraws: None, until, may_arrive_late: false, may_have_lease: true };
        release_until_done(queues.clone(), pending, owner.clone(), Sender::Caller).await;
    }
}

/// The lock in each mode in which a token may hold it. Readers and writers share a queue.
fn possible_modes(lock: &LockKeys) -> Vec<LockKeys> {
    if lock.form() != LockType::ReadWrite {
        return vec![lock.clone()];
    }
    let whole = LockKeys::from_discovery_key(&Prefix::default(), lock.discovery_key());
    let with = |mode| LockKeys::with_mode(&Prefix::default(), whole.as_ref()?.name(), mode).ok();
    [LockMode::Reader, LockMode::Writer].into_iter().map(|mode| with(mode).unwrap_or_else(|| lock.clone())).collect()
}

/// Releases a token, and hands the lock to the next waiter of this process.
pub(super) async fn release_and_hand_off(
    queues: &WaitQueues,
    lock: &LockKeys,
    token: &Token,
    withdraws: Option<&AcquireRequest>,
) -> Result<ReleaseOutcome, Error> {
    let mut handoff = queues.begin_handoff(lock);
    let answer = queues.store().release(lock, HandoffOffer::release(handoff.offer.as_ref(), token, withdraws)).await;
    handoff.complete(answer.as_ref().ok().copied());
    if matches!(answer, Ok(ReleaseOutcome::Passed { .. })) {
        metrics::passed_on();
    }
    answer
}

/// Retries until there is an answer, or the time is up.
async fn retry_release(
    queues: &WaitQueues,
    pending: &PendingRelease,
    until: Instant,
    sender: Sender,
) -> Result<ReleaseOutcome, Error> {
    let mut failures = 0;
    loop {
        let (store, plain) = (queues.store(), HandoffOffer::release(None, &pending.token, pending.withdraws.as_ref()));
        let released = if sender == Sender::Supervisor {
            // It offers no handoff, because the next waiter has probably stopped too.
            let store = store.renewal_store(pending.lock.key(), CONNECT_PATIENCE).await.unwrap_or(store);
            store.release(&pending.lock, plain).await
        } else if pending.may_arrive_late {
            // A cancelled acquire seldom has the lock, so it offers no handoff. The waiter would have to settle that offer too, and
            // if a whole queue were cancelled at once, each waiter would do so for the next.
            store.release(&pending.lock, plain).await
        } else {
            release_and_hand_off(queues, &pending.lock, &pending.token, pending.withdraws.as_ref()).await
        };
        match released {
            Err(error) if is_forgotten_release(&error) => return Ok(ReleaseOutcome::NotHeld),
            Err(error) if may_change(&error) => {
                failures += 1;
                let next = after(Instant::now(), back_off(failures, random()));
                if next >= until {
                    return Err(error);
                }
                sleep_until(next).await;
            }
            outcome => return outcome,
        }
    }
}

/// Whether another attempt can succeed. Another server may become the primary, but a command that a server does not know stays
/// unknown.
fn may_change(error: &Error) -> bool {
    matches!(error, Error::Unavailable(why) if !matches!(why.why, UnavailableReason::Failed(_) | UnavailableReason::Forbidden(_)))
}
