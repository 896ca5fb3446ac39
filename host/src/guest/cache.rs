//! The interface `cache`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::HashSet;
use wasmtime::component::{ComponentType, Lower, Resource};

use super::bindings::bellwether::core::cache::{Options, TimeToLive};
use super::bindings::bellwether::core::types::{self, Cbor, Milliseconds};
use super::call::{Call, Entry, Reservation};
use super::convert::{Failure, time};
use super::interface::{Caller, Interface, call, item};
use super::view::{BellwetherCtxView, BellwetherView};
use crate::cache::{self, Cache, Key, UndeliveredRead, Vacancy};
use crate::error::{Error, Invalid};

/// A cache in the guest's table.
pub type CacheEntry = Entry<Cache>;

/// A vacancy in the guest's table.
pub type VacancyEntry = Entry<Vacancy>;

/// `found` of the WIT. The generated type has a `Vec`, which cannot keep the memory of the value reserved.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum Found {
    #[component(name = "hit")]
    Hit(Bytes),
    #[component(name = "vacant")]
    Vacant(Resource<VacancyEntry>),
    #[component(name = "busy")]
    Busy,
}

/// The same for `outcome`.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum Outcome {
    #[component(name = "hit")]
    Hit(Bytes),
    #[component(name = "vacant")]
    Vacant(Resource<VacancyEntry>),
    #[component(name = "busy")]
    Busy,
    #[component(name = "failed")]
    Failed(String),
}

/// Adds the interface to a linker.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<Cache>("cache")?;
    to.function("[static]cache.open", |mut guest, (name, options): (String, Option<Options>)| {
        let cache = guest.ctx.caches.open_for_guest(&name, options.map(Into::into), |name| Ok(guest.ctx.grant.cache(name)?))?;
        let reserved = guest.reserve(1)?;
        guest.insert(cache, reserved)
    })?;
    to.function("[static]cache.open-version", |mut guest, (name, version, options): (String, String, Option<Options>)| {
        guest.ctx.grant.cache(&name)?;
        let cache = guest.ctx.caches.with_version_of(&name, &version).open(&name, options.map(Into::into))?;
        let reserved = guest.reserve(1)?;
        guest.insert(cache, reserved)
    })?;
    call!(to, "[method]cache.get", get(this, key, content))?;
    call!(to, "[method]cache.get-many", get_many(this, keys, content))?;
    call!(to, "[method]cache.set", set(this, key, value, content, expire))?;
    call!(to, "[method]cache.set-many", set_many(this, entries, content, expire))?;
    call!(to, "[method]cache.exists", exists(this, key, content))?;
    call!(to, "[method]cache.ttl", ttl(this, key, content))?;
    call!(to, "[method]cache.delete", delete(this, key, content))?;
    call!(to, "[method]cache.delete-many", delete_many(this, keys, content))?;
    call!(to, "[method]cache.delete-pattern", delete_pattern(this, pattern))?;
    call!(to, "[method]cache.clear", clear(this))?;
    call!(to, "[method]cache.lookup", lookup(this, key, content, wait))?;
    call!(to, "[method]cache.lookup-or-failure", lookup_or_failure(this, key, content, wait))?;
    call!(to, "[method]cache.lookup-tagged", lookup_tagged(this, key, content, wait, tags))?;
    call!(to, "[method]cache.lookup-many", lookup_many(this, keys, content, wait, tags, unreadable))?;
    call!(to, "[method]cache.set-tagged", set_tagged(this, key, value, content, expire, tags))?;
    call!(to, "[method]cache.set-many-tagged", set_many_tagged(this, entries, content, expire, tags))?;
    call!(to, "[method]cache.invalidate-tag", invalidate_tag(this, tag))?;
    super::get_queue::add_to_linker(&mut to)?;

    to.resource::<Vacancy>("vacancy")?;
    call!(to, "[method]vacancy.fill", fill(this, value, expire))?;
    call!(to, "[method]vacancy.fail", fail(this, why, expire))?;
    call!(to, "[method]vacancy.fill-tagged", fill_tagged(this, value, expire, tags))?;
    call!(to, "[static]vacancy.fill-many", fill_many(fills, expire))?;
    call!(to, "[static]vacancy.computation-failed", computation_failed(this, why))
}

async fn get(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    content: Option<Cbor>,
) -> Result<Option<Bytes>, Failure> {
    PendingGet::begin(&mut guest, &this, key, content)?.perform().await.map(deliver)
}

/// A get within the quota that has not asked the store yet.
pub(super) struct PendingGet {
    pub(super) call: Call<Cache>,
    pub(super) key: String,
    pub(super) content: Option<Cbor>,
}

impl PendingGet {
    pub(super) fn begin(
        guest: &mut Caller<'_>,
        this: &Resource<CacheEntry>,
        key: String,
        content: Option<Cbor>,
    ) -> Result<Self, Failure> {
        Ok(Self { call: Call::begin(guest, this, key.len() + size(content.as_ref()))?, key, content })
    }

    /// [`deliver`] takes its result.
    pub(super) fn perform(self) -> impl Future<Output = Result<UndeliveredRead<Option<Bytes>>, Failure>> + Send {
        let Self { call, key, content } = self;
        call.perform(|cache| async move { cache.get_undelivered(&key, content.as_deref()).await })
    }
}

/// The value for the guest. This comes last, because the guest may drop a call before there is an answer.
pub(super) fn deliver(read: UndeliveredRead<Option<Bytes>>) -> Option<Bytes> {
    let (value, mut memory) = read.take_reserved();
    value.map(|bytes| memory.attach(bytes))
}

async fn get_many(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    content: Option<Cbor>,
) -> Result<Vec<Option<Bytes>>, Failure> {
    let call = Call::begin(&mut guest, &this, sizes(&keys) + size(content.as_ref()))?;
    let read = call.perform(|cache| async move { cache.get_many_undelivered(&keys, content.as_deref()).await }).await?;
    let (values, mut memory) = read.take_reserved();
    Ok(values.into_iter().map(|value| value.map(|bytes| memory.attach(bytes))).collect())
}

async fn set(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    value: Cbor,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + value.len() + size(content.as_ref()))?;
    call.perform(|cache| async move { cache.set_cbor(&key, Bytes::from(value), content.as_deref(), time(expire)).await }).await
}

async fn set_many(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    entries: Vec<(String, Cbor)>,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, entry_sizes(&entries) + size(content.as_ref()))?;
    let entries = entries.into_iter().map(|(key, value)| (key, Bytes::from(value))).collect();
    call.perform(|cache| async move { cache.set_many_cbor(entries, content.as_deref(), time(expire)).await }).await
}

async fn exists(mut guest: Caller<'_>, this: Resource<CacheEntry>, key: String, content: Option<Cbor>) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()))?;
    call.perform(|cache| async move { cache.exists(full_key(&key, content.as_deref())?).await }).await
}

async fn ttl(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    content: Option<Cbor>,
) -> Result<TimeToLive, Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()))?;
    Ok(call.perform(|cache| async move { cache.ttl(full_key(&key, content.as_deref())?).await }).await?.into())
}

async fn delete(mut guest: Caller<'_>, this: Resource<CacheEntry>, key: String, content: Option<Cbor>) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()))?;
    call.perform(|cache| async move { cache.delete(full_key(&key, content.as_deref())?).await }).await
}

async fn delete_many(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    content: Option<Cbor>,
) -> Result<u64, Failure> {
    let call = Call::begin(&mut guest, &this, sizes(&keys) + size(content.as_ref()))?;
    call.perform(|cache| async move { cache.delete_many(&keys, content.as_deref()).await }).await
}

async fn delete_pattern(mut guest: Caller<'_>, this: Resource<CacheEntry>, pattern: String) -> Result<u64, Failure> {
    let call = Call::begin(&mut guest, &this, pattern.len())?;
    call.perform(|cache| async move { cache.delete_pattern(&pattern).await }).await
}

async fn clear(mut guest: Caller<'_>, this: Resource<CacheEntry>) -> Result<u64, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform(|cache| async move { cache.clear().await }).await
}

async fn lookup(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
) -> Result<Found, Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()))?;
    let cache = Arc::clone(&call.native);
    match find(guest, call, key, content, wait, None).await? {
        Outcome::Hit(value) => Ok(Found::Hit(value)),
        Outcome::Vacant(vacancy) => Ok(Found::Vacant(vacancy)),
        Outcome::Busy => Ok(Found::Busy),
        Outcome::Failed(why) => Err(cache.no_value(why).into()),
    }
}

async fn lookup_or_failure(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
) -> Result<Outcome, Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()))?;
    find(guest, call, key, content, wait, None).await
}

async fn lookup_tagged(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
    tags: Vec<String>,
) -> Result<Outcome, Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()) + sizes(&tags))?;
    find(guest, call, key, content, wait, Some(tags)).await
}

async fn lookup_many(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    content: Option<Cbor>,
    wait: Milliseconds,
    tags: Vec<String>,
    unreadable: Vec<u32>,
) -> Result<Vec<Outcome>, Failure> {
    let call =
        Call::begin(&mut guest, &this, sizes(&keys) + size(content.as_ref()) + sizes(&tags) + ITEM_OVERHEAD * unreadable.len())?;
    // Each key can get a vacancy.
    let reserved: Vec<_> = guest.with(|view| keys.iter().map(|_| view.reserve(1)).collect::<Result<_, _>>())?;
    let wait = Duration::from_millis(wait);
    let found = call
        .perform(|cache| async move { cache.lookup_many_undelivered(&keys, content.as_deref(), wait, &tags, &unreadable).await });
    let (found, mut memory) = found.await?.take_reserved();
    guest.with(|mut view| {
        let outcome = |(found, reserved)| outcome(&mut view, found, reserved, |value| memory.attach(value));
        found.into_iter().zip(reserved).map(outcome).collect()
    })
}

async fn set_tagged(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    value: Cbor,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
    tags: Vec<String>,
) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + value.len() + size(content.as_ref()) + sizes(&tags))?;
    call.perform(|cache| async move {
        cache.with_tags(tags)?.set_cbor(&key, Bytes::from(value), content.as_deref(), time(expire)).await
    })
    .await
}

async fn set_many_tagged(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    entries: Vec<(String, Cbor)>,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
    tags: Vec<String>,
) -> Result<(), Failure> {
    let call = Call::begin(&mut guest, &this, entry_sizes(&entries) + size(content.as_ref()) + sizes(&tags))?;
    let entries = entries.into_iter().map(|(key, value)| (key, Bytes::from(value))).collect();
    call.perform(|cache| async move { cache.with_tags(tags)?.set_many_cbor(entries, content.as_deref(), time(expire)).await })
        .await
}

async fn invalidate_tag(mut guest: Caller<'_>, this: Resource<CacheEntry>, tag: String) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, tag.len())?;
    call.perform(|cache| async move { cache.invalidate_tag(&tag).await }).await
}

/// Looks an entry up, after reserving quota for a vacancy.
async fn find(
    mut guest: Caller<'_>,
    call: Call<Cache>,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
    tags: Option<Vec<String>>,
) -> Result<Outcome, Failure> {
    let reserved = guest.with(|view| view.reserve(1))?;
    let wait = Duration::from_millis(wait);
    let found = call.perform(|cache| async move {
        match tags {
            None => cache.lookup_undelivered(&key, content.as_deref(), wait).await,
            Some(tags) => cache.lookup_tagged_undelivered(&key, content.as_deref(), wait, &tags).await,
        }
    });
    let (found, mut memory) = found.await?.take_reserved();
    guest.with(|mut view| outcome(&mut view, found, reserved, |value| memory.attach(value)))
}

/// What the guest gets of a lookup. `keep` attaches the memory of the read to a value.
fn outcome(
    guest: &mut BellwetherCtxView<'_>,
    found: cache::Found<Bytes>,
    reserved: Reservation,
    keep: impl FnOnce(Bytes) -> Bytes,
) -> Result<Outcome, Failure> {
    match found {
        cache::Found::Hit(value) => Ok(Outcome::Hit(keep(value))),
        cache::Found::Vacant(vacancy) => guest.insert(vacancy, reserved).map(Outcome::Vacant),
        cache::Found::Busy => Ok(Outcome::Busy),
        cache::Found::Failed(why) => Ok(Outcome::Failed(why)),
    }
}

/// Begins a fill. If the quota refuses it, the vacancy never sees the value, and has to be told.
fn begin_fill(guest: &mut Caller<'_>, this: &Resource<VacancyEntry>, bytes: usize) -> Result<Call<cache::Vacancy>, Failure> {
    Call::begin(guest, this, bytes).inspect_err(|_| {
        guest.with(|view| {
            if let (Err(refusal), Ok(vacancy)) = (view.ctx.quota.call(bytes), view.native(this)) {
                vacancy.not_shared(&refusal.into());
            }
        });
    })
}

async fn fill(
    mut guest: Caller<'_>,
    this: Resource<VacancyEntry>,
    value: Cbor,
    expire: Option<Milliseconds>,
) -> Result<bool, Failure> {
    let call = begin_fill(&mut guest, &this, value.len())?;
    call.perform(|vacancy| async move { vacancy.fill_cbor(Bytes::from(value), time(expire)).await }).await
}

async fn fail(mut guest: Caller<'_>, this: Resource<VacancyEntry>, why: String, expire: Milliseconds) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, why.len())?;
    call.perform(|vacancy| async move { vacancy.fail(&why, Duration::from_millis(expire)).await }).await
}

async fn fill_tagged(
    mut guest: Caller<'_>,
    this: Resource<VacancyEntry>,
    value: Cbor,
    expire: Option<Milliseconds>,
    tags: Vec<String>,
) -> Result<bool, Failure> {
    let call = begin_fill(&mut guest, &this, value.len() + sizes(&tags))?;
    call.perform(|vacancy| async move { vacancy.fill_tagged_cbor(Bytes::from(value), time(expire), tags).await }).await
}

async fn fill_many(
    mut guest: Caller<'_>,
    fills: Vec<(Resource<VacancyEntry>, Cbor)>,
    expire: Option<Milliseconds>,
) -> Result<Vec<Result<bool, types::Error>>, Failure> {
    let vacancies = guest.with(|view| fills.iter().map(|(vacancy, _)| view.shared(vacancy)).collect::<Result<Vec<_>, _>>());
    let vacancies = vacancies.map_err(Failure::Trap)?;
    // So the quota of resources limits how many requests one call makes.
    if vacancies.iter().map(Arc::as_ptr).collect::<HashSet<_>>().len() < vacancies.len() {
        return Err(Invalid::VacancyTwice.into());
    }
    let bytes = fills.iter().map(|(_, value)| ITEM_OVERHEAD + value.len()).sum();
    let call = guest.with(|view| Call::on(&view, Arc::new(vacancies.clone()), bytes)).map_err(Error::from);
    // As in `begin_fill`.
    let call = call.inspect_err(|refusal| vacancies.iter().for_each(|vacancy| vacancy.not_shared(refusal)))?;
    let results = call.perform(|vacancies| async move {
        let fills = vacancies.iter().zip(fills).map(|(vacancy, (_, value))| (&**vacancy, Bytes::from(value))).collect();
        Ok(Vacancy::fill_many_cbor(fills, time(expire), &[]).await)
    });
    results.await?.into_iter().map(|result| item(&mut guest, result.map_err(Failure::Answer))).collect()
}

async fn computation_failed(mut guest: Caller<'_>, this: Resource<VacancyEntry>, why: String) -> Result<Option<Bytes>, Failure> {
    let call = Call::last(&mut guest, this, why.len())?;
    call.perform(|vacancy| async move { vacancy.computation_failed_undelivered(&why).await }).await.map(deliver)
}

/// What an item of a list counts for in addition to its bytes.
const ITEM_OVERHEAD: usize = 48;

fn size(content: Option<&Cbor>) -> usize {
    content.map_or(0, Vec::len)
}

fn sizes(texts: &[String]) -> usize {
    texts.iter().map(|text| ITEM_OVERHEAD + text.len()).sum()
}

fn entry_sizes(entries: &[(String, Cbor)]) -> usize {
    entries.iter().map(|(key, value)| ITEM_OVERHEAD + key.len() + value.len()).sum()
}

fn full_key<'a>(key: &'a str, content: Option<&'a [u8]>) -> Result<Key<'a>, Error> {
    Ok(match content {
        Some(content) => Key::with_cbor_content(key, content)?,
        None => Key::from(key),
    })
}
