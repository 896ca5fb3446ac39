//! Computes missing values, on top of lookups. One key is a batch of one.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::lookup::MAX_LOOKUPS;
use super::{Cache, Found, Vacancy, owned};
use crate::cycles::asynchronous::compute_entry;
use crate::error::only;
use crate::join::asynchronous::map_all;
use crate::{ComputeError, Error, Result};

/// How much of an error's text is stored, in bytes.
const MAX_TEXT: usize = 1024;

/// The values that a computation has returned, and how long they live.
type Computed<T> = (Vec<T>, Option<Duration>);

impl Cache {
    /// The value of an entry. If there is none, one caller among all processes computes it, and the others wait, up to the platform's `max_wait`. If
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
    #[doc(alias("singleflight", "memoize", "cache stampede"))]
    pub async fn get_or_insert_with<T>(&self, key: impl AsRef<str>, compute: impl AsyncFnOnce() -> T) -> Result<T>
    where
        T: Serialize + DeserializeOwned,
    {
        // The failures of others do not mean that this computation would fail.
        let compute = async || Ok::<_, Infallible>((compute().await, None::<Duration>));
        self.get_or_compute_one(key.as_ref(), MAX_LOOKUPS, compute).await.map_err(|error| self.without_computation(error))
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
        self.get_or_compute_one(key.as_ref(), 1, compute).await
    }

    /// Returns the values of many entries, in the order of the keys, and computes the missing ones in one batch. Each entry is computed
    /// once among all processes, and treated as by [`Cache::get_or_try_insert_with`].
    ///
    /// `compute` gets the keys that this caller is to compute, in their order and each once, and returns one value for each. For keys that
    /// may have no value, use an `Option`. Entries that other callers are computing are waited for afterwards, so calls whose keys overlap
    /// do not deadlock. If those callers give up, `compute` is called again with their keys.
    ///
    /// ```
    /// # use bellwether_guest::{Cache, ComputeError};
    /// # async fn load_prices(names: Vec<&str>) -> Result<Vec<u64>, String> { Ok(vec![120; names.len()]) }
    /// # async fn example(prices: Cache) -> Result<(), ComputeError<String>> {
    /// let basket = prices.get_or_try_insert_many_with(["apple", "pear"], async |missing| load_prices(missing).await).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get_or_try_insert_with`] and [`Cache::lookup_many`] for any of the keys; values that were computed before stay
    /// stored. A failed computation counts as failed for each of its keys. [`Error::Invalid`] if `compute` returns another number of values
    /// than it got keys.
    pub async fn get_or_try_insert_many_with<K, T, E>(
        &self,
        keys: impl IntoIterator<Item = K>,
        compute: impl AsyncFnMut(Vec<K>) -> Result<Vec<T>, E>,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned + Clone,
        E: Display,
    {
        self.get_or_compute_many(keys.into_iter().collect(), 1, compute).await
    }

    /// The same for a computation that cannot fail.
    ///
    /// ```
    /// # use bellwether_guest::Cache;
    /// # async fn example(lengths: Cache) -> bellwether_guest::Result<()> {
    /// let measure = async |words: Vec<&str>| words.iter().map(|word| word.len()).collect();
    /// assert_eq!(lengths.get_or_insert_many_with(["apple", "pear"], measure).await?, [5, 4]);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get_or_insert_with`], and those of the cache for [`Cache::get_or_try_insert_many_with`].
    pub async fn get_or_insert_many_with<K, T>(
        &self,
        keys: impl IntoIterator<Item = K>,
        mut compute: impl AsyncFnMut(Vec<K>) -> Vec<T>,
    ) -> Result<Vec<T>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned + Clone,
    {
        let compute = async |missing| Ok::<_, Infallible>(compute(missing).await);
        let values = self.get_or_compute_many(keys.into_iter().collect(), MAX_LOOKUPS, compute).await;
        values.map_err(|error| self.without_computation(error))
    }

    async fn get_or_compute_one<T, E, X>(
        &self,
        key: &str,
        lookups: u32,
        compute: impl AsyncFnOnce() -> Result<(T, X), E>,
    ) -> Result<T, ComputeError<E>>
    where
        T: Serialize + DeserializeOwned,
        E: Display,
        X: Into<Option<Duration>>,
    {
        // No key is computed twice.
        let mut compute = Some(compute);
        let once = async |_| match compute.take() {
            Some(compute) => compute().await.map(|(value, expire)| (vec![value], expire.into())),
            None => Ok((Vec::new(), None)),
        };
        Ok(only(self.get_or_compute(vec![key], lookups, once).await?)?)
    }

    /// Computes a key that occurs several times only once.
    async fn get_or_compute_many<K, T, E>(
        &self,
        keys: Vec<K>,
        lookups: u32,
        mut compute: impl AsyncFnMut(Vec<K>) -> Result<Vec<T>, E>,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned + Clone,
        E: Display,
    {
        let firsts = first_positions(&keys);
        let distinct = keys.into_iter().enumerate().filter(|(at, _)| firsts.get(*at) == Some(at)).map(|(_, key)| key).collect();
        let mut values = self.get_or_compute(distinct, lookups, async |keys| Ok((compute(keys).await?, None))).await?.into_iter();
        let mut all: Vec<T> = Vec::with_capacity(firsts.len());
        for first in firsts {
            all.extend(all.get(first).cloned().or_else(|| values.next()));
        }
        Ok(all)
    }

    /// The values of distinct keys. `lookups`: how often to ask for entries whose computation has failed for other callers.
    async fn get_or_compute<K, T, E>(
        &self,
        keys: Vec<K>,
        mut lookups: u32,
        mut compute: impl AsyncFnMut(Vec<K>) -> Result<Computed<T>, E>,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned,
        E: Display,
    {
        let mut values: Vec<Option<T>> = keys.iter().map(|_| None).collect();
        let mut open: Vec<_> = keys.into_iter().zip(&mut values).collect();
        while !open.is_empty() {
            let found = self.look_many(&owned(open.iter().map(|(key, _)| key)), Duration::MAX).await?;
            let (mut missing, mut places, mut vacancies, mut failure) = (Vec::new(), Vec::new(), Vec::new(), None);
            for ((key, place), found) in std::mem::take(&mut open).into_iter().zip(found) {
                match found {
                    Ok(Found::Hit(value)) => *place = Some(value),
                    Ok(Found::Busy) => open.push((key, place)),
                    Ok(Found::Failed(why)) => {
                        failure.get_or_insert(why);
                        open.push((key, place));
                    }
                    // A value of another type that could not be replaced is computed without a vacancy.
                    Ok(Found::Vacant(_)) | Err(_) => {
                        missing.push(key);
                        places.push(place);
                        vacancies.push(if let Ok(Found::Vacant(vacancy)) = found { Some(vacancy) } else { None });
                    }
                }
            }
            match failure {
                Some(_) if lookups > 1 => lookups -= 1,
                Some(why) => return Err(ComputeError::Failed(why)),
                None => {}
            }
            // The vacancies end here, before the next lookup can wait.
            let computed = self.compute_batch(missing, vacancies, &mut compute).await?;
            places.into_iter().zip(computed).for_each(|(place, value)| *place = Some(value));
        }
        Ok(values.into_iter().flatten().collect())
    }

    /// Computes one value for each key, and stores those that have a vacancy.
    async fn compute_batch<K, T, E>(
        &self,
        keys: Vec<K>,
        vacancies: Vec<Option<Vacancy>>,
        compute: &mut impl AsyncFnMut(Vec<K>) -> Result<Computed<T>, E>,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned,
        E: Display,
    {
        let Some((first, others)) = keys.split_first() else { return Ok(Vec::new()) };
        let entries = self.entry(first.as_ref()).with_keys(owned(others));
        let (values, expire) = match compute_entry(entries, async || compute(keys).await).await {
            Ok((values, expire)) if values.len() == vacancies.len() => (values, expire),
            Ok((values, _)) => return Err(wrong_count(vacancies.len(), values.len()).into()),
            Err(error) => {
                let why = error.to_string();
                let old = map_all(vacancies, async |vacancy| self.old_value(vacancy, &why).await).await;
                return old.into_iter().collect::<Option<_>>().ok_or(ComputeError::Compute(error));
            }
        };
        // The host counts and logs what it cannot store. That includes no bytes, for a value that cannot be encoded.
        let encode = |value| self.format.encode_computed(value, &self.name).unwrap_or_default();
        let fills = vacancies.iter().zip(&values).filter_map(|(vacancy, value)| Some((vacancy.as_ref()?, encode(value))));
        let _ = Vacancy::fill_cbor(fills.collect(), expire, Vec::new()).await;
        Ok(values)
    }

    /// Reports a failed computation, and returns the old value if the platform serves it in place of the error.
    async fn old_value<T: DeserializeOwned>(&self, vacancy: Option<Vacancy>, why: &str) -> Option<T> {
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

    /// The error for a caller whose computation cannot fail.
    fn without_computation(&self, error: ComputeError<Infallible>) -> Error {
        match error {
            ComputeError::Cache(error) => error,
            ComputeError::Compute(never) => match never {},
            ComputeError::Failed(why) => Error::unavailable_for_now(format!(
                "the cache {:?} has no value for this entry: computing it failed recently: {why}",
                self.name
            )),
        }
    }
}

/// For each key, the position at which it occurs first.
fn first_positions(keys: &[impl AsRef<str>]) -> Vec<usize> {
    let mut firsts = BTreeMap::new();
    keys.iter().enumerate().map(|(at, key)| *firsts.entry(key.as_ref()).or_insert(at)).collect()
}

/// The error of a computation with too many or too few values, with the text that the library uses.
fn wrong_count(keys: usize, values: usize) -> Error {
    Error::Invalid(format!(
        "the computation got {keys} keys and returned {values} values: return one value for each key, in their order"
    ))
}
