//! Fills that go on after their caller has got its value: see [`CacheSettings::fill_in_background`](crate::cache::CacheSettings::fill_in_background).
//!
//! A later call of this process waits for the pending fill of its entry, so the process sees its own calls in their order. Other
//! processes see a computation that takes a moment longer. The claim lets their deletes win, as it does for any fill.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashMap;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};
use tracing::Instrument as _;

use crate::account::Account;
use crate::cache::{Cache, Vacancy};
use crate::clock::after;
use crate::util::lock;

/// The most values that are pending for one store, and their most bytes. Further callers wait for their fills.
const MAX_VALUES: usize = 1024;
const MAX_BYTES: usize = 16 << 20;

/// For how long after its beginning other calls wait for a fill, and its claim is renewed. The runtime of its task may never run again.
const MAX_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(in crate::cache) struct PendingFills {
    listed: Mutex<Listed>,
    /// The number of values, to skip the lock if there are none.
    count: AtomicUsize,
}

#[derive(Debug, Default)]
struct Listed {
    by_key: HashMap<Arc<str>, Arc<FillEnd>>,
    bytes: usize,
}

#[derive(Debug)]
struct FillEnd {
    reached: SetOnce<()>,
    deadline: Instant,
}

/// Lists the fill of some entries, until it is dropped.
pub(super) struct PendingFill {
    cache: Cache,
    keys: Vec<Arc<str>>,
    bytes: usize,
    end: Arc<FillEnd>,
    runtime: Handle,
}

impl PendingFills {
    pub(in crate::cache) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// Waits for the pending fill of an entry, if it has one.
    pub(in crate::cache) async fn wait_for(&self, key: &str) {
        let end = lock(&self.listed).by_key.get(key).cloned();
        if let Some(end) = end {
            end.wait().await;
        }
    }

    /// Waits for the fills that are pending now, and whose keys have this prefix.
    pub(in crate::cache) fn wait_under(&self, prefix: &str) -> BoxFuture<'static, ()> {
        let ends: Vec<_> =
            lock(&self.listed).by_key.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(_, end)| Arc::clone(end)).collect();
        Box::pin(async move {
            for end in ends {
                end.wait().await;
            }
        })
    }
}

impl FillEnd {
    async fn wait(&self) {
        // A store in memory can be read without a runtime, and so without a timer.
        if Handle::try_current().is_ok() {
            _ = timeout_at(self.deadline, self.reached.wait()).await;
        } else {
            self.reached.wait().await;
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
        let keys: Vec<_> = values.clone().map(|(vacancy, _)| vacancy.permit.shared_key()).collect();
        let (bytes, runtime) = (values.clone().map(|(_, value)| value.len()).sum(), Handle::try_current().ok()?);
        let end = Arc::new(FillEnd { reached: SetOnce::new(), deadline: after(Instant::now(), MAX_WAIT) });
        cache.inner.ongoing.claims.keep_fills(runtime.id(), end.deadline);
        let fills = &cache.inner.ongoing.fills;
        let mut listed = lock(&fills.listed);
        let has_room = listed.by_key.len() + keys.len() <= MAX_VALUES && bytes <= MAX_BYTES - listed.bytes;
        if !has_room || keys.iter().any(|key| listed.by_key.contains_key(key)) {
            return None;
        }
        listed.by_key.extend(keys.iter().map(|key| (Arc::clone(key), Arc::clone(&end))));
        listed.bytes += bytes;
        fills.count.store(listed.by_key.len(), Ordering::Release);
        drop(listed);
        // Renewals have their own thread. They would keep other processes waiting for a task that never runs.
        values.for_each(|(vacancy, _)| vacancy.set_pending());
        Some(Self { cache: cache.clone(), keys, bytes, end, runtime })
    }

    /// Runs the fill on a task, for which `wait_idle` and the removal of the tenant wait.
    pub(super) fn spawn(self, fill: BoxFuture<'static, ()>) {
        let (inner, runtime) = (Arc::clone(&self.cache.inner), self.runtime.clone());
        let held = (self, inner.store.account().map(Account::cleanup_token));
        // The caller's next request or response is sent first, so that the value is compressed while that travels.
        let fill = inner.store.charged(fill);
        let task = yield_now().then(|()| fill).map(|()| drop(held));
        inner.ongoing.claims.spawn(task.in_current_span(), &runtime);
    }
}

impl Drop for PendingFill {
    fn drop(&mut self) {
        let fills = &self.cache.inner.ongoing.fills;
        let mut listed = lock(&fills.listed);
        for key in &self.keys {
            listed.by_key.remove(key);
        }
        listed.bytes -= self.bytes;
        fills.count.store(listed.by_key.len(), Ordering::Release);
        drop(listed);
        _ = self.end.reached.set(());
    }
}
