//! The calls that actors make on a cache, and their events in the history.
//!
//! A value is the time at which its computation began, and so is the text of a failure.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bellwether::cache::{CacheSettings, Found, Herd, Vacancy};
use bellwether::error::{Unavailable, UnavailableReason};
use bellwether::store::{Counter, IncrementRequest, Store};
use bellwether::{Cache, Caches, Error, Locks};
use futures_util::future::join_all;

use super::scenarios::SHORT_LEASE;
use crate::history::{EntryEvent, EntryEventKind, Span};
use crate::{clock, counters};

/// For how long a copy may outlive its entry, with the default time-out.
pub(super) const COPY_GRACE: Duration = Duration::from_secs(3);

/// A time that outlasts every run.
const LONG: Duration = Duration::from_mins(2);

const KEY: &str = "one";
const TAG: &str = "tag";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CacheCall {
    Get,
    /// Three gets at once, of which two share a request.
    GetTogether,
    /// Looks the entry up, and keeps its vacancy.
    Lookup,
    /// The same with a second entry.
    LookupMany,
    /// The same as `Lookup`, but waits for another computation.
    Wait,
    /// Looks the entry up, and fills it at once.
    Compute,
    /// The same, but returns while the fill is pending.
    ComputeAhead,
    Fill,
    Fail,
    Abandon,
    Set,
    /// Sets a value that is stale when the call returns.
    SetStale,
    /// Sets a value that readers cannot decode.
    Spoil,
    Delete,
    Clear,
    Invalidate,
    /// As `wasi:keyvalue` does.
    Increment,
    /// Increments the entry as a counter.
    Add,
    /// Does that twice at once, so that both share a request.
    AddTwice,
    /// Does that by a read and a swap.
    AddBySwap,
    AddUnderLock,
    Touch,
    Take,
}

/// The cache of a scenario.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct CacheSetup {
    pub(super) has_herd: bool,
    pub(super) has_tag: bool,
    pub(super) is_near: bool,
}

impl CacheSetup {
    fn open(self, caches: &Caches, fills_in_background: bool) -> Result<Cache, Error> {
        let herd = self.has_herd.then_some(Herd { herd_timeout: LONG, extend_timeout: SHORT_LEASE });
        let settings =
            CacheSettings::default().expire(LONG).herd(herd).near(self.is_near).fill_in_background(fills_in_background);
        caches.cache("values").settings(settings).open()?.with_tags(self.has_tag.then_some(TAG))
    }
}

/// An actor's handle of the cache, and the values that it is computing.
pub(super) struct CacheUser {
    setup: CacheSetup,
    cache: Cache,
    caches: Caches,
    store: Arc<dyn Store>,
    events: Arc<Mutex<Vec<EntryEvent>>>,
    vacancies: Vec<(Vacancy, u64)>,
    /// The value for the next set, after a get has claimed the entry.
    answer: Option<u64>,
}

impl CacheUser {
    pub(super) fn new(
        setup: CacheSetup,
        caches: &Caches,
        store: Arc<dyn Store>,
        events: Arc<Mutex<Vec<EntryEvent>>>,
    ) -> Result<Self, Error> {
        let cache = setup.open(caches, false)?;
        Ok(Self { setup, cache, caches: caches.clone(), store, events, vacancies: Vec::new(), answer: None })
    }

    /// Makes a call. One that fails promises nothing, unless it says that it was not done.
    pub(super) async fn call(&mut self, call: CacheCall, locks: &Locks) -> Result<(), Error> {
        let (cache, began) = (self.cache.clone(), clock::now());
        if matches!(call, CacheCall::Delete | CacheCall::Clear | CacheCall::Invalidate) {
            self.record(began, EntryEventKind::Removing);
        }
        if matches!(
            call,
            CacheCall::Increment | CacheCall::Add | CacheCall::AddBySwap | CacheCall::AddUnderLock | CacheCall::Take
        ) {
            self.record(began, EntryEventKind::Incrementing);
        }
        match call {
            CacheCall::Get => self.get(began).await?,
            CacheCall::Lookup => self.found(began, cache.lookup(KEY, Duration::ZERO).await?),
            CacheCall::Wait => self.found(began, cache.lookup(KEY, LONG).await?),
            CacheCall::LookupMany => {
                for found in cache.lookup_many([KEY, "two"], Duration::ZERO).await? {
                    self.found(began, found);
                }
            }
            CacheCall::GetTogether => {
                for value in join_all([(); 3].map(|()| cache.get(KEY))).await.into_iter().flatten().flatten() {
                    self.found(began, Found::Hit(value));
                }
            }
            CacheCall::Compute | CacheCall::ComputeAhead => {
                let cache = self.setup.open(&self.caches, call == CacheCall::ComputeAhead)?;
                let value = cache.get_or_insert_with(KEY, || async { self.compute() }).await?;
                self.found(began, Found::Hit(value));
            }
            CacheCall::Fill => self.fill(began).await,
            CacheCall::Fail => {
                if let Some((vacancy, value)) = self.vacancies.pop() {
                    self.written(began, value, &vacancy.fail(&value.to_string(), LONG).await);
                }
            }
            CacheCall::Abandon => self.vacancies.clear(),
            CacheCall::Set => self.set(began, None).await,
            CacheCall::SetStale => {
                self.set(began, Some(Duration::from_millis(1))).await;
                tokio::time::sleep(Duration::from_millis(3)).await;
            }
            CacheCall::Spoil => cache.set(KEY, "no number", None).await?,
            CacheCall::Delete => cache.delete(KEY).await.map(|_| self.record(began, EntryEventKind::Removed))?,
            CacheCall::Clear => cache.clear().await.map(|_| self.record(began, EntryEventKind::Removed))?,
            CacheCall::Invalidate => cache.invalidate_tag(TAG).await.map(|_| self.record(began, EntryEventKind::Removed))?,
            CacheCall::Increment => {
                let key = cache.entry_key(KEY).await?;
                let sum = self.store.increment(&IncrementRequest { key: &key, by: 1, counter: Counter::Bare, kept: None }).await;
                let sum = sum.and_then(|sum| sum.ok_or_else(|| bellwether::error::Invalid::NotANumber { key }.into()));
                self.record(began, counters::outcome(&sum));
            }
            CacheCall::Add => self.record(began, counters::outcome(&cache.increment(KEY, 1, None).await)),
            CacheCall::AddTwice => {
                (0..2).for_each(|_| self.record(began, EntryEventKind::Incrementing));
                for sum in join_all([(); 2].map(|()| cache.increment(KEY, 1, None))).await {
                    self.record(began, counters::outcome(&sum));
                }
            }
            CacheCall::AddBySwap => {
                self.record(began, counters::outcome(&cache.update(KEY, |count: Option<i64>| count.unwrap_or(0) + 1).await));
            }
            CacheCall::AddUnderLock => self.record(began, counters::add_under_lock(&cache, KEY, locks, SHORT_LEASE).await),
            CacheCall::Touch => _ = cache.touch(KEY, None).await?,
            CacheCall::Take => self.record(began, counters::take(&self.caches).await),
        }
        Ok(())
    }

    async fn get(&mut self, began: u64) -> Result<(), Error> {
        let is_there = self.has_stale_value();
        match self.cache.get(KEY).await? {
            Some(value) => self.found(began, Found::Hit(value)),
            // A miss looks like a claim. It is one if the entry was surely there throughout.
            None if is_there && self.has_stale_value() => self.answer = Some(self.compute()),
            None => {}
        }
        Ok(())
    }

    /// Whether a value was set, and nothing else has happened or begun since.
    fn has_stale_value(&self) -> bool {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        self.setup.has_herd && matches!(events[..], [EntryEvent { kind: EntryEventKind::Computed { .. }, .. }])
    }

    async fn fill(&mut self, began: u64) {
        let mut vacancies = std::mem::take(&mut self.vacancies);
        let values: Vec<_> = vacancies.iter().map(|(_, value)| *value).collect();
        let outcomes = match vacancies.pop_if(|_| values.len() == 1) {
            Some((vacancy, value)) => vec![vacancy.fill(&value, None).await],
            None => Vacancy::fill_many(vacancies, None).await,
        };
        for (value, outcome) in values.into_iter().zip(outcomes) {
            self.written(began, value, &outcome);
        }
    }

    async fn set(&mut self, began: u64, expire: Option<Duration>) {
        let answer = self.answer.take();
        let value = answer.unwrap_or(began);
        let outcome = self.cache.set(KEY, &value, expire).await.map(|()| true);
        // A plain set has no condition, so its value is as new as the end of the call.
        if outcome.is_ok() && answer.is_none() {
            self.record(clock::now(), EntryEventKind::Computed { value });
        }
        self.written(began, value, &outcome);
    }

    fn compute(&self) -> u64 {
        let value = clock::now();
        self.record(value, EntryEventKind::Computed { value });
        value
    }

    fn found(&mut self, began: u64, found: Found<u64>) {
        let value = match found {
            Found::Hit(value) => value,
            Found::Failed(text) => text.parse().unwrap_or_default(),
            Found::Vacant(vacancy) => return self.vacancies.push((vacancy, self.compute())),
            Found::Busy => return,
        };
        let grace = if self.setup.is_near { clock::millis(1000 * COPY_GRACE.as_secs()) } else { 0 };
        self.record(began, EntryEventKind::Served { value, grace });
    }

    fn written(&self, began: u64, value: u64, outcome: &Result<bool, Error>) {
        use UnavailableReason::{Disconnected, Passing, TimedOut};
        match outcome {
            Ok(true) | Err(Error::Unavailable(Unavailable { why: TimedOut(_) | Disconnected(_) | Passing(_), .. })) => {}
            Ok(false) | Err(_) => self.record(began, EntryEventKind::NotStored { value }),
        }
    }

    fn record(&self, from: u64, kind: EntryEventKind) {
        self.events
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(EntryEvent { span: Span { from, to: clock::now() }, kind });
    }
}
