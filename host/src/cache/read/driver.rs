//! Performs the [rules](super::rules) for the keys of one call. Entries that need the same action share its request.
//!
//! A call waits only while it has nothing to return, and so no vacancy. Calls whose keys overlap therefore never wait for each other
//! in a circle, in whichever order they name them.

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashSet;
use futures_util::future::{BoxFuture, FutureExt as _, join, join_all};
use tokio::time::Instant;

use super::delivery::Delivery;
use super::fetch::{Fetch, Fetched};
use super::rules::{Action, End, Event, Progress, Purpose, Rules};
use super::unreadable::Verdict;
use crate::cache::budget::read_memory::{ReadMemory, Reservation, SHORT};
use crate::cache::claim::ask::{ClaimReply, Claimant, Expected, Question};
use crate::cache::claim::in_process::Place;
use crate::cache::claim::lease::ClaimLease;
use crate::cache::claim::pending::ClaimGuard;
use crate::cache::claim::record::Moment;
use crate::cache::freshness::Freshness;
use crate::cache::key::KeyParts;
use crate::cache::near::{CopyLifetime, NearCache};
use crate::cache::ordered_futures::OrderedFutures;
use crate::cache::pipeline::check_size;
use crate::cache::tags::InvalidatedEntry;
use crate::cache::{CHUNK_CLAIMS, CHUNK_ENTRIES, Cache, Vacancy};
use crate::clock::{Wait, after};
use crate::envelope::{EntryHeader, PayloadKind};
use crate::error::{Error, limited};
use crate::telemetry::fallback::Fallback;

mod waiting;

/// How often a call asks again, because it has come too late for its claims.
const MAX_DELAYS: usize = 3;

/// How long a call waits for the release of claims that it does not return. It is short, because the call's own time may be over.
const RELEASE_TIME: Duration = Duration::from_millis(500);

/// How a call reads its entries.
pub(in crate::cache) struct Request<R> {
    pub(in crate::cache) purpose: Purpose,
    /// Turns the value of a caller's key into the caller's type. If it fails in a lookup, the entry is unreadable.
    pub(in crate::cache) read: R,
    /// Once the values have this many bytes, there is no room for more.
    pub(in crate::cache) max_bytes: usize,
    /// When the call began. It can use the result of any computation from then on.
    pub(in crate::cache) began: Moment,
}

/// The result for one key.
pub(in crate::cache) enum Outcome<T> {
    Hit(T),
    /// A get has found nothing, or has got the claim to refresh the entry.
    Miss(Option<Box<ClaimGuard>>),
    Vacant(Vacancy),
    /// The caller has to ask again.
    Busy,
    Failed(String),
}

/// One call. It does not know the type of the values, so that it is compiled once.
#[allow(clippy::struct_excessive_bools, reason = "they are independent of each other")]
struct Call<'a, 'n> {
    cache: &'a Cache,
    delivery: &'a Delivery,
    /// See [`Request::max_bytes`].
    max_bytes: usize,
    rules: Rules,
    /// The store's keys, in the order of the entries.
    keys: &'a [String],
    entries: &'a mut [Entry<'n>],
    /// `None` if the call neither uses nor makes copies.
    near: Option<&'a NearCache>,
    memory: Option<&'a Arc<ReadMemory>>,
    /// For the entries that were read last. Each value takes its part along.
    reserved: Reservation,
    /// Whether it reads with the store's request for many keys.
    is_list: bool,
    /// The size of all values so far.
    bytes: usize,
    /// Whether values have taken memory along. The call must not wait for more then.
    keeps_memory: bool,
    /// How many entries the next request reads at most.
    window: usize,
    /// Whether its next read is its first.
    is_unread: bool,
    /// How many entries were missing, and are claimed.
    misses: usize,
    /// For how long its claims waited for it, each time that it came too late.
    delays: Vec<Duration>,
    /// Its only entry, if the next claim is to delete that.
    invalidated: Option<Box<InvalidatedEntry>>,
    began: Moment,
    /// When it first had to wait.
    waits_since: Option<Instant>,
    /// Whether it has waited for `max_wait`.
    is_overdue: bool,
}

struct Entry<'a> {
    /// The caller's key.
    name: &'a str,
    progress: Progress,
    held: Held,
}

/// What a call has for an entry, besides the data that the rules see.
enum Held {
    Nothing,
    /// The value that is about to be decoded can be copied for this long.
    Lifetime(CopyLifetime),
    /// Decoding has failed already, and is not repeated.
    Unreadable(Error),
    /// The value of a get. A get replaces no entry of another type, so its values are read after the call.
    Cbor(Bytes),
    /// The caller has the value.
    Delivered,
    Guard(Box<ClaimGuard>),
    Lease(ClaimLease),
    Vacancy(Vacancy),
    Waiter(Place),
}

/// The actions that are performed together. The first step that any entry needs is the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Fail,
    InProcess,
    Claim,
    /// A read gives up the memory of the entries that were read before. So claims and decoding come first.
    Decode,
    Read,
    Begin,
    Return,
    Wait,
}

impl Cache {
    /// The request of a caller in Rust.
    pub(in crate::cache) fn request<T, R: Fn(&str, Bytes) -> Result<T, Error>>(&self, purpose: Purpose, read: R) -> Request<R> {
        let began = self.inner.ongoing.in_process.now();
        Request { purpose, read, began, max_bytes: self.inner.pipeline.limits.batch_bytes }
    }

    /// Reads one entry, as a list of one. A copy in this process and a fresh hit are returned at once.
    pub(super) async fn read_one<T, R>(&self, key: KeyParts<'_>, request: &Request<R>) -> Result<Outcome<T>, Error>
    where
        R: Fn(&str, Bytes) -> Result<T, Error>,
    {
        let deadline = deadline(request.purpose);
        let (name, named) = (key.0, self.stored_key(key).await);
        let near = named.as_ref().ok().and_then(|_| self.near_cache());
        if let (Ok(key), Some(near)) = (&named, &near)
            && let Some(value) = near.get(key).and_then(|copy| self.read_copy(name, copy, request))
        {
            return Ok(Outcome::Hit(value));
        }
        // Boxed, so that the read of a copy does not reserve room for this future.
        Box::pin(async move {
            let rules = self.rules(request.purpose, 1);
            let (key, mut entry) = self.entry(rules, name, named);
            let (mut reserved, mut invalidated) = (Reservation::of(self.inner.read_memory.as_ref()), None);
            let is_shared = near.is_none() && matches!(entry.progress.action, Action::Read);
            if is_shared {
                // Of the callers that want a popular entry, the first has sent its claim already.
                let claims = self.claims_ahead(rules, [(&*key, name)].into_iter()) && !self.inner.ongoing.reads.is_awaited(&key);
                let ((mut event, value), lease) = {
                    let read = pin!(self.read_shared(&key, request.purpose, &mut reserved, &mut invalidated));
                    self.read_and_claim_one(read, claims.then_some(&key), |(event, _)| *event == Event::Missing).await
                };
                if let Some(lease) = lease {
                    (event, entry.held) = (Event::Claimed, Held::Lease(lease));
                } else if let (Event::Read(stored, _), Some(value)) = (&event, value) {
                    match value.and_then(|value| (request.read)(name, reserved.attach(value))) {
                        Ok(value) => return Ok(self.fresh_hit(rules, stored, value)),
                        Err(error) => entry.held = Held::Unreadable(error),
                    }
                }
                entry.progress.step(rules, &key, event);
            }
            let misses = usize::from(matches!(entry.held, Held::Lease(_)));
            let (keys, mut entries) = ([key], [entry]);
            let (delivery, mut value) = (Delivery::default(), None);
            let call = Call::new(self, request, &delivery, rules, &keys, &mut entries, near.as_deref().map(Arc::as_ref));
            let receive = |_, cbor| (request.read)(name, cbor).map(|read| value = Some(read));
            let call = Call { reserved, invalidated, misses, is_unread: !is_shared, ..call };
            delivery.receive_from(call.start(deadline), receive).await?;
            let [entry] = entries;
            self.outcome(request, entry, value)
        })
        .await
    }

    /// Reads entries, and returns their results in the order of the keys. The first error fails all, unless the gets are joined.
    pub(super) async fn read_list<T, R>(
        &self,
        given: &[KeyParts<'_>],
        request: &Request<R>,
    ) -> Result<Vec<Result<Outcome<T>, Error>>, Error>
    where
        R: Fn(&str, Bytes) -> Result<T, Error>,
    {
        let (rules, deadline) = (self.rules(request.purpose, given.len()), deadline(request.purpose));
        // Copies would cost a plain get of many entries a request for the lifetime of each.
        let near = if request.purpose == Purpose::Get { None } else { self.near_cache() };
        let (mut keys, mut entries, mut bytes) = (Vec::with_capacity(given.len()), Vec::with_capacity(given.len()), 0);
        let mut values: Vec<Option<T>> = given.iter().map(|_| None).collect();
        for (&(name, content), place) in given.iter().zip(&mut values) {
            let (key, mut entry) = self.entry(rules, name, self.stored_key((name, content)).await);
            // At once, because an identity that runs out of time would do so for each key.
            if let Action::End(End::Error(error)) = &entry.progress.action
                && request.purpose != Purpose::JoinedGet
            {
                return Err(error.clone());
            }
            if let Some(near) = near.as_ref().filter(|_| bytes <= request.max_bytes && !key.is_empty())
                && let Some(copy) = near.get(&key)
            {
                let size = copy.len();
                if request.purpose == Purpose::JoinedGet && size > SHORT {
                    entry.progress = Progress::ended(End::Busy);
                } else if let Some(value) = self.read_copy(name, copy, request) {
                    (entry.progress, entry.held, *place) = (Progress::ended(End::Hit), Held::Delivered, Some(value));
                    bytes += size;
                }
            }
            keys.push(key);
            entries.push(entry);
        }
        let delivery = Delivery::default();
        let call = Call::new(self, request, &delivery, rules, &keys, &mut entries, near.as_deref().map(Arc::as_ref));
        let receive = |position: usize, cbor| {
            if let (Some((name, _)), Some(place)) = (given.get(position), values.get_mut(position)) {
                *place = Some((request.read)(name, cbor)?);
            }
            Ok(())
        };
        delivery.receive_from(Call { is_list: true, bytes, ..call }.start(deadline), receive).await?;
        Ok(entries.into_iter().zip(values).map(|(entry, value)| self.outcome(request, entry, value)).collect())
    }

    /// The result for an entry that has no key in the store, because of `error`.
    pub(in crate::cache) fn read_without_key<T>(&self, purpose: Purpose, error: Error) -> Result<Outcome<T>, Error> {
        match self.entry(self.rules(purpose, 1), "", Err(error)).1.progress.action {
            Action::End(End::Error(error)) => Err(error),
            _ => Ok(Outcome::Vacant(self.unclaimed(self.inner.ongoing.in_process.place(""), false))),
        }
    }

    fn rules(&self, purpose: Purpose, keys: usize) -> Rules {
        let (computes_without_store, replaces_unreadable) = (self.inner.outage.computes, self.inner.outage.replaces_unreadable);
        Rules { purpose, is_alone: keys == 1, is_retry: false, computes_without_store, replaces_unreadable }
    }

    /// What a read has found, and for how long its value can be copied.
    pub(super) fn read_event(&self, fetched: Fetched, purpose: Purpose) -> (Event, Option<CopyLifetime>) {
        match fetched {
            Fetched::Entry(stored, lifetime) => {
                let freshness = self.freshness(&stored, purpose);
                (Event::Read(stored, freshness), lifetime)
            }
            Fetched::Missing => (Event::Missing, None),
            Fetched::NoRoom => (Event::NoRoom, None),
            Fetched::Failed(error) => (Event::Failed(error), None),
        }
    }

    /// Counts a hit that needed no [`Call`].
    fn fresh_hit<T>(&self, rules: Rules, stored: &[u8], value: T) -> Outcome<T> {
        self.inner.metrics.served(stored);
        if rules.wait().is_some() {
            self.inner.recent_misses.record(false);
        }
        Outcome::Hit(value)
    }

    /// An entry at its beginning, and its key in the store. That is empty if it has none.
    fn entry<'a>(&self, rules: Rules, name: &'a str, key: Result<String, Error>) -> (String, Entry<'a>) {
        let progress = match &key {
            Ok(_) => Progress::new(),
            Err(error) => Progress::without_key(rules, error.clone()),
        };
        if let (Err(error), Action::BeginUnshared) = (&key, &progress.action) {
            self.warn_without_store(error);
        }
        (key.unwrap_or_default(), Entry { name, progress, held: Held::Nothing })
    }

    /// A copy as the caller's type, unless it has another one.
    fn read_copy<T, R: Fn(&str, Bytes) -> Result<T, Error>>(&self, name: &str, copy: Bytes, request: &Request<R>) -> Option<T> {
        (request.read)(name, copy).inspect(|_| self.inner.metrics.hit(0)).ok()
    }

    /// The result for an entry. It counts the reads that have no value and no claim.
    fn outcome<T, R>(&self, request: &Request<R>, entry: Entry<'_>, delivered: Option<T>) -> Result<Outcome<T>, Error>
    where
        R: Fn(&str, Bytes) -> Result<T, Error>,
    {
        let outcome = match (entry.progress.action, entry.held) {
            (Action::End(End::Error(error)), _) => return Err(error),
            (Action::End(End::Hit), Held::Cbor(value)) => return (request.read)(entry.name, value).map(Outcome::Hit),
            (Action::End(End::Hit), Held::Delivered) => return Ok(delivered.map_or(Outcome::Busy, Outcome::Hit)),
            (Action::End(End::Compute), Held::Vacancy(vacancy)) => return Ok(Outcome::Vacant(vacancy.delivered())),
            (Action::End(End::Compute), Held::Guard(guard)) => return Ok(Outcome::Miss(Some(guard))),
            (Action::End(End::Miss), _) => Outcome::Miss(None),
            (Action::End(End::Failed(why)), _) => Outcome::Failed(why),
            // Such a caller asks again, and that read counts.
            _ if matches!(request.purpose, Purpose::JoinedGet | Purpose::Lookup(Wait::Forever)) => return Ok(Outcome::Busy),
            _ => Outcome::Busy,
        };
        self.inner.metrics.misses.count(1);
        Ok(outcome)
    }

    /// A vacancy that the store does not know about.
    fn unclaimed(&self, place: Place, is_retry: bool) -> Vacancy {
        Fallback::ComputeWithoutStore.count();
        self.inner.metrics.outage_computes.count(1);
        Vacancy::without_claim(self.clone(), place, is_retry)
    }
}

impl<'a, 'n> Call<'a, 'n> {
    fn new<R>(
        cache: &'a Cache,
        request: &Request<R>,
        delivery: &'a Delivery,
        rules: Rules,
        keys: &'a [String],
        entries: &'a mut [Entry<'n>],
        near: Option<&'a NearCache>,
    ) -> Self {
        let memory = cache.inner.read_memory.as_ref();
        let has_window = rules.wait().is_some() && request.max_bytes < usize::MAX;
        let window = if has_window { cache.inner.read_window.get() } else { usize::MAX };
        let reserved = Reservation::default();
        Self {
            cache,
            delivery,
            max_bytes: request.max_bytes,
            rules,
            keys,
            entries,
            near,
            memory,
            reserved,
            is_list: false,
            bytes: 0,
            keeps_memory: false,
            window,
            is_unread: true,
            misses: 0,
            delays: Vec::new(),
            invalidated: None,
            began: request.began,
            waits_since: None,
            is_overdue: false,
        }
    }

    /// The body of an `async fn` is compiled in each crate that awaits it. Behind this box, only the library compiles it.
    fn start(self, deadline: Option<Instant>) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(self.run(deadline))
    }

    /// Performs actions until the call has something to return.
    async fn run(mut self, deadline: Option<Instant>) -> Result<(), Error> {
        let (window, mut has_waited) = (self.window, false);
        let ended = loop {
            // Boxed, so that hits do not reserve room for the other futures.
            match self.next_step() {
                Step::Fail => break self.first_error(),
                Step::InProcess => Box::pin(self.stay_in_process()).await,
                Step::Decode => _ = self.decode_all(0..self.entries.len()).await,
                Step::Claim => Box::pin(self.claim()).await,
                Step::Read if !self.is_list => self.read_alone().await,
                Step::Read => Box::pin(self.read()).await,
                Step::Begin => self.begin().await,
                Step::Return if std::mem::take(&mut has_waited) => self.read_others_again(),
                Step::Return if self.is_overdue => self.stand_in_for_others(),
                Step::Return => break Ok(()),
                Step::Wait => match Box::pin(self.wait(deadline)).await {
                    Ok(()) => has_waited = true,
                    Err(error) => break Err(error),
                },
            }
        };
        if self.rules.wait().is_some() {
            self.record_history(window);
        }
        if ended.is_err() {
            self.entries.iter_mut().for_each(|entry| entry.held = Held::Nothing);
        }
        // A wait can end while it asks for the claim. The process may end as soon as the call returns.
        if ended.as_ref().map_or_else(|error| !matches!(error, Error::Unavailable(_)), |()| self.waits_since.is_some()) {
            self.cache.inner.ongoing.claims.background.wait_for_releases(self.keys, RELEASE_TIME).await;
        }
        ended
    }

    fn next_step(&self) -> Step {
        let step = |entry: &Entry<'_>| match &entry.progress.action {
            Action::End(End::Error(_)) if self.rules.purpose != Purpose::JoinedGet => Step::Fail,
            Action::UseOldCopy { .. } | Action::UseShared(_) | Action::BeginHere { .. } | Action::BeginUnshared => {
                Step::InProcess
            }
            Action::Decode(_) => Step::Decode,
            Action::ClaimMissing | Action::Claim { .. } | Action::Replace(_) | Action::RemoveNotice(_) => Step::Claim,
            Action::Read | Action::ReadFromFull(_) => Step::Read,
            Action::Begin => Step::Begin,
            Action::End(_) => Step::Return,
            Action::Wait(_) | Action::WaitHere => Step::Wait,
        };
        self.entries.iter().map(step).min().unwrap_or(Step::Return)
    }

    fn first_error(&self) -> Result<(), Error> {
        self.entries.iter().try_for_each(|entry| match &entry.progress.action {
            Action::End(End::Error(error)) => Err(error.clone()),
            _ => Ok(()),
        })
    }

    /// Tells the next lookups what this one has found. It began with this `window`.
    fn record_history(&self, window: usize) {
        let inner = &self.cache.inner;
        // A claim behind the read would have found the key of an invalidated entry taken.
        inner.recent_misses.record(self.misses > 0 && 2 * self.misses >= self.entries.len() && self.invalidated.is_none());
        if self.bytes > self.max_bytes && !self.rules.is_alone {
            let last_hit = self.entries.iter().rposition(|entry| matches!(entry.held, Held::Delivered));
            inner.read_window.narrow(last_hit.map_or(0, |position| position + 1));
        } else if window < self.entries.len() && self.positions(|action| *action == Action::End(End::Busy)).is_empty() {
            inner.read_window.open();
        }
    }

    /// Reports an event of the entry at this position.
    fn report(&mut self, position: usize, event: Event, mut held: Held) {
        let (Some(entry), Some(key)) = (self.entries.get_mut(position), self.keys.get(position)) else { return };
        if matches!(&held, Held::Lease(lease) if lease.stale.is_none()) && !entry.progress.was_unreadable() {
            self.misses += 1;
        }
        if let (Held::Vacancy(vacancy), Some(since)) = (&mut held, self.waits_since) {
            vacancy.waited = since.elapsed();
        }
        entry.held = held;
        entry.progress.step(self.rules, key, event);
    }

    /// The caller's key, the store's key and the action of the entry at this position.
    fn at(&self, position: usize) -> Option<(&'n str, &'a str, &Action)> {
        let entry = self.entries.get(position)?;
        Some((entry.name, self.keys.get(position)?, &entry.progress.action))
    }

    fn claimant(&self) -> Claimant<'_> {
        // A call that has come late has proved that somebody polls it.
        let patience = self.delays.last().map_or(Duration::ZERO, |delay| *delay * 4);
        Claimant { cache: self.cache, memory: self.memory, patience, invalidated: self.invalidated.as_deref() }
    }

    fn take_held(&mut self, position: usize) -> Held {
        self.entries.get_mut(position).map_or(Held::Nothing, |entry| std::mem::replace(&mut entry.held, Held::Nothing))
    }

    /// The positions of the entries with such an action.
    fn positions(&self, is_wanted: impl Fn(&Action) -> bool) -> Vec<usize> {
        (0..self.entries.len()).filter(|position| self.at(*position).is_some_and(|(.., action)| is_wanted(action))).collect()
    }

    /// Reads the only entry of a call, with the store's cheaper request for one key.
    async fn read_alone(&mut self) {
        let Some(key) = self.keys.first() else { return };
        self.reserved = Reservation::of(self.memory);
        // Only once, because a caller that joins the wait of others may never get to delete the entry.
        let claims = self.invalidated.is_none() && self.rules.wait().is_some() && matches!(self.at(0), Some((.., Action::Read)));
        let ahead = self.claims_ahead(&[0]).then_some(key.as_str());
        let (fetched, lease) = {
            let read = pin!(self.cache.fetch_one(key, self.near, &mut self.reserved, claims.then_some(&mut self.invalidated)));
            self.cache.read_and_claim_one(read, ahead, Fetched::is_missing).await
        };
        match lease {
            Some(lease) => self.report(0, Event::Claimed, Held::Lease(lease)),
            None => self.report_read(0, fetched),
        }
    }

    /// Whether the read of the entries at these positions also claims them.
    fn claims_ahead(&mut self, positions: &[usize]) -> bool {
        std::mem::take(&mut self.is_unread) && {
            let entries = positions.iter().map(|position| self.at(*position).map_or(("", ""), |(name, key, _)| (key, name)));
            self.cache.claims_ahead(self.rules, entries)
        }
    }

    /// Reads entries. Their values are decoded while further replies arrive.
    async fn read(&mut self) {
        let mut positions = self.positions(|action| matches!(action, Action::Read | Action::ReadFromFull(_)));
        if self.bytes > self.max_bytes {
            return positions.into_iter().for_each(|position| self.report(position, Event::NoRoom, Held::Nothing));
        }
        positions.truncate(self.window);
        self.window = self.window.saturating_mul(2);
        let keys: Cow<'_, [String]> = if positions.len() == self.keys.len() {
            self.keys.into()
        } else {
            positions.iter().filter_map(|position| self.keys.get(*position).cloned()).collect()
        };
        self.reserved = Reservation::default();
        let fetch =
            Fetch { purpose: self.rules.purpose, near: self.near, memory: self.memory, waits_for_memory: !self.keeps_memory };
        // A guest has one reservation for all entries, because two of one call could wait for each other.
        let size = if self.memory.is_some() { keys.len().max(1) } else { CHUNK_ENTRIES };
        let (mut replies, mut claims) = (OrderedFutures::default(), false);
        let (cache, claims_ahead) = (self.cache, self.claims_ahead(&positions));
        for keys in keys.chunks(size) {
            replies.push(async move {
                let read = pin!(cache.fetch_list(keys, fetch));
                if !claims_ahead {
                    return (read.await, Vec::new());
                }
                let keys: Vec<_> = keys.iter().map(String::as_str).collect();
                Box::pin(cache.read_and_claim(read, &keys, |(fetched, _)| fetched.iter().any(Fetched::is_missing))).await
            });
        }
        for positions in positions.chunks(size) {
            let Some(((fetched, reserved), leases)) = replies.next().await else { return };
            self.reserved = reserved;
            let mut leases = leases.into_iter();
            for (&position, fetched) in positions.iter().zip(fetched) {
                if let Some(lease) = leases.next().flatten() {
                    self.report(position, Event::Claimed, Held::Lease(lease));
                    continue;
                }
                let Some((key, stored)) = self.plain_hit(position, &fetched) else {
                    self.report_read(position, fetched);
                    continue;
                };
                tokio::task::consume_budget().await;
                let value = self.cache.inner.pipeline.decode(key, stored.clone()).await;
                match (value.map(|value| self.admit(value)), self.entries.get_mut(position)) {
                    (Ok((Event::Ready, held)), Some(entry)) => {
                        (entry.progress, entry.held) = (Progress::ended(End::Hit), held);
                        self.cache.inner.metrics.served(stored);
                    }
                    (taken, _) => {
                        let held = taken.err().map_or(Held::Nothing, Held::Unreadable);
                        self.report(position, Event::Read(stored.clone(), Freshness::Fresh), held);
                        if !self.decode(position).await {
                            return;
                        }
                    }
                }
            }
            // Claims come first, because other callers may be about to compute the same values.
            let needs_claim =
                |position: &usize| matches!(self.at(*position), Some((.., Action::ClaimMissing | Action::Claim { .. })));
            claims |= positions.iter().any(needs_claim);
            if !claims && !self.decode_all(positions.iter().copied()).await {
                return;
            }
        }
    }

    /// The key and the bytes of a fresh entry, if the call makes neither claims nor copies. Its value needs no step of the rules.
    fn plain_hit<'f>(&self, position: usize, fetched: &'f Fetched) -> Option<(&'a str, &'f Bytes)> {
        let (Fetched::Entry(stored, _), Some((_, key, Action::Read))) = (fetched, self.at(position)) else { return None };
        let is_plain = self.rules.purpose == Purpose::Get && self.near.is_none() && !self.cache.inner.expiry.rules.has_herd();
        (is_plain && self.bytes <= self.max_bytes && self.cache.freshness(stored, Purpose::Get) == Freshness::Fresh)
            .then_some((key, stored))
    }

    fn report_read(&mut self, position: usize, fetched: Fetched) {
        let (event, lifetime) = self.cache.read_event(fetched, self.rules.purpose);
        let is_read = matches!(event, Event::Read(..) | Event::Missing);
        self.report(position, event, lifetime.map_or(Held::Nothing, Held::Lifetime));
        // The store has another value by now, or none. Decoding replaces the copy.
        if let (Some(near), Some((_, key, action))) = (self.near, self.at(position))
            && is_read
            && !matches!(action, Action::Decode(_))
        {
            near.insert(key, None, None);
        }
    }

    /// [`Call::decode`] for these positions.
    async fn decode_all(&mut self, positions: impl Iterator<Item = usize>) -> bool {
        for position in positions {
            if !self.decode(position).await {
                return false;
            }
        }
        true
    }

    /// Decodes the entry at this position if it needs that. Returns false if that has failed the call.
    async fn decode(&mut self, position: usize) -> bool {
        let Some((_, key, Action::Decode(stored))) = self.at(position) else { return true };
        let (cache, stored) = (self.cache, stored.clone());
        let (lifetime, mut failed) = match self.take_held(position) {
            Held::Lifetime(lifetime) => (Some(lifetime), None),
            Held::Unreadable(error) => (None, Some(error)),
            _ => (None, None),
        };
        if EntryHeader::read(&stored).is_some_and(|header| header.holds == PayloadKind::Failure) {
            match cache.inner.pipeline.unseal(key, stored.clone()) {
                Ok((_, text)) => {
                    self.near.inspect(|near| near.insert(key, None, None));
                    self.report(position, Event::FailureText(String::from_utf8_lossy(&text).into_owned()), Held::Nothing);
                    return true;
                }
                Err(error) => failed = Some(error),
            }
        }
        // The read of joined gets has reserved nothing for their values.
        let mut own_memory = Reservation::of(self.memory.filter(|_| self.rules.purpose == Purpose::JoinedGet));
        let mut verdict = Verdict::Keep;
        let (event, held) = if let Some(refusal) = self.refuse_value(0) {
            (refusal, Held::Nothing)
        } else if !cache.try_reserve_for(&stored, &mut own_memory) {
            (Event::NoRoom, Held::Nothing)
        } else {
            if !self.rules.is_alone {
                tokio::task::consume_budget().await;
            }
            let value = match failed {
                Some(error) => Err(error),
                None => cache.inner.pipeline.decode(key, stored.clone()).await,
            };
            if let Some(near) = self.near {
                near.insert(key, value.as_ref().ok(), lifetime);
            }
            let taken = match value {
                Ok(value) => self.take_value(position, own_memory.attach(value)).await,
                Err(error) => Err(error),
            };
            match taken {
                Ok(taken) => taken,
                Err(error) => {
                    // A get replaces nothing. Boxed, so that hits do not reserve room for this future.
                    if self.rules.wait().is_some() {
                        verdict = Box::pin(cache.verdict_on(key, &stored, &error)).await;
                    }
                    (Event::Unreadable { is_replaceable: verdict == Verdict::Replace, error }, Held::Nothing)
                }
            }
        };
        let is_first = self.entries.get(position).is_some_and(|entry| !entry.progress.was_unreadable());
        let unreadable = if let Event::Unreadable { error, .. } = &event { Some(error.clone()) } else { None };
        self.report(position, event, held);
        match (self.at(position), unreadable) {
            (Some((.., Action::End(End::Hit))), _) => cache.inner.metrics.served(&stored),
            (Some((.., Action::End(End::Error(_)))), _) => return self.rules.purpose == Purpose::JoinedGet,
            (_, Some(_)) if is_first && verdict == Verdict::KeepCounter => cache.count_kept_counter(key),
            (_, Some(error)) if is_first => cache.count_unreadable(&error),
            _ => {}
        }
        true
    }

    /// The event for a value of this size, if the call has no room for it.
    fn refuse_value(&self, size: usize) -> Option<Event> {
        let max = self.max_bytes;
        match self.rules.purpose {
            Purpose::Get if self.rules.is_alone => None,
            Purpose::Get => {
                check_size(limited::BATCH_BYTES, self.bytes.saturating_add(size), max).err().map(|why| Event::Failed(why.into()))
            }
            Purpose::JoinedGet => (size > SHORT).then_some(Event::NoRoom),
            // The first value always has room, so that each call makes progress.
            Purpose::Lookup(_) => (self.bytes > max).then_some(Event::NoRoom),
        }
    }

    /// Adds a value to those of the call. The caller of a lookup reads it at once, and an unreadable value takes no room.
    async fn take_value(&mut self, position: usize, value: Bytes) -> Result<(Event, Held), Error> {
        let before = (self.bytes, self.keeps_memory);
        let value = match self.admit(value) {
            (_, Held::Cbor(value)) if matches!(self.rules.purpose, Purpose::Lookup(_)) => value,
            taken => return Ok(taken),
        };
        self.delivery.deliver(position, value).await.inspect_err(|_| (self.bytes, self.keeps_memory) = before)?;
        Ok((Event::Ready, Held::Delivered))
    }

    /// Counts a value's size and gives the value its memory, if the call has room for it.
    fn admit(&mut self, value: Bytes) -> (Event, Held) {
        let size = value.len();
        if let Some(refusal) = self.refuse_value(size) {
            // No further value of a plain get is decoded in vain.
            if self.rules.purpose == Purpose::Get {
                self.bytes = self.bytes.saturating_add(size);
            }
            return (refusal, Held::Nothing);
        }
        let is_attached = self.rules.purpose == Purpose::JoinedGet;
        let value = if is_attached { value } else { self.reserved.attach(value) };
        (self.bytes, self.keeps_memory) = (self.bytes.saturating_add(size), true);
        (Event::Ready, Held::Cbor(value))
    }

    /// Makes the requests that change entries: one for many that are missing, and one for each of the others.
    async fn claim(&mut self) {
        self.leave_claims_to_others();
        let (mut missing, mut others, mut known) = (Vec::new(), Vec::new(), HashSet::default());
        for position in 0..self.entries.len() {
            let Some((_, key, action)) = self.at(position) else { break };
            match action {
                Action::ClaimMissing if self.rules.is_alone || known.insert(key) => {
                    missing.push((position, key));
                }
                // Its key gets a vacancy earlier in the list.
                Action::ClaimMissing => self.report(position, Event::Busy, Held::Nothing),
                Action::Claim { .. } | Action::Replace(_) | Action::RemoveNotice(_) => {
                    others.push((position, key, action.clone()));
                }
                _ => {}
            }
        }
        let keys: Vec<_> = missing.iter().map(|(_, key)| *key).collect();
        let (claimant, purpose) = (self.claimant(), self.rules.purpose);
        let change =
            |(position, key, action)| claimant.change_entry(key, action, purpose).map(move |changed| (position, changed));
        let others: Vec<_> = others.into_iter().map(change).collect();
        let (replies, others) = join(claimant.claim_missing(&keys), join_all(others)).await;
        for ((position, _), reply) in missing.into_iter().zip(replies) {
            match reply {
                // A value that was set and has become stale since the read is read again, with its tags.
                Ok(ClaimReply::Claimed(lease)) if lease.stale.is_none() => {
                    self.report(position, Event::Claimed, Held::Lease(lease));
                }
                Ok(_) => self.report(position, Event::Busy, Held::Nothing),
                Err(error) => self.report(position, Event::Failed(error), Held::Nothing),
            }
        }
        for (position, changed) in others {
            let (event, held) = changed.unwrap_or_else(|error| (Event::Failed(error), Held::Nothing));
            self.report(position, event, held);
        }
    }

    /// Makes vacancies of the claims. Their tags are read once for all: with a claim, or else now.
    async fn begin(&mut self) {
        let (cache, mut releases) = (self.cache, Vec::new());
        let ahead = |entry: &mut Entry<'_>| if let Held::Lease(lease) = &mut entry.held { lease.tags.take() } else { None };
        let tags = match self.entries.iter_mut().find_map(ahead) {
            Some(tags) => cache.inner.store.charge_request().and(*tags),
            None => cache.hold_tags(&cache.inner.store).await,
        };
        for position in 0..self.entries.len() {
            let Some((_, key, Action::Begin)) = self.at(position) else { continue };
            if let Some(near) = self.near {
                near.insert(key, None, None);
            }
            match (self.take_held(position), &tags) {
                // Nothing is computed yet, so a new claim saves the value.
                (Held::Lease(lease), _) if self.delays.len() < MAX_DELAYS && lease.is_running_out() => {
                    cache.count_if_expired(&lease, "its caller asks again");
                    self.misses = self.misses.saturating_sub(1);
                    releases.push(async move {
                        _ = lease.abandon(None).await.map(|_| lease.end());
                        lease.requested_at.elapsed()
                    });
                    self.report(position, Event::Changed, Held::Nothing);
                    continue;
                }
                (Held::Lease(lease), Ok(tags)) => {
                    let mut vacancy = Vacancy::new(cache.clone(), lease, tags, self.began);
                    vacancy.is_retry = self.rules.is_retry;
                    self.report(position, Event::Ready, Held::Vacancy(vacancy));
                }
                (_, Err(error)) => self.report(position, Event::Failed(error.clone()), Held::Nothing),
                // Impossible: each claim of a lookup comes with its lease.
                (_, Ok(_)) => self.report(position, Event::Failed(cache.no_value("its claim is lost".to_owned())), Held::Nothing),
            }
            cache.inner.metrics.claims.count(1);
        }
        self.delays.extend(join_all(releases).await.into_iter().max());
    }

    /// Performs the actions that need neither the store nor a wait.
    async fn stay_in_process(&mut self) {
        let (cache, in_process) = (self.cache, &self.cache.inner.ongoing.in_process);
        let unreadable = |error| (Event::Unreadable { error, is_replaceable: false }, Held::Nothing);
        for position in 0..self.entries.len() {
            let Some((_, key, action)) = self.at(position) else { break };
            let mut cause = None;
            let (event, held) = match action.clone() {
                Action::UseOldCopy { error, .. } => {
                    let copy = self.near.and_then(|near| cache.outage_copy(near, key, &error));
                    cause = Some(error);
                    match copy {
                        Some(copy) => self.take_value(position, copy).await.unwrap_or_else(unreadable),
                        None => (Event::Missing, Held::Nothing),
                    }
                }
                Action::UseShared(value) => self.take_value(position, value).await.unwrap_or_else(unreadable),
                Action::BeginHere { is_retry } => match in_process.try_begin(key, self.began) {
                    Ok(place) => (Event::Ready, Held::Vacancy(cache.unclaimed(place, is_retry))),
                    Err(place) => (Event::Busy, Held::Waiter(place)),
                },
                Action::BeginUnshared => (Event::Ready, Held::Vacancy(cache.unclaimed(in_process.place(key), false))),
                _ => continue,
            };
            self.report(position, event, held);
            // An entry that cannot be read has had its own warning, and the rest of the cache works.
            let cause = cause.filter(|_| self.entries.get(position).is_some_and(|entry| !entry.progress.has_kept_unreadable));
            if let (Some(error), Some((.., Action::BeginHere { .. }))) = (cause, self.at(position)) {
                cache.warn_without_store(&error);
            }
        }
    }
}

impl Claimant<'_> {
    /// Claims entries that are probably missing.
    async fn claim_missing(self, keys: &[&str]) -> Vec<Result<ClaimReply, Error>> {
        let question = Question { expected: Expected::Nothing, largest: Some(0), ..Question::default() };
        match keys.len() {
            0 => return Vec::new(),
            1..=CHUNK_CLAIMS => return self.ask(keys, question).await,
            _ => {}
        }
        let mut requests = OrderedFutures::default();
        for keys in keys.chunks(CHUNK_CLAIMS) {
            requests.send(self.ask_without_tags(keys, question)).await;
        }
        requests.all().await.into_iter().flatten().collect()
    }

    /// Performs an action that changes one entry.
    async fn change_entry(self, key: &str, action: Action, purpose: Purpose) -> Result<(Event, Held), Error> {
        let Self { cache, memory, .. } = self;
        Ok(match action {
            Action::Claim { stale: Some(stale), early } if purpose == Purpose::Get => {
                let largest = cache.largest_successor(&stale);
                match self.ask_one(key, Question { expected: Expected::DueValue, seen: Some(&stale), early, largest }).await? {
                    ClaimReply::Claimed(lease) => (Event::Claimed, Held::Guard(Box::new(cache.guard_claim(lease, &stale)))),
                    // The entry was replaced since it was read, and a tag may have invalidated its successor.
                    ClaimReply::Hit(now) if EntryHeader::identity(&now) != EntryHeader::identity(&stale) => {
                        (cache.validate(key, Some(now)).await?.map_or(Event::Busy, Event::Served), Held::Nothing)
                    }
                    reply => claim_event(reply),
                }
            }
            Action::Claim { stale, early } => {
                let expected = if stale.is_some() { Expected::Anything } else { Expected::Nothing };
                let seen = stale.clone().map(|stale| Reservation::of(memory).keep_stale(stale)).transpose()?;
                let is_stale = |stored: &[u8]| {
                    stale.as_deref().is_some_and(|stale| EntryHeader::identity(stale) == EntryHeader::identity(stored))
                };
                match self.claim(key, Question { expected, seen: seen.as_ref(), early, largest: None }).await? {
                    // The call has memory only for the entry that it has read.
                    ClaimReply::Hit(stored) if memory.is_some() && is_found_by_read(&stored) && !is_stale(&stored) => {
                        (Event::Changed, Held::Nothing)
                    }
                    outcome => claim_event(outcome),
                }
            }
            Action::Replace(stored) => match self.claim_unreadable(key, stored).await? {
                Some(lease) => (Event::Claimed, Held::Lease(lease)),
                None => (Event::Changed, Held::Nothing),
            },
            Action::RemoveNotice(notice) => {
                cache.remove_notice(key, notice).await?;
                (Event::Missing, Held::Nothing)
            }
            _ => (Event::Changed, Held::Nothing),
        })
    }
}

/// When the wait of a call ends that begins now. Other calls do not read the clock.
fn deadline(purpose: Purpose) -> Option<Instant> {
    if let Purpose::Lookup(Wait::UpTo(time)) = purpose { Some(after(Instant::now(), time)) } else { None }
}

/// A read of limited size takes an empty entry for a missing one. Reading such an entry again would never end.
fn is_found_by_read(stored: &[u8]) -> bool {
    !stored.is_empty()
}

fn claim_event(outcome: ClaimReply) -> (Event, Held) {
    let event = match outcome {
        ClaimReply::Claimed(lease) => return (Event::Claimed, Held::Lease(lease)),
        ClaimReply::Hit(stored) => Event::Served(stored),
        ClaimReply::Shared(outcome) => Event::Shared(outcome),
        ClaimReply::Busy(_) => Event::Busy,
        ClaimReply::TooLarge => Event::Changed,
    };
    (event, Held::Nothing)
}
