//! [`Cache::get`]: the values that there are. With herd protection, a get can find that its caller is to compute the value.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::driver::{Outcome, Request};
use super::rules::Purpose;
use crate::cache::contract::{self, GetOptions, only_value};
use crate::cache::key::{KeyParts, first_positions};
use crate::cache::metrics::Operation;
use crate::cache::{Cache, Key, Ttl};
use crate::cbor;
use crate::error::{Error, Invalid};
use crate::spans;
use crate::stage::one_build;

impl Cache {
    /// Returns the value of an entry; `None` if there is none. A null is a value: read an `Option` to tell it from a missing
    /// entry.
    ///
    /// With herd protection, `None` can also mean that the entry has a stale value and the caller is to compute a fresh one, and
    /// [`Cache::set`] it. A handle and its clones count as one caller there. Tasks that share a handle should use
    /// [`Cache::lookup`] or [`Cache::get_or_try_insert_with`], which give each its own [`Vacancy`](crate::cache::Vacancy).
    ///
    /// # Errors
    /// [`Invalid::Type`] if the value is not a `T`, [`Error::Invalid`] for an invalid key, [`Error::Limit`] for one that is too large,
    /// [`Error::Unavailable`], [`Error::Stage`] if a stage fails, and [`Error::Corrupt`] if the entry cannot be read.
    pub async fn get<T: DeserializeOwned>(&self, key: impl Into<Key<'_>>) -> Result<Option<T>, Error> {
        let value = only_value(contract::get(self, &[key.into()], GetOptions::default()).await?)?;
        value.map(|value| self.value_from_cbor(&value)).transpose()
    }

    /// Returns the values of many entries, in the order of the keys.
    ///
    /// # Errors
    /// [`crate::error::Limit::Count`] for too many keys, [`crate::error::Limit::Size`] for more than
    /// [`CacheLimits::batch_bytes`](crate::cache::CacheLimits::batch_bytes) of values, and those of [`Cache::get`]; one unreadable entry fails the whole call.
    pub async fn get_many<'k, T: DeserializeOwned, K: Into<Key<'k>>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<T>>, Error> {
        let keys: Vec<Key<'_>> = self.collect_batch(keys.into_iter().map(Into::into))?;
        let answers = contract::get(self, &keys, GetOptions::default()).await?;
        let mut values = Vec::with_capacity(answers.len());
        for answer in &answers {
            values.push(answer.as_ref().map_err(Clone::clone)?.value().map(|value| self.value_from_cbor(value)).transpose()?);
        }
        // Nothing fails from here on, so the caller learns which values it is to compute.
        answers.into_iter().flatten().for_each(|answer| drop(answer.deliver()));
        Ok(values)
    }

    /// Returns the bytes of an entry that was set by [`Cache::set_bytes`], or of any CBOR byte string; `None` if there is no
    /// entry.
    ///
    /// # Errors
    /// [`Invalid::NotByteString`] for any other value, and those of [`Cache::get`].
    pub async fn get_bytes(&self, key: impl Into<Key<'_>>) -> Result<Option<Bytes>, Error> {
        let value = only_value(contract::get(self, &[key.into()], GetOptions::default()).await?)?;
        value.map(|value| cbor::unwrap_bytes(&value).ok_or_else(|| Invalid::NotByteString.into())).transpose()
    }

    /// Whether an entry exists. One that was invalidated by a tag does not; the next reader deletes it.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid key, [`Error::Limit`] for one that is too large, [`Error::Unavailable`], and
    /// [`Error::Stage`] if the identity fails.
    pub async fn exists(&self, key: impl Into<Key<'_>>) -> Result<bool, Error> {
        let key = key.into();
        let exists = async { Ok(self.read_ttl(&key).await? != Ttl::Absent) };
        self.timed(Operation::Exists, exists).await
    }

    /// How much longer the store keeps an entry.
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn ttl(&self, key: impl Into<Key<'_>>) -> Result<Ttl, Error> {
        let key = key.into();
        self.timed(Operation::Ttl, self.read_ttl(&key)).await
    }

    pub(in crate::cache) async fn read_ttl(&self, key: &Key<'_>) -> Result<Ttl, Error> {
        let (ttl, tags) = self.inner.store.ttl_and_tags(&self.stored_key(key.parts()).await?).await?;
        // An entry without an envelope has no tags, even if its bytes look as if it had.
        let tags = if self.has_envelope() { tags } else { Vec::new() };
        Ok(if self.any_invalidated(&self.inner.store, &tags).await? { Ttl::Absent } else { ttl })
    }

    /// The get of one key.
    pub(in crate::cache) fn get_one<'a>(&'a self, key: KeyParts<'a>) -> impl Future<Output = Result<Outcome<Bytes>, Error>> + 'a {
        let get = async move { self.read_one(key, &self.request(Purpose::Get, as_cbor)).await };
        self.timed(Operation::Get, get)
    }

    /// The get of many keys. Each is read once: a large entry would otherwise be sent many times, before its size could be counted.
    pub(in crate::cache) async fn get_list(&self, keys: &[KeyParts<'_>]) -> Result<Vec<Outcome<Bytes>>, Error> {
        let get = async {
            let (request, firsts) = (self.request(Purpose::Get, as_cbor), first_positions(keys));
            let is_first = |position: &usize| firsts.get(*position) == Some(position);
            let distinct: Vec<_> = (0..keys.len()).filter(is_first).filter_map(|position| keys.get(position).copied()).collect();
            let mut read = self.read_list(&distinct, &request).await?.into_iter();
            let (mut all, mut bytes) = (Vec::<Outcome<Bytes>>::with_capacity(keys.len()), 0);
            for first in &firsts {
                let outcome = match all.get(*first) {
                    Some(Outcome::Hit(value)) => Outcome::Hit(value.clone()),
                    Some(_) => Outcome::Miss(None),
                    None => read.next().unwrap_or(Ok(Outcome::Miss(None)))?,
                };
                if let Outcome::Hit(value) = &outcome {
                    self.add_size(&mut bytes, value)?;
                }
                all.push(outcome);
            }
            Ok(all)
        };
        self.timed(Operation::GetMany, get).await
    }

    /// The gets of independent tasks of a guest. Each counts as a call, unless it is left to a get of its own.
    pub(in crate::cache) async fn get_joined(&self, keys: &[KeyParts<'_>]) -> Result<Vec<Result<Outcome<Bytes>, Error>>, Error> {
        let request = Request { max_bytes: usize::MAX, ..self.request(Purpose::JoinedGet, as_cbor) };
        let began = Instant::now();
        let span = self.span(Operation::Get);
        let outcomes = spans::in_span(span.clone(), one_build(self.read_list(keys, &request))).await?;
        if let Some(failed) = outcomes.iter().find(|outcome| outcome.is_err()) {
            spans::record(&span, failed);
        }
        let took = began.elapsed();
        for outcome in outcomes.iter().filter(|outcome| !matches!(outcome, Ok(Outcome::Busy))) {
            self.inner.metrics.record(Operation::Get, took, outcome.as_ref().err());
        }
        Ok(outcomes)
    }
}

/// Reads a value as the CBOR that it is.
#[allow(clippy::unnecessary_wraps, reason = "other ways to read a value can fail")]
fn as_cbor(_key: &str, value: Bytes) -> Result<Bytes, Error> {
    Ok(value)
}
