//! Lookups, which give one caller among all processes the task of computing a missing value.

use std::rc::Rc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Cache, convert, owned, wit};
use crate::cbor::ValueFormat;
use crate::cycles::Entry;
use crate::error::only;
use crate::imports::asynchronous::argument;
use crate::time::millis;
use crate::{Error, Result};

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
    inner: wit::Vacancy,
    format: ValueFormat,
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
        only(self.lookup_many([key], wait).await?)
    }

    /// [`Cache::lookup`] for many entries at once: returns what it finds, in the order of the keys. Compute the values of all vacancies,
    /// store them with [`Vacancy::fill_many`], and then ask again for the entries that were [`Found::Busy`].
    /// [`Cache::get_or_try_insert_many_with`] does all that.
    ///
    /// The call waits only while all entries are busy, for at most `wait`. Callers whose keys overlap cannot deadlock if they fill or drop
    /// their vacancies before they ask again. An entry is also busy if its key has got a vacancy earlier in the list, or if the values
    /// before it have reached the platform's limit for one call.
    ///
    /// # Errors
    /// Those of [`Cache::lookup`] for any of the keys. [`Error::Limit`] for too many keys: until the call returns, each counts as an open
    /// resource of the guest. The caller has no vacancy after an error.
    pub async fn lookup_many<T: DeserializeOwned>(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
        wait: Duration,
    ) -> Result<Vec<Found<T>>> {
        self.look_many(&owned(keys), wait).await?.into_iter().collect()
    }

    /// The same, with an error of its own for each value that has another type and could not be replaced.
    pub(super) async fn look_many<T: DeserializeOwned>(&self, keys: &[String], wait: Duration) -> Result<Vec<Result<Found<T>>>> {
        let entries = keys.iter().map(|key| self.entry(key)).enumerate();
        let own: Vec<_> = entries.filter(|(_, entry)| !wait.is_zero() && entry.is_being_computed_here()).collect();
        let Some((_, first)) = own.first() else { return self.look_replacing(keys, wait).await };
        // Others may have set them meanwhile. If not, nobody will while this waits.
        let found = match self.look_replacing(keys, Duration::ZERO).await {
            Err(Error::Unavailable(_)) => return Err(self.recursive(first)),
            found => found?,
        };
        match own.iter().find(|(at, _)| !matches!(found.get(*at), Some(Ok(Found::Hit(_) | Found::Failed(_))))) {
            Some((_, entry)) => Err(self.recursive(entry)),
            None => Ok(found),
        }
    }

    /// Asks the host, and asks it again for the entries whose values have another type. Only the guest knows the type. The host replaces
    /// an entry if it still has the value with the checksum that the guest names.
    async fn look_replacing<T: DeserializeOwned>(&self, keys: &[String], given: Duration) -> Result<Vec<Result<Found<T>>>> {
        let mut wait = given;
        let mut found: Vec<_> = keys.iter().map(|_| Ok(Found::Busy)).collect();
        let (mut open, mut unreadable): (Vec<_>, _) = (keys.iter().zip(&mut found).collect(), Vec::new());
        for _ in 0..MAX_LOOKUPS {
            let outcomes = self.ask(owned(open.iter().map(|(key, _)| key)), wait, std::mem::take(&mut unreadable)).await;
            let outcomes = match (outcomes, open.first()) {
                (Err(_), _) if wait != given => {
                    // The caller asks again with its own wait, which decides whether a value is computed without the store.
                    for (_, place) in open {
                        *place = Ok(Found::Busy);
                    }
                    break;
                }
                (Err(Error::Corrupt(why)), Some((_, Err(mismatch)))) => {
                    return Err(Error::Corrupt(format!("{why} ({mismatch})")));
                }
                (outcomes, _) => outcomes?,
            };
            for ((key, place), outcome) in std::mem::take(&mut open).into_iter().zip(outcomes) {
                *place = match self.found(outcome) {
                    Ok(Found::Busy) => Ok(Found::Busy),
                    Ok(found) => {
                        // The caller has something to do, and may have a vacancy that others wait for.
                        wait = Duration::ZERO;
                        Ok(found)
                    }
                    Err((mismatch, checksum)) => {
                        unreadable.push(checksum);
                        *place = Err(mismatch);
                        open.push((key, place));
                        continue;
                    }
                };
            }
            if open.is_empty() {
                break;
            }
        }
        Ok(found)
    }

    async fn ask(&self, keys: Vec<String>, wait: Duration, unreadable: Vec<u32>) -> Result<Vec<wit::Outcome>> {
        let (content, wait, tags) = (self.content(), convert::wait(wait), self.tags.to_vec());
        let options = wit::LookupOptions { content, wait, tags, unreadable, extension: None };
        Ok(self.inner.lookup(argument!(keys), argument!(options)).await?)
    }

    /// What the host has found. For a value of another type the error comes with its checksum.
    fn found<T: DeserializeOwned>(&self, outcome: wit::Outcome) -> Result<Found<T>, (Error, u32)> {
        Ok(match outcome {
            wit::Outcome::Hit(value) => {
                Found::Hit(self.format.decode(&value).map_err(|mismatch| (mismatch, crc32fast::hash(&value)))?)
            }
            wit::Outcome::Vacant(inner) => Found::Vacant(Vacancy { inner, format: self.format }),
            wit::Outcome::Busy => Found::Busy,
            wit::Outcome::Failed(why) => Found::Failed(why),
        })
    }

    /// What identifies an entry.
    pub(super) fn entry(&self, key: &str) -> Entry {
        let (cache, version, identity) = (Rc::clone(&self.name), self.version.clone(), Rc::clone(&self.identity));
        Entry { cache, version, identity, key: key.to_owned(), content: self.content.clone() }
    }

    /// The error of a lookup within its own computation, with the text that the host uses.
    fn recursive(&self, entry: &Entry) -> Error {
        Error::Invalid(format!(
            "the entry {:?} of the cache {:?} is looked up within its own computation, which would wait for itself: compute it without \
             that lookup",
            entry.key, self.name
        ))
    }
}

impl Vacancy {
    /// Stores the value and wakes the waiters. With `expire`, it lives this long. Returns false, and stores nothing, if the entry was
    /// deleted or set meanwhile, or if a tag of the new value ([`Cache::with_tags`]) or of the old one was invalidated.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn fill<T: Serialize + ?Sized>(self, value: &T, expire: Option<Duration>) -> Result<bool> {
        self.fill_tagged(value, expire, Vec::<String>::new()).await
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
        let fill = (&self, self.format.encode(value)?);
        only(Self::fill_cbor(vec![fill], expire, tags.into_iter().map(Into::into).collect()).await?)?
    }

    /// [`Vacancy::fill`] for many vacancies, in one round trip to each node of the store. Returns the result of each, in their order: one
    /// value that cannot be stored does not keep the others from it.
    pub async fn fill_many<T: Serialize>(
        fills: impl IntoIterator<Item = (Self, T)>,
        expire: Option<Duration>,
    ) -> Vec<Result<bool>> {
        let fills: Vec<_> = fills.into_iter().collect();
        let (mut encoded, mut errors) = (Vec::new(), Vec::new());
        for (vacancy, value) in &fills {
            errors.push(vacancy.format.encode(value).map(|bytes| encoded.push((vacancy, bytes))).err());
        }
        let count = encoded.len();
        let filled = Self::fill_cbor(encoded, expire, Vec::new()).await;
        let mut filled = filled.unwrap_or_else(|error| vec![Err(error); count]).into_iter();
        errors.into_iter().map(|error| error.map_or_else(|| filled.next().unwrap_or(Ok(false)), Err)).collect()
    }

    /// Reports that the value cannot be computed, and why. Nobody tries again for the time `expire`, at least 1 ms. Until then, lookups
    /// fail with the text, of which at most 1 KiB is kept, and other reads find no value. If there is an old value that may still be
    /// served, they get that instead; if it ends sooner, the next caller tries then. Returns false if the entry was deleted or set
    /// meanwhile.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn fail(self, why: &str, expire: Duration) -> Result<bool> {
        Ok(self.inner.fail(why.into(), Some(millis(expire))).await?.recorded)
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
        self.inner.fail(why.into(), None).await?.value.map(|value| self.format.decode(&value)).transpose()
    }

    pub(super) async fn fill_cbor(
        fills: Vec<(&Self, Vec<u8>)>,
        expire: Option<Duration>,
        tags: Vec<String>,
    ) -> Result<Vec<Result<bool>>> {
        if fills.is_empty() {
            return Ok(Vec::new());
        }
        let values: Vec<_> = fills.into_iter().map(|(vacancy, value)| (&vacancy.inner, value)).collect();
        let options = wit::FillOptions { expire: expire.map(millis), tags, extension: None };
        let fillings = wit::Vacancy::fill(argument!(values), argument!(options)).await?;
        Ok(fillings.into_iter().map(|filling| Ok(filling? == wit::Filling::Stored)).collect())
    }
}
