//! Reads entries from the store: within the memory of a guest, and without those that a tag has invalidated.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{FutureExt as _, join_all, try_join, try_join_all};

use super::rules::Purpose;
use crate::account::Account;
use crate::cache::budget::read_memory::{ReadMemory, Reservation, SHORT};
use crate::cache::faults::is_mistake;
use crate::cache::freshness::{Freshness, freshness_at};
use crate::cache::near::{CopyLifetime, NearCache};
use crate::cache::tags::{InvalidatedEntry, TagStates};
use crate::cache::{CHUNK_ENTRIES, Cache};
use crate::envelope::{EntryHeader, is_tagged, tags};
use crate::error::Error;
use crate::store::{ReadLimit, ReadOutcome};
use crate::util::backoff::random;

/// What the store has under a key.
#[derive(Debug, Clone)]
pub(super) enum Fetched {
    /// An entry, and for how long its value can be copied; `None`: not at all.
    Entry(Bytes, Option<CopyLifetime>),
    Missing,
    /// The entry was not read, because there is no memory for it now.
    NoRoom,
    Failed(Error),
}

/// The bytes of an entry, and for how long its value can be copied.
type Copyable = (Option<Bytes>, Option<CopyLifetime>);

/// How a list of entries is read.
#[derive(Clone, Copy)]
pub(super) struct Fetch<'a> {
    pub(super) purpose: Purpose,
    /// Where the values are to be copied.
    pub(super) near: Option<&'a NearCache>,
    pub(super) memory: Option<&'a Arc<ReadMemory>>,
    pub(super) waits_for_memory: bool,
}

impl Cache {
    /// Reads an entry. Memory is reserved for it and for its value.
    ///
    /// A caller that claims a missing entry gives a place for an `invalidated` one, and deletes that entry with its claim.
    pub(super) async fn fetch_one(
        &self,
        key: &str,
        near: Option<&NearCache>,
        reserved: &mut Reservation,
        invalidated: Option<&mut Option<Box<InvalidatedEntry>>>,
    ) -> Fetched {
        let fetch = async {
            let (stored, lifetime) = if self.tags.is_empty() {
                let (stored, lifetime) = self.fetch_unchecked(key, near, reserved).await?;
                (self.validate(key, stored).await?, lifetime)
            } else {
                // Boxed, so that reads without tags do not reserve room for this future.
                self.fetch_with_tags(key, near, reserved, invalidated).boxed().await?
            };
            Ok(stored.map_or(Fetched::Missing, |stored| Fetched::Entry(stored, lifetime)))
        };
        fetch.await.unwrap_or_else(Fetched::Failed)
    }

    async fn fetch_with_tags(
        &self,
        key: &str,
        near: Option<&NearCache>,
        reserved: &mut Reservation,
        invalidated: Option<&mut Option<Box<InvalidatedEntry>>>,
    ) -> Result<Copyable, Error> {
        let needs_tags = |read: &Result<Copyable, Error>| matches!(read, Ok((Some(stored), _)) if self.names_tags_of(stored));
        let (read, ahead) = self.read_with_tags(pin!(self.fetch_unchecked(key, near, reserved)), needs_tags).await;
        let (stored, lifetime) = read?;
        let (Some(entry), Some(ahead)) = (&stored, ahead) else { return Ok((self.validate(key, stored).await?, lifetime)) };
        let is_valid = match (ahead?.changed_tag(entry), invalidated) {
            (Some(tag), Some(place)) => {
                *place = self.invalidated_entry(entry, tag).await?.map(Box::new);
                place.is_none()
            }
            (Some(_), None) if self.is_invalidated_after_all(entry).await? => {
                self.delete_invalidated(key, entry.clone()).await;
                false
            }
            _ => true,
        };
        Ok((stored.filter(|_| is_valid), lifetime))
    }

    /// Reads an entry and the lifetime of its copy, without checking its tags.
    async fn fetch_unchecked(&self, key: &str, near: Option<&NearCache>, reserved: &mut Reservation) -> Result<Copyable, Error> {
        let Some(token) = near.and_then(|near| self.begin_copy(near, key)) else {
            return Ok((self.fetch_reserved(key, reserved).await?, None));
        };
        // Both are one round trip. The value does not depend on its lifetime, which a server that pauses writes does not tell.
        let ttl = async { Ok(self.inner.store.prepaid().ttl_and_tags(key).await.ok()) };
        // Boxed, so that reads without a near cache do not reserve room for this future.
        let (stored, ttl) = Box::pin(try_join(self.fetch_reserved(key, reserved), ttl)).await?;
        let fresh = stored.as_deref().and_then(|stored| self.copyable_for(stored));
        Ok((stored, fresh.and_then(|fresh| CopyLifetime::new(token, fresh, ttl?.0))))
    }

    /// Reads entries, each with its own result. Also returns the memory for them and for their values.
    pub(super) async fn fetch_list(&self, keys: &[String], fetch: Fetch<'_>) -> (Vec<Fetched>, Reservation) {
        let mut reserved = Reservation::of(fetch.memory);
        let tokens: Vec<_> = fetch.near.map_or_default(|near| keys.iter().map(|key| self.begin_copy(near, key)).collect());
        let needs_tags = |read: &Result<Vec<Fetched>, Error>| {
            let mut tagged = read.iter().flatten().filter_map(Fetched::tagged).peekable();
            tagged.peek().is_some() && tagged.all(|stored| self.names_tags_of(stored))
        };
        let (read, ahead) = self.read_with_tags(pin!(self.fetch_together(keys, fetch, &mut reserved)), needs_tags).await;
        let mut fetched = match read {
            Ok(fetched) => fetched,
            Err(error) if keys.len() > 1 && matches!(fetch.purpose, Purpose::Lookup(_)) && !is_mistake(&error) => {
                Box::pin(self.fetch_usable(keys, fetch, &mut reserved, error)).await
            }
            Err(error) => vec![Fetched::Failed(error); keys.len()],
        };
        if self.has_envelope() && fetched.iter().any(Fetched::has_tags) {
            self.validate_fetched(keys, &mut fetched, ahead).await;
        }
        if fetch.near.is_none() {
            let read = keys.iter().zip(&fetched).filter(|(_, fetched)| !matches!(fetched, Fetched::Failed(_)));
            self.drop_expired_copies(read.map(|(key, _)| key.as_str()));
            return (fetched, reserved);
        }
        let (prepaid, mut requests) = (&self.inner.store.prepaid(), Vec::new());
        for ((key, token), fetched) in keys.iter().zip(tokens).zip(&mut fetched) {
            if let (Some(token), Fetched::Entry(stored, lifetime)) = (token, fetched)
                && let Some(fresh) = self.copyable_for(stored)
            {
                requests.push(async move {
                    *lifetime = prepaid.ttl_and_tags(key).await.ok().and_then(|(ttl, _)| CopyLifetime::new(token, fresh, ttl));
                });
            }
        }
        join_all(requests).await;
        (fetched, reserved)
    }

    /// Whether what was read can be served, or is due to be computed again. For a get, nothing is due without herd protection.
    pub(super) fn freshness(&self, stored: &[u8], purpose: Purpose) -> Freshness {
        let rules = &self.inner.expiry.rules;
        // The clock is not free, and only values with an expiry in their envelope need it.
        let can_be_due = (rules.has_herd() || matches!(purpose, Purpose::Lookup(_)))
            && EntryHeader::read(stored).is_some_and(|header| header.expires.is_some());
        match freshness_at(stored, if can_be_due { self.inner.store.now() } else { 0 }, |took| rules.early(took, random())) {
            // A refresh would replace the entry. Decoding reports the missing key instead.
            Freshness::Due { .. } if self.inner.pipeline.lacks_key_of(stored) => Freshness::Fresh,
            freshness => freshness,
        }
    }

    /// Reads an entry without checking its tags.
    pub(in crate::cache) async fn fetch_reserved(&self, key: &str, reserved: &mut Reservation) -> Result<Option<Bytes>, Error> {
        // The usual case: there is memory for any entry, so nothing has to be found out before.
        if reserved.try_reserve(self.largest_read()) {
            let stored = self.inner.store.get(key).await?;
            if reserved.is_limited() {
                reserved.shrink(stored.as_deref().map_or(0, |stored| self.needed(stored)));
            }
            return Ok(stored);
        }
        let found = Box::pin(self.fetch_within_memory(&[key.to_owned()], reserved, true)).await?;
        Ok(found.and_then(|mut found| found.pop()?.into_bytes()))
    }

    /// Reads entries without checking their tags. One error fails all.
    async fn fetch_together(&self, keys: &[String], fetch: Fetch<'_>, reserved: &mut Reservation) -> Result<Vec<Fetched>, Error> {
        let found = if fetch.purpose == Purpose::JoinedGet {
            return Ok(self.fetch_short(keys, reserved).await);
        } else if reserved.is_limited() {
            self.fetch_within_memory(keys, reserved, fetch.waits_for_memory).await?
        } else {
            Some(self.inner.store.get_many(keys, ReadLimit::Whole).await?)
        };
        Ok(found.map_or_else(|| vec![Fetched::NoRoom; keys.len()], |found| found.into_iter().map(Fetched::read).collect()))
    }

    /// Reads the entries that are not the cause of `error`. A node that is down, or a key of another program, concerns only some.
    async fn fetch_usable(&self, keys: &[String], fetch: Fetch<'_>, reserved: &mut Reservation, error: Error) -> Vec<Fetched> {
        let store = self.inner.store.prepaid();
        let probes: Vec<_> = keys.chunks(1).map(|key| store.get_many(key, ReadLimit::Within(&[0]))).collect();
        let probes = join_all(probes).await;
        let usable: Vec<_> = keys.iter().zip(&probes).filter(|(_, probe)| probe.is_ok()).map(|(key, _)| key.clone()).collect();
        let found = if usable.is_empty() { Ok(Vec::new()) } else { self.fetch_together(&usable, fetch, reserved).await };
        let mut found = found.unwrap_or_default().into_iter();
        let result =
            |probe: Result<_, _>| probe.and_then(|_| found.next().ok_or_else(|| error.clone())).unwrap_or_else(Fetched::Failed);
        probes.into_iter().map(result).collect()
    }

    /// Reads the entries that are short, if there is memory for them now.
    async fn fetch_short(&self, keys: &[String], reserved: &mut Reservation) -> Vec<Fetched> {
        let size = SHORT.min(reserved.limit() / keys.len().max(1));
        if !reserved.try_reserve(size.saturating_mul(keys.len())) {
            return vec![Fetched::NoRoom; keys.len()];
        }
        let (store, sizes) = (&self.inner.store, vec![size; keys.len()]);
        // A tenant with a quota of requests pays for each get.
        let each = if store.account().is_some_and(Account::limits_requests) { 1 } else { keys.len().max(1) };
        let requests: Vec<_> = keys
            .chunks(each)
            .zip(sizes.chunks(each))
            .map(|(keys, sizes)| store.get_many(keys, ReadLimit::Within(sizes)))
            .collect();
        let mut fetched = Vec::with_capacity(keys.len());
        for reply in join_all(requests).await {
            match reply {
                Ok(found) => fetched.extend(found.into_iter().map(|found| match found {
                    // Without an envelope an entry can be empty, which a read of limited size cannot tell from a missing one.
                    ReadOutcome::Absent if !self.has_envelope() => Fetched::NoRoom,
                    found => Fetched::read(found),
                })),
                Err(error) => fetched.extend(std::iter::repeat_n(Fetched::Failed(error), each)),
            }
        }
        fetched
    }

    /// Reads entries once memory is reserved for them and for their values. `None` if it would have to wait, and `waits` is false.
    async fn fetch_within_memory(
        &self,
        keys: &[String],
        reserved: &mut Reservation,
        waits: bool,
    ) -> Result<Option<Vec<ReadOutcome>>, Error> {
        let limits = self.inner.pipeline.limits;
        // The decoder stops at the first value beyond the limit of a call.
        let most_values = limits.batch_bytes.saturating_add(limits.value_bytes);
        let most_values = limits.value_bytes.saturating_mul(keys.len()).min(most_values);
        let largest = self.largest_entry().saturating_mul(keys.len()).saturating_add(most_values);
        // Without an envelope an entry can be empty, which a read of limited size cannot tell from a missing one.
        let whole = reserved.try_reserve(largest) || !self.has_envelope();
        let first = if whole { self.largest_entry() } else { SHORT.min(reserved.limit() / keys.len().max(1)) };
        let (mut sizes, mut values) = (vec![first; keys.len()], 0_usize);
        loop {
            let needed = sizes.iter().fold(values, |sum, size| sum.saturating_add(*size));
            if !reserved.try_reserve(needed) {
                if !waits {
                    return Ok(None);
                }
                reserved.reserve(needed).await;
            }
            let requests = keys.chunks(CHUNK_ENTRIES).zip(sizes.chunks(CHUNK_ENTRIES));
            let requests = requests.map(|(keys, sizes)| {
                self.inner.store.get_many(keys, if whole { ReadLimit::Whole } else { ReadLimit::Within(sizes) })
            });
            let found = reserved.while_reading(if whole { 0 } else { needed }, try_join_all(requests)).await;
            let found: Vec<_> = found?.into_iter().flatten().collect();
            let (mut stored, mut complete) = (0_usize, true);
            values = 0;
            for (found, size) in found.iter().zip(&mut sizes) {
                let (bytes, value) = match found {
                    ReadOutcome::Absent => continue,
                    ReadOutcome::Found(bytes) => (bytes.len(), self.largest_value(bytes)),
                    ReadOutcome::TooLarge(actual) => {
                        complete = false;
                        *size = *actual;
                        (*actual, limits.value_bytes)
                    }
                };
                stored = stored.saturating_add(bytes);
                values = most_values.min(values.saturating_add(value));
            }
            let needed = stored.saturating_add(values);
            if complete && reserved.try_reserve(needed) {
                reserved.shrink(needed);
                return Ok(Some(found));
            }
        }
    }

    /// Removes the entries that a tag has invalidated. Tags that cannot be read concern only the entries with tags.
    async fn validate_fetched(&self, keys: &[String], fetched: &mut [Fetched], ahead: Option<Result<TagStates<'_>, Error>>) {
        let tags_of = |fetched: &Fetched| if let Fetched::Entry(stored, _) = fetched { tags(stored) } else { Vec::new() };
        let (tagged, mut deletions): (Vec<_>, _) = (fetched.iter().map(tags_of).collect(), Vec::new());
        let states = match ahead {
            None => self.tag_states(&self.inner.store, tagged.iter().flatten()).await,
            Some(Ok(ahead)) if !tagged.iter().flatten().all(|tag| ahead.is_current(tag)) => {
                self.tag_states(&self.inner.store.prepaid(), tagged.iter().flatten()).await
            }
            Some(ahead) => ahead,
        };
        for ((key, tags), fetched) in keys.iter().zip(&tagged).zip(fetched).filter(|(_, fetched)| fetched.has_tags()) {
            match (&states, &*fetched) {
                (Ok(states), Fetched::Entry(stored, _)) if !tags.iter().all(|tag| states.is_current(tag)) => {
                    deletions.push(self.delete_invalidated(key, stored.clone()));
                    *fetched = Fetched::Missing;
                }
                (Err(error), _) => *fetched = Fetched::Failed(error.clone()),
                _ => {}
            }
        }
        join_all(deletions).await;
    }
}

impl Fetched {
    pub(super) fn of(stored: Option<Bytes>) -> Self {
        stored.map_or(Self::Missing, |stored| Self::Entry(stored, None))
    }

    fn read(outcome: ReadOutcome) -> Self {
        if let ReadOutcome::TooLarge(_) = outcome { Self::NoRoom } else { Self::of(outcome.into_bytes()) }
    }

    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Missing)
    }

    fn has_tags(&self) -> bool {
        self.tagged().is_some()
    }

    fn tagged(&self) -> Option<&Bytes> {
        if let Self::Entry(stored, _) = self { is_tagged(stored).then_some(stored) } else { None }
    }
}
