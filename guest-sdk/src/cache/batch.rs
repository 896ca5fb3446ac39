//! Lookups of many entries at once, whose missing values are computed in one batch.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::lookup::MAX_LOOKUPS;
use super::{Cache, Found, Vacancy, owned, wit};
use crate::cbor::{self, Write};
use crate::cycles::asynchronous::compute_entry;
use crate::imports::asynchronous::list;
use crate::join::asynchronous::map_all;
use crate::time::millis;
use crate::{ComputeError, Error, Result};

impl Cache {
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
    async fn look_many<T: DeserializeOwned>(&self, keys: &[String], wait: Duration) -> Result<Vec<Result<Found<T>>>> {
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

    /// Asks the host, and asks it again for the entries whose values have another type.
    async fn look_replacing<T: DeserializeOwned>(&self, keys: &[String], given: Duration) -> Result<Vec<Result<Found<T>>>> {
        let mut wait = given;
        let mut found: Vec<_> = keys.iter().map(|_| Ok(Found::Busy)).collect();
        let (mut open, mut unreadable): (Vec<_>, _) = (keys.iter().zip(&mut found).collect(), Vec::new());
        for _ in 0..MAX_LOOKUPS {
            let (asked, checksums) = (owned(open.iter().map(|(key, _)| key)), std::mem::take(&mut unreadable));
            let outcomes =
                self.inner.lookup_many(list!(asked), self.content(), millis(wait), self.tags(), list!(checksums)).await;
            if outcomes.is_err() && wait != given {
                // The caller asks again with its own wait, which decides whether a value is computed without the store.
                for (_, place) in open {
                    *place = Ok(Found::Busy);
                }
                break;
            }
            for ((key, place), outcome) in std::mem::take(&mut open).into_iter().zip(outcomes?) {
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

    /// `lookups`: how often to ask for entries whose computation has failed for other callers.
    async fn get_or_compute_many<K, T, E>(
        &self,
        keys: Vec<K>,
        mut lookups: u32,
        mut compute: impl AsyncFnMut(Vec<K>) -> Result<Vec<T>, E>,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned + Clone,
        E: Display,
    {
        let firsts = first_positions(&keys);
        let mut values: Vec<Option<T>> = vec![None; keys.len()];
        let all = keys.into_iter().zip(&mut values).zip(&firsts).enumerate();
        let mut open: Vec<_> = all.filter(|(at, (_, first))| at == *first).map(|(_, (entry, _))| entry).collect();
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
        let mut all: Vec<T> = Vec::with_capacity(values.len());
        for (value, first) in values.into_iter().zip(firsts) {
            all.extend(value.or_else(|| all.get(first).cloned()));
        }
        Ok(all)
    }

    /// Computes one value for each key, and stores those that have a vacancy.
    async fn compute_batch<K, T, E>(
        &self,
        keys: Vec<K>,
        vacancies: Vec<Option<Vacancy>>,
        compute: &mut impl AsyncFnMut(Vec<K>) -> Result<Vec<T>, E>,
    ) -> Result<Vec<T>, ComputeError<E>>
    where
        K: AsRef<str>,
        T: Serialize + DeserializeOwned,
        E: Display,
    {
        let Some((first, others)) = keys.split_first() else { return Ok(Vec::new()) };
        let entries = self.entry(first.as_ref()).with_keys(owned(others));
        let values = match compute_entry(entries, async || compute(keys).await).await {
            Ok(values) if values.len() == vacancies.len() => values,
            Ok(values) => return Err(wrong_count(vacancies.len(), values.len()).into()),
            Err(error) => {
                let why = error.to_string();
                let old = map_all(vacancies, async |vacancy| self.old_value(vacancy, &why).await).await;
                return old.into_iter().collect::<Option<_>>().ok_or(ComputeError::Compute(error));
            }
        };
        let fills = vacancies.iter().zip(&values).filter_map(|(vacancy, value)| Some((vacancy.as_ref()?, value)));
        // The host counts and logs what it cannot store. That includes no bytes, for a value that cannot be encoded.
        fill_all(fills.collect(), None, |write, value| Ok(write.encode_readable(value).unwrap_or_default())).await;
        Ok(values)
    }

    /// What the host has found. For a value of another type the error comes with its checksum, by which the host can replace it.
    pub(super) fn found<T: DeserializeOwned>(&self, outcome: wit::Outcome) -> Result<Found<T>, (Error, u32)> {
        Ok(match outcome {
            wit::Outcome::Hit(value) => Found::Hit(cbor::decode(&value).map_err(|mismatch| (mismatch, crc32fast::hash(&value)))?),
            wit::Outcome::Vacant(inner) => Found::Vacant(Vacancy { inner, format: self.format.clone() }),
            wit::Outcome::Busy => Found::Busy,
            wit::Outcome::Failed(why) => Found::Failed(why),
        })
    }
}

impl Vacancy {
    /// [`Vacancy::fill`] for many vacancies, in one round trip to each node of the store. Returns the result of each, in their order: one
    /// value that cannot be stored does not keep the others from it.
    pub async fn fill_many<T: Serialize>(
        fills: impl IntoIterator<Item = (Self, T)>,
        expire: Option<Duration>,
    ) -> Vec<Result<bool>> {
        let fills: Vec<_> = fills.into_iter().collect();
        fill_all(fills.iter().map(|(vacancy, value)| (vacancy, value)).collect(), expire, Write::encode).await
    }
}

/// Fills vacancies, and repeats those fills that have shown that the serializer is `json`.
async fn fill_all<'a, T>(
    fills: Vec<(&'a Vacancy, &T)>,
    expire: Option<Duration>,
    encode: impl Fn(&Write<'a>, &T) -> Result<Vec<u8>>,
) -> Vec<Result<bool>> {
    let mut results = vec![Ok(false); fills.len()];
    let fills = fills.into_iter().zip(&mut results);
    let mut open: Vec<_> = fills.map(|((vacancy, value), result)| (vacancy, value, vacancy.format.write(), result)).collect();
    loop {
        let mut encoded = Vec::with_capacity(open.len());
        open.retain_mut(|(vacancy, value, write, result)| {
            encode(write, value).map(|bytes| encoded.push((&vacancy.inner, bytes))).map_err(|error| **result = Err(error)).is_ok()
        });
        if open.is_empty() {
            return results;
        }
        let answers = wit::Vacancy::fill_many(list!(encoded), expire.map(millis)).await;
        let mut answers = answers.unwrap_or_else(|error| vec![Err(error); open.len()]).into_iter();
        open.retain_mut(|(_, _, write, result)| {
            **result = answers.next().unwrap_or(Ok(false)).map_err(Error::from);
            !write.ends_with(result)
        });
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
