//! Refreshes in the background, whose caller gets the stale value meanwhile.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing::Instrument as _;

use super::ComputeError;
use crate::cache::claim::lease::ClaimLease;
use crate::cache::faults::is_outage;
use crate::cache::{Cache, Key, Vacancy};
use crate::clock::MAX_TIME;
use crate::error::{Error, Invalid};

/// How long after its time limit a refresh has to have ended by itself. Only the refresh can tell its waiters why it has failed.
const TIME_TO_FAIL: Duration = Duration::from_millis(500);

impl Cache {
    /// [`Cache::get_or_try_insert_with`] without waiting for a refresh. The caller that refreshes the entry gets the stale value
    /// too, if there still is one: after [`CacheSettings::soft_timeout`], which is at once by default. Stale values exist with
    /// [`Herd`](crate::cache::Herd) protection.
    ///
    /// The computation is a task of its own on this tokio runtime, so it continues when the caller has its answer or is dropped.
    /// It can take [`CacheSettings::refresh_timeout`]. After that, or if it fails or panics, another caller can compute the value.
    /// That limit also applies while this runtime idles. [`Caches::wait_idle`](crate::Caches::wait_idle) waits for the refresh.
    /// If it fails, the caller gets the stale value if there is one, and the error is logged.
    /// [`CacheSettings::cache_failures`](crate::cache::CacheSettings::cache_failures) decides when the next attempt is made: by default by
    /// the next reader.
    ///
    /// ```
    /// # async fn example(pages: bellwether::Cache) -> Result<(), bellwether::cache::ComputeError<std::io::Error>> {
    /// let page: String = pages.get_or_refresh_with("home", || async { std::fs::read_to_string("home.html") }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get_or_try_insert_with`]. A computation that took too long or panicked is [`ComputeError::Failed`].
    ///
    /// [`CacheSettings::soft_timeout`]: crate::cache::CacheSettings::soft_timeout
    /// [`CacheSettings::refresh_timeout`]: crate::cache::CacheSettings::refresh_timeout
    #[doc(alias = "stale-while-revalidate")]
    pub async fn get_or_refresh_with<T, E, F>(
        &self,
        key: impl Into<Key<'_>>,
        compute: impl FnOnce() -> F + Send + 'static,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned + Send + 'static,
        E: Display + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let vacancy = match self.value_or_vacancy(key).await? {
            Ok(value) => return Ok(value),
            Err(vacancy) => vacancy,
        };
        let stale = vacancy.stale_value().await.unwrap_or_else(|error| {
            if is_outage(&error) {
                self.warn_without_store(&error);
            } else {
                self.count_unreadable(&error);
            }
            None
        });
        let time_limit = self.inner.outage.refresh_timeout.min(MAX_TIME);
        let (sender, mut receiver) = oneshot::channel();
        let (cache, has_stale) = (self.clone(), stale.is_some());
        let computation = vacancy.computation(!has_stale);
        // The lookup that gave this vacancy ran within a runtime.
        let runtime = Handle::try_current().map_err(|_| Error::from(Invalid::NoRuntime))?;
        let is_running = vacancy.limit_refresh(time_limit, &runtime);
        let refresh = async move {
            // A runtime that runs only during calls may begin the refresh after its time limit.
            let (mut vacancy, mut is_running) = (vacancy, is_running);
            if vacancy.lease.as_ref().is_some_and(ClaimLease::has_ended) {
                match Box::pin(cache.claim_at_once(&vacancy.place.key, 0)).await {
                    Ok(Some(again)) => {
                        vacancy = Arc::new(again);
                        is_running = vacancy.limit_refresh(time_limit, &Handle::current());
                    }
                    _ if has_stale => return,
                    _ => {}
                }
            }
            let computed = vacancy.compute(computation, || compute().map_ok(|value| (value, None)));
            let computed = if let Ok(computed) = timeout(time_limit, computed).await {
                computed
            } else {
                let why = format!("it took over {time_limit:?}");
                vacancy.fail_waiters(&why).await;
                vacancy.release().await;
                Err(ComputeError::Failed(why))
            };
            // In this order, so that `wait_idle` also waits for the release.
            drop((vacancy, is_running));
            if has_stale && let Err(error) = &computed {
                let (tenant, cache) = (cache.tenant(), cache.name());
                tracing::warn!(tenant, cache, %error, "an entry could not be refreshed: it keeps its stale value for now");
            }
            // A caller that got the stale value does not wait any longer.
            drop(sender.send(computed));
        };
        runtime.spawn(refresh.in_current_span());
        let Some(stale) = stale else {
            return receiver.await.unwrap_or_else(|_| Err(ComputeError::Failed("it panicked".to_owned())));
        };
        let soft_timeout = self.inner.outage.soft_timeout.min(MAX_TIME);
        if !soft_timeout.is_zero()
            && let Ok(Ok(Ok(value))) = timeout(soft_timeout, &mut receiver).await
        {
            return Ok(value);
        }
        Ok(stale)
    }
}

impl Vacancy {
    /// Ends a refresh after `time_limit` even if its runtime stands still, and has `wait_idle` wait for it until then. The refresh
    /// drops the returned sender at its end.
    fn limit_refresh(self: &Arc<Self>, time_limit: Duration, caller: &Handle) -> oneshot::Sender<()> {
        let ((is_running, has_ended), vacancy, inner) = (oneshot::channel(), Arc::downgrade(self), &self.cache.inner);
        let limit = async move {
            if timeout(time_limit.saturating_add(TIME_TO_FAIL), has_ended).await.is_err()
                && let Some(vacancy) = vacancy.upgrade()
            {
                vacancy.hand_on();
            }
        };
        inner.ongoing.claims.background.spawn(limit, &inner.store.free.renewal_runtime(caller));
        is_running
    }

    /// The stale value, if it can still be served.
    async fn stale_value<T: DeserializeOwned>(&self) -> Result<Option<T>, Error> {
        let Some((key, stored)) = self.stale_entry().await? else { return Ok(None) };
        let bytes = stored.len();
        let value = self.cache.inner.pipeline.decode(key, stored.clone()).await?;
        let value = self.cache.value_from_cbor(&value)?;
        self.cache.inner.metrics.stale(bytes);
        Ok(Some(value))
    }
}
