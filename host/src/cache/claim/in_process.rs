//! Single flight within this process, while the store is unavailable.
//!
//! Normally the store decides which caller among all processes computes a value. While it is unavailable, each process decides for
//! itself: of the callers that want an entry, one computes its value, and the others wait for it. Computations that began with a
//! claim in the store are registered too, because the store may go away before they end.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use foldhash::HashMap;
use tokio::sync::watch;

use crate::store::{Entry, FillRequest, SwapRequest};
use crate::util::lock;

/// The computations of this process, by the store's keys. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(in crate::cache) struct InProcess(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    computations: Mutex<HashMap<Arc<str>, OutcomeReceiver>>,
    /// The number of computations, to skip the lock if there are none.
    count: AtomicUsize,
}

/// The result of a computation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cache) enum ComputeOutcome {
    /// The value, as CBOR.
    Value(Bytes),
    /// The error, if the computation is not to be repeated for now.
    Failed(String),
    /// A value that cannot be passed on, so that each waiter has to compute its own.
    Unshareable,
}

#[derive(Debug)]
enum Progress {
    Running,
    /// `None`: its caller has given up.
    Ended(Option<ComputeOutcome>),
}

type OutcomeReceiver = watch::Receiver<Progress>;

/// The computation of another caller in this process.
#[derive(Debug)]
pub(in crate::cache) struct RunningComputation(OutcomeReceiver);

/// The exclusive right to compute an entry in this process. Dropping it passes the right to the next waiter.
#[derive(Debug)]
pub(in crate::cache) struct ComputePermit {
    in_process: InProcess,
    key: Arc<str>,
    outcome: watch::Sender<Progress>,
    /// Whether the holder has waited for another computation, which ended without a value.
    pub(in crate::cache) is_retry: bool,
}

/// Invalidates the computations of entries when a write begins, and again when this is dropped, after the write. Their results
/// are still given to callers that wait already, but to no later ones.
pub(in crate::cache) struct InvalidateComputations<'a, T: Keyed> {
    in_process: &'a InProcess,
    written: Written<'a, T>,
}

enum Written<'a, T> {
    Entries(&'a [T]),
    /// All entries with this prefix.
    All(&'a str),
}

/// Something that has a key in the store.
pub(in crate::cache) trait Keyed {
    fn key(&self) -> &str;
}

impl Keyed for String {
    fn key(&self) -> &str {
        self
    }
}

impl Keyed for Entry {
    fn key(&self) -> &str {
        &self.key
    }
}

impl Keyed for SwapRequest<'_> {
    fn key(&self) -> &str {
        self.key
    }
}

impl Keyed for FillRequest {
    fn key(&self) -> &str {
        &self.entry.key
    }
}

impl InProcess {
    /// Registers the computation of an entry that this process has claimed in the store.
    pub(in crate::cache) fn begin(&self, key: Arc<str>) -> ComputePermit {
        self.insert(&mut lock(&self.0.computations), key)
    }

    /// A right for which nobody waits, and that waits for nobody.
    pub(in crate::cache) fn unshared(&self, key: &str) -> ComputePermit {
        ComputePermit {
            in_process: self.clone(),
            key: key.into(),
            outcome: watch::Sender::new(Progress::Running),
            is_retry: false,
        }
    }

    /// Returns the right to compute an entry, or the computation of the caller that has it. See [`ComputePermit::is_retry`].
    pub(in crate::cache) fn try_join(&self, key: &str, is_retry: bool) -> Result<ComputePermit, RunningComputation> {
        let mut computations = lock(&self.0.computations);
        if let Some(outcome) = computations.get(key) {
            return Err(RunningComputation(outcome.clone()));
        }
        let mut permit = self.insert(&mut computations, key.into());
        permit.is_retry = is_retry;
        Ok(permit)
    }

    /// Invalidates the computations of entries that are about to be written, and those that begin before the returned guard is
    /// dropped.
    pub(in crate::cache) fn invalidate<'a, T: Keyed>(&'a self, written: &'a [T]) -> InvalidateComputations<'a, T> {
        InvalidateComputations::begin(self, Written::Entries(written))
    }

    /// [`InProcess::invalidate`] for all entries with a prefix.
    pub(in crate::cache) fn invalidate_all<'a>(&'a self, key_prefix: &'a str) -> InvalidateComputations<'a, String> {
        InvalidateComputations::begin(self, Written::All(key_prefix))
    }

    fn is_empty(&self) -> bool {
        self.0.count.load(Ordering::Acquire) == 0
    }

    fn insert(&self, computations: &mut HashMap<Arc<str>, OutcomeReceiver>, key: Arc<str>) -> ComputePermit {
        let (outcome, receiver) = watch::channel(Progress::Running);
        computations.insert(Arc::clone(&key), receiver);
        self.update_count(computations);
        ComputePermit { in_process: self.clone(), key, outcome, is_retry: false }
    }

    fn update_count(&self, computations: &HashMap<Arc<str>, OutcomeReceiver>) {
        self.0.count.store(computations.len(), Ordering::Release);
    }
}

impl RunningComputation {
    /// Waits for the result; `None` if the caller has given up, so that another one can compute the value.
    pub(in crate::cache) async fn outcome(&mut self) -> Option<ComputeOutcome> {
        match &*self.0.wait_for(|progress| matches!(progress, Progress::Ended(_))).await.ok()? {
            Progress::Ended(outcome) => outcome.clone(),
            Progress::Running => None,
        }
    }
}

impl ComputePermit {
    /// Gives the result to the callers in this process that wait for it. Later callers do not get it.
    pub(in crate::cache) fn finish(&self, outcome: ComputeOutcome) {
        self.unregister();
        self.outcome.send_replace(Progress::Ended(Some(outcome)));
    }

    /// Passes the right to the next waiter, unless there is a result.
    pub(in crate::cache) fn give_up(&self) {
        self.unregister();
        if matches!(*self.outcome.borrow(), Progress::Running) {
            self.outcome.send_replace(Progress::Ended(None));
        }
    }

    /// The store's key of the entry.
    pub(in crate::cache) fn key(&self) -> &str {
        &self.key
    }

    pub(in crate::cache) fn shared_key(&self) -> Arc<str> {
        Arc::clone(&self.key)
    }

    /// Whether callers wait for the result: the map has one receiver, and each of them another.
    pub(in crate::cache) fn has_waiters(&self) -> bool {
        self.outcome.receiver_count() > 1
    }

    fn unregister(&self) {
        // The map has a receiver for as long as the computation is in it.
        if self.outcome.is_closed() {
            return;
        }
        let mut computations = lock(&self.in_process.0.computations);
        // After an invalidation, the key may belong to another computation.
        if computations.get(&self.key).is_some_and(|receiver| receiver.same_channel(&self.outcome.subscribe())) {
            computations.remove(&self.key);
            self.in_process.update_count(&computations);
        }
    }
}

impl Drop for ComputePermit {
    fn drop(&mut self) {
        self.unregister();
    }
}

impl<'a, T: Keyed> InvalidateComputations<'a, T> {
    fn begin(in_process: &'a InProcess, written: Written<'a, T>) -> Self {
        let invalidation = Self { in_process, written };
        invalidation.run();
        invalidation
    }

    fn run(&self) {
        if self.in_process.is_empty() {
            return;
        }
        let mut computations = lock(&self.in_process.0.computations);
        match self.written {
            Written::Entries(written) => written.iter().for_each(|written| drop(computations.remove(written.key()))),
            Written::All(key_prefix) => computations.retain(|key, _| !key.starts_with(key_prefix)),
        }
        self.in_process.update_count(&computations);
    }
}

impl<T: Keyed> Drop for InvalidateComputations<'_, T> {
    fn drop(&mut self) {
        self.run();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use futures_util::FutureExt as _;

    use super::*;

    impl InProcess {
        /// Returns the right to compute an entry, or the result of the caller that has it.
        async fn join(&self, key: &str) -> Result<ComputePermit, ComputeOutcome> {
            let mut is_retry = false;
            loop {
                match self.try_join(key, is_retry) {
                    Ok(permit) => return Ok(permit),
                    Err(mut running) => {
                        if let Some(outcome) = running.outcome().await {
                            return Err(outcome);
                        }
                    }
                }
                is_retry = true;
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
        permit.finish(value(1));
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
    async fn dropped_computation_passes_to_the_next_waiter() {
        let all = InProcess::default();
        let permit = all.join("a").await.unwrap();
        let (mut one, mut other) = (Box::pin(all.join("a")), Box::pin(all.join("a")));
        assert!((&mut one).now_or_never().is_none() && (&mut other).now_or_never().is_none());
        drop(permit);
        let next = one.await.unwrap();
        assert!((&mut other).now_or_never().is_none());
        next.finish(ComputeOutcome::Failed("no luck".to_owned()));
        assert_eq!(other.await.unwrap_err(), ComputeOutcome::Failed("no luck".to_owned()));
    }

    #[tokio::test]
    async fn write_invalidates_computations_for_later_callers() {
        let all = InProcess::default();
        let written = ["cache:a".to_owned()];
        for everything in [false, true] {
            let before = all.join("cache:a").await.unwrap();
            let mut waits = Box::pin(all.join("cache:a"));
            assert!((&mut waits).now_or_never().is_none());
            let (these, whole) =
                if everything { (None, Some(all.invalidate_all("cache:"))) } else { (Some(all.invalidate(&written)), None) };
            let meanwhile = all.join("cache:a").await.unwrap();
            drop((these, whole));
            let after = all.join("cache:a").await.unwrap();
            drop(meanwhile);
            before.finish(value(1));
            assert_eq!(waits.await.unwrap_err(), value(1), "it asked before the write");
            assert!(all.join("cache:a").now_or_never().is_none());
            drop(after);
        }
        let other = all.join("other:a").await.unwrap();
        drop(all.invalidate_all("cache:"));
        drop(all.invalidate(&["other:b".to_owned()]));
        assert!(all.join("other:a").now_or_never().is_none());
        drop(other);
        // A write that began while nothing was computed, for example before an outage.
        let writing = all.invalidate(&written);
        let other = all.join("cache:b").await.unwrap();
        drop(writing);
        assert!(all.join("cache:b").now_or_never().is_none(), "another entry was written");
        drop(other);
    }
}
