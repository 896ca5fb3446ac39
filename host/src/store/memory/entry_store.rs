//! The operations on entries in memory. They also notify the watches.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::expiring::Slot;
use super::{BATCH, MemoryStore};
use crate::clock::Millis;
use crate::envelope::{Tag, tags};
use crate::error::{Corrupt, Error};
use crate::glob::Glob;
use crate::names::is_tag;
use crate::store::browse::{Browse, HEAD, ScanCallback, ScannedDetails, ScannedEntry};
use crate::store::{
    ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, Counter, DiscardRequest, Entry, EntryStore, FillRequest,
    IncrementRequest, InvalidationListener, Notification, ReadLimit, ReadOutcome, Reply, SwapRequest, TagRequest, TagVersion,
    TakeRequest, TouchOutcome, TouchRequest, Tracking, Ttl, Watch,
};
use crate::util::lock;

impl EntryStore for MemoryStore {
    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Option<Bytes>> {
        Box::pin(async move { Ok(lock(&self.entries).get(key, Instant::now())) })
    }

    fn get_many<'a>(&'a self, keys: &'a [String], limit: ReadLimit<'a>) -> Reply<'a, Vec<ReadOutcome>> {
        Box::pin(async move {
            let now = Instant::now();
            let entries = lock(&self.entries);
            Ok(keys.iter().enumerate().map(|(position, key)| limit.apply(position, entries.get(key, now))).collect())
        })
    }

    fn set<'a>(&'a self, entries: &'a [Entry], expire: Option<Millis>) -> Reply<'a, ()> {
        Box::pin(async move {
            let now = Instant::now();
            let mut kept = lock(&self.entries);
            for entry in entries {
                kept.set(entry, expire, now);
            }
            Ok(())
        })
    }

    fn increment<'a>(&'a self, request: &'a IncrementRequest<'a>) -> Reply<'a, Option<i64>> {
        // A swap changes counters in envelopes, which costs no round trip here.
        let IncrementRequest { key, by, counter: Counter::Bare, kept } = *request else { return Box::pin(async { Ok(None) }) };
        Box::pin(async move { Ok(lock(&self.entries).increment(key, by, kept, Instant::now())) })
    }

    fn swap<'a>(&'a self, requests: &'a [SwapRequest<'a>]) -> Reply<'a, Vec<usize>> {
        Box::pin(async move {
            let mut conflicts = Vec::new();
            for (position, request) in requests.iter().enumerate() {
                let was_claimed = request.if_held.is_none().then(|| lock(&self.entries).swap(*request, Instant::now()));
                match was_claimed.flatten() {
                    Some(true) => _ = self.watches.notify(request.key, &Notification::Doubt),
                    Some(false) => {}
                    None => conflicts.push(position),
                }
            }
            Ok(conflicts)
        })
    }

    fn touch<'a>(&'a self, key: &'a str, request: &'a TouchRequest) -> Reply<'a, TouchOutcome> {
        Box::pin(async move { Ok(lock(&self.entries).touch(key, request, Instant::now())) })
    }

    fn take<'a>(&'a self, key: &'a str, request: &'a TakeRequest) -> Reply<'a, u128> {
        Box::pin(async move {
            lock(&self.entries).take(key, request, Instant::now()).ok_or_else(|| Corrupt::Foreign { key: key.to_owned() }.into())
        })
    }

    fn claim<'a>(&'a self, keys: &'a [&'a str], request: &'a ClaimRequest) -> BoxFuture<'a, Vec<Result<ClaimOutcome, Error>>> {
        Box::pin(async move { keys.iter().map(|key| Ok(lock(&self.entries).claim(key, request, Instant::now()))).collect() })
    }

    fn fill<'a>(&'a self, requests: &'a [FillRequest]) -> BoxFuture<'a, Vec<Result<bool, Error>>> {
        Box::pin(async move {
            let fill = |request: &FillRequest| {
                let filled = request.if_current.is_empty() && lock(&self.entries).fill(request, Instant::now());
                if filled {
                    self.watches.notify(&request.entry.key, &Notification::Doubt);
                }
                Ok(filled)
            };
            requests.iter().map(fill).collect()
        })
    }

    fn renew_claim<'a>(&'a self, renewal: ClaimRenewal<'a>) -> Reply<'a, bool> {
        Box::pin(async move { Ok(lock(&self.entries).prolong(renewal, Instant::now())) })
    }

    fn release_claim<'a>(&'a self, release: ClaimRelease<'a>) -> Reply<'a, bool> {
        Box::pin(async move {
            let abandoned = lock(&self.entries).abandon(release, Instant::now());
            if abandoned.is_some() {
                self.watches.notify(release.key, &Notification::Doubt);
            }
            Ok(abandoned == Some(true))
        })
    }

    fn watch_entry<'a>(&'a self, key: &'a str) -> Reply<'a, Watch> {
        Box::pin(async move { Ok(self.watches.watch(key)) })
    }

    fn announce_step_back<'a>(&'a self, key: &'a str) -> Reply<'a, usize> {
        Box::pin(async move { Ok(self.watches.send(key, &Notification::SteppedBack)) })
    }

    fn ttl_and_tags<'a>(&'a self, key: &'a str) -> Reply<'a, (Ttl, Vec<Tag>)> {
        Box::pin(async move { Ok(lock(&self.entries).left(key, Instant::now())) })
    }

    fn discard<'a>(&'a self, DiscardRequest { key, seen, unless_current }: DiscardRequest<'a>) -> Reply<'a, ()> {
        Box::pin(async move {
            if unless_current.is_none() && lock(&self.entries).discard(key, seen, Instant::now()).is_some_and(|was| was.claimed) {
                self.watches.notify(key, &Notification::Doubt);
            }
            Ok(())
        })
    }

    fn tag<'a>(&'a self, tags: &'a [TagRequest]) -> Reply<'a, Vec<TagVersion>> {
        Box::pin(async move {
            let now = Instant::now();
            let mut entries = lock(&self.entries);
            Ok(tags.iter().map(|tag| entries.tag(tag, now)).collect())
        })
    }

    fn invalidate<'a>(&'a self, tag: &'a str) -> Reply<'a, bool> {
        Box::pin(async move { Ok(lock(&self.entries).invalidate(tag, Instant::now())) })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Reply<'a, u64> {
        Box::pin(async move { Ok(self.delete_all(keys)) })
    }

    fn delete_matching<'a>(
        &'a self,
        prefix: &'a str,
        _hint: &'a Glob,
        chosen: &'a (dyn Fn(&str) -> bool + Send + Sync),
    ) -> Reply<'a, u64> {
        Box::pin(async move {
            let (mut deleted, mut from) = (0, None);
            loop {
                let mut batch = lock(&self.entries).kept.keys(prefix, from.as_deref(), BATCH);
                let Some(last) = batch.last().cloned() else { return Ok(deleted) };
                batch.retain(|key| key.get(prefix.len()..).is_some_and(chosen));
                let (tags, entries): (Vec<_>, Vec<_>) =
                    batch.into_iter().partition(|key| key.get(prefix.len()..).is_some_and(is_tag));
                deleted += self.delete_all(&entries);
                for tag in &tags {
                    lock(&self.entries).end(tag, Instant::now());
                }
                from = Some(last);
                tokio::task::yield_now().await;
            }
        })
    }

    fn scan<'a>(&'a self, which: Browse<'a>, report: ScanCallback<'a>) -> Reply<'a, ()> {
        Box::pin(async move {
            let Browse { prefix, chosen, mut closely, .. } = which;
            let mut from: Option<String> = None;
            loop {
                let seen: Vec<_> = {
                    let now = Instant::now();
                    let entries = lock(&self.entries);
                    let batch = entries.kept.keys(prefix, from.as_deref(), BATCH);
                    let Some(last) = batch.last().cloned() else { return Ok(()) };
                    from = Some(last);
                    let there = |key: String| Some((entries.kept.get(&key, now)?, key));
                    let there = batch.into_iter().filter(|key| key.get(prefix.len()..).is_some_and(chosen)).filter_map(there);
                    there.map(|(slot, key)| ScannedEntry { key, about: (closely > 0).then(|| details(slot, now)) }).collect()
                };
                closely = closely.saturating_sub(seen.len() as u64);
                if !seen.is_empty() && report(seen).await == ControlFlow::Break(()) {
                    return Ok(());
                }
                tokio::task::yield_now().await;
            }
        })
    }

    fn track(&self, _: &str, _: Arc<dyn InvalidationListener>) -> Option<Tracking> {
        None
    }
}

impl MemoryStore {
    /// Deletes entries, and notifies the watches of those that were being computed.
    fn delete_all(&self, keys: &[String]) -> u64 {
        let now = Instant::now();
        let deleted: Vec<_> = {
            let mut entries = lock(&self.entries);
            keys.iter().filter_map(|key| entries.delete(key, now).map(|was| (key, was))).collect()
        };
        deleted.iter().filter(|(_, was)| was.claimed).for_each(|(key, _)| {
            self.watches.notify(key, &Notification::Doubt);
        });
        deleted.iter().map(|(_, was)| u64::from(was.counts)).sum()
    }
}

fn details(slot: &Slot<Bytes>, now: Instant) -> ScannedDetails {
    let head = slot.value.slice(..slot.value.len().min(HEAD));
    let tags = tags(&slot.value).into_iter().map(|tag| tag.name).collect();
    ScannedDetails { bytes: slot.value.len() as u64, head, ttl: slot.left(now).map_or(Ttl::Persistent, Ttl::Remaining), tags }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use super::*;

    fn entry(key: &str) -> Entry {
        Entry { key: key.to_owned(), bytes: Bytes::from_static(b"value") }
    }

    #[tokio::test(start_paused = true)]
    async fn entries_live_until_their_expiry() {
        let store = MemoryStore::new();
        let second = Millis::new("expire", Duration::from_secs(1)).unwrap();
        store.set(&[entry("passing")], Some(second)).await.unwrap();
        store.set(&[entry("staying")], None).await.unwrap();
        tokio::time::advance(Duration::from_millis(400)).await;
        assert_eq!(store.ttl_and_tags("passing").await.unwrap().0, Ttl::Remaining(Duration::from_millis(600)));
        assert_eq!(store.ttl_and_tags("staying").await.unwrap().0, Ttl::Persistent);
        tokio::time::advance(Duration::from_millis(600)).await;
        assert_eq!(store.ttl_and_tags("passing").await.unwrap().0, Ttl::Absent);
        assert_eq!(store.get("passing").await.unwrap(), None);
        let keys = ["passing".to_owned(), "staying".to_owned(), "staying".to_owned()];
        assert_eq!(store.delete(&keys).await.unwrap(), 1, "expired and repeated keys do not count");
    }

    #[tokio::test(start_paused = true)]
    async fn expired_entries_do_not_pile_up() {
        let store = MemoryStore::new();
        let millisecond = Millis::new("expire", Duration::from_millis(1)).unwrap();
        for n in 0..10_000 {
            store.set(&[entry(&format!("{n}"))], Some(millisecond)).await.unwrap();
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert!(lock(&store.entries).kept.len() < 100, "{} are kept", lock(&store.entries).kept.len());
    }

    #[tokio::test]
    async fn pattern_deletes_chosen_entries_in_all_batches() {
        let store = MemoryStore::new();
        let entries: Vec<_> = (0..2_000).flat_map(|n| [entry(&format!("a:{n}")), entry(&format!("b:{n}"))]).collect();
        store.set(&entries, None).await.unwrap();
        let keys = || {
            let entries = lock(&store.entries);
            (entries.kept.keys("a:", None, 5_000).len(), entries.kept.keys("b:", None, 5_000).len())
        };
        assert_eq!(keys(), (2_000, 2_000));
        let odd = |rest: &str| rest.ends_with(['1', '3', '5', '7', '9']);
        let deleted = store.delete_matching("a:", &Glob::any(), &odd).await.unwrap();
        assert_eq!(deleted, 1_000);
        assert_eq!(keys(), (1_000, 2_000));
    }
}
