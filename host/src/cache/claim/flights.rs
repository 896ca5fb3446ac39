//! Single flight: the callers of one process that wait for the same entry share one poll of the store.
//!
//! They form a *flight*. One of them at a time polls the store, and subscribes to notifications of the entry. A value that it
//! finds is for all, but a claim is its own. So before each poll, the record chooses the waiter with the most time left. Another one
//! takes over if the poller leaves, or if its runtime does not poll it any longer. No caller depends on another one.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::ask::{ClaimReply, Claimant, Expected, Question};
use super::in_process::{CHOSEN_TIMEOUT, Place};
use super::record::{Moment, News, PollRequest, PollTurn, Record, Wants};
use crate::cache::Cache;
use crate::cache::fallbacks::count_poll;
use crate::cache::faults::is_outage;
use crate::clock::after;
use crate::envelope::{CLAIMABLE_HEADER, EntryHeader, PayloadKind};
use crate::error::Error;
use crate::store::{Notification, ReadLimit, ReadOutcome, Watch};
use crate::util::backoff::{back_off, jittered, random};

/// The longest pause between two polls, in case no notification comes: a plain set sends none.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// How long the poller can do nothing before another waiter takes over: longer than a pause and a reply of the store.
const POLLER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long after the end of a lease to poll, so that it has also ended on the store's clock.
const LEASE_MARGIN: Duration = Duration::from_millis(2);

/// How soon after it has stepped back a process has released its claim. That takes one round trip.
const RELEASE_TIME: Duration = Duration::from_millis(20);

/// A waiter's part in the polling. Its subscription stays for the next poller.
struct Poller<'a> {
    cache: &'a Cache,
    place: &'a Place,
    deadline: Instant,
    subscription: Option<Watch>,
}

impl Claimant<'_> {
    /// Waits until the entry has a value, or can be claimed, or until the deadline. If the store cannot be reached, a caller that
    /// `retries` goes on until the deadline; any other gets the first error, even if another caller's poll caused it.
    /// Also returns whether the caller got its claim after a computation that ended without a value.
    pub(in crate::cache) async fn wait(
        self,
        key: &str,
        (call, since): (Moment, Instant),
        deadline: Instant,
        retries: bool,
        expected: Expected,
    ) -> Result<(ClaimReply, bool), Error> {
        let place = self.cache.inner.ongoing.in_process.place_of(key, call);
        place.change(|record| {
            record.join(place.id, Wants::Store { retries, since });
            if expected == Expected::Nothing {
                record.saw_missing(place.id);
            }
        });
        let reply = tokio::select! {
            biased;
            closed = self.cache.inner.store.closed() => Err(closed),
            news = place.news() => match news {
                News::Shared(outcome) => Ok(ClaimReply::Shared(outcome)),
                News::Found(stored) => Ok(ClaimReply::Hit(stored)),
                News::Failed(error) => Err(error),
                News::Ended => Ok(ClaimReply::Busy(Duration::ZERO)),
            },
            reply = self.poll_store(&place, deadline, retries, expected) => reply,
            () = sleep_until(deadline) => place.change(|record| record.flight.last_error.clone()).map_or(Ok(ClaimReply::Busy(Duration::ZERO)), Err),
        };
        let is_retry = matches!(reply, Ok(ClaimReply::Claimed(_))) && place.change(Record::poll_saw_claim);
        Ok((reply?, is_retry))
    }

    /// Polls the store until there is a value or a claim: after each notification, at the end of a lease, and after a pause.
    /// `expected` is for the first poll of the flight.
    async fn poll_store(self, place: &Place, deadline: Instant, retries: bool, expected: Expected) -> Result<ClaimReply, Error> {
        let mut poller = Poller { cache: self.cache, place, deadline, subscription: None };
        loop {
            let poll = poller.turn().await;
            let is_unprompted = poll > 1 && place.change(|record| std::mem::take(&mut record.flight.is_unprompted));
            let expected = if poll == 1 { expected } else { Expected::Anything };
            match self.claim(&place.key, Question { expected, ..Question::default() }).await {
                Ok(ClaimReply::Busy(lease_left)) => {
                    poller.saw_busy();
                    // A new subscription has missed the earlier notifications, so the next poll follows at once.
                    if !poller.subscribe().await {
                        poller.while_busy(lease_left.saturating_add(LEASE_MARGIN).min(jittered(MAX_PAUSE, random()))).await;
                    }
                }
                Ok(ClaimReply::Hit(stored)) => {
                    if is_unprompted {
                        poller.take_subscription();
                        count_poll(&stored, poller.subscription.take());
                    }
                    place.change(|record| record.poll_found(poll, stored.clone()));
                    return Ok(ClaimReply::Hit(stored));
                }
                Ok(reply) => return Ok(reply),
                Err(error) => {
                    let failures = place.change(|record| {
                        // Otherwise the waiters would find out one after another.
                        if error.is_transient() || is_outage(&error) {
                            record.poll_failed(error.clone());
                        }
                        record.flight.failures = record.flight.failures.saturating_add(1);
                        record.flight.failures
                    });
                    let pause = back_off(failures, random());
                    if !error.is_transient() || !retries || after(Instant::now(), pause) >= deadline {
                        return Err(error);
                    }
                    poller.take_subscription();
                    _ = timeout(pause, poller.next_event()).await;
                }
            }
        }
    }
}

impl Poller<'_> {
    /// Waits until this caller is to poll, and returns the number of its poll. The caller's wait for news has left the waker.
    async fn turn(&mut self) -> u64 {
        let (place, mut request) = (self.place, PollRequest::At(Instant::now()));
        loop {
            self.leave_subscription();
            let (polls, patience) = match place.change(|record| record.begin_poll(place.id, request)) {
                PollTurn::Now(poll) => return poll,
                PollTurn::Pause(pause) => {
                    // Boxed, so that a plain miss does not reserve room for this future.
                    request = Box::pin(self.pause(pause)).await;
                    continue;
                }
                PollTurn::PassedOn(polls) => (polls, CHOSEN_TIMEOUT),
                PollTurn::Taken(polls) => (polls, POLLER_TIMEOUT),
            };
            let is_due = timeout(patience, until(place, |record| record.may_poll(place.id))).await.is_ok();
            request = if is_due { PollRequest::At(Instant::now()) } else { PollRequest::TakeOver(polls) };
        }
    }

    /// Leaves a free claim to other processes. The pause counts from the end of the last claim, and delays no value.
    async fn pause(&mut self, pause: Duration) -> PollRequest {
        // A pause must not make a free entry look busy, so it takes at most a quarter of the time that is left.
        if after(Instant::now(), pause.saturating_mul(4)) >= self.deadline {
            return PollRequest::AfterPause;
        }
        let end = after(Instant::now(), pause);
        self.subscribe().await;
        let keys = [self.place.key.to_string()];
        let found = self.cache.inner.store.free.get_many(&keys, ReadLimit::Start(CLAIMABLE_HEADER)).await;
        let is_claimed = |header: &EntryHeader| header.holds == PayloadKind::Nothing && header.is_leased();
        match found.as_deref() {
            Ok([ReadOutcome::Absent]) => tokio::select! {
                biased;
                _ = self.next_event() => {}
                () = sleep_until(end) => return PollRequest::AfterPause,
            },
            // This read replaces the poll, which could meet the end of the claim and take the next one out of turn.
            Ok([ReadOutcome::Found(start)]) if let Some(header) = EntryHeader::read(start).filter(is_claimed) => {
                self.place.change(|record| {
                    record.flight.polls += 1;
                    record.rotation.saw(header.claim);
                });
                self.saw_busy();
                self.while_busy(jittered(MAX_PAUSE, random())).await;
            }
            _ => return PollRequest::AfterPause,
        }
        PollRequest::At(Instant::now())
    }

    fn saw_busy(&self) {
        let now = self.place.next_moment();
        self.place.change(|record| {
            record.poll_saw_claim();
            record.flight.busy_at = Some(now);
        });
    }

    /// Waits until the claim may have ended, for at most `pause`.
    async fn while_busy(&mut self, pause: Duration) {
        let place = self.place;
        tokio::select! {
            biased;
            event = self.next_event() => {
                // The release of the claim follows, unless a write has replaced it.
                if event == Notification::SteppedBack {
                    _ = timeout(RELEASE_TIME, self.next_event()).await;
                }
            }
            () = until(place, |record| record.flight.busy_at.is_none()) => {}
            () = sleep(pause) => place.change(|record| record.flight.is_unprompted = true),
        }
    }

    /// Subscribes unless the flight has a subscription, and returns whether there is a new one.
    async fn subscribe(&mut self) -> bool {
        self.take_subscription();
        if self.subscription.is_some() {
            return false;
        }
        let key = &*self.place.key;
        // The store counts a watch before it has confirmed it.
        self.place.change(|record| record.flight.is_subscribed = true);
        let log = |error: &Error| tracing::debug!(key, %error, "no notifications of the entry: polling for it");
        self.subscription = self.cache.inner.store.free.watch_entry(key).await.inspect_err(log).ok();
        self.place.change(|record| record.flight.is_subscribed = self.subscription.is_some());
        self.subscription.is_some()
    }

    async fn next_event(&mut self) -> Notification {
        let Some(watch) = &mut self.subscription else { return std::future::pending().await };
        let event = watch.next().await;
        if watch.is_over() {
            // The runtime of the subscription has ended, but this one goes on.
            self.subscription = None;
        }
        self.place.change(|record| {
            record.flight.is_unprompted = false;
            if event == Notification::SteppedBack { record.rotation.heard_step_back() } else { record.rotation.claim_ended() }
        });
        event
    }

    fn take_subscription(&mut self) {
        if self.subscription.is_none() {
            self.subscription = self.place.change(|record| record.flight.subscription.take());
        }
    }

    fn leave_subscription(&mut self) {
        if let Some(watch) = self.subscription.take() {
            self.place.change(|record| record.flight.subscription.replace(watch));
        }
    }
}

impl Drop for Poller<'_> {
    fn drop(&mut self) {
        self.leave_subscription();
    }
}

/// Waits for a change of the record that wakes this waiter.
fn until(place: &Place, is_met: impl Fn(&Record) -> bool) -> impl Future<Output = ()> {
    poll_fn(move |_| if place.change(|record| is_met(record)) { Poll::Ready(()) } else { Poll::Pending })
}
