//! The [records](Record) of a process, and the callers' places in them.
//!
//! Normally the store decides which caller among all processes computes a value. While it is unavailable, each process decides for
//! itself. Computations that began with a claim in the store are recorded too, because the store may go away before they end.

use std::future::poll_fn;
use std::mem::DropGuard;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use foldhash::HashMap;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

use super::record::{ComputeOutcome, Id, Moment, News, Record, Wants};
use crate::clock::after;
use crate::envelope::Claim;
use crate::util::lock;

/// How long the waiters leave the next computation to the one that was chosen for it. Its future may not be polled any longer.
pub(super) const CHOSEN_TIMEOUT: Duration = Duration::from_millis(50);

/// After this many times `max_wait`, a stand-in counts as hung too. With fewer, a source that is only slow would get several.
const STAND_IN_WAITS: u32 = 10;

/// The records of all caches of one store, by the store's keys. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct InProcess(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    records: Mutex<HashMap<Arc<str>, Record>>,
    /// The number of records, to skip the lock if there are none.
    count: AtomicUsize,
    next_moment: AtomicU64,
}

/// A caller's place in a record, as its computation or as a waiter. Dropping it passes the caller's duties to the next waiter.
#[derive(Debug)]
pub(in crate::cache) struct Place {
    in_process: InProcess,
    /// The store's key of the entry.
    pub(in crate::cache) key: Arc<str>,
    pub(super) id: Id,
}

impl InProcess {
    /// For a call that begins now. Every computation from this moment on begins after the call.
    pub(in crate::cache) fn now(&self) -> Moment {
        self.0.next_moment.load(Ordering::SeqCst)
    }

    fn next_moment(&self) -> Moment {
        self.0.next_moment.fetch_add(1, Ordering::SeqCst)
    }

    /// A place that waits for nobody, and for which nobody waits.
    pub(in crate::cache) fn place(&self, key: impl Into<Arc<str>>) -> Place {
        self.place_of(key, self.now())
    }

    /// The same for a call that began earlier.
    pub(super) fn place_of(&self, key: impl Into<Arc<str>>, call: Moment) -> Place {
        Place { in_process: self.clone(), key: key.into(), id: Id { call, own: self.next_moment() } }
    }

    /// Begins to compute an entry that this process has claimed in the store.
    pub(super) fn begin(&self, key: Arc<str>, claim: Claim, call: Moment) -> Place {
        let place = self.place_of(key, call);
        place.change(|record| record.begin_claimed(place.id, claim));
        place
    }

    /// Begins to compute an entry, or else to wait for the caller that does.
    pub(in crate::cache) fn try_begin(&self, key: &str, call: Moment) -> Result<Place, Place> {
        let place = self.place_of(key, call);
        let has_begun = place.change(|record| {
            match record.computation {
                Some(running) => record.join(place.id, Wants::Computation(running)),
                None => record.begin(place.id),
            }
            record.computation == Some(place.id)
        });
        if has_begun { Ok(place) } else { Err(place) }
    }

    /// See [`Record::begin_stand_in`].
    pub(in crate::cache) fn try_stand_in(&self, key: &str, call: Moment, max_wait: Duration) -> Option<Place> {
        let (place, now) = (self.place_of(key, call), Instant::now());
        let until = after(now, max_wait.saturating_mul(STAND_IN_WAITS));
        place.change(|record| record.begin_stand_in(place.id, now, until)).then_some(place)
    }

    /// Joins the waiters of an entry, only to get what a computation in this process shares with them.
    pub(in crate::cache) fn listen(&self, key: &str, call: Moment) -> Place {
        let place = self.place_of(key, call);
        place.change(|record| record.join(place.id, Wants::SharedResult));
        place
    }

    /// Whether a caller in this process computes the entry, or waits for it.
    pub(in crate::cache) fn knows(&self, key: &str) -> bool {
        !self.is_empty() && lock(&self.0.records).contains_key(key)
    }

    /// See [`Record::is_claim_taken_in_turns`].
    pub(in crate::cache) fn is_claim_taken_in_turns(&self, key: &str, is_new: bool) -> bool {
        !self.is_empty() && lock(&self.0.records).get(key).is_some_and(|record| record.is_claim_taken_in_turns(is_new))
    }

    /// Records a pending fill of all these entries, unless one of them has one.
    pub(in crate::cache) fn begin_fills(&self, keys: &[Arc<str>], deadline: Instant) -> bool {
        let mut records = lock(&self.0.records);
        let are_free = keys.iter().all(|key| records.get(key).is_none_or(|record| record.pending_fill.is_none()));
        for key in keys.iter().filter(|_| are_free) {
            records.entry(Arc::clone(key)).or_default().pending_fill = Some(deadline);
        }
        self.0.count.store(records.len(), Ordering::Release);
        are_free
    }

    pub(in crate::cache) fn end_fill(&self, key: &Arc<str>) {
        self.change(key, Record::end_fill);
    }

    /// Begins to wait for the pending fill of an entry, if it has one. Also returns the fill's deadline.
    pub(in crate::cache) fn await_fill(&self, key: &str) -> Option<(Place, Instant)> {
        self.join_fill(key, lock(&self.0.records).get_mut(key)?)
    }

    /// The same for all entries with a prefix.
    pub(in crate::cache) fn await_fills(&self, prefix: &str) -> Vec<(Place, Instant)> {
        let mut records = lock(&self.0.records);
        records
            .iter_mut()
            .filter(|(key, _)| key.starts_with(prefix))
            .filter_map(|(key, record)| self.join_fill(key, record))
            .collect()
    }

    fn join_fill(&self, key: &str, record: &mut Record) -> Option<(Place, Instant)> {
        let (deadline, place) = (record.pending_fill?, self.place(key));
        record.join(place.id, Wants::PendingFill);
        Some((place, deadline))
    }

    /// Whether callers wait for the store, and have not read any reply yet.
    pub(in crate::cache) fn awaits_first_reply(&self, key: &str) -> bool {
        let is_new =
            |Record { flight, .. }: &Record| flight.waiters > 0 && flight.claims_seen == 0 && flight.last_error.is_none();
        lock(&self.0.records).get(key).is_some_and(is_new)
    }

    /// Invalidates the computations of entries that are about to be written, and those that begin before the returned guard is
    /// dropped. Their results are still given to callers that wait already, but to no later ones.
    pub(in crate::cache) fn invalidate<T>(&self, written: &[T], key: fn(&T) -> &str) -> impl Drop {
        self.around_write(move |records| {
            for entry in written {
                if let Some(record) = records.get_mut(key(entry)) {
                    record.computation = None;
                }
            }
        })
    }

    /// [`InProcess::invalidate`] for all entries with a prefix.
    pub(in crate::cache) fn invalidate_all(&self, key_prefix: &str) -> impl Drop {
        self.around_write(move |records| {
            records.iter_mut().filter(|(key, _)| key.starts_with(key_prefix)).for_each(|(_, record)| record.computation = None);
        })
    }

    /// Changes the records now, and again when the result is dropped. A record that is then empty goes with its computation's place.
    fn around_write(&self, invalidate: impl Fn(&mut HashMap<Arc<str>, Record>)) -> impl Drop {
        let run = move |()| {
            if !self.is_empty() {
                invalidate(&mut lock(&self.0.records));
            }
        };
        run(());
        DropGuard::new((), run)
    }

    pub(in crate::cache) fn is_empty(&self) -> bool {
        self.0.count.load(Ordering::Acquire) == 0
    }

    /// Performs a transition, and wakes the waiters that it names.
    fn change<T>(&self, key: &Arc<str>, transition: impl FnOnce(&mut Record) -> T) -> T {
        let mut records = lock(&self.0.records);
        let record = records.entry(Arc::clone(key)).or_default();
        let (result, woken) = (transition(record), std::mem::take(&mut record.woken));
        let ended = record.is_empty().then(|| records.remove(key));
        self.0.count.store(records.len(), Ordering::Release);
        drop((records, ended));
        woken.into_iter().for_each(Waker::wake);
        result
    }
}

impl Place {
    pub(super) fn change<T>(&self, transition: impl FnOnce(&mut Record) -> T) -> T {
        self.in_process.change(&self.key, transition)
    }

    pub(in crate::cache) fn news(&self) -> impl Future<Output = News> {
        poll_fn(|context| self.change(|record| record.news(self.id, context.waker())).map_or(Poll::Pending, Poll::Ready))
    }

    /// Waits for a computation in this process. `None` if this caller is to try the next one.
    ///
    /// The entries of a call share `chosen_until`, so that a chosen batch that stands still costs one timeout in all.
    pub(in crate::cache) async fn outcome(&self, chosen_until: &mut Option<Instant>) -> Option<ComputeOutcome> {
        let is_vacant = || self.change(|record| record.wants(self.id) == Some(Wants::NextComputation));
        let stays_vacant = async {
            loop {
                // The wait for news has left the waker.
                poll_fn(|_| if is_vacant() { Poll::Ready(()) } else { Poll::Pending }).await;
                if Handle::try_current().is_ok() {
                    sleep_until(*chosen_until.get_or_insert_with(|| after(Instant::now(), CHOSEN_TIMEOUT))).await;
                }
                if is_vacant() {
                    return None;
                }
                *chosen_until = None;
            }
        };
        tokio::select! {
            biased;
            news = self.news() => news.into_shared(),
            none = stays_vacant => none,
        }
    }

    /// See [`Record::computes_for`].
    pub(in crate::cache) fn is_computed_for(&self) -> bool {
        self.change(|record| record.computes_for(self.id))
    }

    pub(super) fn next_moment(&self) -> Moment {
        self.in_process.next_moment()
    }

    /// Ends the computation. The callers that wait for it without the store get the result, and later callers do not.
    pub(super) fn finish(&self, outcome: Option<ComputeOutcome>) {
        self.change(|record| record.end_computation(self.id, outcome));
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.change(|record| record.leave(self.id));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Barrier;

    use futures_util::FutureExt as _;

    use super::*;

    impl InProcess {
        /// Returns the right to compute an entry, or the result of the caller that has it.
        async fn join(&self, key: &str) -> Result<Place, ComputeOutcome> {
            loop {
                let waiter = match self.try_begin(key, self.now()) {
                    Ok(permit) => return Ok(permit),
                    Err(waiter) => waiter,
                };
                if let Some(outcome) = waiter.outcome(&mut None).await {
                    return Err(outcome);
                }
            }
        }
    }

    fn value(byte: u8) -> ComputeOutcome {
        ComputeOutcome::Value(vec![byte].into())
    }

    #[tokio::test]
    async fn computation_is_shared_with_all_waiters() {
        let all = InProcess::default();
        let permit = all.join("a").await.unwrap();
        let mut others: Vec<_> = (0..3).map(|_| Box::pin(all.join("a"))).collect();
        assert!(others.iter_mut().all(|other| other.now_or_never().is_none()));
        drop(all.join("b").await.unwrap());
        permit.finish(Some(value(1)));
        for other in others {
            assert_eq!(other.await.unwrap_err(), value(1));
        }
        // Later callers do not get the result.
        let next = all.join("a").await.unwrap();
        drop(permit);
        assert!(all.join("a").now_or_never().is_none(), "the next one still computes");
        drop(next);
        assert!(all.is_empty());
    }

    #[tokio::test]
    async fn dropped_computation_passes_to_the_newest_waiter() {
        let all = InProcess::default();
        let permit = all.join("a").await.unwrap();
        let (mut one, mut other) = (Box::pin(all.join("a")), Box::pin(all.join("a")));
        assert!((&mut one).now_or_never().is_none() && (&mut other).now_or_never().is_none());
        drop(permit);
        assert!((&mut one).now_or_never().is_none());
        let next = other.await.unwrap();
        next.finish(Some(ComputeOutcome::Failed("no luck".to_owned())));
        assert_eq!(one.await.unwrap_err(), ComputeOutcome::Failed("no luck".to_owned()));
    }

    #[tokio::test]
    async fn write_invalidates_computations_for_later_callers() {
        let all = InProcess::default();
        let written = ["cache:a".to_owned()];
        for everything in [false, true] {
            let before = all.join("cache:a").await.unwrap();
            let mut waits = Box::pin(all.join("cache:a"));
            assert!((&mut waits).now_or_never().is_none());
            let (these, whole) = if everything {
                (None, Some(all.invalidate_all("cache:")))
            } else {
                (Some(all.invalidate(&written, String::as_str)), None)
            };
            let meanwhile = all.join("cache:a").await.unwrap();
            drop((these, whole));
            let after = all.join("cache:a").await.unwrap();
            drop(meanwhile);
            before.finish(Some(value(1)));
            assert_eq!(waits.await.unwrap_err(), value(1), "it asked before the write");
            assert!(all.join("cache:a").now_or_never().is_none());
            drop(after);
        }
        let other = all.join("other:a").await.unwrap();
        drop(all.invalidate_all("cache:"));
        drop(all.invalidate(&["other:b".to_owned()], String::as_str));
        assert!(all.join("other:a").now_or_never().is_none());
        drop(other);
        // A write that began while nothing was computed, for example before an outage.
        let writing = all.invalidate(&written, String::as_str);
        let other = all.join("cache:b").await.unwrap();
        drop(writing);
        assert!(all.join("cache:b").now_or_never().is_none(), "another entry was written");
        drop(other);
    }

    const ROUNDS: usize = 2_000;

    #[test]
    fn flight_ends_when_its_last_waiters_leave_together() {
        let flights = InProcess::default();
        let (begin, together, end) = (Barrier::new(3), Barrier::new(2), Barrier::new(3));
        let left = std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    for _ in 0..ROUNDS {
                        // Waits until the round before was checked.
                        begin.wait();
                        let waiter = flights.listen("a", 0);
                        together.wait();
                        drop(waiter);
                        end.wait();
                    }
                });
            }
            let left = (0..ROUNDS).filter(|_| {
                begin.wait();
                end.wait();
                lock(&flights.0.records).remove("a").is_some()
            });
            // Counted and not asserted: after a panic, the other threads would wait for the next round.
            left.count()
        });
        assert_eq!(left, 0, "of {ROUNDS}");
    }
}
