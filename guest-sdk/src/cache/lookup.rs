//! Lookups that let one caller among all processes compute a missing value.

use std::convert::Infallible;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Cache, wit};
use crate::cbor::{self, ValueFormat};
use crate::cycles::Entry;
use crate::cycles::asynchronous::compute_entry;
use crate::imports::asynchronous::list;
use crate::time::millis;
use crate::{ComputeError, Error, Result};

/// How much of an error's text is stored, in bytes.
const MAX_TEXT: usize = 1024;

/// How often one call asks the host, while others keep storing values of another type or keep failing.
pub(super) const MAX_LOOKUPS: u32 = 3;

/// The result of [`Cache::lookup`].
#[derive(Debug)]
pub enum Found<T> {
    /// The value.
    Hit(T),
    /// There is no value, and the caller has to compute it. All others wait for that.
    Vacant(Vacancy),
    /// There is no value, and another caller was still computing it when the wait ended.
    Busy,
    /// There is no value, because computing it failed recently with this error. It is too soon to try again: see [`Vacancy::fail`] and
    /// [`Vacancy::computation_failed`].
    Failed(String),
}

/// The task of computing one entry. Dropping it passes the task to the next waiter.
#[derive(Debug)]
#[must_use = "dropping a vacancy leaves the computation to the next waiter"]
pub struct Vacancy {
    pub(super) inner: wit::Vacancy,
    pub(super) format: ValueFormat,
}

impl Cache {
    /// The value of an entry, or the task of computing it, which exactly one caller among all processes has at a time. The others wait
    /// for up to `wait`: until there is a value, or until the task passes to them because its owner died or gave up. With herd protection,
    /// they get the old value meanwhile if there is one.
    ///
    /// With a wait of [`Duration::MAX`], the caller wants a value in any case. While the store is unreachable, one caller in each host
    /// process therefore gets the task, and [`Vacancy::fill`] returns false; the platform can choose an error instead.
    ///
    /// An entry that is damaged, has another type or was written by other stages counts as missing, and the vacancy replaces it. The
    /// platform can choose an error instead.
    ///
    /// # Errors
    /// As [`Cache::get`]; [`Error::Invalid`] if the caller would wait for an entry that it is computing itself with
    /// [`Cache::get_or_try_insert_with`].
    pub async fn lookup<T: DeserializeOwned>(&self, key: impl AsRef<str>, wait: Duration) -> Result<Found<T>> {
        let entry = self.entry(key.as_ref());
        if !wait.is_zero() && entry.is_being_computed_here() {
            // Others may have set it meanwhile. If not, nobody will while this waits.
            return match self.look(&entry, Duration::ZERO).await {
                Ok(found @ (Found::Hit(_) | Found::Failed(_))) => Ok(found),
                Ok(Found::Vacant(_) | Found::Busy) | Err(Error::Unavailable(_)) => Err(self.recursive(&entry)),
                Err(error) => Err(error),
            };
        }
        self.look(&entry, wait).await
    }

    /// What identifies an entry.
    pub(super) fn entry(&self, key: &str) -> Entry {
        let (cache, identity) = (Rc::clone(&self.versioned_name), Rc::clone(&self.identity));
        Entry { cache, identity, key: key.to_owned(), content: self.content.clone() }
    }

    /// The error of a lookup within its own computation, with the text that the host uses.
    pub(super) fn recursive(&self, entry: &Entry) -> Error {
        Error::Invalid(format!(
            "the entry {:?} of the cache {:?} is looked up within its own computation, which would wait for itself: compute it without \
             that lookup",
            entry.key, self.name
        ))
    }

    async fn look<T: DeserializeOwned>(&self, entry: &Entry, wait: Duration) -> Result<Found<T>> {
        let (key, wait) = (entry.key.as_str(), millis(wait));
        let mut outcome = if self.tags.is_empty() {
            self.inner.lookup_or_failure(key.into(), self.content(), wait).await?
        } else {
            self.inner.lookup_tagged(key.into(), self.content(), wait, self.tags()).await?
        };
        let mut lookups = 1;
        loop {
            let (mismatch, checksum) = match self.found(outcome) {
                Err(unreadable) if lookups < MAX_LOOKUPS => unreadable,
                found => return found.map_err(|(mismatch, _)| mismatch),
            };
            lookups += 1;
            // Only the guest knows the type. The host replaces the entry if it still has this value.
            let (keys, unreadable) = (vec![key.to_owned()], vec![checksum]);
            let outcomes = self.inner.lookup_many(list!(keys), self.content(), wait, self.tags(), list!(unreadable)).await;
            outcome = match outcomes.map_err(Error::from) {
                Err(Error::Corrupt(why)) => return Err(Error::Corrupt(format!("{why} ({mismatch})"))),
                outcomes => outcomes?.pop().ok_or(mismatch)?,
            };
        }
    }
}

impl Cache {
    /// The value of an entry. If there is none, one caller among all processes computes it, and the others wait as long as that takes. If
    /// the computation fails or its process dies, the next caller tries. With herd protection, the others get the old value meanwhile if
    /// there is one.
    ///
    /// [`Cache::with_failures`] sets how long a failure counts for other callers. Without it the platform decides, as after
    /// [`Vacancy::computation_failed`]; if it has no setting either, the next caller tries at once. If a caller that has waited fails
    /// too, all that still wait get [`ComputeError::Failed`].
    ///
    /// An entry that cannot be read counts as missing: see [`Cache::lookup`]. A value that cannot be stored, for whatever reason, is
    /// returned all the same.
    ///
    /// While the store is unreachable, one caller in each host process computes the value, and the others in that process wait for it. The
    /// value is not stored. The platform can choose the store's error or old copies instead.
    ///
    /// ```
    /// # use bellwether_guest::{Cache, ComputeError};
    /// # async fn example(pages: Cache) -> Result<(), ComputeError<std::io::Error>> {
    /// let page: String = pages.get_or_try_insert_with("home", async || std::fs::read_to_string("home.html")).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ComputeError::Compute`] with the error of this caller's own computation; [`ComputeError::Failed`] with the error of another's;
    /// [`ComputeError::Cache`] with the errors of [`Cache::lookup`]. One of them is [`Error::Invalid`] for an entry that is looked up
    /// within its own computation, also indirectly.
    pub async fn get_or_try_insert_with<T, E>(
        &self,
        key: impl AsRef<str>,
        compute: impl AsyncFnOnce() -> Result<T, E>,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Display,
    {
        self.get_or_try_insert_with_expiry(key, async || Ok((compute().await?, None::<Duration>))).await
    }

    /// The same for a computation that cannot fail.
    ///
    /// ```
    /// # use bellwether_guest::Cache;
    /// # async fn example(answers: Cache) -> bellwether_guest::Result<()> {
    /// let answer: u32 = answers.get_or_insert_with("everything", async || 42).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of the cache, as [`Cache::get_or_try_insert_with`]; [`Error::Unavailable`] if another caller, whose computation of this entry
    /// can fail, failed recently.
    pub async fn get_or_insert_with<T>(&self, key: impl AsRef<str>, compute: impl AsyncFnOnce() -> T) -> Result<T>
    where
        T: Serialize + DeserializeOwned,
    {
        // The failures of others do not mean that this computation would fail.
        let compute = async || Ok::<_, Infallible>((compute().await, None::<Duration>));
        self.get_or_compute(key.as_ref(), MAX_LOOKUPS, compute).await.map_err(|error| self.without_computation(error))
    }

    /// The error for a caller whose computation cannot fail.
    pub(super) fn without_computation(&self, error: ComputeError<Infallible>) -> Error {
        match error {
            ComputeError::Cache(error) => error,
            ComputeError::Compute(never) => match never {},
            ComputeError::Failed(why) => Error::Unavailable(format!(
                "the cache {:?} has no value for this entry: computing it failed recently: {why}",
                self.name
            )),
        }
    }

    /// The same as [`Cache::get_or_try_insert_with`] for a value with its own lifetime, which the computation returns with it: a
    /// [`Duration`] of at least 1 ms, or an [`Option`] of one. With `None` it lives as long as the cache's other entries.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use bellwether_guest::{Cache, ComputeError};
    /// # async fn log_in() -> Result<(String, u64), String> { Ok((String::new(), 60)) }
    /// # async fn example(tokens: Cache) -> Result<(), ComputeError<String>> {
    /// let compute = async || {
    ///     let (token, seconds) = log_in().await?;
    ///     Ok((token, Duration::from_secs(seconds)))
    /// };
    /// let token: String = tokens.get_or_try_insert_with_expiry("api", compute).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Cache::get_or_try_insert_with`].
    pub async fn get_or_try_insert_with_expiry<T, E, X>(
        &self,
        key: impl AsRef<str>,
        compute: impl AsyncFnOnce() -> Result<(T, X), E>,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Display,
        X: Into<Option<Duration>>,
    {
        self.get_or_compute(key.as_ref(), 1, compute).await
    }

    /// `lookups`: how often to ask for the vacancy when other callers fail.
    async fn get_or_compute<T, E, X>(
        &self,
        key: &str,
        mut lookups: u32,
        compute: impl AsyncFnOnce() -> Result<(T, X), E>,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Display,
        X: Into<Option<Duration>>,
    {
        let entry = self.entry(key);
        let vacancy = loop {
            match self.lookup(key, Duration::MAX).await {
                Ok(Found::Hit(value)) => return Ok(value),
                Ok(Found::Vacant(vacancy)) => break Some(vacancy),
                Err(Error::Decode { .. }) if entry.is_being_computed_here() => return Err(self.recursive(&entry).into()),
                // After a wait of more than a century, or if a value of another type could not be replaced.
                Ok(Found::Busy) | Err(Error::Decode { .. }) => break None,
                Ok(Found::Failed(_)) if lookups > 1 => lookups -= 1,
                Ok(Found::Failed(why)) => return Err(ComputeError::Failed(why)),
                Err(error) => return Err(error.into()),
            }
        };
        let (value, expire, vacancy) = match (compute_entry(entry, compute).await, vacancy) {
            (Ok((value, expire)), Some(vacancy)) => (value, expire.into(), vacancy),
            (Ok((value, _)), None) => return Ok(value),
            (Err(error), vacancy) => {
                return self.old_value(vacancy, &error.to_string()).await.ok_or(ComputeError::Compute(error));
            }
        };
        // The host counts and logs what it cannot store. That includes no bytes, for a value that cannot be encoded.
        let mut write = self.format.write();
        loop {
            let bytes = write.encode_readable(&value).unwrap_or_default();
            let result = vacancy.inner.fill(list!(bytes), expire.map(millis)).await.map_err(Error::from);
            if write.ends_with(&result) {
                return Ok(value);
            }
        }
    }

    /// Reports a failed computation, and returns the old value if the platform serves it in place of the error.
    pub(super) async fn old_value<T: DeserializeOwned>(&self, vacancy: Option<Vacancy>, why: &str) -> Option<T> {
        let vacancy = vacancy?;
        // The host would refuse a text that is too long for a call.
        let why = why.get(..why.floor_char_boundary(MAX_TEXT)).unwrap_or_default();
        let old = match self.failures {
            Some(expire) => vacancy.fail(why, expire).await.map(|_| None),
            None => vacancy.computation_failed(why).await,
        };
        // The error of the computation says more than why there is no old value.
        old.unwrap_or_default()
    }
}

impl Vacancy {
    /// Stores the value and wakes the waiters. With `expire`, it lives this long. Returns false, and stores nothing, if the entry was
    /// deleted or set meanwhile, or if a tag of the new value ([`Cache::with_tags`]) or of the old one was invalidated.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn fill<T: Serialize + ?Sized>(self, value: &T, expire: Option<Duration>) -> Result<bool> {
        let mut write = self.format.write();
        loop {
            let result = self.inner.fill(list!(write.encode(value)?), expire.map(millis)).await.map_err(Error::from);
            if write.ends_with(&result) {
                return result;
            }
        }
    }

    /// The same with additional tags that became known during the computation. Give tags that are known before it to
    /// [`Cache::with_tags`]: see `docs/caches.md`.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn fill_tagged<T: Serialize + ?Sized>(
        self,
        value: &T,
        expire: Option<Duration>,
        tags: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<bool> {
        let tags: Vec<String> = tags.into_iter().map(Into::into).collect();
        let mut write = self.format.write();
        loop {
            let (bytes, tags) = (write.encode(value)?, tags.clone());
            let result = self.inner.fill_tagged(list!(bytes), expire.map(millis), list!(tags)).await.map_err(Error::from);
            if write.ends_with(&result) {
                return result;
            }
        }
    }

    /// Reports that the value cannot be computed, and why. Nobody tries again for the time `expire`, at least 1 ms. Until then, lookups
    /// fail with the text, of which at most 1 KiB is kept, and other reads find no value. If there is an old value that may still be
    /// served, they get that instead; if it ends sooner, the next caller tries then. Returns false if the entry was deleted or set
    /// meanwhile.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn fail(self, why: &str, expire: Duration) -> Result<bool> {
        Ok(self.inner.fail(why.into(), millis(expire)).await?)
    }

    /// Reports that the computation failed, and why, and lets the platform decide how long the failure counts. For that time nobody tries
    /// again, as after [`Vacancy::fail`]; if the platform has no setting, the next caller tries at once.
    ///
    /// If the platform serves old values in place of errors, this returns the value that the entry still has: the old one, if it may still
    /// be served, or a new one that was set meanwhile.
    ///
    /// # Errors
    /// [`Error::Unavailable`] and [`Error::Limit`]: the failure may then not be recorded, and the next caller tries at once. The errors of
    /// [`Cache::get`] if the value cannot be read.
    pub async fn computation_failed<T: DeserializeOwned>(self, why: &str) -> Result<Option<T>> {
        let value = wit::Vacancy::computation_failed(self.inner, why.into()).await?;
        value.as_deref().map(cbor::decode).transpose()
    }
}
