//! Changes a value without losing the update of another caller.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::super::lock::LockHolder;
use super::Cache;
use crate::error::unanswered;
use crate::imports::asynchronous::{argument, cache as wit, lock};
use crate::time::millis;
use crate::{AsChange, Change, Result};

impl Cache {
    /// Reads a value, computes its change, and writes that if the entry is still the same. Otherwise it begins again, by default for up to
    /// 10 seconds. So `function` can run several times. It returns [the new value or another change](AsChange), and the call returns its
    /// last result.
    ///
    /// The entry keeps its expiry. It also keeps its tags, unless this handle [has tags](Cache::with_tags). A stale value counts as a value.
    ///
    /// To a reader of `T`, an update is a `get` and a `set`. Beyond that, it keeps the fields that `T` ignores, and the stored form of
    /// what the function does not change. It fails if it cannot keep such a field. [`Replace`](crate::Replace) keeps neither.
    ///
    /// ```
    /// # use bellwether_guest::{Cache, Result};
    /// # async fn example(seats: Cache) -> Result<()> {
    /// match seats.update("Hamlet", |free: Option<u32>| free.unwrap_or(0).checked_sub(1).ok_or("sold out")).await? {
    ///     Ok(free) => println!("booked, and {free} are left"),
    ///     Err(why) => println!("{why}"),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Those of [`Cache::get`] and [`Cache::set`]. The entry was not changed, unless the error
    /// [may have happened](crate::Error::may_have_happened).
    #[doc(alias("compare-and-swap", "CAS"))]
    pub async fn update<T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        key: impl AsRef<str>,
        function: impl FnMut(Option<T>) -> R,
    ) -> Result<R> {
        self.update_checked(key.as_ref(), function, |_| {}).await
    }

    /// [`Cache::update`] for the only holder of a lock. It checks the lock after the read, and so never replaces the value of
    /// a later holder.
    ///
    /// # Errors
    /// [`Error::NotHeld`](crate::Error::NotHeld) if the lock is lost, and those of [`Cache::update`].
    pub async fn update_under<'g, T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        guard: impl Into<LockHolder<'g>>,
        key: impl AsRef<str>,
        function: impl FnMut(Option<T>) -> R,
    ) -> Result<R> {
        let guard: &lock::Guard = guard.into().0;
        self.update_checked(key.as_ref(), function, |revision| revision.require_held(guard)).await
    }

    /// Adds to a counter, and returns the sum. A counter is an entry whose value is an integer. A missing one begins at 0, and gets the
    /// cache's expiry.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid) if the value or the sum is no `i64`, and those of [`Cache::update`].
    pub async fn increment(&self, key: impl AsRef<str>, by: i64) -> Result<i64> {
        self.add(key.as_ref(), by, None).await
    }

    /// [`Cache::increment`], where a new counter lives this long. One that exists keeps its expiry.
    ///
    /// # Errors
    /// As [`Cache::increment`].
    pub async fn increment_for(&self, key: impl AsRef<str>, by: i64, expire: Duration) -> Result<i64> {
        self.add(key.as_ref(), by, Some(expire)).await
    }

    /// Restarts the expiry of an entry with `expire`, or with that of the cache. A stale value becomes fresh. Nothing else changes, so the
    /// tags of this handle do not apply. Returns false if there is no entry. If neither the call nor the cache has an expiry, the entry
    /// keeps its own.
    ///
    /// # Errors
    /// As [`Cache::update`].
    pub async fn touch(&self, key: impl AsRef<str>, expire: Option<Duration>) -> Result<bool> {
        let applied = self.apply(key.as_ref(), wit::Operation::Touch, expire).await?;
        Ok(matches!(applied, wit::Applied::Done))
    }

    /// Stores a value unless the entry exists, and returns whether it did. With `expire`, it lives this long.
    ///
    /// # Errors
    /// As [`Cache::update`].
    pub async fn set_if_absent<T: Serialize + ?Sized>(
        &self,
        key: impl AsRef<str>,
        value: &T,
        expire: Option<Duration>,
    ) -> Result<bool> {
        let applied = self.apply(key.as_ref(), wit::Operation::SetIfAbsent(self.format.encode(value)?), expire).await?;
        Ok(matches!(applied, wit::Applied::Done))
    }

    /// `add_check` is a function, so that a guest without locks does not import them.
    async fn update_checked<T: Serialize + DeserializeOwned, R: AsChange<T>>(
        &self,
        key: &str,
        mut function: impl FnMut(Option<T>) -> R,
        add_check: impl FnOnce(&wit::Revision),
    ) -> Result<R> {
        let (mut value, revision) = self.revise(key).await?;
        add_check(&revision);
        loop {
            let (old, original) = value.as_deref().map(|stored| self.format.decode_original(stored)).transpose()?.unzip();
            let result = function(old);
            let original = original.flatten().filter(|_| !result.replaces_whole_value());
            let set = |value| self.format.encode_update(value, original).map(wit::Change::Set);
            let (change, expire) = match result.as_change() {
                Change::Set(value) => (set(value)?, None),
                Change::SetFor(value, expire) => (set(value)?, Some(expire)),
                Change::Delete => (wit::Change::Delete, None),
                Change::Keep => (wit::Change::Keep, None),
            };
            let wit::CommitOutcome::Conflict(newer) = self.commit(&revision, change, expire).await? else { return Ok(result) };
            value = newer;
        }
    }

    async fn add(&self, key: &str, by: i64, expire: Option<Duration>) -> Result<i64> {
        let wit::Applied::Sum(sum) = self.apply(key, wit::Operation::Increment(by), expire).await? else {
            return Err(unanswered());
        };
        Ok(sum)
    }

    async fn apply(&self, key: &str, operation: wit::Operation, expire: Option<Duration>) -> Result<wit::Applied> {
        let options = wit::SetOptions {
            content: self.entry_options().content,
            expire: expire.map(millis),
            tags: self.tags.to_vec(),
            extension: None,
        };
        Ok(self.inner.apply(key.into(), argument!(operation), argument!(options)).await?)
    }

    async fn revise(&self, key: &str) -> Result<(Option<Vec<u8>>, wit::Revision)> {
        Ok(self.inner.revise(key.into(), argument!(self.entry_options())).await?)
    }

    async fn commit(
        &self,
        revision: &wit::Revision,
        change: wit::Change,
        expire: Option<Duration>,
    ) -> Result<wit::CommitOutcome> {
        let options = wit::CommitOptions { expire: expire.map(millis), tags: self.tags.to_vec(), extension: None };
        Ok(revision.commit(argument!(change), argument!(options)).await?)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::super::lock::Lock;
    use super::*;
    use crate::testing::block_on;
    use crate::{Error, LockOptions, Ttl};

    #[test]
    fn update_computes_again_after_a_conflict() {
        let (cache, other) = (Cache::open("sales").unwrap(), crate::blocking::Cache::open("sales").unwrap());
        let add_one = |sold: Option<u32>| {
            if sold.is_none() {
                other.set("a", &10).unwrap();
            }
            sold.unwrap_or(0) + 1
        };
        block_on(async {
            assert_eq!(cache.update("a", add_one).await, Ok(11));
            assert_eq!(cache.update("a", |_: Option<u32>| Err::<u32, _>("no")).await, Ok(Err("no")));
            assert!(matches!(cache.update("a", |_: Option<String>| Change::Delete).await, Err(Error::Decode { .. })));
            assert_eq!(cache.increment("a", -12).await, Ok(-1));
            cache.update("a", |_: Option<i32>| Change::Delete).await.unwrap();
            assert_eq!(cache.exists("a").await, Ok(false));
        });
    }

    #[test]
    fn update_keeps_fields_that_its_type_does_not_know() {
        #[derive(Serialize, serde::Deserialize)]
        struct Older {
            count: u8,
        }
        let cache = Cache::open("orders").unwrap();
        let newer = |count| std::collections::BTreeMap::from([("count".to_owned(), count), ("coupon".to_owned(), 7)]);
        block_on(async {
            cache.set("a", &newer(0)).await.unwrap();
            cache.update("a", |_: Option<Older>| Older { count: 1 }).await.unwrap();
            assert_eq!(cache.get("a").await, Ok(Some(newer(1))));
        });
    }

    #[test]
    fn update_under_a_lost_lock_writes_nothing() {
        let cache = Cache::open("sales").unwrap();
        block_on(async {
            let options = LockOptions::default().lease(Duration::from_millis(300)).renew(false);
            let guard = Lock::open("a", options).unwrap().acquire().await.unwrap();
            let slow = |_: Option<u32>| {
                std::thread::sleep(Duration::from_millis(350));
                1
            };
            assert_eq!(cache.update_under(&guard, "a", slow).await, Err(Error::NotHeld));
            assert_eq!(cache.exists("a").await, Ok(false));
        });
    }

    #[test]
    fn touch_and_set_if_absent_depend_on_the_entry() {
        let (cache, hour) = (Cache::open("sessions").unwrap(), Some(Duration::from_hours(1)));
        block_on(async {
            assert_eq!(cache.touch("a", hour).await, Ok(false));
            assert_eq!(cache.set_if_absent("a", "first", None).await, Ok(true));
            assert_eq!(cache.set_if_absent("a", "second", None).await, Ok(false));
            assert_eq!(cache.touch("a", hour).await, Ok(true));
            assert!(matches!(cache.ttl("a").await, Ok(Ttl::Remaining(_))));
            assert!(matches!(cache.increment("a", 1).await, Err(Error::Invalid(_))));
            assert_eq!(cache.get("a").await, Ok(Some("first".to_owned())));
        });
    }
}
