//! The value of an entry, or its computation, which runs once among all processes.

use std::convert::Infallible;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, TryFutureExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error as ThisError;

use self::pending_fills::PendingFill;
use super::claim::recursion::Computation;
use super::{Cache, Found, Key, Vacancy};
use crate::error::Error;

mod many;
pub(super) mod pending_fills;
mod refresh;

/// Why there is no value.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
pub enum ComputeError<E> {
    /// The call is invalid, or the cache failed and [`CacheSettings`](super::CacheSettings) ask for its error.
    #[error(transparent)]
    Cache(#[from] Error),
    /// The value could not be computed.
    #[error("the value could not be computed: {0}")]
    Compute(E),
    /// Other callers failed to compute the value while this one waited, or so recently that it is too soon to try again: see
    /// [`CacheSettings::cache_failures`](super::CacheSettings::cache_failures).
    #[error("the value could not be computed recently: {0}")]
    Failed(String),
}

/// How often a caller whose computation cannot fail asks for its turn, when other callers fail.
pub(super) const INFALLIBLE_LOOKUPS: u32 = 3;

impl Cache {
    /// Returns the value of an entry. If there is none, one caller among all processes computes it, and the others wait until it
    /// has succeeded, or for [`max_wait`](super::CacheSettings::max_wait). If it fails, or its process dies, a waiter computes the
    /// value. With herd protection, the others get the stale value meanwhile if there is one.
    ///
    /// [`CacheSettings`](super::CacheSettings) decide what follows a failed computation; by default the next caller tries at
    /// once. If a caller that has waited fails too, all that still wait get [`ComputeError::Failed`].
    ///
    /// An entry that cannot be read counts as missing: see [`Cache::lookup`]. A value that cannot be stored, for whatever reason,
    /// is returned all the same.
    ///
    /// While the store is unavailable, or too full to record a claim, one caller in each process computes the value, and the others in
    /// that process wait for it. It is not stored. With [`CacheSettings`](super::CacheSettings), the caller can get the error instead,
    /// or an old copy.
    ///
    /// [`Cache::get_or_try_insert_with_expiry`] takes an expiry with the value, [`Cache::get_or_insert_with`] a computation that
    /// cannot fail, and [`Cache::get_or_refresh_with`] does not wait for a refresh.
    ///
    /// ```
    /// # async fn example(pages: bellwether::Cache) -> Result<(), bellwether::cache::ComputeError<std::io::Error>> {
    /// let page: String = pages.get_or_try_insert_with("home", || async { std::fs::read_to_string("home.html") }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ComputeError::Compute`] with the error of this caller's own computation; [`ComputeError::Failed`] with another caller's;
    /// [`ComputeError::Cache`] with those of [`Cache::lookup`]. Among them is [`Invalid::Recursive`](crate::error::Invalid::Recursive) if the
    /// same task is already computing this entry, directly or through other entries.
    #[doc(alias("singleflight", "memoize", "cache stampede"))]
    pub async fn get_or_try_insert_with<T, E, F>(
        &self,
        key: impl Into<Key<'_>>,
        compute: impl FnOnce() -> F,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Display,
        F: Future<Output = Result<T, E>>,
    {
        self.get_or_try_insert_with_expiry(key, || compute().map_ok(|value| (value, None))).await
    }

    /// [`Cache::get_or_try_insert_with`] for values that know their own lifetime, such as tokens. The computation returns the
    /// value and its expiry, a `Duration` from 1 ms or an `Option` of one; `None`: the cache's default.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn login() -> Result<(String, Duration), std::io::Error> { todo!() }
    /// # async fn example(tokens: bellwether::Cache) -> Result<(), bellwether::cache::ComputeError<std::io::Error>> {
    /// let login = || async {
    ///     let (token, lifetime) = login().await?;
    ///     Ok((token, lifetime))
    /// };
    /// let token: String = tokens.get_or_try_insert_with_expiry("api", login).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get_or_try_insert_with`]. A value with an expiry that [`Cache::set`] refuses is returned and not stored.
    pub async fn get_or_try_insert_with_expiry<T, X, E, F>(
        &self,
        key: impl Into<Key<'_>>,
        compute: impl FnOnce() -> F,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        X: Into<Option<Duration>>,
        E: Display,
        F: Future<Output = Result<(T, X), E>>,
    {
        match self.value_or_vacancy(key).await? {
            Ok(value) => Ok(value),
            // Boxed here and below, so that hits do not reserve room for this future.
            Err(vacancy) => Box::pin(vacancy.compute(vacancy.computation(true), compute)).await,
        }
    }

    /// [`Cache::get_or_try_insert_with`] for a computation that cannot fail.
    ///
    /// ```
    /// # async fn example(answers: bellwether::Cache) -> Result<(), bellwether::Error> {
    /// let answer: u32 = answers.get_or_insert_with("answer", || async { 42 }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of the cache, as for [`Cache::get_or_try_insert_with`]. If another caller's computation failed recently, and it is
    /// too soon to try again, [`Error::Unavailable`] with
    /// [`UnavailableReason::NoValue`](crate::error::UnavailableReason::NoValue).
    #[doc(alias("singleflight", "memoize", "cache stampede"))]
    pub async fn get_or_insert_with<T, F>(&self, key: impl Into<Key<'_>>, compute: impl FnOnce() -> F) -> Result<T, Error>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = T>,
    {
        let (key, mut lookups) = (key.into(), 1);
        let value = async {
            let vacancy = loop {
                match self.value_or_vacancy(&key).await {
                    Ok(Ok(value)) => return Ok(value),
                    Ok(Err(vacancy)) => break vacancy,
                    Err(ComputeError::Failed(_)) if lookups < INFALLIBLE_LOOKUPS => lookups += 1,
                    Err(error) => return Err(error),
                }
            };
            Box::pin(vacancy.compute(vacancy.computation(true), || compute().map(|value| Ok::<_, Infallible>((value, None)))))
                .await
        };
        value.await.map_err(|error| self.without_computation(error))
    }

    /// The error for a caller whose computation cannot fail.
    pub(super) fn without_computation(&self, error: ComputeError<Infallible>) -> Error {
        match error {
            ComputeError::Cache(error) => error,
            ComputeError::Compute(never) => match never {},
            ComputeError::Failed(why) => self.no_value(why),
        }
    }

    /// The value, or the duty to compute it.
    async fn value_or_vacancy<T: DeserializeOwned, E>(
        &self,
        key: impl Into<Key<'_>>,
    ) -> Result<Result<T, Arc<Vacancy>>, ComputeError<E>> {
        match self.lookup(key, Duration::MAX).await? {
            Found::Hit(value) => Ok(Ok(value)),
            Found::Vacant(vacancy) => Ok(Err(Arc::new(vacancy))),
            Found::Failed(why) => Err(ComputeError::Failed(why)),
            Found::Busy => Err(ComputeError::Failed("another caller has been computing it for a century".to_owned())),
        }
    }
}

/// Runs the computation of these vacancies. Their waiters learn of a panic.
async fn run<F: Future>(computation: Arc<Computation>, vacancies: &[Vacancy], compute: impl FnOnce() -> F) -> F::Output {
    // The panic goes on, so nobody sees what it has left behind.
    let panic = match AssertUnwindSafe(computation.scope(compute)).catch_unwind().await {
        Ok(result) => return result,
        Err(panic) => panic,
    };
    many::fail_all(vacancies, "it panicked").await;
    resume_unwind(panic)
}

impl Vacancy {
    fn computation(&self, is_awaited: bool) -> Arc<Computation> {
        Computation::of(&self.cache, std::slice::from_ref(self), is_awaited)
    }

    /// Computes the value, and stores it.
    async fn compute<T, X, E, F>(
        self: &Arc<Self>,
        computation: Arc<Computation>,
        compute: impl FnOnce() -> F,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        X: Into<Option<Duration>>,
        E: Display,
        F: Future<Output = Result<(T, X), E>>,
    {
        let (value, expire) = match run(computation, std::slice::from_ref(self), compute).await {
            Ok((value, expire)) => (value, expire.into()),
            Err(error) => return self.value_despite(&error.to_string()).await.ok_or(ComputeError::Compute(error)),
        };
        match self.cache.inner.pipeline.value_format().write_whole(&value) {
            Ok(bytes) => self.store_computed(bytes.into(), expire).await,
            Err(why) => {
                self.not_shared(&why.into());
                self.release().await;
            }
        }
        Ok(value)
    }

    /// The fill counts and logs its own errors.
    async fn store_computed(self: &Arc<Self>, value: Bytes, expire: Option<Duration>) {
        let Some(pending) = PendingFill::begin(&self.cache, std::iter::once((&**self, &value))) else {
            return drop(self.end_with(self.fill_one(value, expire, &[]).await).await);
        };
        pending.spawn(|| {
            let (vacancy, value) = (Arc::clone(self), value.clone());
            Box::pin(async move { drop(vacancy.end_with(vacancy.fill_one(value, expire, &[]).await).await) })
        });
    }

    /// The value to return in place of a computation's error, if there is one.
    pub(super) async fn value_despite<T: DeserializeOwned>(&self, error: &str) -> Option<T> {
        let cache = &self.cache;
        let value = self.end_with(self.report_failure(error).await).await;
        let value = value.and_then(|(_, value)| value.map(|value| cache.value_from_cbor(&value)).transpose());
        value.unwrap_or_else(|why| {
            let (tenant, cache) = (cache.tenant(), cache.name());
            tracing::warn!(tenant, cache, error = %why, "a failed computation is not recorded, or the stale value not read");
            None
        })
    }
}
