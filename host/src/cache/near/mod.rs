//! The near cache: copies of entries in this process, which the store invalidates.
//!
//! A copy is served only while the store sends notifications of changes. It is dropped by a notification of its entry, and when
//! the connection for notifications breaks. It is never served for longer than [`NearLimits::age`], whatever the store sends.

use std::borrow::Cow;
use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::deletions::{Deletion, PendingDeletions};
use super::fallbacks::RateLimit;
use super::freshness::fresh_for;
use super::options::NearLimits;
use super::pipeline::format::EntryFormat;
use super::{Cache, Inner};
use crate::account::{Account, Holding};
use crate::clock::after;
use crate::envelope::is_tagged;
use crate::store::{InvalidationListener, Store, Tracking, Ttl};
use crate::util::backoff::random;
use crate::util::lock;

mod invalidation;
mod places;

use invalidation::{Copies, InvalidationState, ReadToken, copies};
use places::TrackedCaches;

/// How long a handle without a place waits before it asks again.
const RETRY: Duration = Duration::from_secs(1);

/// The near caches of a [`super::Caches`]. Cheap to clone.
#[derive(Clone)]
pub(super) struct NearCaches {
    /// A clone of these alone would count several references.
    copies: Arc<Copies>,
    pub(super) limits: NearLimits,
    opened: Arc<OpenedNearCaches>,
}

/// The caches that have copies.
#[derive(Default)]
pub(super) struct OpenedNearCaches {
    places: RwLock<TrackedCaches>,
    /// How many were ever opened. Writers take no lock while there was none.
    count: AtomicU64,
    /// Whether the store keeps its entries in this process, so that copies would save nothing.
    is_pointless: AtomicBool,
    warnings: RateLimit,
}

/// The copies of one cache with one entry format.
pub(super) struct NearCache {
    key_prefix: String,
    format: EntryFormat,
    state: Arc<InvalidationState>,
    max_age: Duration,
    /// The store sends notifications until this is dropped.
    tracking: Mutex<Option<Tracking>>,
    /// Once this is false, it learns of no changes and must not be read.
    has_place: AtomicBool,
    opened_at: Instant,
    /// In whole seconds after `opened_at`, so that few reads have to write it.
    last_read: AtomicU64,
}

/// The near cache of a handle. It is opened by the first read, so that a handle which only writes has the store track nothing.
pub(super) struct LazyNearCache {
    near_caches: NearCaches,
    enabled: bool,
    account: Option<Arc<Account>>,
    /// The result of the first attempt, which is read without a lock.
    opened: OnceLock<Option<Arc<NearCache>>>,
    /// The time and the result of the last attempt, if the first one gave no place or that was lost.
    reopened: Mutex<Option<(Instant, Option<Arc<NearCache>>)>>,
}

impl NearCaches {
    pub(super) fn new(limits: NearLimits) -> Self {
        Self { copies: Arc::new(copies(limits.bytes)), limits, opened: Arc::default() }
    }

    /// Has these pending deletions drop copies, whichever handle they come from.
    pub(super) fn following(self, deletions: &PendingDeletions) -> Self {
        deletions.near_caches.insert(Arc::downgrade(&self.opened));
        self
    }

    /// Opens the near cache of the cache with this key prefix and entry format. Must be called within a tokio runtime. Returns
    /// `None` if the store keeps its entries in this process, or if too many caches have copies already.
    fn open(
        &self,
        key_prefix: &str,
        format: EntryFormat,
        store: &dyn Store,
        account: Option<&Arc<Account>>,
    ) -> Option<Arc<NearCache>> {
        let mut places = self.opened.places.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(near) = places.find(account, |near| near.key_prefix == key_prefix && near.format == format) {
            return Some(near);
        }
        if !places.make_room(account, Instant::now()) {
            drop(places);
            if let Some(refusals) = self.opened.warnings.record() {
                let tenant = account.and_then(|account| account.label());
                tracing::warn!(
                    tenant,
                    key_prefix,
                    refusals,
                    "too many caches have copies in this process: this one reads the store"
                );
            }
            return None;
        }
        let state = Arc::new(InvalidationState::new(Copies::clone(&self.copies), self.opened.count.load(Ordering::SeqCst)));
        let Some(tracking) = store.track(key_prefix, state.clone()) else {
            self.opened.is_pointless.store(true, Ordering::Relaxed);
            return None;
        };
        self.opened.count.fetch_add(1, Ordering::SeqCst);
        let near = Arc::new(NearCache {
            key_prefix: key_prefix.to_owned(),
            format,
            state,
            max_age: self.limits.age,
            tracking: Mutex::new(Some(tracking)),
            has_place: AtomicBool::new(true),
            opened_at: Instant::now(),
            last_read: AtomicU64::new(0),
        });
        places.add(&near, account);
        Some(near)
    }

    /// The near caches whose key prefix matches, for all entry formats.
    fn matching(&self, matches: impl Fn(&str) -> bool) -> Vec<Arc<NearCache>> {
        if self.opened.count.load(Ordering::SeqCst) == 0 {
            return Vec::new();
        }
        let places = self.opened.places.read().unwrap_or_else(PoisonError::into_inner);
        places.all().filter(|near| matches(&near.key_prefix)).cloned().collect()
    }

    /// Invalidates the copies of all caches under a prefix: now, and again when the result is dropped, which also frees them.
    pub(super) fn invalidate_under(&self, prefix: &str) -> impl Drop {
        self.matching(|other| other.starts_with(prefix)).iter().for_each(|near| near.state.all_changed());
        DropGuard::new((), move |()| {
            for near in self.matching(|other| other.starts_with(prefix)) {
                near.state.all_changed();
                near.state.free_copies();
            }
        })
    }

    /// The keys for [`Self::invalidate`]. `None` if there is no near cache now: one that is opened during the write has few copies.
    fn keys_to_invalidate<'k>(&self, key_prefix: &str, keys: impl Iterator<Item = &'k str>) -> Option<Vec<String>> {
        self.matching(|other| other == key_prefix).first().map(|_| keys.map(str::to_owned).collect())
    }

    /// Invalidates copies when a write begins, and again when the result is dropped, after the write. The first has readers in this
    /// process not get the old value after the new one is stored; the second discards what was read in between. `None`: all entries.
    fn invalidate(&self, key_prefix: &str, keys: Option<Vec<String>>) -> impl Drop {
        let run = move |()| {
            for near in self.matching(|other| other == key_prefix) {
                match &keys {
                    Some(keys) => keys.iter().for_each(|key| near.state.changed(key)),
                    None => near.state.all_changed(),
                }
            }
        };
        run(());
        DropGuard::new((), run)
    }
}

impl OpenedNearCaches {
    pub(super) fn drop_copies(&self, deletions: &[Deletion]) {
        let all: Vec<_> = self.places.read().unwrap_or_else(PoisonError::into_inner).all().cloned().collect();
        for near in all {
            for deletion in deletions {
                match deletion {
                    Deletion::Key(key) if key.starts_with(&near.key_prefix) => near.state.changed(key),
                    Deletion::Matching(matching) if matching.may_delete_under(&near.key_prefix) => near.state.all_changed(),
                    // Entries with tags are not copied.
                    _ => {}
                }
            }
        }
    }
}

impl LazyNearCache {
    pub(super) fn new(near_caches: NearCaches, enabled: bool, account: Option<Arc<Account>>) -> Self {
        Self { near_caches, enabled, account, opened: OnceLock::new(), reopened: Mutex::default() }
    }
}

impl Cache {
    /// The copies in this process, if the cache has any. Must be called within a tokio runtime.
    pub(super) fn near_cache(&self) -> Option<Cow<'_, Arc<NearCache>>> {
        let Inner { pipeline, store, near, .. } = &*self.inner;
        if !near.enabled || near.near_caches.opened.is_pointless.load(Ordering::Relaxed) {
            return None;
        }
        let open = || near.near_caches.open(&pipeline.key_prefix, pipeline.entry_format(), &*store.free, near.account.as_ref());
        let mut is_first = false;
        let first = near.opened.get_or_init(|| {
            is_first = true;
            open()
        });
        let first = first.as_ref().filter(|first| first.has_place());
        if first.is_some() || is_first {
            return first.map(Cow::Borrowed);
        }
        let mut reopened = lock(&near.reopened);
        match &*reopened {
            Some((_, Some(last))) if last.has_place() => Some(Cow::Owned(Arc::clone(last))),
            Some((at, _)) if at.elapsed() < RETRY => None,
            _ => reopened.insert((Instant::now(), open())).1.clone().map(Cow::Owned),
        }
    }

    /// Notes that an entry is about to be read for a copy. `None` if changes of the entry may be missed.
    pub(super) fn begin_copy(&self, near: &NearCache, key: &str) -> Option<ReadToken> {
        let token = near.state.begin_read(key, Instant::now());
        // Changes are tracked in the current runtime, if the one that did so has ended.
        if token.is_none() && near.state.ended.swap(false, Ordering::SeqCst) {
            let mut tracking = lock(&near.tracking);
            if near.has_place() {
                // The store must not know the listener under two numbers.
                *tracking = None;
                *tracking = self.inner.store.free.track(&near.key_prefix, near.state.clone());
            }
        }
        token
    }

    /// For how long a copy of this entry would be fresh; `None`: it is not copied.
    pub(super) fn copyable_for(&self, stored: &[u8]) -> Option<Duration> {
        // Invalidating a tag sends no notification of the entry's key.
        if is_tagged(stored) {
            return None;
        }
        fresh_for(stored, self.inner.store.now(), |took| self.inner.expiry.rules.early(took, random()))
    }

    /// Invalidates what this process has of entries that are about to be written, and again when the returned guards are dropped:
    /// copies, and values that are being computed while the store is unavailable. This covers all handles.
    pub(super) fn invalidate_local<T>(&self, written: &[T], key: fn(&T) -> &str) -> (impl Drop, impl Drop) {
        let Inner { near, ongoing, pipeline, .. } = &*self.inner;
        let keys = near.near_caches.keys_to_invalidate(&pipeline.key_prefix, written.iter().map(key));
        (near.near_caches.invalidate(&pipeline.key_prefix, keys), ongoing.in_process.invalidate(written, key))
    }

    /// [`Cache::invalidate_local`] for all entries.
    pub(super) fn invalidate_all_local(&self) -> (impl Drop, impl Drop) {
        let Inner { near, ongoing, pipeline, .. } = &*self.inner;
        (near.near_caches.invalidate(&pipeline.key_prefix, None), ongoing.in_process.invalidate_all(&pipeline.key_prefix))
    }

    /// Drops the expired copies of entries that were just read from the store without a comparison, so that no outage brings them
    /// back.
    pub(super) fn drop_expired_copies<'k>(&self, keys: impl Iterator<Item = &'k str>) {
        if self.inner.outage.max_copy_age().is_some()
            && self.inner.near.opened.get().is_some()
            && let Some(near) = self.near_cache()
        {
            let now = Instant::now();
            keys.for_each(|key| near.state.remove_expired(key, now));
        }
    }
}

/// For how long a value can be copied, from when its read began.
#[derive(Debug, Clone, Copy)]
pub(super) struct CopyLifetime {
    token: ReadToken,
    lasts: Duration,
}

impl CopyLifetime {
    pub(super) fn new(token: ReadToken, fresh: Duration, ttl: Ttl) -> Option<Self> {
        match ttl {
            Ttl::Absent => None,
            Ttl::Persistent => Some(Self { token, lasts: fresh }),
            Ttl::Remaining(left) => Some(Self { token, lasts: fresh.min(left) }),
        }
    }
}

impl NearCache {
    /// The copy of a value, if it is valid.
    pub(super) fn get(&self, key: &str) -> Option<Bytes> {
        let now = Instant::now();
        let second = now.saturating_duration_since(self.opened_at).as_secs();
        if self.last_read.load(Ordering::Relaxed) < second {
            self.last_read.store(second, Ordering::Relaxed);
        }
        self.state.get(key, now)
    }

    /// A copy to serve while the store is unavailable, if it was read within `max_age`.
    pub(super) fn get_old(&self, key: &str, max_age: Duration) -> Option<Bytes> {
        self.state.get_old(key, Instant::now(), max_age)
    }

    /// Copies a value that was read. Without a lifetime, removes the former copy, because the store has another value by now.
    pub(super) fn insert(&self, key: &str, value: Option<&Bytes>, lifetime: Option<CopyLifetime>) {
        match (value, lifetime) {
            (Some(value), Some(CopyLifetime { token, lasts })) if self.has_place() => {
                self.state.insert(key, value, token, after(token.sent_at, lasts.min(self.max_age)));
            }
            _ => self.state.remove(key),
        }
    }

    fn has_place(&self) -> bool {
        self.has_place.load(Ordering::SeqCst)
    }

    fn unused_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.opened_at).saturating_sub(Duration::from_secs(self.last_read.load(Ordering::Relaxed)))
    }
}

impl Holding for NearCache {
    fn close(&self) {
        self.has_place.store(false, Ordering::SeqCst);
        *lock(&self.tracking) = None;
        self.state.free_copies();
    }
}

#[cfg(test)]
mod tests;
