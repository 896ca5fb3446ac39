//! Memory for what guests read.
//!
//! A few bytes can unpack to a thousand times as many, and a guest can have thousands of reads in flight. So the read of a guest
//! reserves memory before its entry is sent and unpacked, and keeps what the value needs until the guest takes it. A read for
//! which there is no memory waits.
//!
//! A read that waits has no reservation, because two reads that keep one while they wait for more could wait for each other.
//! Instead it drops what it has read so far, and reads it again.

use std::mem::DropGuard;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;

use super::memory_pool::{Permit, Pool};
use crate::account::Account;
use crate::cache::Cache;
use crate::cache::pipeline::stage_id;
use crate::envelope::{EntryOrigin, StageId};
use crate::error::{Limit, StageKind};
use crate::stage::builtin::Lz4Stage;
use crate::stage::largest_payload;
use crate::util::lock;

/// The memory that all reads of one guest, or of one tenant, can use together.
#[derive(Debug)]
pub(in crate::cache) struct ReadMemory {
    /// For reads, in units of a KiB.
    free: Pool,
    /// The same for stale values that vacancies keep. They are apart, because a read could wait for ever until the guest fills a
    /// vacancy.
    free_for_stale: Pool,
    units: u32,
}

/// The memory for the reads of all guests of a tenant, which is as large as its quota.
#[derive(Debug)]
pub(in crate::cache) struct TenantReadMemory {
    account: Arc<Account>,
    /// With the quota for which it was made.
    current: Mutex<Option<(u64, Arc<ReadMemory>)>>,
}

impl TenantReadMemory {
    pub(in crate::cache) fn new(account: &Arc<Account>) -> Arc<Self> {
        Arc::new(Self { account: Arc::clone(account), current: Mutex::default() })
    }

    /// `None` without a quota. After a change of the quota, running instances keep the former memory: if it shrank, one of their
    /// reads could wait for more than there is.
    pub(in crate::cache) fn current(&self) -> Option<Arc<ReadMemory>> {
        let quota = self.account.quotas().memory?;
        let mut current = lock(&self.current);
        current.take_if(|(made_for, _)| *made_for != quota);
        Some(Arc::clone(&current.get_or_insert_with(|| (quota, ReadMemory::new(quota))).1))
    }
}

/// The memory that one read has reserved, until this is dropped.
#[derive(Debug, Default)]
pub(in crate::cache) struct Reservation {
    /// `None` for callers without a limit, which reserve nothing.
    memory: Option<Arc<ReadMemory>>,
    permit: Option<Permit>,
    /// The bytes of values so far that have not filled a unit. They count with the next value.
    unattached: usize,
}

/// A value, and the memory that is reserved for it.
#[derive(derive_more::AsRef)]
struct Kept {
    #[as_ref([u8])]
    bytes: Bytes,
    _permit: Permit,
}

/// The size of a unit in bytes. A value of less counts as nothing once it is read: the overhead of ten thousand calls is larger.
const UNIT: usize = 1024;

/// The most that a semaphore can have on every machine: 512 GiB.
const MAX_UNITS: u32 = u32::MAX >> 3;

/// How much of an entry is read without knowing its size, if there is no memory for the largest one. Joined gets read no more.
pub(in crate::cache) const SHORT: usize = 16 * 1024;

/// Room for the header and the tags of an entry.
const ENVELOPE: usize = 4 * 1024;

/// The most bytes to which `zlib` unpacks one byte is 1,032. Its buffer doubles as it grows, so it can be twice as large.
const ZLIB_EXPANSION: usize = 2 * 1032;

/// From how many bytes a read that is cancelled keeps its memory, and for how long.
const LARGE_READ: usize = 1 << 20;
const CANCELLED_READ: Duration = Duration::from_millis(100);

impl ReadMemory {
    pub(in crate::cache) fn new(bytes: u64) -> Arc<Self> {
        let units = u32::try_from(bytes / UNIT as u64).unwrap_or(u32::MAX).clamp(1, MAX_UNITS);
        let [free, free_for_stale] = [(); 2].map(|()| Pool::new(units));
        Arc::new(Self { free, free_for_stale, units })
    }

    /// The memory of one of this tenant's guests. What it uses counts for both.
    pub(in crate::cache) fn part(&self, bytes: u64) -> Arc<Self> {
        let units = u32::try_from(bytes / UNIT as u64).unwrap_or(u32::MAX).min(self.units).max(1);
        Arc::new(Self { free: self.free.part(units), free_for_stale: self.free_for_stale.part(units), units })
    }

    /// The units for this many bytes. What is larger than all memory gets all of it, so that every read can be done alone.
    fn units(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX).min(self.units)
    }

    fn bytes(&self) -> usize {
        (self.units as usize).saturating_mul(UNIT)
    }
}

impl Reservation {
    /// For a read that uses this memory. Nothing is reserved yet.
    pub(in crate::cache) fn of(memory: Option<&Arc<ReadMemory>>) -> Self {
        Self { memory: memory.cloned(), permit: None, unattached: 0 }
    }

    pub(in crate::cache) fn is_limited(&self) -> bool {
        self.memory.is_some()
    }

    /// All memory, whether free or not.
    pub(in crate::cache) fn limit(&self) -> usize {
        self.memory.as_ref().map_or(usize::MAX, |memory| memory.bytes())
    }

    fn reserved_units(&self) -> u32 {
        self.permit.as_ref().map_or(0, |permit| u32::try_from(permit.units()).unwrap_or(u32::MAX))
    }

    /// Reserves at least this many bytes in all, unless they are not free now.
    pub(in crate::cache) fn try_reserve(&mut self, bytes: usize) -> bool {
        let Some(memory) = &self.memory else { return true };
        let missing = memory.units(bytes).saturating_sub(self.reserved_units());
        if missing == 0 {
            return true;
        }
        let Some(more) = memory.free.try_take(missing) else { return false };
        match &mut self.permit {
            Some(permit) => permit.merge(more),
            none => *none = Some(more),
        }
        true
    }

    /// Performs a read of this many bytes. If a large one is cancelled, the server still sends the entries, so the memory is not free at
    /// once. Otherwise each cancelled read of a guest that ends would start the next one, and the server would buffer them all.
    pub(in crate::cache) async fn while_reading<T>(&mut self, bytes: usize, read: impl Future<Output = T>) -> T {
        let unanswered = DropGuard::new((), |()| {
            if let Some(permit) = self.permit.take_if(|_| bytes > LARGE_READ)
                && let Ok(runtime) = tokio::runtime::Handle::try_current()
            {
                runtime.spawn(async move {
                    tokio::time::sleep(CANCELLED_READ).await;
                    drop(permit);
                });
            }
        });
        let found = read.await;
        DropGuard::dismiss(unanswered);
        found
    }

    /// Waits until this many bytes are reserved. The caller must have dropped what it has read.
    pub(in crate::cache) async fn reserve(&mut self, bytes: usize) {
        let Some(memory) = &self.memory else { return };
        self.permit = None;
        self.permit = memory.free.take(memory.units(bytes)).await;
    }

    /// Returns what is not needed for this many bytes.
    pub(in crate::cache) fn shrink(&mut self, bytes: usize) {
        let Some(permit) = &mut self.permit else { return };
        match bytes / UNIT {
            0 => self.permit = None,
            units => permit.shrink(units),
        }
    }

    /// Moves the memory for a value to it, until it is dropped. Wasmtime queues the results of concurrent calls before it copies them to
    /// the guest, and they have to count meanwhile.
    pub(in crate::cache) fn attach(&mut self, bytes: Bytes) -> Bytes {
        let Some(permit) = &mut self.permit else { return bytes };
        let size = self.unattached.saturating_add(bytes.len());
        self.unattached = size % UNIT;
        match permit.split(size / UNIT) {
            Some(permit) => Bytes::from_owner(Kept { bytes, _permit: permit }),
            None => bytes,
        }
    }

    /// Reserves memory for an entry that may come with the answer to a claim. Returns the size of the largest that may be sent; `None`: any.
    pub(in crate::cache) fn reserve_for_claim(&mut self, seen: Option<&Bytes>, largest: usize) -> Option<usize> {
        let known = seen.map_or(0, Bytes::len);
        if !self.is_limited() || self.try_reserve(known.saturating_add(largest)) {
            return None;
        }
        Some(if self.try_reserve(known.saturating_add(SHORT)) { SHORT } else { UNIT })
    }

    /// [`Reservation::keep_stale`] for a value that came with a claim, unless the request had it.
    pub(in crate::cache) fn keep_stale_of_claim(&self, stale: Bytes, seen: Option<&Bytes>) -> Result<Bytes, Limit> {
        if seen.is_some_and(|seen| seen.as_ptr() == stale.as_ptr()) { Ok(stale) } else { self.keep_stale(stale) }
    }

    /// Reserves memory for a stale value for as long as its bytes exist: a vacancy keeps them.
    ///
    /// # Errors
    /// [`Limit::Count`] if there is none. Waiting for the guest's other vacancies could take for ever.
    pub(in crate::cache) fn keep_stale(&self, stored: Bytes) -> Result<Bytes, Limit> {
        let Some(memory) = &self.memory else { return Ok(stored) };
        let permit = memory.free_for_stale.try_take(memory.units(stored.len()));
        let full = Limit::Count {
            what: "bytes of stale values that vacancies keep, and of entries that are being updated",
            max: memory.bytes() as u64,
        };
        Ok(Bytes::from_owner(Kept { bytes: stored, _permit: permit.ok_or(full)? }))
    }
}

impl Cache {
    /// Reserves memory for an entry and its value, unless it is not free now.
    pub(in crate::cache) fn try_reserve_for(&self, stored: &[u8], reserved: &mut Reservation) -> bool {
        !reserved.is_limited() || reserved.try_reserve(self.needed(stored))
    }

    /// The largest entry that a get has memory for, in the place of one that it has read; `None`: any.
    pub(in crate::cache) fn largest_successor(&self, seen: &[u8]) -> Option<usize> {
        self.inner.read_memory.as_ref().map(|_| seen.len().max(UNIT))
    }

    /// The most memory that an entry and its value can need.
    pub(in crate::cache) fn needed(&self, stored: &[u8]) -> usize {
        stored.len().saturating_add(self.largest_value(stored))
    }

    /// The most bytes that the value of an entry can have, besides those of the entry itself.
    pub(in crate::cache) fn largest_value(&self, stored: &[u8]) -> usize {
        let (pipeline, max) = (&self.inner.pipeline, self.inner.pipeline.limits.value_bytes);
        let origin = if pipeline.formats.bare { None } else { EntryOrigin::at(stored) };
        let (serializer, compressor) = match origin {
            Some(origin) => (origin.serializer, if origin.compressed { origin.compressor } else { StageId::NONE }),
            None if pipeline.formats.bare && !pipeline.formats.ids(StageKind::Compressor).is_empty() => return max,
            None => (stage_id(pipeline.serializer.as_ref()), stage_id(pipeline.compressor.as_ref())),
        };
        let decrypted = if pipeline.keyring.is_some() { stored.len() } else { 0 };
        decrypted.saturating_add(match (serializer, compressor) {
            // The value is a part of the entry, and not copied.
            (StageId::CBOR, StageId::NONE) => 0,
            (_, StageId::NONE) => stored.len(),
            (_, StageId::ZLIB) => stored.len().saturating_mul(ZLIB_EXPANSION).min(max),
            (_, StageId::LZ4) => Lz4Stage::largest_output(stored.len()).min(max),
            _ => max,
        })
    }

    /// The most memory that any entry of this cache and its value can need.
    pub(in crate::cache) fn largest_read(&self) -> usize {
        let copies = if self.inner.pipeline.keyring.is_some() { 2 } else { 1 };
        self.largest_entry().saturating_mul(copies).saturating_add(self.inner.pipeline.limits.value_bytes)
    }

    /// The most bytes that an entry of this cache can have.
    pub(in crate::cache) fn largest_entry(&self) -> usize {
        largest_payload(self.inner.pipeline.limits.value_bytes).saturating_add(ENVELOPE)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use std::time::Duration;

    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use proptest::prelude::*;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::cache::tests::delivered;
    use crate::cache::{CacheLimits, CacheSettings, Caches, Found, Herd};
    use crate::cbor;
    use crate::store::memory::MemoryStore;

    const KIB: usize = 1024;

    fn free(memory: &ReadMemory) -> usize {
        memory.free.available()
    }

    /// Caches with values of up to 64 KiB, for a guest with this much memory.
    fn caches(bytes: usize) -> Caches {
        let limits = CacheLimits { value_bytes: 64 * KIB, batch_bytes: 256 * KIB, ..CacheLimits::default() };
        let caches = Caches::new(Arc::new(MemoryStore::new())).with_defaults(CacheSettings::default().limits(limits)).unwrap();
        caches.for_guest(bytes as u64)
    }

    fn memory(cache: &Cache) -> &Arc<ReadMemory> {
        cache.inner.read_memory.as_ref().unwrap()
    }

    /// Bytes that cannot be compressed.
    fn noise(size: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            state.to_be_bytes()[0]
        };
        std::iter::repeat_with(next).take(size).collect()
    }

    #[test]
    fn reservation_is_returned_by_what_is_not_needed_and_when_it_is_dropped() {
        let memory = ReadMemory::new(100 * KIB as u64);
        let [mut one, mut other] = [(); 2].map(|()| Reservation::of(Some(&memory)));
        assert!(one.try_reserve(60 * KIB) && one.try_reserve(10 * KIB) && one.try_reserve(60 * KIB + 1));
        assert_eq!(free(&memory), 39);
        assert!(!other.try_reserve(40 * KIB) && other.try_reserve(39 * KIB));
        one.shrink(10 * KIB + 1);
        assert_eq!(free(&memory), 51, "the size is rounded down");
        drop(one);
        assert!(other.try_reserve(usize::MAX), "nothing is larger than all memory");
        other.shrink(1);
        assert_eq!(free(&memory), 100);
        assert!(Reservation::default().try_reserve(usize::MAX));
    }

    #[test]
    fn reservations_of_all_runs_stay_within_the_memory_of_their_tenant() {
        let tenant = ReadMemory::new(100 * KIB as u64);
        let (small, large) = (tenant.part(60 * KIB as u64), tenant.part(u64::MAX));
        let [mut one, mut second, mut other] = [&small, &small, &large].map(|run| Reservation::of(Some(run)));
        assert!(one.try_reserve(30 * KIB) && one.try_reserve(60 * KIB) && !second.try_reserve(KIB));
        assert!(!other.try_reserve(41 * KIB) && other.try_reserve(40 * KIB));
        one.shrink(10 * KIB);
        assert_eq!(free(&tenant), 50);
        assert!(other.reserve(usize::MAX).now_or_never().is_none());
        drop(one);
        assert!(other.reserve(usize::MAX).now_or_never().is_some());
    }

    #[test]
    fn reservation_waits_without_keeping_anything() {
        let memory = ReadMemory::new(100 * KIB as u64);
        let [mut one, mut other] = [(); 2].map(|()| Reservation::of(Some(&memory)));
        assert!(one.try_reserve(60 * KIB) && other.try_reserve(40 * KIB));
        let mut more = Box::pin(one.reserve(80 * KIB));
        assert!((&mut more).now_or_never().is_none());
        assert!(other.reserve(90 * KIB).now_or_never().is_none(), "the other one came first");
        assert!(more.now_or_never().is_some());
    }

    #[tokio::test]
    async fn undelivered_values_count_until_they_are_taken() {
        let caches = caches(1024 * KIB);
        let cache = caches.cache("pages").open().unwrap();
        cache.set_bytes("packed", &vec![0; 60 * KIB], None).await.unwrap();
        cache.set_bytes("noise", &noise(60 * KIB), None).await.unwrap();
        for key in ["packed", "noise"] {
            let values: Vec<_> = join_all((0..4).map(|_| cache.guest_get(key))).await;
            assert_eq!(free(memory(&cache)), 1024 - 4 * 60, "{key}");
            let keys = [key.to_owned(), "none".to_owned()];
            let many = cache.guest_get_many(&keys).await;
            assert_eq!(free(memory(&cache)), 1024 - 5 * 60, "{key}");
            let found = caches.cache("pages").open().unwrap().guest_lookup(key, Duration::ZERO).await.unwrap();
            assert_eq!(free(memory(&cache)), 1024 - 6 * 60, "the caches of a guest share its memory");
            assert!(matches!({ found }, Found::Hit(value) if value.len() > 60 * KIB));
            assert_eq!(delivered(many).iter().flatten().count(), 1);
            assert!(values.into_iter().all(|value| value.deliver().into_value().is_some()));
            assert_eq!(free(memory(&cache)), 1024, "{key}");
        }
        let mut full = Reservation::of(Some(memory(&cache)));
        assert!(full.try_reserve(usize::MAX));
        assert!(cache.guest_get("noise").now_or_never().is_none());
    }

    #[tokio::test]
    async fn queued_value_counts_until_it_is_dropped() {
        let cache = caches(1024 * KIB).cache("pages").open().unwrap();
        cache.set_bytes("noise", &noise(60 * KIB), None).await.unwrap();
        let value = cache.guest_get("noise").await.deliver();
        assert_eq!(free(memory(&cache)), 1024 - 60);
        drop(value);
        assert_eq!(free(memory(&cache)), 1024);
    }

    #[tokio::test(start_paused = true)]
    async fn entries_that_arrive_with_a_claim_wait_for_memory() {
        let caches = caches(100 * KIB);
        let [reader, writer] = [(); 2].map(|()| caches.cache("pages").open().unwrap());
        let Found::Vacant(vacancy) = writer.guest_lookup("a", Duration::ZERO).await.unwrap() else { panic!("a is set") };
        let waiting = tokio::spawn(async move { reader.guest_lookup("a", Duration::from_mins(1)).await });
        sleep(Duration::from_millis(100)).await;
        assert_eq!(free(memory(&writer)), 100, "a lookup that waits has no memory");
        let mut full = Reservation::of(Some(memory(&writer)));
        assert!(full.try_reserve(60 * KIB));
        vacancy.fill_one(cbor::wrap_bytes(&noise(60 * KIB)).into(), None, &[]).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert!(!waiting.is_finished(), "there is no memory for the value");
        drop(full);
        let found = waiting.await.unwrap().unwrap();
        assert_eq!(free(memory(&writer)), 100 - 60);
        assert!(matches!({ found }, Found::Hit(value) if value.len() > 60 * KIB));
        assert_eq!(free(memory(&writer)), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn stale_values_of_vacancies_are_limited() {
        let caches = caches(100 * KIB);
        let second = Duration::from_secs(1);
        let settings =
            CacheSettings::default().herd(Herd { herd_timeout: 60 * second, extend_timeout: 60 * second }).expire(second);
        let cache = caches.cache("pages").settings(settings).open().unwrap();
        for key in ["a", "b"] {
            cache.set_bytes(key, &noise(60 * KIB), None).await.unwrap();
        }
        sleep(2 * second).await;
        let one = cache.guest_lookup("a", second).await.unwrap();
        assert!(matches!(one, Found::Vacant(_)));
        let other = cache.guest_lookup("b", second).await;
        assert!(matches!(other, Err(crate::Error::Limit(Limit::Count { .. }))));
        assert_eq!(free(memory(&cache)), 100);
        drop(one);
        assert!(matches!(cache.guest_lookup("b", second).await.unwrap(), Found::Vacant(_)));
    }

    /// One call of a guest: the keys that it reads, and how long it does not take the result.
    fn call() -> impl Strategy<Value = (Vec<String>, u64)> {
        let key = prop::sample::select(vec!["none", "tiny", "packed", "noise", "changing"]).prop_map(str::to_owned);
        (prop::collection::vec(key, 1..5), 0..5_u64)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// However little memory there is, all reads end with the right values, and return what they reserved.
        #[test]
        fn reads_within_any_memory_end(calls in prop::collection::vec(call(), 1..40), kib in 0..600_usize) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            runtime.block_on(async {
                let cache = caches(kib * KIB).cache("pages").open().unwrap();
                let size = |key: &str| match key {
                    "none" => None,
                    "tiny" => Some(10),
                    _ => Some(60 * KIB),
                };
                for key in ["tiny", "packed"] {
                    cache.set_bytes(key, &vec![0; size(key).unwrap()], None).await.unwrap();
                }
                for key in ["noise", "changing"] {
                    cache.set_bytes(key, &noise(60 * KIB), None).await.unwrap();
                }
                let reads = calls.iter().map(async |(keys, millis)| {
                    let values = if let [key] = keys.as_slice() {
                        let value = cache.guest_get(key).await;
                        sleep(Duration::from_millis(*millis)).await;
                        delivered(vec![value])
                    } else {
                        let values = cache.guest_get_many(keys).await;
                        sleep(Duration::from_millis(*millis)).await;
                        delivered(values)
                    };
                    cache.set_bytes("changing", &vec![0; 60 * KIB], None).await.unwrap();
                    for (key, value) in keys.iter().zip(values) {
                        assert_eq!(value.map(|value| cbor::unwrap_bytes(&value).unwrap().len()), size(key), "{key}");
                    }
                });
                timeout(Duration::from_mins(1), join_all(reads)).await.unwrap();
                let memory = memory(&cache);
                assert_eq!(free(memory), memory.units as usize);
            });
        }
    }
}
