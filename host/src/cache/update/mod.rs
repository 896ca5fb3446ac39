//! Changes a value without losing the update of another caller. A [`Revision`] can make every change. Increments and
//! touches first try a shorter way.

use std::time::Duration;

use bellwether_cbor::{AsChange, Change};
use bytes::Bytes;
use futures_util::FutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::revision::{CborChange, Committed, Revision};
use super::contract::{self, Applied, CborOperation, WriteOptions};
use super::metrics::Operation;
use super::{Cache, Key};
use crate::error::Error;
use crate::lock::LockHolder;

pub(super) mod counter;
pub(super) mod increment;
pub(super) mod revision;
mod touch;
pub(super) mod turns;

impl Cache {
    /// Reads a value, computes its change, and writes that if the entry is still the same. Otherwise it begins again, for up to the
    /// [`update_timeout`](super::CacheSettings::update_timeout). So `function` can run several times. The call returns its last result.
    ///
    /// The entry keeps its expiry. It also keeps its tags, unless this handle [has tags](Cache::with_tags). The value is read from the
    /// store itself, and a stale value counts as a value.
    ///
    /// To a reader of `T`, an update is a `get` and a `set`. Beyond that, it keeps the fields that `T` ignores, and the stored form of
    /// what the function does not change. It fails if it cannot keep such a field. [`Replace`](super::Replace) keeps neither.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), bellwether::Error> {
    /// # let caches = bellwether::Caches::new(std::sync::Arc::new(bellwether::store::memory::MemoryStore::new()));
    /// let seats = caches.cache("seats").open()?;
    /// seats.set("Hamlet", &1, None).await?;
    ///
    /// let book = |free: Option<u32>| free.unwrap_or(0).checked_sub(1).ok_or("sold out");
    /// assert_eq!(seats.update("Hamlet", book).await?, Ok(0));
    /// assert_eq!(seats.update("Hamlet", book).await?, Err("sold out"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get`] and [`Cache::set`], and [`Contended`](crate::error::UnavailableReason::Contended) when the time is over.
    /// The entry was not changed, unless the error [may have happened](Error::may_have_happened).
    #[doc(alias("compare-and-swap", "CAS"))]
    pub async fn update<T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        key: impl Into<Key<'_>>,
        function: impl FnMut(Option<T>) -> R,
    ) -> Result<R, Error> {
        self.update_if_held(None, &key.into(), function).await
    }

    /// [`Cache::update`] for the only holder of a lock. It checks the lock after the read, and so never replaces the value of
    /// a later holder. The lock can be in another store.
    ///
    /// # Errors
    /// [`Error::NotHeld`] if the lock is lost, and those of [`Cache::update`].
    pub async fn update_under<T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        guard: &impl LockHolder,
        key: impl Into<Key<'_>>,
        function: impl FnMut(Option<T>) -> R,
    ) -> Result<R, Error> {
        self.update_if_held(Some(guard), &key.into(), function).await
    }

    /// Adds to a counter, and returns the sum. A counter is an entry whose value is an integer. A missing one begins at 0, and only then
    /// gets `expire`; `None`: the cache's default. It has no stale period. In a cache without a serializer, a counter is a decimal number in
    /// ASCII.
    ///
    /// # Errors
    /// [`NotANumber`](crate::error::Invalid::NotANumber) if the value or the sum is no `i64`, and those of [`Cache::update`].
    #[doc(alias = "INCR")]
    pub async fn increment(&self, key: impl Into<Key<'_>>, by: i64, expire: Option<Duration>) -> Result<i64, Error> {
        self.add(&key.into(), by, expire).await
    }

    /// Restarts the expiry of an entry with `expire`; `None`: the cache's default. A stale value becomes fresh. Nothing else changes, so the
    /// tags of this handle do not apply. Returns false if there is no entry.
    ///
    /// If neither the call nor the cache has an expiry, the entry keeps its own.
    ///
    /// # Errors
    /// Those of [`Cache::update`].
    #[doc(alias("TTL", "EXPIRE"))]
    pub async fn touch(&self, key: impl Into<Key<'_>>, expire: Option<Duration>) -> Result<bool, Error> {
        self.restart_expiry(&key.into(), expire).await
    }

    /// Stores a value as [`Cache::set`] does, unless the entry exists. Returns whether it did. The entry has no jitter and no stale
    /// period.
    ///
    /// # Errors
    /// Those of [`Cache::update`].
    #[doc(alias = "SETNX")]
    pub async fn set_if_absent<T: Serialize + ?Sized>(
        &self,
        key: impl Into<Key<'_>>,
        value: &T,
        expire: Option<Duration>,
    ) -> Result<bool, Error> {
        let operation = CborOperation::SetIfAbsent(self.value_to_cbor(value)?);
        Ok(contract::apply(self, &key.into(), None, operation, WriteOptions::expiring(expire)).await? == Applied::Done)
    }

    pub(super) async fn write_if_absent(&self, key: &Key<'_>, value: Bytes, expire: Option<Duration>) -> Result<bool, Error> {
        let set = async {
            let deadline = self.update_deadline();
            self.inner.expiry.exact_lifetime(expire)?;
            let mut revision = Revision::read_at_once(self, &self.stored_key(key.parts()).await?, deadline).await?.1;
            loop {
                revision.forget_expired();
                if revision.has_value()
                    || revision.attempt(None, CborChange::Set(value.clone()), expire, &self.tags).await?.is_some()
                {
                    return Ok(!revision.has_value());
                }
                revision.read_again().await?;
            }
        };
        self.timed(Operation::SetIfAbsent, set.boxed()).await
    }

    async fn update_if_held<T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        guard: Option<&dyn LockHolder>,
        key: &Key<'_>,
        mut function: impl FnMut(Option<T>) -> R,
    ) -> Result<R, Error> {
        let (mut value, mut revision) = Revision::read(self, key).await?;
        loop {
            let (result, change, expire) = self.compute_change(value.take().as_deref(), &mut function)?;
            let Committed::Conflict(newer) = revision.commit(change, expire, &self.tags, guard).await? else { return Ok(result) };
            value = newer;
        }
    }

    fn compute_change<T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        stored: Option<&[u8]>,
        function: impl FnOnce(Option<T>) -> R,
    ) -> Result<(R, CborChange, Option<Duration>), Error> {
        let format = self.inner.pipeline.value_format();
        let (value, original) = stored.map(|stored| format.read_original(stored)).transpose()?.unzip();
        let result = function(value);
        let original = original.flatten().filter(|_| !result.replaces_whole_value());
        let set = |value| format.write_update(value, original).map(|bytes| CborChange::Set(bytes.into()));
        let (change, expire) = match result.as_change() {
            Change::Set(value) => (set(value)?, None),
            Change::SetFor(value, expire) => (set(value)?, Some(expire)),
            Change::Delete => (CborChange::Delete, None),
            Change::Keep => (CborChange::Keep, None),
        };
        Ok((result, change, expire))
    }
}
