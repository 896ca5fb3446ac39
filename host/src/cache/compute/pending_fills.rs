//! Fills that go on after their caller has got its value: see [`CacheSettings::fill_in_background`](crate::cache::CacheSettings::fill_in_background).
//!
//! A later call of this process waits for the pending fill of its entry, so the process sees its own calls in their order. Other
//! processes see a computation that takes a moment longer. The claim lets their deletes win, as it does for any fill.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::runtime::Handle;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};
use tracing::Instrument as _;

use crate::account::Account;
use crate::cache::claim::background::Work;
use crate::cache::claim::in_process::Place;
use crate::cache::claim::lease::ClaimLease;
use crate::cache::{Cache, Vacancy};
use crate::clock::after;

/// The most values that are pending for one store, and their most bytes. Further callers wait for their fills.
const MAX_VALUES: usize = 1024;
const MAX_BYTES: usize = 16 << 20;

/// For how long after its beginning other calls wait for a fill, and the pending fills of its runtime keep their claims.
/// That runtime may never run again.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The totals of one store.
#[derive(Debug, Default)]
pub(in crate::cache) struct PendingFills {
    values: AtomicUsize,
    bytes: AtomicUsize,
}

/// Lists the fill of some entries, until it is dropped.
pub(super) struct PendingFill {
    cache: Cache,
    keys: Vec<Arc<str>>,
    bytes: usize,
    is_listed: bool,
    runtime: Handle,
}

impl PendingFills {
    pub(in crate::cache) fn is_empty(&self) -> bool {
        self.values.load(Ordering::Acquire) == 0
    }
}

/// Waits for pending fills, each until its deadline.
pub(in crate::cache) async fn wait_for(fills: impl IntoIterator<Item = (Place, Instant)>) {
    for (place, deadline) in fills {
        // A store in memory can be read without a runtime, and so without a timer.
        if Handle::try_current().is_ok() {
            _ = timeout_at(deadline, place.news()).await;
        } else {
            place.news().await;
        }
    }
}

impl PendingFill {
    /// Lists the fill of these vacancies. `None` if the caller has to wait for it.
    pub(super) fn begin<'a>(cache: &Cache, values: impl Iterator<Item = (&'a Vacancy, &'a Bytes)> + Clone) -> Option<Self> {
        // The readers of a stale value must not wait for its refresh.
        if !cache.inner.fills_in_background || !values.clone().all(|(vacancy, _)| vacancy.is_placeholder()) {
            return None;
        }
        let keys: Vec<_> = values.clone().map(|(vacancy, _)| vacancy.place.key.clone()).collect();
        let (bytes, runtime) = (values.clone().map(|(_, value)| value.len()).sum(), Handle::try_current().ok()?);
        let (ongoing, deadline) = (&cache.inner.ongoing, after(Instant::now(), MAX_WAIT));
        ongoing.claims.keep_fills(runtime.id(), deadline);
        let add = |total: &AtomicUsize, more| total.fetch_add(more, Ordering::AcqRel) + more;
        let totals = (add(&ongoing.fills.values, keys.len()), add(&ongoing.fills.bytes, bytes));
        let is_listed = totals.0 <= MAX_VALUES && totals.1 <= MAX_BYTES && ongoing.in_process.begin_fills(&keys, deadline);
        let fill = Some(Self { cache: cache.clone(), keys, bytes, is_listed, runtime }).filter(|fill| fill.is_listed)?;
        // Renewals have their own thread. They would keep other processes waiting for a task that never runs.
        values.flat_map(|(vacancy, _)| &vacancy.lease).for_each(ClaimLease::set_pending);
        Some(fill)
    }

    /// Runs a fill on a task, for which `wait_idle` and the removal of the tenant wait. A second fill follows if that task stops.
    pub(super) fn spawn(self, fill: impl Fn() -> BoxFuture<'static, ()>) {
        let (inner, runtime) = (Arc::clone(&self.cache.inner), self.runtime.clone());
        let held = (self, inner.store.account().map(Account::cleanup_token));
        let [first, again] = [(); 2].map(|()| inner.store.charged(fill()));
        // The caller's next request or response is sent first, so that the value is compressed while that travels.
        let (first, again) = (yield_now().then(|()| first).in_current_span(), again.map(|()| drop(held)).in_current_span());
        inner.ongoing.claims.background.supervise((Work::Fill, &*inner.store.free), first, again, &runtime);
    }
}

impl Drop for PendingFill {
    fn drop(&mut self) {
        let ongoing = &self.cache.inner.ongoing;
        ongoing.claims.keep_fills(self.runtime.id(), after(Instant::now(), MAX_WAIT));
        self.keys.iter().filter(|_| self.is_listed).for_each(|key| ongoing.in_process.end_fill(key));
        ongoing.fills.values.fetch_sub(self.keys.len(), Ordering::AcqRel);
        ongoing.fills.bytes.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}
