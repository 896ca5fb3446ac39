//! [`Cache::lookup`]: the value of an entry, or a vacancy for one caller among all processes.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

#[cfg(any(test, feature = "component"))]
use super::UndeliveredRead;
use super::long_wait::EntryWaiter;
#[cfg(doc)]
use crate::cache::Resilience;
use crate::cache::budget::read_memory::Reservation;
use crate::cache::claim::failure_notice::is_notice;
use crate::cache::claim::flights::{CacheStore, Expected, FlightOutcome};
use crate::cache::claim::in_process::ComputeOutcome;
use crate::cache::freshness::{Freshness, freshness_at};
use crate::cache::metrics::{Operation, WaitOutcome};
use crate::cache::near::CopyLifetime;
use crate::cache::outage::{is_mistake, is_outage, is_refusal};
use crate::cache::{Cache, Key, Vacancy};
use crate::clock::{MAX_TIME, after};
use crate::envelope::{Claim, Envelope};
use crate::error::{Error, Invalid, Limit, Unavailable, UnavailableReason};
use crate::long_wait::watch;
use crate::store::ClaimRequest;

/// The result of a lookup.
#[derive(Debug)]
pub enum Found<T> {
    /// The value.
    Hit(T),
    /// There is no value, or a stale one, and this caller is to compute it. All others wait for it, or get the stale value.
    Vacant(Vacancy),
    /// There is no value, and another caller was still computing it when the wait ended.
    Busy,
    /// There is no value, because its computation failed with this error, and it is too soon to try again: see [`Vacancy::fail`]
    /// and [`Vacancy::computation_failed`].
    Failed(String),
}

/// What a caller looks up, and how long it waits.
#[derive(Clone, Copy)]
pub(in crate::cache) struct Lookup<'a> {
    /// The store's key.
    pub(in crate::cache) key: &'a str,
    /// The caller's key, for errors.
    pub(in crate::cache) name: &'a str,
    pub(in crate::cache) wait: Duration,
    pub(in crate::cache) deadline: Instant,
}

/// A value that the caller has yet to read as its type.
struct Candidate {
    /// The CBOR, or why the entry gives none.
    value: Result<Bytes, Error>,
    /// The entry; `None` if the value comes from this process.
    stored: Option<Bytes>,
}

/// How often one lookup tries to replace an unreadable entry. Others can keep writing entries that it cannot read.
const MAX_REPLACEMENTS: u32 = 3;

/// Whether a caller that waits this long needs a value in any case.
pub(in crate::cache) fn is_endless(wait: Duration) -> bool {
    wait > MAX_TIME
}

impl Cache {
    /// Returns the value of an entry, or the duty to compute it, which one caller among all processes has at a time. The others
    /// wait for at most `wait`, until there is a value, or until the duty passes to them because its holder gave up or died. With
    /// herd protection, they get the stale value meanwhile if there is one.
    ///
    /// If the store cannot be reached, the lookup retries until the wait is over. A wait of over 100 years, such as
    /// [`Duration::MAX`], never ends, and its caller needs a value in any case. So while the store is away, such a caller gets a
    /// vacancy that is exclusive in its process only: see [`Vacancy::is_claimed`] and [`Resilience::compute_without_store`].
    ///
    /// An entry that is damaged, has another type or was written by other stages counts as missing, and the vacancy replaces it:
    /// see [`Resilience::replace_unreadable`]. An entry stays if a newer release wrote it, or if a stage is busy, slow or at a
    /// limit. A caller without a deadline then gets a vacancy as if the store were away, and any other the error.
    ///
    /// # Errors
    /// As [`Cache::get`]. [`Invalid::NoRuntime`] outside of a tokio runtime, which releases the claims of lookups that are given
    /// up. [`Invalid::Recursive`] if the caller would wait for an entry that the same task is computing by
    /// [`Cache::get_or_try_insert_with`]. [`Limit::StoreFull`] if there is no value and the store has no memory left to record a
    /// claim: the caller can compute the value all the same, but many others may do so too.
    pub async fn lookup<T: DeserializeOwned>(&self, key: impl Into<Key<'_>>, wait: Duration) -> Result<Found<T>, Error> {
        self.lookup_key(&key.into(), wait, &mut Reservation::default(), |value| self.value_from_cbor(&value)).await
    }

    /// [`Cache::lookup`] with the value as CBOR.
    ///
    /// # Errors
    /// As [`Cache::lookup`].
    pub async fn lookup_cbor(&self, key: &str, content: Option<&[u8]>, wait: Duration) -> Result<Found<Bytes>, Error> {
        self.lookup_content(key, content, wait, &mut Reservation::default(), Ok).await
    }

    /// Claims an entry even if it has a fresh value, for a computation that began at `began`. `None` if another caller is computing
    /// it.
    #[cfg(feature = "http-cache")]
    pub(crate) async fn claim_anew(&self, key: &str, content: Option<&[u8]>, began: Instant) -> Result<Option<Vacancy>, Error> {
        let key = Key::new(key, self.parse_content(content)?);
        let key = self.stored_key(key.parts()).await?;
        let request = ClaimRequest { early: u64::MAX, ..self.claim_request(None)? };
        let mut reserved = Reservation::default();
        match self.inner.flights.claim(&self.cache_store(&reserved), &key, &request, Expected::Anything, &mut reserved).await?.0 {
            FlightOutcome::Claimed(lease) => Ok(Some(Vacancy::new(self.clone(), lease).await?.begun_at(began))),
            _ => Ok(None),
        }
    }

    /// The store's clock, in milliseconds since 1970.
    #[cfg(feature = "http-cache")]
    pub(crate) fn store_now(&self) -> u64 {
        self.inner.store.now()
    }

    /// Counts a hit for a caller that has got the value of another one's lookup.
    #[cfg(feature = "http-cache")]
    pub(crate) fn count_shared_hit(&self) {
        self.inner.metrics.hit(0);
    }

    /// Whether reads can be answered by copies in this process.
    pub(crate) fn has_near_cache(&self) -> bool {
        self.near_cache().is_some()
    }

    /// [`Cache::lookup_cbor`] for a guest.
    #[cfg(any(test, feature = "component"))]
    pub(crate) async fn lookup_undelivered(
        &self,
        key: &str,
        content: Option<&[u8]>,
        wait: Duration,
    ) -> Result<UndeliveredRead<Found<Bytes>>, Error> {
        let mut reserved = self.reservation();
        let found = self.lookup_content(key, content, wait, &mut reserved, Ok).await?;
        Ok(UndeliveredRead::new(found, self, Vec::new(), reserved))
    }

    /// The same with the tags of `lookup-tagged`.
    #[cfg(feature = "component")]
    pub(crate) async fn lookup_tagged_undelivered(
        &self,
        key: &str,
        content: Option<&[u8]>,
        wait: Duration,
        tags: &[String],
    ) -> Result<UndeliveredRead<Found<Bytes>>, Error> {
        let mut reserved = self.reservation();
        let found = self.lookup_tagged(key, content, wait, tags, &mut reserved).await?;
        Ok(UndeliveredRead::new(found, self, Vec::new(), reserved))
    }

    /// [`Found::Failed`] as an error, for interfaces that have no other way to report it.
    pub(crate) fn no_value(&self, why: String) -> Error {
        Unavailable { store: self.inner.store.free.address().to_owned(), why: UnavailableReason::NoValue(why) }.into()
    }

    /// [`Cache::lookup_key`] with content that is not checked yet.
    pub(in crate::cache) async fn lookup_content(
        &self,
        key: &str,
        content: Option<&[u8]>,
        wait: Duration,
        reserved: &mut Reservation,
        read: impl Fn(Bytes) -> Result<Bytes, Error>,
    ) -> Result<Found<Bytes>, Error> {
        match self.parse_content(content) {
            Ok(content) => self.lookup_key(&Key::new(key, content), wait, reserved, read).await,
            Err(error) => self.lookup_without_key(wait, error),
        }
    }

    /// `read` turns a value into the caller's type. If it fails, the entry is unreadable.
    async fn lookup_key<T>(
        &self,
        key: &Key<'_>,
        wait: Duration,
        reserved: &mut Reservation,
        read: impl Fn(Bytes) -> Result<T, Error>,
    ) -> Result<Found<T>, Error> {
        let lookup = async {
            if !self.has_envelope() {
                return Err(Invalid::NeedsEnvelope { what: "lookup" }.into());
            }
            let (name, deadline) = (key.name(), after(Instant::now(), wait));
            let key = match self.stored_key(key.parts()).await {
                Ok(key) => key,
                Err(error) => return self.lookup_without_key(wait, error),
            };
            if let Some(Ok(value)) = self.near_cache().and_then(|near| near.get(&key)).map(&read) {
                self.inner.metrics.hit(0);
                return Ok(Found::Hit(value));
            }
            self.lookup_readable(Lookup { key: &key, name, wait, deadline }, reserved, &read).await
        };
        self.timed(Operation::Lookup, lookup).await
    }

    /// Looks an entry up in the store, and replaces it if it cannot be read. Does without the store if neither is possible.
    pub(in crate::cache) async fn lookup_readable<T>(
        &self,
        lookup: Lookup<'_>,
        reserved: &mut Reservation,
        read: &impl Fn(Bytes) -> Result<T, Error>,
    ) -> Result<Found<T>, Error> {
        let mut replacements = 0;
        let error = loop {
            let Candidate { value, stored } = match self.lookup_in_store(lookup, reserved).await {
                Ok(Found::Hit(candidate)) => candidate,
                Ok(Found::Vacant(vacancy)) => return Ok(Found::Vacant(vacancy)),
                Ok(Found::Busy) => return Ok(Found::Busy),
                Ok(Found::Failed(why)) => return Ok(Found::Failed(why)),
                Err(error) if is_mistake(&error) => return Err(error),
                Err(error) => break error,
            };
            let error = match value.and_then(read) {
                Ok(value) => {
                    if stored.is_some() {
                        self.count_read(stored);
                    }
                    return Ok(Found::Hit(value));
                }
                Err(error) if self.inner.resilience.replaces_unreadable() && !is_refusal(&error) => error,
                Err(error) => return Err(error),
            };
            if replacements == 0 {
                self.count_unreadable(&error);
            }
            let replaceable = stored.filter(|stored| replacements < MAX_REPLACEMENTS && self.is_replaceable(stored, &error));
            let Some(stored) = replaceable else { break error };
            replacements += 1;
            // Boxed here and below, because few lookups need it.
            let claimed = Box::pin(self.claim_unreadable(lookup.key, stored)).await;
            reserved.shrink(0);
            match claimed {
                Ok(Some(vacancy)) => return Ok(Found::Vacant(vacancy)),
                Ok(None) => {}
                Err(error) if is_mistake(&error) => return Err(error),
                Err(error) => break error,
            }
        };
        reserved.shrink(0);
        Box::pin(self.lookup_without_store(lookup, error, read)).await
    }

    async fn lookup_in_store(&self, lookup: Lookup<'_>, reserved: &mut Reservation) -> Result<Found<Candidate>, Error> {
        let Lookup { key, name, wait, .. } = lookup;
        let endless = is_endless(wait);
        let claims_first = self.expects_miss(wait) && self.refuse_recursion(key, name).is_ok();
        // Boxed here and below, so that hits do not reserve room for these futures.
        let lease = if claims_first { Box::pin(self.claim_unread(key)).await } else { None };
        let (outcome, copy_lifetime) = match lease {
            Some(lease) => (Ok(FlightOutcome::Claimed(lease)), None),
            None => match self.read_or_claim_once(key, !wait.is_zero(), reserved).await {
                Ok((outcome, copy_lifetime)) => (Ok(outcome), copy_lifetime),
                Err(error) => (Err(error), None),
            },
        };
        let outcome = match outcome {
            Ok(found @ (FlightOutcome::Busy | FlightOutcome::Missing)) if !wait.is_zero() => {
                let expected = if matches!(found, FlightOutcome::Missing) { Expected::Nothing } else { Expected::Anything };
                self.refuse_recursion(key, name)?;
                reserved.shrink(0);
                Box::pin(self.wait_for_value(lookup, !endless, expected, reserved)).await
            }
            Err(error) if error.is_transient() && !wait.is_zero() && !endless => {
                if let Some(value) = self.outage_copy(key, &error) {
                    return Ok(Found::Hit(Candidate { value: Ok(value), stored: None }));
                }
                reserved.shrink(0);
                Box::pin(self.wait_for_value(lookup, true, Expected::Anything, reserved)).await
            }
            outcome => outcome,
        };
        self.inner.miss_streak.record(matches!(&outcome, Ok(FlightOutcome::Claimed(lease)) if !lease.has_stale()));
        let outcome = match outcome {
            Err(Error::Limit(full @ Limit::StoreFull { .. })) => {
                Box::pin(self.read_from_full_store(key, reserved)).await?.ok_or(full)?
            }
            outcome => outcome?,
        };
        // The read of the entry waits until there is memory for it.
        if let FlightOutcome::TooLarge = outcome {
            reserved.shrink(0);
            return Box::pin(self.lookup_in_store(lookup, reserved)).await;
        }
        // An entry that this caller did not read itself comes without a reservation.
        if let FlightOutcome::Hit(bytes) = &outcome
            && let Some(needed) = self.missing_memory(bytes, reserved)
        {
            drop(outcome);
            reserved.reserve(needed).await;
            return Box::pin(self.lookup_in_store(lookup, reserved)).await;
        }
        let is_retry = matches!(outcome, FlightOutcome::Retry(_));
        let found = match outcome {
            FlightOutcome::Hit(bytes) if freshness_at(Some(&bytes), 0, |_| 0) == Freshness::Failed => {
                match Envelope::open(key, bytes.clone()) {
                    Ok((_, text)) => {
                        self.count_read(None);
                        Found::Failed(String::from_utf8_lossy(&text).into_owned())
                    }
                    Err(damaged) => Found::Hit(Candidate { value: Err(damaged.into()), stored: Some(bytes) }),
                }
            }
            FlightOutcome::Hit(bytes) => {
                let value = self.inner.pipeline.decode(key, bytes.clone()).await;
                reserved.shrink(value.as_ref().map_or(bytes.len(), Bytes::len));
                Found::Hit(Candidate { value, stored: Some(bytes) })
            }
            FlightOutcome::Claimed(lease) | FlightOutcome::Retry(lease) => {
                reserved.shrink(0);
                self.inner.metrics.claim();
                let mut vacancy = Vacancy::new(self.clone(), lease).await?;
                vacancy.permit.is_retry = is_retry;
                Found::Vacant(vacancy)
            }
            FlightOutcome::Shared(ComputeOutcome::Value(value)) => {
                self.count_read(None);
                // Each guest gets a copy of its own.
                reserved.reserve(value.len()).await;
                Found::Hit(Candidate { value: Ok(value), stored: None })
            }
            FlightOutcome::Shared(ComputeOutcome::Failed(why)) => {
                self.count_read(None);
                Found::Failed(why)
            }
            FlightOutcome::Shared(ComputeOutcome::Unshareable) if endless => self.unclaimed(self.inner.in_process.unshared(key)),
            FlightOutcome::Shared(ComputeOutcome::Unshareable) => return Box::pin(self.lookup_in_store(lookup, reserved)).await,
            FlightOutcome::Busy | FlightOutcome::Missing | FlightOutcome::TooLarge => {
                self.count_read(None);
                Found::Busy
            }
        };
        if let Some(near) = self.near_cache() {
            let value = if let Found::Hit(candidate) = &found { candidate.value.as_ref().ok() } else { None };
            near.insert(key, value, copy_lifetime);
        }
        Ok(found)
    }

    /// Reads the entry, and claims it only if that does not settle the lookup. `waits`: whether the caller waits for a value
    /// afterwards. Also returns for how long the value can be copied.
    async fn read_or_claim_once(
        &self,
        key: &str,
        waits: bool,
        reserved: &mut Reservation,
    ) -> Result<(FlightOutcome, Option<CopyLifetime>), Error> {
        let (stored, copy_lifetime) = match self.near_cache() {
            Some(near) => Box::pin(self.fetch_for_copy(&near, key, reserved)).await?,
            None => (self.fetch(key, reserved).await?, None),
        };
        let mut stored = self.validate(key, stored).await?;
        if let Some(notice) = stored.take_if(|stored| is_notice(stored)) {
            Box::pin(self.remove_notice(key, notice)).await?;
        }
        let (early, stale) = match self.freshness(stored.as_deref()) {
            // A damaged value can look like a placeholder, for which this caller would wait for ever.
            Freshness::Absent if stored.clone().is_some_and(|stored| Envelope::open(key, stored).is_err()) => {
                return Ok((stored.map_or(FlightOutcome::Busy, FlightOutcome::Hit), None));
            }
            Freshness::Fresh | Freshness::Failed => {
                return Ok((stored.map_or(FlightOutcome::Busy, FlightOutcome::Hit), copy_lifetime));
            }
            // Of the callers in this process that wait, one at a time claims.
            Freshness::Absent if waits => return Ok((stored.map_or(FlightOutcome::Missing, |_| FlightOutcome::Busy), None)),
            Freshness::Absent => (0, None),
            Freshness::Due { early } => {
                stored = stored.map(|stored| reserved.keep_stale(stored)).transpose()?;
                (early, stored.clone())
            }
        };
        let expected = if stored.is_none() { Expected::Nothing } else { Expected::Anything };
        let request = ClaimRequest { early, ..self.claim_request(stored)? };
        match (Box::pin(self.inner.flights.claim(&self.cache_store(reserved), key, &request, expected, reserved)).await, stale) {
            // A store that is full or read-only cannot record a claim, but it did return the entry.
            (Err(error), Some(stale)) if is_outage(&error) => Ok((FlightOutcome::Hit(stale), None)),
            (outcome, _) => Ok((outcome?.0, None)),
        }
    }

    /// What a store that is too full to record a claim still has.
    async fn read_from_full_store(&self, key: &str, reserved: &mut Reservation) -> Result<Option<FlightOutcome>, Error> {
        let stored = self.validate(key, self.fetch(key, reserved).await?).await?;
        Ok(match self.freshness(stored.as_deref()) {
            Freshness::Fresh | Freshness::Failed | Freshness::Due { .. } => stored.map(FlightOutcome::Hit),
            Freshness::Absent => None,
        })
    }

    async fn wait_for_value(
        &self,
        lookup: Lookup<'_>,
        retries: bool,
        expected: Expected,
        reserved: &Reservation,
    ) -> Result<FlightOutcome, Error> {
        let (began, store) = (Instant::now(), self.cache_store(reserved));
        let wait =
            pin!(self.inner.flights.wait(&store, lookup.key, self.claim_request(None)?, lookup.deadline, retries, expected));
        let outcome = watch(EntryWaiter::in_flight(self, lookup.name), began, wait).await?;
        let how = match &outcome {
            FlightOutcome::Hit(_) | FlightOutcome::Shared(_) | FlightOutcome::TooLarge => WaitOutcome::Filled,
            FlightOutcome::Claimed(_) | FlightOutcome::Retry(_) => WaitOutcome::Vacant,
            FlightOutcome::Busy | FlightOutcome::Missing => WaitOutcome::Busy,
        };
        self.inner.metrics.waited(began.elapsed(), how);
        Ok(outcome)
    }

    pub(in crate::cache) fn cache_store(&self, reserved: &Reservation) -> CacheStore<'_> {
        // Callers in Rust have no limit, even with the caches of a guest.
        let memory = self.inner.read_memory.as_ref().filter(|_| reserved.is_limited());
        let (store, key_prefix) = (&self.inner.store, &self.inner.pipeline.key_prefix);
        CacheStore { store, key_prefix, memory, largest_entry: self.largest_entry() }
    }

    pub(in crate::cache) fn claim_request(&self, seen: Option<Bytes>) -> Result<ClaimRequest, Error> {
        let lease = self.inner.expiry.rules.lease();
        Ok(ClaimRequest { claim: Claim::random()?, lease, cold: true, early: 0, seen })
    }
}
