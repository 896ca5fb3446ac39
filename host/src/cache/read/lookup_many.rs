//! [`Cache::lookup_many`]: the values of many entries, and vacancies for those that this caller is to compute.
//!
//! A call waits only while it has no vacancy. So calls whose keys overlap never wait for each other in a circle, in whichever order
//! they name them.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashSet;
use futures_util::future::{join, join_all};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::long_wait::EntryWaiter;
use super::lookup::{Lookup, is_endless};
use crate::backoff::random;
use crate::cache::budget::read_memory::Reservation;
use crate::cache::claim::failure_notice::is_notice;
use crate::cache::claim::flights::{Expected, FlightOutcome};
use crate::cache::claim::in_process::{ComputeOutcome, RunningComputation};
use crate::cache::claim::vacancy::ClaimLease;
use crate::cache::freshness::Freshness;
use crate::cache::key::KeyParts;
use crate::cache::metrics::Operation;
use crate::cache::near::CopyLifetime;
use crate::cache::ordered_futures::OrderedFutures;
use crate::cache::outage::{is_mistake, is_outage, is_refusal};
use crate::cache::{CHUNK_CLAIMS, CHUNK_ENTRIES, Cache, Found, Key, Vacancy};
use crate::clock::after;
use crate::envelope::{EntryHeader, Envelope, is_tagged};
use crate::error::{Error, Invalid};
use crate::long_wait::watch;
use crate::store::ClaimRequest;

/// One call.
struct Batch<'a, T, R> {
    cache: &'a Cache,
    entries: Vec<BatchEntry<'a, T>>,
    wait: Duration,
    /// Turns the value of a caller's key into the caller's type. If it fails, the entry is unreadable.
    read: &'a R,
    /// The size of all values so far.
    bytes: usize,
    /// Whether the call has waited for a computation that ended without a value.
    is_retry: bool,
}

struct BatchEntry<'a, T> {
    /// The caller's key.
    name: &'a str,
    /// The store's key.
    key: String,
    state: State<T>,
}

/// How far the lookup of one entry has come.
enum State<T> {
    /// It has yet to be read, or to be read again because another caller computes it or has changed it.
    Pending,
    /// The store has nothing under its key.
    Missing,
    /// It has a value that may be due to be computed again.
    Due { stored: Bytes, early: u64 },
    /// It has a value to serve.
    Stored(Bytes, Option<CopyLifetime>),
    /// It has bytes that a new value is to replace.
    Unreadable(Bytes),
    /// The store has recorded this call's claim.
    Claimed(Box<ClaimLease>),
    /// The store or the entry cannot be used.
    Unusable(Error),
    /// The same, and another caller in this process computes the value.
    ComputedHere(RunningComputation),
    /// The caller gets this.
    Settled(Found<T>),
}

impl Cache {
    /// [`Cache::lookup`] for many entries at once: returns what it finds, in the order of the keys. Compute the values of all
    /// vacancies, store them with [`Vacancy::fill_many`], and then ask again for the entries that were [`Found::Busy`].
    /// [`Cache::get_or_try_insert_many_with`] does all that.
    ///
    /// The call waits only while all entries are busy, for at most `wait`. So it never waits while it has a vacancy. Callers
    /// whose keys overlap cannot deadlock if they fill or drop their vacancies before they ask again.
    ///
    /// An entry is also busy if its key has got a vacancy earlier in the list, or if the values before it have reached
    /// [`CacheLimits::batch_bytes`](crate::cache::CacheLimits::batch_bytes).
    ///
    /// # Errors
    /// [`Limit::Count`](crate::error::Limit::Count) for too many keys, and those of [`Cache::lookup`] for any of them. The
    /// caller has no vacancy then.
    pub async fn lookup_many<'k, T: DeserializeOwned, K: Into<Key<'k>>>(
        &self,
        keys: impl IntoIterator<Item = K>,
        wait: Duration,
    ) -> Result<Vec<Found<T>>, Error> {
        let keys: Vec<Key<'_>> = self.collect_batch(keys.into_iter().map(Into::into))?;
        let keys = keys.iter().map(Key::parts).collect();
        self.lookup_keys(keys, wait, &mut Reservation::default(), |_, value| self.value_from_cbor(&value)).await
    }

    /// [`Cache::lookup_many`] with the values as CBOR.
    ///
    /// # Errors
    /// As [`Cache::lookup_many`].
    pub async fn lookup_many_cbor(
        &self,
        keys: &[String],
        content: Option<&[u8]>,
        wait: Duration,
    ) -> Result<Vec<Found<Bytes>>, Error> {
        self.lookup_many_content(keys, content, wait, &mut Reservation::default(), |_, value| Ok(value)).await
    }

    /// [`Cache::lookup_keys`] with content that is not checked yet.
    pub(in crate::cache) async fn lookup_many_content(
        &self,
        keys: &[String],
        content: Option<&[u8]>,
        wait: Duration,
        reserved: &mut Reservation,
        read: impl Fn(&str, Bytes) -> Result<Bytes, Error>,
    ) -> Result<Vec<Found<Bytes>>, Error> {
        self.check_count(keys.len())?;
        match self.parse_content(content) {
            Ok(content) => {
                let keys = keys.iter().map(|key| (key.as_str(), content.as_ref())).collect();
                self.lookup_keys(keys, wait, reserved, read).await
            }
            Err(error) => keys.iter().map(|_| self.lookup_without_key(wait, error.clone())).collect(),
        }
    }

    pub(in crate::cache) async fn lookup_keys<T>(
        &self,
        keys: Vec<KeyParts<'_>>,
        wait: Duration,
        reserved: &mut Reservation,
        read: impl Fn(&str, Bytes) -> Result<T, Error>,
    ) -> Result<Vec<Found<T>>, Error> {
        let lookup = async {
            if !self.has_envelope() {
                return Err(Invalid::NeedsEnvelope { what: "lookup" }.into());
            }
            let (deadline, mut entries) = (after(Instant::now(), wait), Vec::with_capacity(keys.len()));
            for (name, content) in keys {
                entries.push(match self.stored_key((name, content)).await {
                    Ok(key) => BatchEntry { name, key, state: State::Pending },
                    Err(error) => {
                        BatchEntry { name, key: String::new(), state: State::Settled(self.lookup_without_key(wait, error)?) }
                    }
                });
            }
            let mut batch = Batch { cache: self, entries, wait, read: &read, bytes: 0, is_retry: false };
            batch.look_up(reserved).await?;
            while !wait.is_zero() && batch.is_all_busy() {
                Box::pin(batch.wait_for_any(deadline, reserved)).await?;
            }
            Ok(batch.finish())
        };
        self.timed(Operation::LookupMany, lookup).await
    }

    /// Reads entries, each with its own result: a node that is down, or a key of another program, concerns only some of them.
    async fn fetch_each(&self, keys: &[String], reserved: &mut Reservation) -> Vec<Result<Option<Bytes>, Error>> {
        let error = match self.fetch_valid(keys, reserved).await {
            Ok(found) => return found,
            Err(error) => error,
        };
        if keys.len() == 1 || is_mistake(&error) {
            return vec![Err(error); keys.len()];
        }
        let store = self.inner.store.prepaid();
        let probes = join_all(keys.chunks(1).map(|key| store.get_within(key, &[0]))).await;
        let usable: Vec<_> = keys.iter().zip(&probes).filter(|(_, probe)| probe.is_ok()).map(|(key, _)| key.clone()).collect();
        let mut found = self.fetch_valid(&usable, reserved).await.unwrap_or_default().into_iter();
        probes.into_iter().map(|probe| probe.and_then(|_| found.next().unwrap_or_else(|| Err(error.clone())))).collect()
    }

    /// Reads entries, without those that a tag has invalidated. Tags that cannot be read concern only the entries with tags.
    async fn fetch_valid(&self, keys: &[String], reserved: &mut Reservation) -> Result<Vec<Result<Option<Bytes>, Error>>, Error> {
        let stored = if reserved.is_limited() {
            Box::pin(self.fetch_many_reserved(keys, reserved)).await?
        } else {
            let mut requests = OrderedFutures::default();
            for keys in keys.chunks(CHUNK_ENTRIES) {
                requests.send(self.inner.store.get_many(keys)).await;
            }
            requests.try_collect().await?.into_iter().flatten().collect()
        };
        let has_tags = |stored: &Option<Bytes>| stored.as_deref().is_some_and(is_tagged);
        if !stored.iter().any(has_tags) {
            return Ok(stored.into_iter().map(Ok).collect());
        }
        Ok(match self.validate_many(keys, stored.clone()).await {
            Ok(valid) => valid.into_iter().map(Ok).collect(),
            Err(error) => {
                stored.into_iter().map(|stored| if has_tags(&stored) { Err(error.clone()) } else { Ok(stored) }).collect()
            }
        })
    }

    /// Claims an entry that is due. `reserved` has the memory for its stale value.
    async fn claim_due<T>(&self, key: &str, stored: Bytes, early: u64, reserved: &Reservation) -> Result<State<T>, Error> {
        let request = ClaimRequest { early, ..self.claim_request(Some(reserved.keep_stale(stored.clone())?))? };
        let store = self.cache_store(reserved);
        Ok(match self.inner.flights.claim(&store, key, &request, Expected::Anything, &mut Reservation::of(store.memory)).await {
            Ok((FlightOutcome::Claimed(lease), _)) => State::Claimed(lease),
            Ok((FlightOutcome::Hit(now), _)) if EntryHeader::identity(&now) == EntryHeader::identity(&stored) => {
                State::Stored(stored, None)
            }
            Ok(_) => State::Pending,
            // A store that is full or read-only cannot record a claim, but it did return the entry.
            Err(error) if is_outage(&error) => State::Stored(stored, None),
            Err(error) => return Err(error),
        })
    }
}

impl<T, R: Fn(&str, Bytes) -> Result<T, Error>> Batch<'_, T, R> {
    /// Settles all pending entries that need no waiting.
    async fn look_up(&mut self, reserved: &mut Reservation) -> Result<(), Error> {
        self.take_copies();
        if self.cache.expects_miss(self.wait) {
            self.claim_unread(reserved).await?;
        }
        self.fetch(reserved).await;
        self.claim(reserved).await?;
        let is_miss = |entry: &BatchEntry<'_, T>| matches!(&entry.state, State::Claimed(lease) if !lease.has_stale());
        self.cache.inner.miss_streak.record(!self.entries.is_empty() && self.entries.iter().all(is_miss));
        self.decode().await?;
        reserved.shrink(self.bytes);
        self.replace_unreadable().await;
        self.make_vacancies().await;
        self.do_without_store()
    }

    fn take_copies(&mut self) {
        let Some(near) = self.cache.near_cache() else { return };
        let max = self.cache.inner.pipeline.limits.batch_bytes;
        for entry in self.entries.iter_mut().filter(|entry| entry.is_pending()) {
            if self.bytes <= max
                && let Some(copy) = near.get(&entry.key)
                && let Ok(value) = (self.read)(entry.name, copy.clone())
            {
                self.bytes += copy.len();
                self.cache.inner.metrics.hit(0);
                entry.state = State::Settled(Found::Hit(value));
            }
        }
    }

    /// [`Cache::claim_unread`] for the pending entries. Those without a claim stay pending.
    async fn claim_unread(&mut self, reserved: &Reservation) -> Result<(), Error> {
        let pending: Vec<_> = self.entries.iter().map(BatchEntry::is_pending).collect();
        for entry in self.entries.iter_mut().filter(|entry| entry.is_pending()) {
            entry.state = State::Missing;
        }
        self.claim(reserved).await?;
        for (entry, was_pending) in self.entries.iter_mut().zip(pending) {
            if was_pending && matches!(entry.state, State::Unusable(_)) {
                entry.state = State::Pending;
            }
        }
        Ok(())
    }

    async fn fetch(&mut self, reserved: &mut Reservation) {
        let (cache, is_retry) = (self.cache, self.is_retry);
        let mut pending: Vec<_> = self.entries.iter_mut().filter(|entry| entry.is_pending()).collect();
        if pending.is_empty() {
            return;
        }
        let keys: Vec<_> = pending.iter_mut().map(|entry| std::mem::take(&mut entry.key)).collect();
        let copying = cache.begin_copies(&keys);
        let found = cache.fetch_each(&keys, reserved).await;
        let mut lifetimes = cache.copy_lifetimes(&keys, copying, &found).await.into_iter();
        let mut removals = Vec::new();
        for ((entry, key), found) in pending.into_iter().zip(keys).zip(found) {
            entry.key = key;
            let lifetime = lifetimes.next().flatten();
            match found {
                // A notice is for those that have waited.
                Ok(Some(notice)) if !is_retry && is_notice(&notice) => removals.push(async move {
                    entry.state = cache.remove_notice(&entry.key, notice).await.map_or_else(State::Unusable, |()| State::Missing);
                }),
                Ok(Some(stored)) => entry.state = State::of(cache, &entry.key, stored, lifetime),
                Ok(None) => entry.state = State::Missing,
                Err(error) => entry.state = State::Unusable(error),
            }
        }
        join_all(removals).await;
    }

    /// Claims the entries that are missing or due.
    async fn claim(&mut self, reserved: &Reservation) -> Result<(), Error> {
        let cache = self.cache;
        let (mut missing, mut due) = (Vec::new(), Vec::new());
        let mut seen = HashSet::with_capacity_and_hasher(self.entries.len(), foldhash::fast::RandomState::default());
        for BatchEntry { key, state, .. } in &mut self.entries {
            let key = key.as_str();
            match std::mem::replace(state, State::Pending) {
                State::Missing if seen.insert(key) => missing.push((key, state)),
                State::Missing => {}
                State::Due { stored, early } => due.push(async move {
                    *state = cache.claim_due(key, stored, early, reserved).await.unwrap_or_else(State::Unusable);
                }),
                other => *state = other,
            }
        }
        let request = &cache.claim_request(None)?;
        let mut chunks = OrderedFutures::default();
        for chunk in missing.chunks_mut(CHUNK_CLAIMS) {
            let claims = async move {
                let keys: Vec<_> = chunk.iter().map(|(key, _)| *key).collect();
                let leases = cache.inner.flights.claim_missing(&cache.inner.store, &keys, request).await?;
                for ((_, state), lease) in chunk.iter_mut().zip(leases) {
                    **state = match lease {
                        Ok(Some(lease)) => State::Claimed(lease),
                        Ok(None) => State::Pending,
                        Err(error) => State::Unusable(error),
                    };
                }
                Ok::<_, Error>(())
            };
            chunks.send(claims).await;
        }
        join(chunks.try_collect(), join_all(due)).await.0.map(drop)
    }

    /// Reads the values of the stored entries, as far as one call may have them.
    async fn decode(&mut self) -> Result<(), Error> {
        let (cache, near) = (self.cache, self.cache.near_cache());
        for BatchEntry { name, key, state } in &mut self.entries {
            let State::Stored(stored, lifetime) = state else { continue };
            if self.bytes > cache.inner.pipeline.limits.batch_bytes {
                *state = State::Pending;
                continue;
            }
            tokio::task::consume_budget().await;
            let value = cache.inner.pipeline.decode(key, stored.clone()).await;
            if let Some(near) = &near {
                near.insert(key, value.as_ref().ok(), *lifetime);
            }
            *state = match value.and_then(|value| Ok((value.len(), (self.read)(name, value)?))) {
                Ok((size, value)) => {
                    self.bytes += size;
                    cache.count_read(Some(stored.clone()));
                    State::Settled(Found::Hit(value))
                }
                Err(error) if cache.inner.resilience.replaces_unreadable() && !is_refusal(&error) => {
                    cache.count_unreadable(&error);
                    if cache.is_replaceable(stored, &error) { State::Unreadable(stored.clone()) } else { State::Unusable(error) }
                }
                Err(error) => return Err(error),
            };
        }
        Ok(())
    }

    async fn replace_unreadable(&mut self) {
        let (cache, mut claims) = (self.cache, Vec::new());
        for BatchEntry { key, state, .. } in &mut self.entries {
            let State::Unreadable(stored) = state else { continue };
            let stored = std::mem::take(stored);
            claims.push(async move {
                *state = match cache.claim_unreadable(key, stored).await {
                    Ok(Some(vacancy)) => State::Settled(Found::Vacant(vacancy)),
                    Ok(None) => State::Pending,
                    Err(error) => State::Unusable(error),
                };
            });
        }
        join_all(claims).await;
    }

    async fn make_vacancies(&mut self) {
        let is_claimed = |entry: &BatchEntry<'_, T>| matches!(entry.state, State::Claimed(_));
        if !self.entries.iter().any(is_claimed) {
            return;
        }
        let (cache, tags) = (self.cache, self.cache.hold_tags().await);
        let near = cache.near_cache();
        for entry in self.entries.iter_mut().filter(|entry| is_claimed(entry)) {
            let State::Claimed(lease) = std::mem::replace(&mut entry.state, State::Pending) else { continue };
            if let Some(near) = &near {
                near.insert(&entry.key, None, None);
            }
            cache.inner.metrics.claim();
            entry.state = match &tags {
                Ok(tags) => {
                    let mut vacancy = Vacancy::with_held_tags(cache.clone(), lease, tags.clone());
                    vacancy.permit.is_retry = self.is_retry;
                    State::Settled(Found::Vacant(vacancy))
                }
                Err(error) => State::Unusable(error.clone()),
            };
        }
    }

    /// Looks the unusable entries up in this process alone.
    fn do_without_store(&mut self) -> Result<(), Error> {
        let (cache, wait) = (self.cache, self.wait);
        for entry in &mut self.entries {
            let State::Unusable(error) = &entry.state else { continue };
            if is_mistake(error) {
                return Err(error.clone());
            }
            let copy = cache.outage_copy(&entry.key, error);
            entry.state = match copy.map(|copy| (copy.len(), (self.read)(entry.name, copy))) {
                Some(_) if self.bytes > cache.inner.pipeline.limits.batch_bytes => State::Pending,
                Some((size, Ok(value))) => {
                    self.bytes += size;
                    State::Settled(Found::Hit(value))
                }
                // The wait for it goes on until the store is back.
                _ if error.is_transient() && !wait.is_zero() && !is_endless(wait) => State::Pending,
                _ => {
                    cache.allow_without_store(wait, error.clone())?;
                    State::in_process(cache, &entry.key, false)
                }
            };
        }
        Ok(())
    }

    fn is_all_busy(&self) -> bool {
        !self.entries.is_empty() && self.entries.iter().all(|entry| !matches!(entry.state, State::Settled(_)))
    }

    async fn wait_for_any(&mut self, deadline: Instant, reserved: &mut Reservation) -> Result<(), Error> {
        self.entries.iter().try_for_each(|entry| self.cache.refuse_recursion(&entry.key, entry.name))?;
        if self.entries.iter().any(|entry| matches!(entry.state, State::ComputedHere(_))) {
            self.wait_in_process().await
        } else {
            self.wait_in_store(deadline, reserved).await
        }
    }

    /// Waits for all computations in this process. Their values are not kept, so a later call would not get them.
    async fn wait_in_process(&mut self) -> Result<(), Error> {
        let (cache, began, mut outcomes) = (self.cache, Instant::now(), Vec::new());
        for (position, entry) in self.entries.iter_mut().enumerate() {
            let State::ComputedHere(running) = &mut entry.state else { continue };
            let outcome = pin!(running.outcome());
            tokio::select! {
                biased;
                closed = cache.inner.store.closed() => return Err(closed),
                outcome = watch(EntryWaiter::in_process(cache, entry.name), began, outcome) => outcomes.push((position, outcome)),
            }
        }
        for (position, outcome) in outcomes {
            if matches!(outcome, Some(ComputeOutcome::Value(_))) {
                cache.inner.metrics.computed_without_store();
            }
            self.accept(position, outcome);
        }
        Ok(())
    }

    /// Waits for one entry as a single lookup does. If that gives a vacancy, claims what else is free, for the same computation.
    async fn wait_in_store(&mut self, deadline: Instant, reserved: &mut Reservation) -> Result<(), Error> {
        let (cache, read) = (self.cache, self.read);
        // The caller reads the busy entries again after each wait. Half of them end before one that is chosen at random, so that
        // happens a few times only, in whichever order they end.
        let chosen = usize::try_from(random() % self.entries.len().max(1) as u64).unwrap_or(0);
        let keys: Vec<_> = self.entries.iter().map(|entry| entry.key.clone()).collect();
        let listeners: Vec<_> = keys.iter().map(|key| cache.inner.flights.listen(key)).collect();
        let Some(BatchEntry { name, key, state }) = self.entries.get_mut(chosen) else { return Ok(()) };
        let lookup = Lookup { key, name, wait: self.wait, deadline };
        let found = cache.lookup_readable(lookup, reserved, &|value| read(name, value)).await?;
        let vacancy_is_retry = if let Found::Vacant(vacancy) = &found { Some(vacancy.permit.is_retry) } else { None };
        *state = State::Settled(found);
        // A value that the store does not keep is passed on once, to those that wait at that moment.
        for (position, listener) in listeners.into_iter().enumerate().filter(|(position, _)| *position != chosen) {
            match listener.shared() {
                Some(ComputeOutcome::Unshareable) if !is_endless(self.wait) => {}
                Some(outcome) => self.accept(position, Some(outcome)),
                None => {}
            }
        }
        let Some(is_retry) = vacancy_is_retry else { return Ok(()) };
        self.is_retry = is_retry;
        self.look_up(reserved).await
    }

    /// Takes the result of another caller in this process; `None`: it has given up.
    fn accept(&mut self, position: usize, outcome: Option<ComputeOutcome>) {
        let cache = self.cache;
        let Some(BatchEntry { name, key, state }) = self.entries.get_mut(position) else { return };
        let own_computation = || State::Settled(cache.unclaimed(cache.inner.in_process.unshared(key)));
        *state = match outcome {
            Some(ComputeOutcome::Value(_)) if self.bytes > cache.inner.pipeline.limits.batch_bytes => State::Pending,
            Some(ComputeOutcome::Value(value)) => {
                self.bytes += value.len();
                match (self.read)(name, value) {
                    Ok(value) => State::Settled(Found::Hit(value)),
                    // The other caller has another type.
                    Err(_) if is_endless(self.wait) => own_computation(),
                    Err(_) => State::Pending,
                }
            }
            Some(ComputeOutcome::Failed(why)) => State::Settled(Found::Failed(why)),
            Some(ComputeOutcome::Unshareable) => own_computation(),
            None => State::in_process(cache, key, true),
        };
    }

    fn finish(self) -> Vec<Found<T>> {
        let found = |entry: BatchEntry<'_, T>| {
            if let State::Settled(found) = entry.state {
                return found;
            }
            // A caller that needs the value asks again, and that read counts.
            if !is_endless(self.wait) {
                self.cache.count_read(None);
            }
            Found::Busy
        };
        self.entries.into_iter().map(found).collect()
    }
}

impl<T> BatchEntry<'_, T> {
    fn is_pending(&self) -> bool {
        matches!(self.state, State::Pending)
    }
}

impl<T> State<T> {
    /// The state of an entry that was just read.
    fn of(cache: &Cache, key: &str, stored: Bytes, lifetime: Option<CopyLifetime>) -> Self {
        let freshness = match cache.freshness(Some(&stored)) {
            Freshness::Fresh => return Self::Stored(stored, lifetime),
            Freshness::Due { early } => return Self::Due { stored, early },
            without_value => without_value,
        };
        match Envelope::open(key, stored.clone()) {
            Ok((_, text)) if freshness == Freshness::Failed => {
                cache.count_read(None);
                Self::Settled(Found::Failed(String::from_utf8_lossy(&text).into_owned()))
            }
            Ok(_) => Self::Pending,
            // A damaged value can look like a placeholder, for which this caller would wait for ever.
            Err(_) => Self::Stored(stored, None),
        }
    }

    /// The state of an entry whose value is computed without the store.
    fn in_process(cache: &Cache, key: &str, is_retry: bool) -> Self {
        match cache.inner.in_process.try_join(key, is_retry) {
            Ok(permit) => Self::Settled(cache.unclaimed(permit)),
            Err(running) => Self::ComputedHere(running),
        }
    }
}
