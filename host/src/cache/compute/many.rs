//! The values of many entries, or one computation for the missing ones, each of which is computed once among all processes.

use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::INFALLIBLE_LOOKUPS;
use super::pending_fills::PendingFill;
use crate::cache::claim::recursion::Computation;
use crate::cache::key::first_positions;
use crate::cache::ordered_futures::OrderedFutures;
use crate::cache::read::driver::Request;
use crate::cache::read::rules::Purpose;
use crate::cache::{CHUNK_CLAIMS, Cache, ComputeError, Found, Key, Vacancy};
use crate::clock::Wait;
use crate::error::{Error, Invalid};

impl Cache {
    /// Returns the values of many entries, in the order of the keys, and computes the missing ones in one batch. Each entry is
    /// computed once among all processes, and treated as by [`Cache::get_or_try_insert_with`].
    ///
    /// `compute` gets the keys that this caller is to compute, in their order and each once, and returns one value for each. For
    /// keys that may have no value, use an `Option`. Entries that other callers are computing are waited for afterwards, so calls
    /// whose keys overlap do not deadlock. If those callers give up, `compute` is called again with their keys.
    ///
    /// ```
    /// # async fn load_prices(names: Vec<&str>) -> Result<Vec<u64>, std::io::Error> { Ok(vec![120; names.len()]) }
    /// # async fn example(prices: bellwether::Cache) -> Result<(), bellwether::cache::ComputeError<std::io::Error>> {
    /// let basket: Vec<u64> = prices.get_or_try_insert_many_with(["apple", "pear"], |missing| load_prices(missing)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get_or_try_insert_with`] for any of the keys; values that were computed before stay stored. A failed
    /// computation counts as failed for each of its keys. [`Limit::Count`](crate::error::Limit::Count) for too many keys, and
    /// [`Invalid::ValueCount`] if `compute` returns another number of values than it got keys.
    pub async fn get_or_try_insert_many_with<'k, K, T, E, F>(
        &self,
        keys: impl IntoIterator<Item = K>,
        compute: impl FnMut(Vec<K>) -> F,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: Into<Key<'k>> + Clone,
        T: Serialize + DeserializeOwned + Clone,
        E: Display,
        F: Future<Output = Result<Vec<T>, E>>,
    {
        let keys = self.collect_batch(keys.into_iter())?;
        self.values_of(keys, 1, compute).await
    }

    /// [`Cache::get_or_try_insert_many_with`] for a computation that cannot fail.
    ///
    /// ```
    /// # async fn example(lengths: bellwether::Cache) -> Result<(), bellwether::Error> {
    /// let measure = |words: Vec<&'static str>| async move { words.iter().map(|word| word.len()).collect() };
    /// assert_eq!(lengths.get_or_insert_many_with(["apple", "pear"], measure).await?, [5, 4]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get_or_insert_with`], and those of the cache for [`Cache::get_or_try_insert_many_with`].
    pub async fn get_or_insert_many_with<'k, K, T, F>(
        &self,
        keys: impl IntoIterator<Item = K>,
        mut compute: impl FnMut(Vec<K>) -> F,
    ) -> Result<Vec<T>, Error>
    where
        K: Into<Key<'k>> + Clone,
        T: Serialize + DeserializeOwned + Clone,
        F: Future<Output = Vec<T>>,
    {
        let keys = self.collect_batch(keys.into_iter())?;
        let values = self.values_of(keys, INFALLIBLE_LOOKUPS, |missing| compute(missing).map(Ok::<_, Infallible>)).await;
        values.map_err(|error| self.without_computation(error))
    }

    /// `attempts`: how often to ask for entries whose computation has failed for other callers.
    async fn values_of<'k, K, T, E, F>(
        &self,
        given: Vec<K>,
        mut attempts: u32,
        mut compute: impl FnMut(Vec<K>) -> F,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: Into<Key<'k>> + Clone,
        T: Serialize + DeserializeOwned + Clone,
        E: Display,
        F: Future<Output = Result<Vec<T>, E>>,
    {
        let keys: Vec<Key<'k>> = given.iter().cloned().map(Into::into).collect();
        let firsts = first_positions(&keys);
        let mut values: Vec<Option<T>> = vec![None; keys.len()];
        let mut open = Vec::with_capacity(keys.len());
        for (position, (((given, key), first), value)) in given.into_iter().zip(&keys).zip(&firsts).zip(&mut values).enumerate() {
            if position == *first {
                open.push((given, key, value));
            }
        }
        let request = self.request(Purpose::Lookup(Wait::Forever), |_, value| self.value_from_cbor(&value));
        // The caller gets all values at once in any case, so a limit for each round would only have them read again.
        let request = Request { max_bytes: usize::MAX, ..request };
        while !open.is_empty() {
            let asked: Vec<_> = open.iter().map(|(_, key, _)| key.parts()).collect();
            let found = self.lookup_list(&asked, &request).await?;
            let (mut missing, mut vacancies, mut places, mut failure) = (Vec::new(), Vec::new(), Vec::new(), None);
            for ((given, key, place), found) in std::mem::take(&mut open).into_iter().zip(found) {
                match found {
                    Found::Hit(value) => *place = Some(value),
                    Found::Vacant(vacancy) => {
                        missing.push(given);
                        vacancies.push(vacancy);
                        places.push(place);
                    }
                    Found::Busy => open.push((given, key, place)),
                    Found::Failed(why) => {
                        failure.get_or_insert(why);
                        open.push((given, key, place));
                    }
                }
            }
            if let Some(why) = failure {
                attempts -= 1;
                if attempts == 0 {
                    Vacancy::release_all(&vacancies).await;
                    return Err(ComputeError::Failed(why));
                }
            }
            if !vacancies.is_empty() {
                // The vacancies end here, before the next lookup can wait.
                let computed = self.compute_batch(vacancies, || compute(missing)).await?;
                places.into_iter().zip(computed).for_each(|(place, value)| *place = Some(value));
            }
        }
        let mut all: Vec<T> = Vec::with_capacity(values.len());
        for (value, first) in values.into_iter().zip(firsts) {
            let value = value.or_else(|| all.get(first).cloned());
            all.extend(value);
        }
        Ok(all)
    }

    /// Computes one value for each vacancy, and stores them.
    async fn compute_batch<T, E, F>(
        &self,
        vacancies: Vec<Vacancy>,
        compute: impl FnOnce() -> F,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Display,
        F: Future<Output = Result<Vec<T>, E>>,
    {
        let values = match super::run(Computation::of(self, &vacancies, true), &vacancies, compute).await {
            Ok(values) if values.len() == vacancies.len() => values,
            Ok(values) => {
                let mistake = Invalid::ValueCount { keys: vacancies.len(), values: values.len() };
                fail_all(&vacancies, &mistake.to_string()).await;
                return Err(Error::from(mistake).into());
            }
            Err(error) => {
                let why = error.to_string();
                let substitutes: Vec<_> = vacancies.iter().map(|vacancy| vacancy.value_despite(&why)).collect();
                return join_all(substitutes).await.into_iter().collect::<Option<_>>().ok_or(ComputeError::Compute(error));
            }
        };
        let (format, mut vacancies) = (self.inner.pipeline.value_format(), vacancies.into_iter());
        let (mut requests, mut unshared) = (OrderedFutures::default(), Vec::new());
        for values in values.chunks(CHUNK_CLAIMS) {
            let mut encoded = Vec::with_capacity(values.len());
            for (value, vacancy) in values.iter().zip(vacancies.by_ref()) {
                match format.write_whole(value) {
                    Ok(bytes) => encoded.push((vacancy, Bytes::from(bytes))),
                    Err(why) => unshared.push_mut(vacancy).not_shared(&why.into()),
                }
            }
            let pending = PendingFill::begin(self, encoded.iter().map(|(vacancy, value)| (vacancy, value)));
            match pending {
                Some(pending) => {
                    let encoded = Arc::<[_]>::from(encoded);
                    pending.spawn(|| Box::pin(fill(Arc::clone(&encoded))));
                }
                None => requests.send(fill(encoded)).await,
            }
        }
        Vacancy::release_all(&unshared).await;
        while requests.next().await.is_some() {}
        Ok(values)
    }
}

async fn fill(encoded: impl AsRef<[(Vacancy, Bytes)]>) {
    let fills: Vec<_> = encoded.as_ref().iter().map(|(vacancy, value)| (vacancy, value.clone())).collect();
    // The fills count and log their own errors.
    let results = Vacancy::fill_list(&fills, None, &[]).await;
    Vacancy::end_all(encoded.as_ref(), &results).await;
}

/// Tells the waiters why there are no values, and releases the claims.
pub(super) async fn fail_all(vacancies: &[Vacancy], why: &str) {
    let failures: Vec<_> = vacancies.iter().map(|vacancy| vacancy.fail_waiters(why)).collect();
    join_all(failures).await;
    Vacancy::release_all(vacancies).await;
}
