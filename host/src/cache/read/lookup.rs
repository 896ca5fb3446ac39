//! [`Cache::lookup`]: the value of an entry, or a vacancy for one caller among all processes.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::driver::{Outcome, Request};
use crate::cache::contract::{self, LookupOptions};
use crate::cache::key::KeyParts;
use crate::cache::metrics::Operation;
use crate::cache::{Cache, Key, Vacancy};
use crate::clock::{MAX_TIME, Wait};
use crate::error::{Error, Unavailable, UnavailableReason};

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

impl Cache {
    /// Returns the value of an entry, or the duty to compute it, which one caller among all processes has at a time. The others
    /// wait for at most `wait`, until there is a value, or until the duty passes to them because its holder gave up or died. With
    /// herd protection, they get the stale value meanwhile if there is one.
    ///
    /// If the store cannot be reached, the lookup retries until the wait is over. A wait of over 100 years, such as
    /// [`Duration::MAX`], never ends, and its caller needs a value in any case. So while the store is unavailable, such a caller gets a
    /// vacancy that is exclusive in its process only: see [`Vacancy::is_claimed`] and
    /// [`CacheSettings::compute_without_store`](crate::cache::CacheSettings::compute_without_store). Such a caller also gets one after
    /// [`CacheSettings::max_wait`](crate::cache::CacheSettings::max_wait).
    ///
    /// An entry that is damaged, has another type or was written by other stages counts as missing, and the vacancy replaces it:
    /// see [`CacheSettings::replace_unreadable`](crate::cache::CacheSettings::replace_unreadable). An entry stays if a newer release
    /// wrote it, or if a stage is busy, slow or at a limit. A caller without a deadline then gets a vacancy as if the store were unavailable,
    /// and any other the error.
    ///
    /// # Errors
    /// As [`Cache::get`]. [`Invalid::NoRuntime`](crate::error::Invalid::NoRuntime) outside of a tokio runtime, which releases the claims of lookups that are given
    /// up. [`Invalid::Recursive`](crate::error::Invalid::Recursive) if the caller would wait for an entry that the same task is computing by
    /// [`Cache::get_or_try_insert_with`]. [`Limit::StoreFull`](crate::error::Limit::StoreFull) if there is no value and the store has no memory left to record a
    /// claim: the caller can compute the value all the same, but many others may do so too.
    pub async fn lookup<T: DeserializeOwned>(&self, key: impl Into<Key<'_>>, wait: Duration) -> Result<Found<T>, Error> {
        let options = LookupOptions { wait: wait_of(wait), ..LookupOptions::default() };
        let mut found = contract::lookup(self, &[key.into()], options, |_, value| self.value_from_cbor(&value)).await?;
        Ok(found.pop().unwrap_or(Found::Busy))
    }

    /// [`Cache::lookup`] for many entries at once: returns what it finds, in the order of the keys. Compute the values of all
    /// vacancies, store them with [`Vacancy::fill_many`], and then ask again for the entries that were [`Found::Busy`].
    /// [`Cache::get_or_try_insert_many_with`] does all that.
    ///
    /// The call waits only while all entries are busy, for at most `wait`. So it never waits while it has a vacancy. Callers
    /// whose keys overlap cannot deadlock if they fill or drop their vacancies before they ask again.
    ///
    /// An entry is also busy if its key has got a vacancy earlier in the list, or if the values before it have reached
    /// [`CacheLimits::batch_bytes`](crate::cache::CacheLimits::batch_bytes). For a call without a deadline, missing entries are also
    /// busy while other callers take turns on one of them, because its values keep being voided.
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
        let options = LookupOptions { wait: wait_of(wait), ..LookupOptions::default() };
        Ok(contract::lookup(self, &keys, options, |_, value| self.value_from_cbor(&value)).await?.into_vec())
    }

    pub(in crate::cache) fn lookup_one<'a, T: 'a, R: Fn(&str, Bytes) -> Result<T, Error>>(
        &'a self,
        key: KeyParts<'a>,
        request: &'a Request<R>,
    ) -> impl Future<Output = Result<Found<T>, Error>> + 'a {
        self.timed(Operation::Lookup, async move {
            self.require_envelope("lookup")?;
            self.read_one(key, request).await.map(Outcome::into_found)
        })
    }

    pub(in crate::cache) async fn lookup_list<T, R: Fn(&str, Bytes) -> Result<T, Error>>(
        &self,
        keys: &[KeyParts<'_>],
        request: &Request<R>,
    ) -> Result<Vec<Found<T>>, Error> {
        let lookup = async {
            self.require_envelope("lookup")?;
            self.read_list(keys, request).await?.into_iter().map(|outcome| outcome.map(Outcome::into_found)).collect()
        };
        self.timed(Operation::LookupMany, lookup).await
    }

    /// [`Found::Failed`] as an error, for interfaces that have no other way to report it.
    pub(crate) fn no_value(&self, why: String) -> Error {
        Unavailable { store: self.inner.store.free.address().to_owned(), why: UnavailableReason::NoValue(why) }.into()
    }
}

impl<T> Outcome<T> {
    pub(in crate::cache) fn into_found(self) -> Found<T> {
        match self {
            Self::Hit(value) => Found::Hit(value),
            Self::Vacant(vacancy) => Found::Vacant(vacancy),
            Self::Busy | Self::Miss(_) => Found::Busy,
            Self::Failed(why) => Found::Failed(why),
        }
    }
}

/// The wait for a caller that gives a time: over 100 years means for ever.
#[must_use]
pub fn wait_of(time: Duration) -> Wait {
    match time {
        Duration::ZERO => Wait::None,
        time if time > MAX_TIME => Wait::Forever,
        time => Wait::UpTo(time),
    }
}
