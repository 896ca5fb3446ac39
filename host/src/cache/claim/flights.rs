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
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::in_process::ComputeOutcome;
use super::lease::{Background, ClaimLease, ReleaseOnDrop};
use crate::cache::Cache;
use crate::cache::budget::metered_store::MeteredStore;
use crate::cache::budget::read_memory::{ReadMemory, Reservation};
use crate::cache::fallbacks::count_poll;
use crate::cache::faults::is_outage;
use crate::cache::tags::any_invalidated;
use crate::clock::after;
use crate::envelope::{Claim, tags};
use crate::error::Error;
use crate::store::{ClaimOutcome, ClaimRenewal, ClaimRequest, Store, Watch};
use crate::util::backoff::{back_off, jittered, random};
use crate::util::lock;

/// The flights of all caches of one store, and the releases of claims in the background. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct Flights {
    open: Arc<Mutex<OpenFlights>>,
    background: Background,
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
    Claimed(Box<ClaimLease>),
    /// The same, after it has waited for a computation that ended without a value.
    Retry(Box<ClaimLease>),
    /// A computation in this process has a result that the store does not keep.
    Shared(ComputeOutcome),
    /// Another caller is still computing it.
    Busy,
    /// The entry has a value for which this caller has no memory now.
    TooLarge,
}

/// What a claim will probably find under its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::cache) enum Expected {
    /// Nothing, as a moment ago. Such a claim is cheaper.
    Nothing,
    /// A value, a placeholder, or whatever else.
    #[default]
    Anything,
}

/// The longest pause between two polls, in case no notification comes: a plain set sends none.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// How long the poller can do nothing before a substitute polls: longer than a pause and a reply of the store.
const POLLER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long after the end of a lease to poll, so that it has also ended on the store's clock.
const LEASE_MARGIN: Duration = Duration::from_millis(2);

/// The store of a cache, and the prefix of its keys.
#[derive(Clone, Copy)]
pub(in crate::cache) struct CacheStore<'a> {
    pub(in crate::cache) store: &'a MeteredStore,
    pub(in crate::cache) key_prefix: &'a str,
    /// What the caller can use for entries that arrive; `None`: without a limit.
    pub(in crate::cache) memory: Option<&'a Arc<ReadMemory>>,
    /// The most bytes that an entry of this cache can have.
    pub(in crate::cache) largest_entry: usize,
}

impl Flights {
    /// Asks the store for a claim, without waiting for a value. Repeats that only if it finds a value that was invalidated by a
    /// tag. If the entry is busy, also returns how long the other caller's lease lasts. Memory is reserved for an entry that arrives.
    pub(in crate::cache) async fn claim(
        &self,
        cache: &CacheStore<'_>,
        key: &str,
        request: &ClaimRequest,
        expected: Expected,
        reserved: &mut Reservation,
    ) -> Result<(FlightOutcome, Option<Duration>), Error> {
        let store = cache.store;
        // Releases the claim if this future is dropped before the reply arrives.
        let mut release = ReleaseOnDrop::new(store, &self.background, key, request)?;
        let mut second_request = None;
        let outcome = loop {
            let request = second_request.as_ref().unwrap_or(request);
            let outcome = match reserved.reserve_for_claim(request, cache.largest_entry) {
                size if expected == Expected::Nothing => {
                    store.claim_missing(&[key], request, size).await.pop().unwrap_or(Ok(Ok(ClaimOutcome::Absent)))
                }
                Some(size) => store.claim_within(key, request, size).await,
                None => store.claim(key, request).await.map(Ok),
            };
            let outcome = match outcome {
                Ok(Ok(outcome)) => Ok(outcome),
                Ok(Err(_)) => {
                    release.disarm();
                    return Ok((FlightOutcome::TooLarge, None));
                }
                Err(error) if second_request.is_none() && release.gives_way_after(&error).await => {
                    let again = ClaimRequest { claim: Claim::random()?, ..request.clone() };
                    release = ReleaseOnDrop::new(store, &self.background, key, second_request.insert(again))?;
                    continue;
                }
                Err(error) => Err(error),
            };
            if let Ok(ClaimOutcome::Yours { stale: Some(stale) }) = &outcome {
                release.set_stale(stale);
            }
            match outcome {
                Ok(ClaimOutcome::Hit(bytes)) => match cache.delete_if_invalidated(key, &bytes).await {
                    Ok(false) => break Ok(ClaimOutcome::Hit(bytes)),
                    Ok(true) => {}
                    Err(error) => {
                        release.disarm();
                        return Err(error);
                    }
                },
                Ok(ClaimOutcome::Yours { stale: Some(stale) }) if cache.is_invalidated(&stale.bytes).await? => {
                    // The stale value must not be served during the computation, so a placeholder replaces it.
                    let renewal = ClaimRenewal { key, claim: request.claim, lease: request.lease, serves: false };
                    if store.free.prolong(renewal).await? {
                        break Ok(ClaimOutcome::Yours { stale: None });
                    }
                }
                outcome => break outcome,
            }
        };
        Ok(match outcome {
            Ok(ClaimOutcome::Hit(bytes)) => {
                release.disarm();
                (FlightOutcome::Hit(bytes), None)
            }
            Ok(ClaimOutcome::Yours { stale }) => {
                let stale = stale.map(|stale| reserved.keep_stale_of_claim(stale, request)).transpose()?;
                (FlightOutcome::Claimed(release.into_lease(stale)), None)
            }
            Ok(ClaimOutcome::Busy { lease_left }) => {
                release.disarm();
                (FlightOutcome::Busy, Some(lease_left))
            }
            Ok(ClaimOutcome::Absent) => {
                release.disarm();
                (FlightOutcome::Busy, Some(Duration::ZERO))
            }
            Err(error) if error.may_have_happened() => return Err(error),
            Err(error) => {
                release.disarm();
                return Err(error);
            }
        })
    }

    /// Claims entries that were just found missing, with one request. `None` for one that another caller has claimed or set since.
    pub(in crate::cache) async fn claim_missing(
        &self,
        store: &MeteredStore,
        keys: &[&str],
        request: &ClaimRequest,
    ) -> Result<Vec<Result<Option<Box<ClaimLease>>, Error>>, Error> {
        // They release the claims if this future is dropped before the replies arrive.
        let releases = keys.iter().map(|key| ReleaseOnDrop::new(store, &self.background, key, request));
        let mut releases = releases.collect::<Result<Vec<_>, Error>>()?;
        let mut outcomes = store.claim_missing(keys, request, Some(0)).await;
        if outcomes.iter().any(Result::is_err) {
            Box::pin(self.claim_again(store, request, &mut releases, &mut outcomes)).await?;
        }
        let lease = |(mut release, outcome): (ReleaseOnDrop, Result<_, Error>)| match outcome {
            Ok(Ok(ClaimOutcome::Yours { stale: None })) => Ok(Some(release.into_lease(None))),
            // The value was set and has become stale since the read. The caller reads it again, with its tags.
            Ok(Ok(ClaimOutcome::Yours { stale: Some(stale) })) => {
                release.set_stale(&stale);
                Ok(None)
            }
            Err(error) if error.may_have_happened() => Err(error),
            unclaimed => {
                release.disarm();
                unclaimed.map(|_| None)
            }
        };
        Ok(releases.into_iter().zip(outcomes).map(lease).collect())
    }

    /// Asks with a new claim for the missing entries whose replies were lost.
    async fn claim_again(
        &self,
        store: &MeteredStore,
        request: &ClaimRequest,
        releases: &mut [ReleaseOnDrop],
        outcomes: &mut [Result<Result<ClaimOutcome, usize>, Error>],
    ) -> Result<(), Error> {
        let mut checks = Vec::new();
        for (release, outcome) in releases.iter_mut().zip(outcomes) {
            checks.push(async move { release.gives_way_after(outcome.as_ref().err()?).await.then_some((release, outcome)) });
        }
        let request = ClaimRequest { claim: Claim::random()?, ..request.clone() };
        let (mut keys, mut open) = (Vec::new(), Vec::new());
        for (release, outcome) in join_all(checks).await.into_iter().flatten() {
            *release = ReleaseOnDrop::new(store, &self.background, &release.key, &request)?;
            keys.push(&*release.key);
            open.push(outcome);
        }
        if !keys.is_empty() {
            for (answer, outcome) in store.claim_missing(&keys, &request, Some(0)).await.into_iter().zip(open) {
                *outcome = answer;
            }
        }
        Ok(())
    }

    /// Joins the waiters of an entry, only to get what a computation in this process shares with them.
    pub(in crate::cache) fn listen<'a>(&'a self, key: &'a str) -> FlightListener<'a> {
        let waiter = self.join(key, Expected::Anything);
        FlightListener { shared: waiter.flight.shared.subscribe(), _waiter: waiter }
    }

    /// Waits until the entry has a value, or can be claimed, or until the deadline. If the store cannot be reached, a caller that
    /// `retries` goes on until the deadline; any other gets the first error, even if another caller's poll caused it.
    pub(in crate::cache) async fn wait(
        &self,
        cache: &CacheStore<'_>,
        key: &str,
        request: ClaimRequest,
        deadline: Instant,
        retries: bool,
        expected: Expected,
    ) -> Result<FlightOutcome, Error> {
        let waiter = self.join(key, expected);
        let flight = &*waiter.flight;
        let (mut found, last_error) = (flight.found.subscribe(), flight.last_error.subscribe());
        // The reply to an earlier poll may be older than what this caller has read.
        let earlier_polls = flight.polls.load(Ordering::Acquire);
        let spare_request = request.clone();
        let retry_until = retries.then_some(deadline);
        let (shared, earlier_claims) = (flight.shared.subscribe(), flight.claims_seen.load(Ordering::Acquire));
        let outcome = tokio::select! {
            biased;
            closed = cache.store.closed() => Err(closed),
            outcome = next_sent(shared) => Ok(FlightOutcome::Shared(outcome)),
            found = found.wait_for(|(poll, _)| *poll > earlier_polls) => match found {
                Ok(found) => Ok(FlightOutcome::Hit(found.1.clone())),
                // Impossible: the flight, which this caller keeps, has the sender.
                Err(_) => Ok(FlightOutcome::Busy),
            },
            error = next_sent(last_error), if !retries => Err(error),
            outcome = async {
                flight.poll_store(self, cache, key, request, retry_until, &mut *flight.poller.lock().await).await
            } => outcome,
            outcome = async {
                flight.poller_stalled().await;
                // A claim of its own: one of the two polls can be given up while the other succeeds.
                let request = ClaimRequest { claim: Claim::random()?, ..spare_request };
                // Boxed, because few waits need it.
                Box::pin(flight.poll_store(self, cache, key, request, retry_until, &mut *flight.substitute.lock().await)).await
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

    /// Waits until all claims in the background are released.
    pub(in crate::cache) async fn wait_idle(&self) {
        self.background.wait_idle().await;
    }

    pub(in crate::cache) fn background(&self) -> &Background {
        &self.background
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

impl Cache {
    pub(in crate::cache) fn cache_store<'a>(&'a self, memory: Option<&'a Arc<ReadMemory>>) -> CacheStore<'a> {
        let (store, key_prefix) = (&self.inner.store, &self.inner.pipeline.key_prefix);
        CacheStore { store, key_prefix, memory, largest_entry: self.largest_entry() }
    }

    /// The request for the claim of a lookup. `seen`: the entry as it was read.
    pub(in crate::cache) fn claim_request(&self, seen: Option<Bytes>) -> Result<ClaimRequest, Error> {
        let lease = self.inner.expiry.rules.lease();
        Ok(ClaimRequest { claim: Claim::random()?, lease, cold: true, early: 0, seen })
    }
}

impl CacheStore<'_> {
    /// Deletes an entry if it was invalidated by a tag, and returns whether it was.
    async fn delete_if_invalidated(&self, key: &str, stored: &Bytes) -> Result<bool, Error> {
        let invalidated = self.is_invalidated(stored).await?;
        if invalidated {
            self.store.discard(key, stored).await?;
        }
        Ok(invalidated)
    }

    async fn is_invalidated(&self, stored: &[u8]) -> Result<bool, Error> {
        any_invalidated(self.store, self.key_prefix, &tags(stored)).await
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
        flights: &Flights,
        cache: &CacheStore<'_>,
        key: &str,
        mut request: ClaimRequest,
        retry_until: Option<Instant>,
        subscription: &mut Option<Watch>,
    ) -> Result<FlightOutcome, Error> {
        let (mut failures, mut pause_ended, mut has_polled) = (0, false, false);
        loop {
            let unprompted = std::mem::take(&mut pause_ended);
            let poll = self.polls.fetch_add(1, Ordering::AcqRel) + 1;
            let expected = if poll == 1 { self.expected } else { Expected::Anything };
            // A request with the former claim may still arrive.
            if std::mem::replace(&mut has_polled, true) {
                request.claim = Claim::random()?;
            }
            // Dropped before the pause: only an entry that arrives needs memory.
            let claimed = flights.claim(cache, key, &request, expected, &mut Reservation::of(cache.memory)).await;
            let next_poll = match claimed {
                Ok((FlightOutcome::Busy, lease_left)) => {
                    failures = 0;
                    self.claims_seen.fetch_add(1, Ordering::AcqRel);
                    // Wakes the other waiters only if there was an error.
                    self.last_error.send_if_modified(|error| error.take().is_some());
                    if subscription.is_none() {
                        *subscription = subscribe(&cache.store.free, key).await;
                        // Polls again at once, because earlier notifications were missed. Without a subscription, that would not
                        // help.
                        if subscription.is_some() {
                            continue;
                        }
                    }
                    let lease = lease_left.unwrap_or_default().saturating_add(LEASE_MARGIN);
                    after(Instant::now(), lease.min(jittered(MAX_PAUSE, random())))
                }
                Ok((FlightOutcome::Hit(bytes), _)) => {
                    if unprompted {
                        count_poll(&bytes, subscription.take());
                    }
                    self.found.send_replace((poll, bytes.clone()));
                    return Ok(FlightOutcome::Hit(bytes));
                }
                Ok((outcome, _)) => return Ok(outcome),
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
