//! Single flight: the callers of one process that wait for the same entry share one poll of the store.
//!
//! They join a [`Flight`]. One of them at a time polls the store, and subscribes to notifications of the entry. A value that it
//! finds is for all; if it gets the claim, the next one takes over the polling. So does the next one if the poller gives up, and,
//! after a few seconds, if the poller is not polled by its runtime any longer. No caller depends on another one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::ask::{ClaimReply, Claimant, Expected, Question};
use super::in_process::ComputeOutcome;
use super::lease::ClaimLease;
use crate::cache::fallbacks::count_poll;
use crate::cache::faults::is_outage;
use crate::clock::after;
use crate::error::Error;
use crate::store::{Store, Watch};
use crate::util::backoff::{back_off, jittered, random};
use crate::util::lock;

/// The flights of all caches of one store, and the releases of claims in the background. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct Flights {
    open: Arc<Mutex<OpenFlights>>,
}

/// Flights by the store's keys, each with the number of its waiters.
type OpenFlights = HashMap<String, (Arc<Flight>, usize)>;

/// The callers that wait for one entry.
#[derive(Debug, Default)]
struct Flight {
    /// Held by the caller that polls the store, with its subscription to the entry.
    poller: tokio::sync::Mutex<Option<Watch>>,
    /// The same for a substitute, while the poller does nothing.
    substitute: tokio::sync::Mutex<Option<Watch>>,
    /// What the first poll will probably find.
    expected: Expected,
    /// How often the store was polled.
    polls: AtomicU64,
    /// How many polls found or made a claim.
    claims_seen: AtomicU64,
    /// The last result of a computation in this process that the store does not keep.
    shared: watch::Sender<Option<ComputeOutcome>>,
    /// The last value that was found, and the number of the poll that found it.
    found: watch::Sender<(u64, Bytes)>,
    /// The error of the last poll, if it failed.
    last_error: watch::Sender<Option<Error>>,
}

/// A caller's place in a flight. The flight ends with its last waiter.
struct FlightWaiter<'a> {
    flights: &'a Flights,
    key: &'a str,
    flight: Arc<Flight>,
}

/// A caller that waits for an entry without polling the store.
pub(in crate::cache) struct FlightListener<'a> {
    shared: watch::Receiver<Option<ComputeOutcome>>,
    _waiter: FlightWaiter<'a>,
}

/// The result of a claim, or of waiting for a value.
#[derive(Debug)]
pub(in crate::cache) enum FlightOutcome {
    /// The entry has a value.
    Hit(Bytes),
    /// This caller is to compute the value.
    Claimed(ClaimLease),
    /// The same, after it has waited for a computation that ended without a value.
    Retry(ClaimLease),
    /// A computation in this process has a result that the store does not keep.
    Shared(ComputeOutcome),
    /// Another caller is still computing it.
    Busy,
    /// The entry has a value for which this caller has no memory now.
    TooLarge,
}

impl From<ClaimReply> for FlightOutcome {
    fn from(reply: ClaimReply) -> Self {
        match reply {
            ClaimReply::Claimed(lease) => Self::Claimed(lease),
            ClaimReply::Hit(stored) => Self::Hit(stored),
            ClaimReply::Busy(_) => Self::Busy,
            ClaimReply::TooLarge => Self::TooLarge,
        }
    }
}

/// The longest pause between two polls, in case no notification comes: a plain set sends none.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// How long the poller can do nothing before a substitute polls: longer than a pause and a reply of the store.
const POLLER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long after the end of a lease to poll, so that it has also ended on the store's clock.
const LEASE_MARGIN: Duration = Duration::from_millis(2);

impl Flights {
    /// Joins the waiters of an entry, only to get what a computation in this process shares with them.
    pub(in crate::cache) fn listen<'a>(&'a self, key: &'a str) -> FlightListener<'a> {
        let waiter = self.join(key, Expected::Anything);
        FlightListener { shared: waiter.flight.shared.subscribe(), _waiter: waiter }
    }

    /// Waits until the entry has a value, or can be claimed, or until the deadline. If the store cannot be reached, a caller that
    /// `retries` goes on until the deadline; any other gets the first error, even if another caller's poll caused it.
    pub(in crate::cache) async fn wait(
        &self,
        claimant: Claimant<'_>,
        key: &str,
        deadline: Instant,
        retries: bool,
        expected: Expected,
    ) -> Result<FlightOutcome, Error> {
        let waiter = self.join(key, expected);
        let flight = &*waiter.flight;
        let (mut found, last_error) = (flight.found.subscribe(), flight.last_error.subscribe());
        // The reply to an earlier poll may be older than what this caller has read.
        let earlier_polls = flight.polls.load(Ordering::Acquire);
        let retry_until = retries.then_some(deadline);
        let (shared, earlier_claims) = (flight.shared.subscribe(), flight.claims_seen.load(Ordering::Acquire));
        let outcome = tokio::select! {
            biased;
            closed = claimant.cache.inner.store.closed() => Err(closed),
            outcome = next_sent(shared) => Ok(FlightOutcome::Shared(outcome)),
            found = found.wait_for(|(poll, _)| *poll > earlier_polls) => match found {
                Ok(found) => Ok(FlightOutcome::Hit(found.1.clone())),
                // Impossible: the flight, which this caller keeps, has the sender.
                Err(_) => Ok(FlightOutcome::Busy),
            },
            error = next_sent(last_error), if !retries => Err(error),
            outcome = async {
                flight.poll_store(claimant, key, retry_until, &mut *flight.poller.lock().await).await
            } => outcome,
            outcome = async {
                flight.poller_stalled().await;
                // Boxed, because few waits need it.
                Box::pin(flight.poll_store(claimant, key, retry_until, &mut *flight.substitute.lock().await)).await
            } => outcome,
            () = sleep_until(deadline) => flight.last_error.borrow().clone().map_or(Ok(FlightOutcome::Busy), Err),
        };
        Ok(match outcome? {
            FlightOutcome::Claimed(lease) => {
                let has_waited = flight.claims_seen.fetch_add(1, Ordering::AcqRel) > earlier_claims;
                if has_waited { FlightOutcome::Retry(lease) } else { FlightOutcome::Claimed(lease) }
            }
            outcome => outcome,
        })
    }

    /// Whether callers in this process wait for the entry.
    pub(in crate::cache) fn has_waiters(&self, key: &str) -> bool {
        lock(&self.open).contains_key(key)
    }

    /// Gives a result to the callers in this process that wait for the entry. Later callers do not get it.
    pub(in crate::cache) fn share(&self, key: &str, outcome: ComputeOutcome) {
        if let Some((flight, _)) = lock(&self.open).get(key) {
            flight.shared.send_replace(Some(outcome));
        }
    }

    fn join<'a>(&'a self, key: &'a str, expected: Expected) -> FlightWaiter<'a> {
        let mut open = lock(&self.open);
        let (flight, waiters) =
            open.entry(key.to_owned()).or_insert_with(|| (Arc::new(Flight { expected, ..Flight::default() }), 0));
        *waiters += 1;
        FlightWaiter { flights: self, key, flight: flight.clone() }
    }

    #[cfg(test)]
    pub(in crate::cache) fn len(&self) -> usize {
        lock(&self.open).len()
    }
}

impl FlightListener<'_> {
    /// What was shared since this caller joined.
    pub(in crate::cache) fn shared(self) -> Option<ComputeOutcome> {
        let shared = self.shared.borrow();
        shared.clone().filter(|_| shared.has_changed())
    }
}

impl Drop for FlightWaiter<'_> {
    fn drop(&mut self) {
        let mut open = lock(&self.flights.open);
        if let Some((_, waiters)) = open.get_mut(self.key) {
            *waiters -= 1;
            if *waiters == 0 {
                open.remove(self.key);
            }
        }
    }
}

impl Flight {
    /// Returns once nobody has polled the store for a while.
    async fn poller_stalled(&self) {
        let mut last = None;
        loop {
            let polls = self.polls.load(Ordering::Acquire);
            if last.replace(polls) == Some(polls) {
                return;
            }
            sleep(POLLER_TIMEOUT).await;
        }
    }

    /// Polls the store until there is a value or a claim: after each notification, at the end of a lease, and after a pause.
    /// `retry_until`: until when to go on if the store cannot be reached.
    async fn poll_store(
        &self,
        claimant: Claimant<'_>,
        key: &str,
        retry_until: Option<Instant>,
        subscription: &mut Option<Watch>,
    ) -> Result<FlightOutcome, Error> {
        let (mut failures, mut pause_ended) = (0, false);
        loop {
            let unprompted = std::mem::take(&mut pause_ended);
            let poll = self.polls.fetch_add(1, Ordering::AcqRel) + 1;
            let expected = if poll == 1 { self.expected } else { Expected::Anything };
            let claimed = claimant.claim(key, Question { expected, ..Question::default() }).await;
            let next_poll = match claimed {
                Ok(ClaimReply::Busy(lease_left)) => {
                    failures = 0;
                    self.claims_seen.fetch_add(1, Ordering::AcqRel);
                    // Wakes the other waiters only if there was an error.
                    self.last_error.send_if_modified(|error| error.take().is_some());
                    if subscription.is_none() {
                        *subscription = subscribe(&claimant.cache.inner.store.free, key).await;
                        // Polls again at once, because earlier notifications were missed. Without a subscription, that would not
                        // help.
                        if subscription.is_some() {
                            continue;
                        }
                    }
                    let lease = lease_left.saturating_add(LEASE_MARGIN);
                    after(Instant::now(), lease.min(jittered(MAX_PAUSE, random())))
                }
                Ok(ClaimReply::Hit(bytes)) => {
                    if unprompted {
                        count_poll(&bytes, subscription.take());
                    }
                    self.found.send_replace((poll, bytes.clone()));
                    return Ok(FlightOutcome::Hit(bytes));
                }
                Ok(reply) => return Ok(reply.into()),
                Err(error) if error.is_transient() => {
                    failures += 1;
                    let next_poll = after(Instant::now(), back_off(failures, random()));
                    self.last_error.send_replace(Some(error.clone()));
                    if retry_until.is_none_or(|deadline| next_poll >= deadline) {
                        return Err(error);
                    }
                    next_poll
                }
                Err(error) => {
                    if is_outage(&error) {
                        // Otherwise the waiters would find out one after another.
                        self.last_error.send_replace(Some(error.clone()));
                    }
                    return Err(error);
                }
            };
            tokio::select! {
                biased;
                () = notified(subscription) => {}
                () = sleep_until(next_poll) => pause_ended = failures == 0,
            }
        }
    }
}

/// Returns the next thing that is sent.
async fn next_sent<T: Clone>(mut receiver: watch::Receiver<Option<T>>) -> T {
    loop {
        if receiver.changed().await.is_err() {
            // Impossible: the flight, which lasts as long as its waiters, has the sender.
            std::future::pending::<()>().await;
        }
        let sent = receiver.borrow_and_update().clone();
        if let Some(sent) = sent {
            return sent;
        }
    }
}

async fn subscribe(store: &Arc<dyn Store>, key: &str) -> Option<Watch> {
    let subscription = store.watch_entry(key).await;
    subscription.inspect_err(|error| tracing::debug!(key, %error, "no notifications of the entry: polling for it")).ok()
}

async fn notified(subscription: &mut Option<Watch>) {
    let Some(watch) = subscription else { return std::future::pending().await };
    watch.next().await;
    if watch.is_over() {
        // The runtime of the subscription has ended, but this one goes on.
        *subscription = None;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    const ROUNDS: usize = 2_000;

    #[test]
    fn flight_ends_when_its_last_waiters_leave_together() {
        let flights = Flights::default();
        let (begin, together, end) = (Barrier::new(3), Barrier::new(2), Barrier::new(3));
        let left = std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    for _ in 0..ROUNDS {
                        // Waits until the round before was checked.
                        begin.wait();
                        let waiter = flights.join("a", Expected::Anything);
                        together.wait();
                        drop(waiter);
                        end.wait();
                    }
                });
            }
            let left = (0..ROUNDS).filter(|_| {
                begin.wait();
                end.wait();
                lock(&flights.open).remove("a").is_some()
            });
            // Counted and not asserted: after a panic, the other threads would wait for the next round.
            left.count()
        });
        assert_eq!(left, 0, "of {ROUNDS}");
    }
}
