//! A held lock.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::background::release_and_hand_off;
use super::lease::held::HeldState;
use super::quorum::RenewalWaiter;
use super::stake::Stake;
use super::{LossReport, MultiGuard};
use crate::clock::Millis;
use crate::error::{Error, Invalid, LossReason};
use crate::spans::{self, step_span};
use crate::store::{LeaseStatus, LockKeys, ReleaseOutcome, Reply, Store, Token, check_adoptable};

/// How long a call that releases a lock may stay unpolled, before the background does it. That is less than an offer.
const RELEASE_PATIENCE: Duration = Duration::from_secs(2);

/// A held lock. Dropping it releases the lock in the background, even if the runtime that acquired it idles or has ended. Await
/// [`Guard::release`] or [`Locks::wait_idle`](super::Locks::wait_idle) before the process exits.
///
/// Its methods can be called from many tasks at once. Once the lock is known to be lost, it stays lost.
#[derive(Debug)]
#[must_use = "the lock is released when its guard is dropped"]
pub struct Guard {
    pub(super) held: Arc<HeldState>,
    /// The name of the class through which it was acquired.
    pub(super) class: Option<Arc<str>>,
}

/// The guard of one lock or of several, for [`Cache::update_under`](crate::Cache::update_under).
pub trait LockHolder: Sync {
    /// Asks the store, and fails with [`Error::NotHeld`] if the lock is lost.
    fn check_held(&self) -> Reply<'_, ()>;

    /// The lock and its token, if a write to this store can compare them in place of [`LockHolder::check_held`].
    #[doc(hidden)]
    fn token_in(&self, _store: &dyn Store) -> Option<(&LockKeys, &Token)> {
        None
    }
}

impl LockHolder for Guard {
    fn check_held(&self) -> Reply<'_, ()> {
        Box::pin(async { self.remaining().await.map(drop) })
    }

    fn token_in(&self, store: &dyn Store) -> Option<(&LockKeys, &Token)> {
        let held = &*self.held;
        let is_beside = std::ptr::addr_eq(store, held.shared.queues.store()) && store.locate(held.lock.key()).has_all_keys;
        (is_beside && held.is_proved_by_token()).then_some((&held.lock, &held.token))
    }
}

impl LockHolder for MultiGuard {
    fn check_held(&self) -> Reply<'_, ()> {
        Box::pin(async { self.remaining().await.map(drop) })
    }
}

impl Guard {
    /// A number strictly larger than that of every earlier holder of this lock. Send it along with what the lock protects, and
    /// let the receiver refuse smaller ones.
    ///
    /// If a lock has several holders, later ones have larger numbers. A reader's number is larger than that of the last writer
    /// before it, and smaller than that of the next one. So a receiver that remembers the largest number of any writer can refuse
    /// what a late reader sends. The numbers of permits show the order in which they were given, and not which of them are still
    /// held.
    #[must_use]
    #[doc(alias = "fencing token")]
    pub fn fence(&self) -> u64 {
        self.held.fence
    }

    /// The lock's name, without the prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.held.lock.name()
    }

    /// Adds `by`, at least 1 ms, to the time that is left. Does nothing for a lock without a lease.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock was lost; [`Error::Unavailable`] if the store cannot be reached, or if too few replicas
    /// confirm it: the time may or may not have been added then; [`Error::Invalid`] if `by` is
    /// under 1 ms or over 100 years.
    pub async fn extend(&self, by: Duration) -> Result<(), Error> {
        let by = Millis::new("extension", by)?;
        // The confirmation of a grant would absorb the time that is added before it.
        self.confirm().await?;
        if self.held.lease()?.ends().is_none() {
            return Ok(());
        }
        self.held.before_extension(by.duration());
        let store = self.held.lease_store().await;
        let (sent, route) = (Instant::now(), self.held.route(store));
        let status = store.extend(&self.held.lock, &self.held.token, by).await?;
        let status = self.held.confirm_with_replicas(store, status, sent, route, RenewalWaiter::Caller).await?;
        self.held.record_status(status, sent)
    }

    /// Resets the time that is left to a full lease. Does nothing for a lock without a lease.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock was lost; [`Error::Unavailable`] if the store cannot be reached; [`Error::Invalid`] for a
    /// lock that was acquired with a lease, and adopted with options that have none.
    pub async fn renew(&self) -> Result<(), Error> {
        let held = &self.held;
        let lease = held.lease()?;
        let Some(length) = lease.length() else {
            if !lease.is_confirmed() {
                return self.renew_to(None, false).await;
            }
            return if lease.ends().is_none() { Ok(()) } else { Err(Invalid::RenewWithoutLease.into()) };
        };
        self.renew_to(Some(length), true).await
    }

    /// The time that is left by the store's clock; `None` for a lock without a lease.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock was lost, [`Error::Unavailable`] if the store cannot be reached.
    pub async fn remaining(&self) -> Result<Option<Duration>, Error> {
        Ok(match self.query_lease().await? {
            LeaseStatus::Left(left) => Some(left),
            LeaseStatus::Unlimited | LeaseStatus::No => None,
        })
    }

    /// How long the lease lasts at least if no renewal succeeds any more, by the local clock. It sends nothing, so work can stop in
    /// time while the store is away. Zero once the lock is lost; `None` for a lock without a lease.
    #[must_use]
    pub fn valid_for(&self) -> Option<Duration> {
        let now = Instant::now();
        self.held.check_lease(now).map_or(Some(now), |lease| lease.ends()).map(|end| end.saturating_duration_since(now))
    }

    /// Asks the store whether this guard still holds the lock.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub async fn held(&self) -> Result<bool, Error> {
        match self.query_lease().await {
            Ok(_) => Ok(true),
            Err(Error::NotHeld(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Waits until the lock is known to be lost: its lease ended by the local monotonic clock, or the store no longer has its
    /// token. Returns at once after [`Guard::release`] and [`Guard::hand_over`].
    ///
    /// A loss for another reason than time is noticed when the lease is renewed or the store is asked otherwise.
    pub async fn lost(&self) -> LossReason {
        self.held.lost().await
    }

    /// Runs `work`, and drops it unfinished as soon as the lock is known to be lost. It does not start if the lock was lost
    /// before.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use bellwether::{Locks, store::memory::MemoryStore};
    /// # async fn write_report() -> u32 { 7 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let locks = Locks::new(Arc::new(MemoryStore::new()));
    /// let guard = locks.lock("nightly report").acquire().await?;
    /// let pages = guard.while_held(write_report()).await?;
    /// # assert_eq!(pages, 7);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock was lost before the work ended, even during its last step.
    pub async fn while_held<F: Future>(&self, work: F) -> Result<F::Output, Error> {
        while_not_lost(work, std::slice::from_ref(self)).await
    }

    /// Reports how the lock was lost, with the errors of its renewals; `None` while it is held, as far as is known. Sends
    /// nothing.
    ///
    /// [`Guard::lost`] waits for the loss, and this explains it.
    #[must_use]
    pub fn loss(&self) -> Option<LossReport> {
        self.held.loss(Instant::now())
    }

    /// Since when and why renewals fail, while the lock is still held. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn renewal_failure(&self) -> Option<String> {
        self.held.renewal_failures().map(|failures| failures.to_string())
    }

    /// Releases the lock now. If the store cannot be reached, or if the future is dropped or no longer polled, the release continues
    /// in the background.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock was lost or released before; [`Error::Unavailable`] if the store cannot be reached.
    pub async fn release(&self) -> Result<(), Error> {
        let held = &self.held;
        let hold_span = held.give_up(LossReason::Released)?;
        let _unless_settled = DropGuard::new(held, |held| held.release_in_background());
        let span = step_span!(DEBUG, parent: &hold_span, "release", lock = self.name(), fence = self.fence());
        let mut release = pin!(spans::in_span(span, self.release_in_store()));
        let mut call = held.shared.background.supervise(Stake::Release(Arc::clone(held)), RELEASE_PATIENCE, &held.runtime);
        match call.run(release.as_mut()).await {
            Ok(released) | Err((_, Some(released))) => released,
            Err((_, None)) => release.await,
        }
    }

    async fn release_in_store(&self) -> Result<(), Error> {
        let held = &self.held;
        let has_gap = held.has_gap(held.shared.queues.store()).await?;
        match release_and_hand_off(&held.shared.queues, &held.lock, &held.token, None).await? {
            outcome @ (ReleaseOutcome::Now | ReleaseOutcome::Passed { .. } | ReleaseOutcome::Before) if !has_gap => {
                held.mark_released();
                if matches!(outcome, ReleaseOutcome::Passed { .. }) {
                    // tokio runs the next holder on this thread, after this task. All waiters would wait for the caller's further work.
                    tokio::task::yield_now().await;
                }
                Ok(())
            }
            _ if !has_gap && held.was_released_for_caller.load(Relaxed) => Ok(()),
            _ => Err(held.mark_gone()),
        }
    }

    /// Gives up the guard without releasing the lock, and returns the token with which [`super::LockHandle::adopt`] takes it over.
    /// The lease is not renewed any longer.
    ///
    /// # Errors
    /// [`Error::Invalid`] for the guard of a read-write lock or of a permit, which cannot be handed over; [`Error::NotHeld`] if
    /// the lock was lost or released before; [`Error::Unavailable`] if it was granted a moment ago and the store cannot be
    /// reached to confirm that; [`Error::Limit`] if its tenant has no `write_bytes` left for the lock's keys. The guard still holds
    /// the lock then.
    pub async fn hand_over(&self) -> Result<String, Error> {
        check_adoptable(&self.held.lock)?;
        self.confirm().await?;
        self.held.check_lease(Instant::now()).map_err(|why| self.held.not_held(why))?;
        self.held.owner.charge_write(self.stored_bytes())?;
        self.held.give_up(LossReason::HandedOver)?;
        Ok(self.held.token.as_str().to_owned())
    }

    /// What a hand-over leaves in the store until the lease ends: the lock and its fence, with their keys.
    pub(crate) fn stored_bytes(&self) -> usize {
        const FENCE_DIGITS: usize = 16;
        let HeldState { lock, token, .. } = &*self.held;
        lock.key().len() + token.as_str().len() + lock.fence().len() + FENCE_DIGITS
    }

    /// Extends a grant to a full lease, unless that is done.
    async fn confirm(&self) -> Result<(), Error> {
        let lease = self.held.lease()?;
        if lease.is_confirmed() { Ok(()) } else { self.renew_to(lease.length(), false).await }
    }

    async fn renew_to(&self, lease: Option<Millis>, may_shorten: bool) -> Result<(), Error> {
        let held = &self.held;
        let renewal = [held.renewal_request(lease)];
        let store = held.lease_store().await;
        let (sent, route) = (Instant::now(), held.route(store));
        // If this call ends before it has the answer, the outcome of the renewal is not known.
        let uncertain = DropGuard::new(sent, |sent| held.record_unanswered_renewal(Some(sent)));
        let Some(mut status) = store.renew(&renewal).await.pop().transpose()? else { return Ok(()) };
        if may_shorten && lease.is_some_and(|lease| status.exceeds(lease)) {
            status = held.reset(store, lease).await.unwrap_or(Ok(status))?;
        }
        let status = held.confirm_with_replicas(store, status, sent, route, RenewalWaiter::Caller).await?;
        DropGuard::dismiss(uncertain);
        held.record_renewal(status, sent)
    }

    async fn query_lease(&self) -> Result<LeaseStatus, Error> {
        self.confirm().await?;
        self.held.owner.charge_holder()?;
        let store = self.held.lease_store().await;
        let sent = Instant::now();
        let status = store.holding(&self.held.lock, &self.held.token).await?;
        self.held.record_query(self.held.unless_gap(store, status).await?, sent)
    }
}

/// The output of `work`, unless one of the guards loses its lock first. `work` is not polled any longer then.
pub(super) async fn while_not_lost<F: Future>(work: F, guards: &[Guard]) -> Result<F::Output, Error> {
    // The clock is read around each step, because no timer fires while a step blocks the thread.
    let known_loss = || {
        let now = Instant::now();
        guards.iter().find_map(|guard| Some((guard, guard.held.check_lease(now).err()?)))
    };
    let mut losses: FuturesUnordered<_> = guards.iter().map(Guard::lost).collect();
    let mut work = pin!(work);
    poll_fn(|context| {
        // Only to be woken.
        let _ = losses.poll_next_unpin(context);
        if let Some((guard, why)) = known_loss() {
            return Poll::Ready(Err(guard.held.not_held(why)));
        }
        work.as_mut().poll(context).map(|output| match known_loss() {
            // Giving the lock up in the last step is not a loss.
            None | Some((_, LossReason::Released | LossReason::HandedOver)) => Ok(output),
            Some((guard, why)) => Err(guard.held.not_held(why)),
        })
    })
    .await
}

impl Drop for Guard {
    fn drop(&mut self) {
        // Fails if the lock was lost or released before, and then there is nothing to do.
        let _ = self.held.give_up(LossReason::Released);
        self.held.release_in_background();
    }
}
