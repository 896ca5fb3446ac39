//! Single flight: the callers of one process that wait for the same entry share one poll of the store.
//!
//! They form a *flight*. One of them at a time polls the store, and subscribes to notifications of the entry. A value that it
//! finds is for all; if it gets the claim, the next one takes over the polling. So does the next one if the poller gives up, and,
//! after a few seconds, if the poller is not polled by its runtime any longer. No caller depends on another one.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::ask::{ClaimReply, Claimant, Expected, Question};
use super::in_process::{Place, Subscription};
use super::record::{News, Record, Wants};
use crate::cache::fallbacks::count_poll;
use crate::cache::faults::is_outage;
use crate::clock::after;
use crate::error::Error;
use crate::store::Watch;
use crate::util::backoff::{back_off, jittered, random};

/// The longest pause between two polls, in case no notification comes: a plain set sends none.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// How long the poller can do nothing before another waiter takes over: longer than a pause and a reply of the store.
const POLLER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long after the end of a lease to poll, so that it has also ended on the store's clock.
const LEASE_MARGIN: Duration = Duration::from_millis(2);

impl Claimant<'_> {
    /// Waits until the entry has a value, or can be claimed, or until the deadline. If the store cannot be reached, a caller that
    /// `retries` goes on until the deadline; any other gets the first error, even if another caller's poll caused it.
    /// Also returns whether the caller got its claim after a computation that ended without a value.
    pub(in crate::cache) async fn wait(
        self,
        key: &str,
        deadline: Instant,
        retries: bool,
        expected: Expected,
    ) -> Result<(ClaimReply, bool), Error> {
        let place = self.cache.inner.ongoing.in_process.place(key);
        let earlier_claims = place.change(|record| {
            record.join(place.id, Wants::Store { retries });
            record.flight.claims_seen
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
            reply = self.poll_store(&place, retries.then_some(deadline), expected) => reply,
            () = sleep_until(deadline) => place.change(|record| record.flight.last_error.clone()).map_or(Ok(ClaimReply::Busy(Duration::ZERO)), Err),
        };
        let is_retry = matches!(reply, Ok(ClaimReply::Claimed(_))) && place.change(Record::poll_saw_claim) > earlier_claims;
        Ok((reply?, is_retry))
    }

    /// Polls the store until there is a value or a claim: after each notification, at the end of a lease, and after a pause.
    /// `retry_until`: until when to go on if the store cannot be reached. `expected` is for the first poll of the flight.
    async fn poll_store(self, place: &Place, retry_until: Option<Instant>, expected: Expected) -> Result<ClaimReply, Error> {
        let (key, mut failures, mut pause_ended) = (&*place.key, 0, false);
        let subscription = &mut Subscription(place, None).1;
        loop {
            let (poll, unprompted) = (turn_to_poll(place).await, std::mem::take(&mut pause_ended));
            if poll > 1 && subscription.is_none() {
                *subscription = place.change(|record| record.flight.subscription.take());
            }
            let expected = if poll == 1 { expected } else { Expected::Anything };
            let pause = match self.claim(key, Question { expected, ..Question::default() }).await {
                Ok(ClaimReply::Busy(lease_left)) => {
                    failures = 0;
                    place.change(Record::poll_saw_claim);
                    if subscription.is_none() {
                        let log = |error: &Error| tracing::debug!(key, %error, "no notifications of the entry: polling for it");
                        *subscription = self.cache.inner.store.free.watch_entry(key).await.inspect_err(log).ok();
                        // Polls again at once, because earlier notifications were missed. Without a subscription, that would not
                        // help.
                        if subscription.is_some() {
                            continue;
                        }
                    }
                    lease_left.saturating_add(LEASE_MARGIN).min(jittered(MAX_PAUSE, random()))
                }
                Ok(ClaimReply::Hit(stored)) => {
                    if unprompted {
                        count_poll(&stored, subscription.take());
                    }
                    place.change(|record| record.poll_found(poll, stored.clone()));
                    return Ok(ClaimReply::Hit(stored));
                }
                Ok(reply) => return Ok(reply),
                Err(error) => {
                    // Otherwise the waiters would find out one after another.
                    if error.is_transient() || is_outage(&error) {
                        place.change(|record| record.poll_failed(error.clone()));
                    }
                    failures += 1;
                    let pause = back_off(failures, random());
                    if !error.is_transient() || retry_until.is_none_or(|deadline| after(Instant::now(), pause) >= deadline) {
                        return Err(error);
                    }
                    pause
                }
            };
            tokio::select! {
                biased;
                () = notified(subscription) => {}
                () = sleep(pause) => pause_ended = failures == 0,
            }
        }
    }
}

/// Waits until this caller is the poller, and returns the number of its poll. The caller's wait for news has left the waker.
async fn turn_to_poll(place: &Place) -> u64 {
    let begin = |stalled_at| place.change(|record| record.begin_poll(place.id, stalled_at).ok_or(record.flight.polls));
    let mut turn = begin(None);
    loop {
        turn = match turn {
            Ok(poll) => return poll,
            Err(polls) => tokio::select! {
                biased;
                poll = poll_fn(|_| begin(None).map_or(Poll::Pending, Poll::Ready)) => Ok(poll),
                () = sleep(POLLER_TIMEOUT) => begin(Some(polls)),
            },
        };
    }
}

async fn notified(subscription: &mut Option<Watch>) {
    let Some(watch) = subscription else { return std::future::pending().await };
    watch.next().await;
    if watch.is_over() {
        // The runtime of the subscription has ended, but this one goes on.
        *subscription = None;
    }
}
