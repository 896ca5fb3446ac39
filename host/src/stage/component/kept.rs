//! Bounds the instances that all pools of an engine keep between calls. Those that were used longest ago end first.
//!
//! A call of a kept instance writes to nothing that other tenants share, unless its memory grows.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use super::instance::Blueprint;
use super::pool::Pool;
use crate::engine::Revision;
use crate::engine::budget::{Purpose, SpareInstances};
use crate::util::weak_set::WeakSet;

/// The most memories. Most instances have one, and each takes some 4 GiB of addresses.
const MAX_MEMORIES: usize = 2048;

/// Their largest size together. Much of it is never touched: a stage in Rust begins with 1 MiB of stack.
const MAX_BYTES: u64 = 4 << 30;

/// One search frees this fraction of the bounds, so that searches are rare.
const BATCH: u8 = 64;

/// The kept instances of an engine.
#[derive(Debug, Default)]
pub(super) struct Kept {
    entries: WeakSet<Entry>,
    memories: AtomicUsize,
    bytes: AtomicU64,
    /// How many were ever kept. It orders uses within one tick.
    arrivals: AtomicU64,
}

#[derive(Debug)]
struct Entry {
    pool: Weak<Pool>,
    revision: Revision,
    last_use: AtomicU64,
}

/// An instance counts as kept until this is dropped.
pub(super) struct Ticket {
    kept: Arc<Kept>,
    entry: Arc<Entry>,
    memories: usize,
    bytes: u64,
}

impl Kept {
    /// Ends the idle instances of a blueprint.
    pub(super) fn release_all_of(&self, blueprint: Revision) {
        self.entries.members().iter().filter(|entry| entry.revision == blueprint).for_each(Entry::release);
    }

    fn exceeds(&self, memories: usize, bytes: u64) -> bool {
        self.memories.load(Relaxed) > memories || self.bytes.load(Relaxed) > bytes
    }

    fn trim(&self) {
        if self.exceeds(MAX_MEMORIES, MAX_BYTES) {
            self.trim_to(MAX_MEMORIES - MAX_MEMORIES / usize::from(BATCH), MAX_BYTES - MAX_BYTES / u64::from(BATCH));
        }
    }

    fn trim_to(&self, memories: usize, bytes: u64) {
        let mut entries = self.entries.members();
        entries.sort_by_cached_key(|entry| entry.last_use.load(Relaxed));
        entries.iter().take_while(|_| self.exceeds(memories, bytes)).for_each(Entry::release);
    }
}

impl SpareInstances for Kept {
    fn give_way(&self) -> bool {
        let before = self.memories.load(Relaxed);
        self.trim_to(before - before.div_ceil(BATCH.into()), u64::MAX);
        self.memories.load(Relaxed) < before
    }

    fn purpose(&self) -> Purpose {
        Purpose::Stage
    }
}

impl Entry {
    fn release(self: &Arc<Self>) {
        if let Some(pool) = self.pool.upgrade() {
            pool.release(|instance| instance.ticket.as_ref().is_some_and(|ticket| Arc::ptr_eq(&ticket.entry, self)));
        }
    }
}

impl Ticket {
    pub(super) fn new(blueprint: &Blueprint, pool: Weak<Pool>) -> Self {
        let (kept, memories) = (Arc::clone(&blueprint.shared.kept), blueprint.code.memories);
        let entry = Arc::new(Entry { pool, revision: blueprint.revision, last_use: AtomicU64::new(u64::MAX) });
        kept.entries.insert(Arc::downgrade(&entry));
        kept.arrivals.fetch_add(1, Relaxed);
        kept.memories.fetch_add(memories, Relaxed);
        kept.trim();
        Self { kept, entry, memories, bytes: 0 }
    }

    /// Notes a use, after which the instance has this size. Other instances may end, so the caller must hold no lock of a pool.
    #[inline]
    pub(super) fn renew(&mut self, tick: u64, bytes: u64) {
        self.entry.last_use.store(tick + self.kept.arrivals.load(Relaxed), Relaxed);
        if bytes > self.bytes {
            self.kept.bytes.fetch_add(bytes - self.bytes, Relaxed);
            self.bytes = bytes;
            self.kept.trim();
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.kept.memories.fetch_sub(self.memories, Relaxed);
        self.kept.bytes.fetch_sub(self.bytes, Relaxed);
    }
}
