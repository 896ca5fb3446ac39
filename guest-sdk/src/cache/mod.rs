//! Caches, shared by all processes that open them by the same name.

// `cargo xtask wit` makes the caches of `crate::blocking` from `src/cache`. Functions that are awaited take their arguments
// by value, and the others borrow them, so `into` and `argument!` convert to either.

use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cbor::{self, ByteBuf, Bytes, ValueFormat};
use crate::error::only;
use crate::imports::asynchronous::{argument, cache as wit};
use crate::join::asynchronous::joined_get;
use crate::time::millis;
use crate::{CacheOptions, Result, StageChoice, Ttl};

mod compute;
mod convert;
mod lookup;
mod rate_limiter;
mod update;

pub use lookup::{Found, Vacancy};
pub use rate_limiter::RateLimiter;

/// A named cache with its own entries. A clone is the same cache.
///
/// A value is anything that serde can serialize. `None` is a value too: an entry that holds it exists.
#[derive(Clone)]
pub struct Cache {
    inner: Rc<wit::Cache>,
    name: Rc<str>,
    /// `None` for the platform's.
    version: Option<Rc<str>>,
    options: Rc<CacheOptions>,
    identity: Rc<StageChoice>,
    content: Option<Rc<[u8]>>,
    tags: Rc<[String]>,
    failures: Option<Duration>,
    format: ValueFormat,
}

impl Cache {
    /// Opens a cache with the platform's options. Does not access the store.
    ///
    /// # Errors
    /// [`Error::Invalid`](crate::Error::Invalid), [`Error::Limit`](crate::Error::Limit) for a name that is too long.
    pub fn open(name: &str) -> Result<Self> {
        Self::open_with(name, CacheOptions::platform())
    }

    /// Opens a cache with these options. Does not access the store.
    ///
    /// # Errors
    /// As [`Cache::open`]; [`Error::Denied`](crate::Error::Denied) for an option that the platform has fixed to another value.
    pub fn open_with(name: &str, options: CacheOptions) -> Result<Self> {
        let inner = wit::Cache::open(name, &convert::options(&options, None))?;
        Ok(Self {
            format: ValueFormat { is_json: inner.value_form() == wit::ValueForm::Json },
            inner: Rc::new(inner),
            name: name.into(),
            version: None,
            identity: Rc::new(options.identity.clone()),
            options: Rc::new(options),
            content: None,
            tags: Rc::default(),
            failures: None,
        })
    }

    /// The cache's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The same cache in a version of its own, in place of the platform's. Two releases with different types then do not replace each
    /// other's entries. An empty text is no version.
    ///
    /// Calls with a key, including [`Cache::delete`], reach this version only. [`Cache::invalidate_tag`], [`Cache::delete_pattern`] and
    /// [`Cache::clear`] reach all versions.
    ///
    /// # Errors
    /// As [`Cache::open`], as a version follows the rules for names.
    pub fn with_version(&self, version: impl fmt::Display) -> Result<Self> {
        let version = version.to_string();
        let inner = Rc::new(wit::Cache::open(&self.name, &convert::options(&self.options, Some(&version)))?);
        Ok(Self { inner, version: Some(version.into()), ..self.clone() })
    }

    /// The same cache, for entries that are computed from `content`: the same key with different content is a different entry.
    ///
    /// The host converts the content to a canonical form, so the order of a map's keys does not matter.
    ///
    /// ```
    /// # use bellwether_guest::{Cache, Result};
    /// # async fn example(pages: Cache) -> Result<()> {
    /// let query = ("norwegian", 20);
    /// let page = pages.with_content(&query)?.get::<String>("front").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Encode`](crate::Error::Encode).
    pub fn with_content<C: Serialize + ?Sized>(&self, content: &C) -> Result<Self> {
        Ok(Self { content: Some(cbor::encode_as_is(content)?.into()), ..self.clone() })
    }

    /// The same cache, which stores entries with these tags, in all setters and lookups. [Invalidating](Cache::invalidate_tag) one of its
    /// tags removes an entry. At most 16 tags of 1 to 128 bytes each, which is checked when an entry is stored. An empty list stores entries
    /// without tags.
    ///
    /// ```
    /// # use bellwether_guest::{Cache, Result};
    /// # async fn example(pages: Cache) -> Result<()> {
    /// pages.with_tags(["user:42", "news"]).set("front", "<h1>Welcome</h1>").await?;
    /// pages.invalidate_tag("user:42").await?;
    /// assert_eq!(pages.get::<String>("front").await?, None);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_tags(&self, tags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { tags: tags.into_iter().map(Into::into).collect(), ..self.clone() }
    }

    /// The same cache, where a failed [computation](Cache::get_or_try_insert_with) of this handle counts for the time `expire`, at least
    /// 1 ms. Nobody tries again until then: lookups fail with the error's text, or get the old value if there is one. This replaces the
    /// platform's settings for failures, including whether old values are served in place of errors. An entry without envelope cannot hold
    /// a failure.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use bellwether_guest::{Cache, ComputeError};
    /// # async fn example(users: Cache) -> Result<(), ComputeError<String>> {
    /// let users = users.with_failures(Duration::from_secs(2));
    /// let user: String = users.get_or_try_insert_with("42", async || Err("the directory is down".to_owned())).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_failures(&self, expire: Duration) -> Self {
        Self { failures: Some(expire.max(Duration::from_millis(1))), ..self.clone() }
    }

    /// The value of an entry; `None` if there is no entry.
    ///
    /// With herd protection, it also returns `None` if the value is old and this caller has to recompute and [`set`](Cache::set) it. A
    /// handle and its clones count as one caller. Tasks that share a handle should use [`Cache::lookup`] or
    /// [`Cache::get_or_try_insert_with`], which give each task its own vacancy.
    ///
    /// # Errors
    /// Any [`Error`](crate::Error) except `NotHeld`; `Decode` if the value has another type.
    pub async fn get<T: DeserializeOwned>(&self, key: impl AsRef<str>) -> Result<Option<T>> {
        self.get_cbor(key).await?.map(|value| self.format.decode(&value)).transpose()
    }

    /// The values of many entries, in the order of the keys, in one round trip to each node of the store.
    ///
    /// # Errors
    /// As [`Cache::get`], for any of them.
    pub async fn get_many<T: DeserializeOwned>(&self, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Vec<Option<T>>> {
        let readings = self.read(owned(keys)).await?;
        readings.into_iter().map(|reading| convert::value(reading)?.map(|value| self.format.decode(&value)).transpose()).collect()
    }

    /// Stores a value with the cache's expiry.
    ///
    /// With herd protection, the next `set` after a [`Cache::get`] that asked this caller to recompute the value completes that request,
    /// however late. It does not replace a value that somebody else has set since, and stores nothing if a tag of the old value was
    /// invalidated since. An entry that was deleted meanwhile, also by this handle, stays deleted, unless the `set` comes after the times of
    /// [`Herd`](crate::Herd). The first `set` of the handle or any of its clones completes the request, whichever task makes it: see [`Cache::get`].
    ///
    /// # Errors
    /// Any [`Error`](crate::Error) except `NotHeld`, `Decode` and `Corrupt`.
    pub async fn set<T: Serialize + ?Sized>(&self, key: impl AsRef<str>, value: &T) -> Result<()> {
        self.set_cbor(key, self.format.encode(value)?, None).await
    }

    /// Stores a value that lives this long, at least 1 ms.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn set_for<T: Serialize + ?Sized>(&self, key: impl AsRef<str>, value: &T, expire: Duration) -> Result<()> {
        self.set_cbor(key, self.format.encode(value)?, Some(expire)).await
    }

    /// Stores many values, in one round trip to each node of the store.
    ///
    /// # Errors
    /// As [`Cache::set`]. Some of the values may then be stored.
    pub async fn set_many<T: Serialize>(&self, entries: impl IntoIterator<Item = (impl AsRef<str>, T)>) -> Result<()> {
        self.set_all(entries, None).await
    }

    /// Stores many values that live this long, at least 1 ms.
    ///
    /// # Errors
    /// As [`Cache::set_many`].
    pub async fn set_many_for<T: Serialize>(
        &self,
        entries: impl IntoIterator<Item = (impl AsRef<str>, T)>,
        expire: Duration,
    ) -> Result<()> {
        self.set_all(entries, Some(expire)).await
    }

    /// The bytes of an entry that [`Cache::set_bytes`] stored.
    ///
    /// # Errors
    /// As [`Cache::get`].
    pub async fn get_bytes(&self, key: impl AsRef<str>) -> Result<Option<Vec<u8>>> {
        Ok(self.get::<ByteBuf>(key).await?.map(|bytes| bytes.0))
    }

    /// Stores bytes as a CBOR byte string, the only type of value that a cache without a serializer
    /// ([`StageChoice::None`]) accepts. With `expire`, they live this long.
    ///
    /// # Errors
    /// As [`Cache::set`].
    pub async fn set_bytes(&self, key: impl AsRef<str>, bytes: &[u8], expire: Option<Duration>) -> Result<()> {
        self.set_cbor(key, cbor::encode_as_is(&Bytes(bytes))?, expire).await
    }

    /// The value of an entry as one CBOR data item.
    ///
    /// # Errors
    /// As [`Cache::get`].
    pub async fn get_cbor(&self, key: impl AsRef<str>) -> Result<Option<Vec<u8>>> {
        if let Some(value) = joined_get(&self.inner, key.as_ref(), self.content.as_ref()).await {
            return value;
        }
        convert::value(only(self.read(owned([key])).await?)?)
    }

    /// Stores a value given as exactly one CBOR data item. With `expire`, it lives this long.
    ///
    /// # Errors
    /// As [`Cache::set`]; [`Error::Invalid`](crate::Error::Invalid) for bytes that are not one item.
    pub async fn set_cbor(&self, key: impl AsRef<str>, value: Vec<u8>, expire: Option<Duration>) -> Result<()> {
        self.write(vec![(key.as_ref().to_owned(), value)], expire).await
    }

    /// Whether the entry exists.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable), and those of the key, content and identity.
    pub async fn exists(&self, key: impl AsRef<str>) -> Result<bool> {
        Ok(self.ttl(key).await? != Ttl::Absent)
    }

    /// The remaining lifetime of an entry.
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn ttl(&self, key: impl AsRef<str>) -> Result<Ttl> {
        only(self.inner.ttl(argument!(owned([key])), argument!(self.entry_options())).await?).map(convert::ttl)
    }

    /// Deletes an entry. Returns false if there was none.
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn delete(&self, key: impl AsRef<str>) -> Result<bool> {
        Ok(self.delete_many([key]).await? > 0)
    }

    /// Deletes many entries and returns how many existed.
    ///
    /// # Errors
    /// As [`Cache::exists`].
    pub async fn delete_many(&self, keys: impl IntoIterator<Item = impl AsRef<str>>) -> Result<u64> {
        Ok(self.inner.delete(argument!(owned(keys)), argument!(self.entry_options())).await?)
    }

    /// Deletes all entries of this cache whose key matches, with any content, and returns how many there were.
    ///
    /// In the pattern, `*` matches any number of characters, `?` one character, and `[abc]`, `[a-z]` and `[^a]` one character of a set. `\`
    /// escapes the next character.
    ///
    /// # Errors
    /// As [`Cache::exists`]; [`Error::Invalid`](crate::Error::Invalid) for an unfinished set or escape.
    pub async fn delete_pattern(&self, pattern: &str) -> Result<u64> {
        Ok(self.inner.delete_pattern(pattern.into()).await?)
    }

    /// Deletes all entries of this cache and returns how many there were. Entries that are written meanwhile may remain.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable); some of the entries may then already be deleted.
    pub async fn clear(&self) -> Result<u64> {
        Ok(self.inner.clear().await?)
    }

    /// Invalidates all entries of this cache that have the tag, with any key and content, in one round trip for any number of entries. They
    /// no longer exist afterwards, and values with this tag that are still being computed are not stored. Returns false if no entry can
    /// have the tag.
    ///
    /// # Errors
    /// [`Error::Unavailable`](crate::Error::Unavailable), [`Error::Invalid`](crate::Error::Invalid) and
    /// [`Error::Limit`](crate::Error::Limit) for a malformed tag.
    pub async fn invalidate_tag(&self, tag: &str) -> Result<bool> {
        Ok(self.inner.invalidate_tag(tag.into()).await?)
    }

    async fn read(&self, keys: Vec<String>) -> Result<Vec<Result<wit::Reading, wit::Error>>> {
        let options = wit::GetOptions { content: self.content(), joined: false, extension: None };
        Ok(self.inner.get(argument!(keys), argument!(options)).await?)
    }

    async fn set_all<T: Serialize>(
        &self,
        entries: impl IntoIterator<Item = (impl AsRef<str>, T)>,
        expire: Option<Duration>,
    ) -> Result<()> {
        let encoded = entries.into_iter().map(|(key, value)| Ok((key.as_ref().to_owned(), self.format.encode(&value)?)));
        self.write(encoded.collect::<Result<_>>()?, expire).await
    }

    async fn write(&self, entries: Vec<(String, Vec<u8>)>, expire: Option<Duration>) -> Result<()> {
        let (content, expire, tags) = (self.content(), expire.map(millis), self.tags.to_vec());
        self.inner.set(argument!(entries), argument!(wit::SetOptions { content, expire, tags, extension: None })).await?;
        Ok(())
    }

    fn entry_options(&self) -> wit::EntryOptions<'static> {
        wit::EntryOptions { content: self.content(), extension: None }
    }

    fn content(&self) -> Option<Vec<u8>> {
        self.content.as_deref().map(Vec::from)
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").field("name", &self.name).finish_non_exhaustive()
    }
}

fn owned(keys: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    keys.into_iter().map(|key| key.as_ref().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::collections::BTreeMap;

    use bellwether::cache::CacheSettings;

    use super::*;
    use crate::testing::Host;

    #[test]
    fn json_cache_stores_numbered_maps_whoever_chose_the_serializer() {
        let stock = BTreeMap::from([(12, 3)]);
        for is_known in [true, false] {
            let options = if is_known { CacheOptions::default().serializer("json") } else { CacheOptions::platform() };
            let mut host = Host::new();
            if !is_known {
                host.caches = host.caches.with_defaults(CacheSettings::default().serializer("json")).unwrap();
            }
            let cache = host.enter(|| Cache::open_with("stock", options)).unwrap();
            crate::testing::block_on(async {
                cache.set("set", &stock).await.unwrap();
                cache.set_many([("many", &stock)]).await.unwrap();
                cache.get_or_insert_with("computed", async || stock.clone()).await.unwrap();
                if let Found::Vacant(vacancy) = cache.lookup::<()>("filled", Duration::ZERO).await.unwrap() {
                    vacancy.fill(&stock, None).await.unwrap();
                }
                assert_eq!(cache.get_many(["set", "many", "computed", "filled"]).await.unwrap(), vec![Some(stock.clone()); 4]);
                assert!(cache.set("bytes", &cbor::Value::Bytes(vec![0])).await.is_err());
            });
        }
    }
}
