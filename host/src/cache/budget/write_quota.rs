//! How much a guest writes to the store.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::account::ReservedWrite;
use crate::cache::{Cache, Caches};
use crate::error::{Error, Limit};
use crate::store::Entry;
use crate::util::lock;

/// The bytes that one guest may write within a day.
#[derive(Debug)]
pub(in crate::cache) struct WriteQuota {
    max: AtomicU64,
    today: Mutex<Written>,
}

#[derive(Debug)]
struct Written {
    bytes: u64,
    /// At most a day ago.
    began: Instant,
}

const DAY: Duration = Duration::from_hours(24);

impl WriteQuota {
    fn new(max: u64) -> Self {
        Self { max: AtomicU64::new(max), today: Mutex::new(Written { bytes: 0, began: Instant::now() }) }
    }

    /// Counts bytes, unless they are too many. Fewer can then still be written.
    fn add(&self, bytes: usize) -> Result<(), Limit> {
        let mut today = lock(&self.today);
        if today.began.elapsed() >= DAY {
            *today = Written { bytes: 0, began: Instant::now() };
        }
        let (sum, max) = (today.bytes.saturating_add(bytes as u64), self.max.load(Relaxed));
        if sum > max {
            return Err(Limit::Count { what: "bytes that are written to caches within a day (`write_bytes`)", max });
        }
        today.bytes = sum;
        Ok(())
    }

    fn refund(&self, bytes: usize) {
        let mut today = lock(&self.today);
        today.bytes = today.bytes.saturating_sub(bytes as u64);
    }
}

impl Caches {
    /// The same caches for one guest, which may write this many bytes to the store within a day. Callers in Rust have no limit.
    pub(crate) fn with_write_quota(self, bytes: Option<u64>) -> Self {
        Self { write_quota: bytes.map(|max| Arc::new(WriteQuota::new(max))), ..self }
    }

    /// Counts the writes of a guest that has no limit yet, so that it can get one while its caches are open.
    pub(crate) fn count_writes(&mut self) {
        self.write_quota.get_or_insert_with(|| Arc::new(WriteQuota::new(u64::MAX)));
    }

    /// Changes the limit of a guest whose writes are counted. This includes the caches that are open.
    pub(crate) fn set_write_quota(&self, bytes: Option<u64>) {
        if let Some(quota) = &self.write_quota {
            quota.max.store(bytes.unwrap_or(u64::MAX), Relaxed);
        }
    }

    /// Counts bytes that a guest leaves in the store outside of its caches.
    pub(crate) fn count_written(&self, bytes: usize) -> Result<(), Limit> {
        self.write_quota.as_ref().map_or(Ok(()), |quota| quota.add(bytes))
    }

    /// Begins to count again, for a new run. This includes the caches that are open.
    pub(crate) fn reset_write_quota(&self) {
        if let Some(quota) = &self.write_quota {
            *lock(&quota.today) = Written { bytes: 0, began: Instant::now() };
        }
    }
}

impl Cache {
    /// Counts entries that are about to be written, with their keys.
    pub(in crate::cache) fn count_entries<'e>(&self, entries: impl Iterator<Item = &'e Entry>) -> Result<(), Limit> {
        self.count_bytes(entries.map(|entry| entry.key.len() + entry.bytes.len()))
    }

    /// Sends a request of which the store decides whether it writes these bytes. They count against the guest and the tenant, unless the
    /// answer shows that nothing was written.
    pub(in crate::cache) async fn maybe_writing<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = Result<T, Error>>,
        has_written: impl FnOnce(&T) -> bool,
    ) -> Result<T, Error> {
        self.count_bytes(std::iter::once(bytes))?;
        let reserved = self.inner.store.account().map(|account| account.reserve_write(bytes as u64)).transpose()?;
        let answer = request.await;
        if !answer.as_ref().map_or_else(Error::may_have_happened, has_written) {
            reserved.into_iter().for_each(ReservedWrite::refund);
            if let Some(quota) = &self.inner.write_quota {
                quota.refund(bytes);
            }
        }
        answer
    }

    /// Whether the guest or its tenant has a limit of `write_bytes`.
    pub(in crate::cache) fn limits_writes(&self) -> bool {
        self.inner.write_quota.as_ref().is_some_and(|quota| quota.max.load(Relaxed) < u64::MAX)
            || self.inner.store.account().is_some_and(|account| account.quotas().write_bytes.is_some())
    }

    /// Whether the guest's quota has room for these bytes.
    pub(in crate::cache) fn may_write(&self, bytes: usize) -> bool {
        self.inner.write_quota.as_ref().is_none_or(|quota| quota.add(bytes).inspect(|()| quota.refund(bytes)).is_ok())
    }

    /// Counts everything else that is about to be written.
    pub(in crate::cache) fn count_bytes(&self, sizes: impl Iterator<Item = usize>) -> Result<(), Limit> {
        match &self.inner.write_quota {
            Some(quota) => quota.add(sizes.fold(0, usize::saturating_add)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;
    use crate::cache::Found;
    use crate::store::memory::MemoryStore;

    fn caches(bytes: u64) -> Caches {
        Caches::new(Arc::new(MemoryStore::new())).with_write_quota(Some(bytes))
    }

    fn written(cache: &Cache) -> u64 {
        cache.inner.write_quota.as_ref().unwrap().today.lock().unwrap().bytes
    }

    fn is_refused<T>(answer: Result<T, Error>) -> bool {
        match answer {
            Err(Error::Limit(why)) => why.to_string().contains("`write_bytes`"),
            _ => false,
        }
    }

    #[tokio::test]
    async fn write_quota_counts_what_the_store_gets() {
        let cache = caches(u64::MAX).cache("pages").open().unwrap();
        let size = async |key: &str| {
            let stored = cache.inner.store.get(&cache.entry_key(key).await.unwrap()).await.unwrap().unwrap();
            (cache.entry_key(key).await.unwrap().len() + stored.len()) as u64
        };
        cache.set("a", &"a".repeat(100_000), None).await.unwrap();
        let mut sum = size("a").await;
        assert_eq!(written(&cache), sum);
        assert!(sum < 1_000, "it is compressed before");
        cache.set_many([("b", 1), ("c", 2), ("c", 3)], None).await.unwrap();
        sum += size("b").await + size("c").await;
        assert_eq!(written(&cache), sum);
        let Found::Vacant(vacancy) = cache.lookup::<u8>("d", Duration::ZERO).await.unwrap() else { panic!("d is set") };
        vacancy.fill(&4, None).await.unwrap();
        sum += size("d").await;
        assert_eq!(written(&cache), sum);
        cache.get::<u8>("d").await.unwrap();
        cache.delete("d").await.unwrap();
        assert_eq!(written(&cache), sum);
    }

    #[tokio::test(start_paused = true)]
    async fn write_over_the_quota_is_refused_until_the_next_day() {
        let caches = caches(2_000);
        let cache = caches.cache("pages").compressor("none").open().unwrap();
        let (large, small) = (vec![0; 1_500], vec![0; 100]);
        cache.set_bytes("a", &large, None).await.unwrap();
        assert!(is_refused(cache.set_bytes("b", &large, None).await));
        assert!(is_refused(cache.set_many([("b", &large[..])], None).await));
        assert!(!cache.exists("b").await.unwrap(), "nothing was sent");
        let other = caches.cache("others").open().unwrap();
        let Found::Vacant(vacancy) = other.lookup::<u8>("b", Duration::ZERO).await.unwrap() else { panic!("b is set") };
        assert!(is_refused(vacancy.fail(&"why ".repeat(200), DAY).await), "all caches of a guest share the quota");
        cache.set_bytes("b", &small, None).await.unwrap();
        tokio::time::advance(DAY).await;
        cache.set_bytes("b", &large, None).await.unwrap();
    }

    #[tokio::test]
    async fn write_quota_counts_only_the_calls_of_a_limiter_that_take() {
        let limiter = caches(100).rate_limiter("api", crate::cache::Rate::new(1, DAY)).unwrap();
        for call in 0..1_000 {
            assert_eq!(limiter.peek("a", 1).await.unwrap().allowed, call == 0);
            assert_eq!(limiter.take("a", 1).await.unwrap().allowed, call == 0);
        }
        assert!(limiter.take("b", 1).await.unwrap().allowed && is_refused(limiter.take("c", 1).await));
    }

    #[tokio::test]
    async fn write_quota_stops_an_increment_that_another_guest_could_apply() {
        let rich = caches(10_000);
        let [poor, rich] = [rich.clone().with_write_quota(Some(0)), rich].map(|caches| caches.cache("views").open().unwrap());
        let (first, refused, last) =
            tokio::join!(rich.increment("k", 1, None), poor.increment("k", 10, None), rich.increment("k", 1, None));
        assert!(is_refused(refused) && first.unwrap() + last.unwrap() == 3);
    }

    #[tokio::test]
    async fn spent_write_quota_stops_only_the_invalidation_of_a_new_tag() {
        let rich = caches(10_000);
        let [poor, rich] = [rich.clone().with_write_quota(Some(0)), rich].map(|caches| caches.cache("pages").open().unwrap());
        rich.with_tags(["news"]).unwrap().set("home", &1, None).await.unwrap();
        assert_eq!((poor.invalidate_tag("news").await, rich.get::<u8>("home").await), (Ok(true), Ok(None)));
        assert_eq!(poor.invalidate_tag("news").await, Ok(false));
        assert!(is_refused(poor.invalidate_tag("other").await));
        assert_eq!(rich.inner.store.get("cache:pages:{}tag:other").await, Ok(None));
    }

    #[tokio::test]
    async fn write_quota_counts_the_names_of_tags() {
        let cache = caches(10_000).cache("pages").open().unwrap();
        for n in 0.. {
            assert!(n < 100, "tags are not counted");
            let tag = format!("{n:0>128}");
            let tagged = cache.with_tags([&tag]).unwrap();
            if is_refused(tagged.lookup::<u8>(&*n.to_string(), Duration::ZERO).await) {
                break;
            }
        }
        assert!(is_refused(cache.invalidate_tag(&"t".repeat(128)).await));
    }
}
