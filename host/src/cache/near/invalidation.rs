//! Which copies are valid, given the notifications that the store sends.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::clock::{after, millis};
use crate::store::InvalidationListener;

/// The approximate size of a copy besides its key and value, in bytes.
const OVERHEAD: usize = 100;

/// Among how many copies a search is short enough for an asynchronous task.
const SHORT_SEARCH: u64 = 4_096;

/// The copies of all caches, by the store's keys.
pub(super) type Copies = moka::sync::Cache<String, CachedCopy>;

/// A copy of a value.
#[derive(Clone)]
pub(super) struct CachedCopy {
    value: Bytes,
    expires_at: Instant,
    token: ReadToken,
}

/// Room for copies of this many bytes.
pub(super) fn copies(bytes: u64) -> Copies {
    let weight = |key: &String, copy: &CachedCopy| u32::try_from(key.len() + copy.value.len() + OVERHEAD).unwrap_or(u32::MAX);
    moka::sync::Cache::builder().max_capacity(bytes).weigher(weight).build()
}

/// What a near cache knows about changes in the store.
#[derive(derive_more::Debug)]
#[debug("InvalidationState({epoch:?})")]
pub(super) struct InvalidationState {
    copies: Copies,
    pub(super) number: u64,
    /// Odd while the store sends notifications of all changes. Copies of an earlier epoch are invalid.
    epoch: AtomicU64,
    /// Until when the notifications are known to arrive, in milliseconds after `origin`.
    trusted_until: AtomicU64,
    origin: Instant,
    /// How often all entries were changed, as opposed to a lost connection.
    flushes: AtomicU64,
    /// Whether the notifications have ended for good, and must be requested again.
    pub(super) ended: AtomicBool,
    /// How often an entry was changed, by the hash of its key.
    changes: [AtomicU64; 256],
    hasher: RandomState,
}

/// The state when a read began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cache) struct ReadToken {
    /// The near cache that began the read. Another one has other stages, or has missed changes.
    owner: u64,
    epoch: u64,
    flushes: u64,
    changes: u64,
    pub(super) sent_at: Instant,
}

impl InvalidationState {
    pub(super) fn new(copies: Copies, number: u64) -> Self {
        let changes = std::array::from_fn(|_| AtomicU64::new(0));
        let (epoch, flushes, ended) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
        let (trusted_until, origin) = (AtomicU64::new(u64::MAX), Instant::now());
        Self { copies, number, epoch, trusted_until, origin, flushes, ended, changes, hasher: RandomState::new() }
    }

    fn changes(&self, key: &str) -> &AtomicU64 {
        // One byte of the hash is always within the 256.
        let [index, ..] = self.hasher.hash_one(key).to_le_bytes();
        self.changes.get(usize::from(index)).unwrap_or(&self.epoch)
    }

    /// The epoch, while the store sends notifications.
    fn tracked_epoch(&self) -> Option<u64> {
        Some(self.epoch.load(Ordering::SeqCst)).filter(|epoch| epoch % 2 == 1)
    }

    pub(super) fn get(&self, key: &str, now: Instant) -> Option<Bytes> {
        let is_trusted = millis(now.saturating_duration_since(self.origin)) < self.trusted_until.load(Ordering::SeqCst);
        let epoch = self.tracked_epoch().filter(|_| is_trusted)?;
        let CachedCopy { value, expires_at, token } = self.copies.get(key)?;
        (token.owner == self.number && token.epoch == epoch && now < expires_at).then_some(value)
    }

    /// A copy to serve while the store is unavailable: read within `max_age`, and not known to have changed. Notifications may have been
    /// missed.
    pub(super) fn get_old(&self, key: &str, now: Instant, max_age: Duration) -> Option<Bytes> {
        let CachedCopy { value, token, .. } = self.copies.get(key)?;
        let flushed = token.flushes != self.flushes.load(Ordering::SeqCst);
        (token.owner == self.number && !flushed && now < after(token.sent_at, max_age)).then_some(value)
    }

    pub(super) fn remove(&self, key: &str) {
        self.copies.invalidate(key);
    }

    /// Frees the memory of all its copies. They have to be invalid already, because this can end in the background.
    pub(super) fn free_copies(&self) {
        let (copies, number) = (self.copies.clone(), self.number);
        let free = move || {
            copies.iter().filter(|(_, copy)| copy.token.owner == number).for_each(|(key, _)| copies.invalidate(&*key));
            copies.run_pending_tasks();
        };
        match Handle::try_current() {
            Ok(runtime) if self.copies.entry_count() > SHORT_SEARCH => drop(runtime.spawn_blocking(free)),
            _ => free(),
        }
    }

    pub(super) fn remove_expired(&self, key: &str, now: Instant) {
        if self.get(key, now).is_none() {
            self.remove(key);
        }
    }

    /// To be called before an entry is read from the store. Returns `None` if nothing can be copied at the moment.
    pub(super) fn begin_read(&self, key: &str, now: Instant) -> Option<ReadToken> {
        let flushes = self.flushes.load(Ordering::SeqCst);
        let epoch = self.tracked_epoch()?;
        Some(ReadToken { owner: self.number, epoch, flushes, changes: self.changes(key).load(Ordering::SeqCst), sent_at: now })
    }

    /// Copies a value, unless its entry may have changed since the read began.
    pub(super) fn insert(&self, key: &str, value: &Bytes, token: ReadToken, expires_at: Instant) {
        let unchanged = || self.tracked_epoch() == Some(token.epoch) && self.changes(key).load(Ordering::SeqCst) == token.changes;
        if token.owner != self.number || !unchanged() {
            return;
        }
        let copy = CachedCopy { value: value.clone(), expires_at, token };
        self.copies.insert(key.to_owned(), copy);
        // A notification between the two checks has found no copy to remove. A later one will.
        if !unchanged() {
            self.copies.invalidate(key);
        }
    }
}

impl InvalidationListener for InvalidationState {
    fn trust(&self) {
        _ = self.epoch.try_update(Ordering::SeqCst, Ordering::SeqCst, |epoch| Some(epoch + 1 + epoch % 2));
    }

    fn trust_until(&self, time: Instant) {
        self.trusted_until.store(millis(time.saturating_duration_since(self.origin)), Ordering::SeqCst);
    }

    fn changed(&self, key: &str) {
        // In this order: a reader that has not seen the new count inserts its copy before the removal.
        self.changes(key).fetch_add(1, Ordering::SeqCst);
        self.copies.invalidate(key);
    }

    fn doubt(&self) {
        _ = self.epoch.try_update(Ordering::SeqCst, Ordering::SeqCst, |epoch| (epoch % 2 == 1).then_some(epoch + 1));
    }

    fn all_changed(&self) {
        self.flushes.fetch_add(1, Ordering::SeqCst);
        // Adding 2 keeps the epoch odd or even: notifications arrive as before.
        self.epoch.fetch_add(2, Ordering::SeqCst);
    }

    fn ended(&self) {
        self.ended.store(true, Ordering::SeqCst);
    }
}
