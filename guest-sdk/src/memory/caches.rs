//! Caches.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{self, Found, Key};

use super::{Mode, convert, error};
use crate::bindings::guest::bellwether::core::cache::{Options, TimeToLive};
use crate::bindings::guest::bellwether::core::types::Error;
use crate::testing::Host;

#[derive(Debug)]
pub(crate) struct Cache<M> {
    native: cache::Cache,
    mode: PhantomData<M>,
}

#[derive(Debug)]
pub(crate) struct Vacancy<M> {
    native: Arc<cache::Vacancy>,
    mode: PhantomData<M>,
}

#[derive(Debug)]
pub(crate) enum Outcome<M> {
    Hit(Vec<u8>),
    Vacant(Vacancy<M>),
    Busy,
    Failed(String),
}

type Bytes = Vec<u8>;

impl<M: Mode> Cache<M> {
    pub(crate) fn open(name: &str, options: Option<&Options>) -> Result<Self, Error> {
        Self::open_in(&Host::current().caches, name, options)
    }

    pub(crate) fn open_version(name: &str, version: &str, options: Option<&Options>) -> Result<Self, Error> {
        Self::open_in(&Host::current().caches.with_version_of(name, version), name, options)
    }

    fn open_in(caches: &cache::Caches, name: &str, options: Option<&Options>) -> Result<Self, Error> {
        let native = caches.open_for_guest(name, options.map(convert::cache_options), |_| Ok(())).map_err(|why| error(&why))?;
        Ok(Self { native, mode: PhantomData })
    }

    pub(crate) fn get(&self, key: String, content: Option<Bytes>) -> M::Call<Option<Bytes>> {
        let cache = self.native.clone();
        M::call(async move { Ok(cache.get_cbor(&key, content.as_deref()).await?.map(Vec::from)) })
    }

    pub(crate) fn get_many(&self, keys: Vec<String>, content: Option<Bytes>) -> M::Call<Vec<Option<Bytes>>> {
        let cache = self.native.clone();
        M::call(async move {
            let values = cache.get_many_cbor(&keys, content.as_deref()).await?;
            Ok(values.into_iter().map(|value| value.map(Vec::from)).collect())
        })
    }

    pub(crate) fn set(&self, key: String, value: Bytes, content: Option<Bytes>, expire: Option<u64>) -> M::Call<()> {
        self.set_tagged(key, value, content, expire, Vec::new())
    }

    pub(crate) fn set_tagged(
        &self,
        key: String,
        value: Bytes,
        content: Option<Bytes>,
        expire: Option<u64>,
        tags: Vec<String>,
    ) -> M::Call<()> {
        let cache = self.native.clone();
        M::call(
            async move { cache.with_tags(tags)?.set_cbor(&key, value.into(), content.as_deref(), convert::time(expire)).await },
        )
    }

    pub(crate) fn set_many(&self, entries: Vec<(String, Bytes)>, content: Option<Bytes>, expire: Option<u64>) -> M::Call<()> {
        self.set_many_tagged(entries, content, expire, Vec::new())
    }

    pub(crate) fn set_many_tagged(
        &self,
        entries: Vec<(String, Bytes)>,
        content: Option<Bytes>,
        expire: Option<u64>,
        tags: Vec<String>,
    ) -> M::Call<()> {
        let cache = self.native.clone();
        M::call(async move {
            let entries = entries.into_iter().map(|(key, value)| (key, value.into())).collect();
            cache.with_tags(tags)?.set_many_cbor(entries, content.as_deref(), convert::time(expire)).await
        })
    }

    pub(crate) fn exists(&self, key: String, content: Option<Bytes>) -> M::Call<bool> {
        let cache = self.native.clone();
        M::call(async move { cache.exists(full_key(key, content)?).await })
    }

    pub(crate) fn ttl(&self, key: String, content: Option<Bytes>) -> M::Call<TimeToLive> {
        let cache = self.native.clone();
        M::call(async move { Ok(convert::time_to_live(cache.ttl(full_key(key, content)?).await?)) })
    }

    pub(crate) fn delete(&self, key: String, content: Option<Bytes>) -> M::Call<bool> {
        let cache = self.native.clone();
        M::call(async move { cache.delete(full_key(key, content)?).await })
    }

    pub(crate) fn delete_many(&self, keys: Vec<String>, content: Option<Bytes>) -> M::Call<u64> {
        let cache = self.native.clone();
        M::call(async move { cache.delete_many(&keys, content.as_deref()).await })
    }

    pub(crate) fn delete_pattern(&self, pattern: String) -> M::Call<u64> {
        let cache = self.native.clone();
        M::call(async move { cache.delete_pattern(&pattern).await })
    }

    pub(crate) fn clear(&self) -> M::Call<u64> {
        let cache = self.native.clone();
        M::call(async move { cache.clear().await })
    }

    pub(crate) fn invalidate_tag(&self, tag: String) -> M::Call<bool> {
        let cache = self.native.clone();
        M::call(async move { cache.invalidate_tag(&tag).await })
    }

    pub(crate) fn lookup_or_failure(&self, key: String, content: Option<Bytes>, wait: u64) -> M::Call<Outcome<M>> {
        self.lookup_tagged(key, content, wait, Vec::new())
    }

    pub(crate) fn lookup_tagged(&self, key: String, content: Option<Bytes>, wait: u64, tags: Vec<String>) -> M::Call<Outcome<M>> {
        let cache = self.native.clone();
        M::call(async move {
            Ok(Outcome::of(cache.lookup_for_guest(&key, content.as_deref(), Duration::from_millis(wait), &tags).await?))
        })
    }

    pub(crate) fn lookup_many(
        &self,
        keys: Vec<String>,
        content: Option<Bytes>,
        wait: u64,
        tags: Vec<String>,
        unreadable: Vec<u32>,
    ) -> M::Call<Vec<Outcome<M>>> {
        let (cache, wait) = (self.native.clone(), Duration::from_millis(wait));
        M::call(async move {
            let found = cache.lookup_many_for_guest(&keys, content.as_deref(), wait, &tags, &unreadable).await?;
            Ok(found.into_iter().map(Outcome::of).collect())
        })
    }
}

impl<M> Outcome<M> {
    fn of(found: Found<impl Into<Bytes>>) -> Self {
        match found {
            Found::Hit(value) => Self::Hit(value.into()),
            Found::Vacant(vacancy) => Self::Vacant(Vacancy { native: Arc::new(vacancy), mode: PhantomData }),
            Found::Busy => Self::Busy,
            Found::Failed(why) => Self::Failed(why),
        }
    }
}

impl<M: Mode> Vacancy<M> {
    pub(crate) fn fill_many(fills: Vec<(&Self, Bytes)>, expire: Option<u64>) -> M::Call<Vec<Result<bool, Error>>> {
        let (vacancies, values): (Vec<_>, Vec<_>) =
            fills.into_iter().map(|(vacancy, value)| (Arc::clone(&vacancy.native), value.into())).unzip();
        M::call(async move {
            let fills = vacancies.iter().map(|vacancy| &**vacancy).zip(values).collect();
            let results = cache::Vacancy::fill_many_cbor(fills, convert::time(expire), &[]).await;
            Ok(results.into_iter().map(|result| result.map_err(|why| error(&why))).collect())
        })
    }

    pub(crate) fn fill(&self, value: Bytes, expire: Option<u64>) -> M::Call<bool> {
        self.fill_tagged(value, expire, Vec::new())
    }

    pub(crate) fn fill_tagged(&self, value: Bytes, expire: Option<u64>, tags: Vec<String>) -> M::Call<bool> {
        let vacancy = Arc::clone(&self.native);
        M::call(async move { vacancy.fill_tagged_cbor(value.into(), convert::time(expire), tags).await })
    }

    pub(crate) fn fail(&self, why: String, expire: u64) -> M::Call<bool> {
        let vacancy = Arc::clone(&self.native);
        M::call(async move { vacancy.fail(&why, Duration::from_millis(expire)).await })
    }

    pub(crate) fn computation_failed(this: Self, why: String) -> M::Call<Option<Bytes>> {
        M::call(async move { Ok(this.native.computation_failed_cbor(&why).await?.map(Vec::from)) })
    }
}

fn full_key(key: String, content: Option<Bytes>) -> Result<Key<'static>, bellwether::Error> {
    let content = content.map(|content| cache::Content::from_cbor(&content)).transpose()?;
    Ok(Key::new(key, content))
}
