//! The interface `cache`, as calls of the present one with lists of one key.

use bytes::Bytes;
use wasmtime::component::Resource;

use super::OldInterface;
use super::types::{self, CacheOptions, Found};
use crate::cache::contract::{Answer, Filling};
use crate::cache::{Cache, Vacancy};
use crate::guest::bindings::bellwether::core::cache::{EntryOptions, FillOptions, LookupOptions, SetOptions, TimeToLive};
use crate::guest::bindings::bellwether::core::types::{Cbor, Milliseconds};
use crate::guest::cache::{self as present, CacheEntry, Outcome, VacancyEntry, clear, delete_pattern, invalidate_tag};
use crate::guest::call::Call;
use crate::guest::convert::Failure;
use crate::guest::interface::{Caller, call};
use crate::guest::view::{BellwetherCtxView, BellwetherView};

/// Stands between the name of a cache and its version. Guests of 0.2.0 have no `open-version`.
const VERSION_MARK: &str = "\u{1f}version=";

type This = Resource<CacheEntry>;

pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: OldInterface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<Cache>("cache")?;
    to.function("[static]cache.open", open)?;
    to.function("[static]cache.open-version", |guest, (name, version, options): (String, String, Option<CacheOptions>)| {
        present::open(guest, (name, types::cache_options(options, Some(version))))
    })?;
    call!(to, "[method]cache.get", get(this, key, content))?;
    call!(to, "[method]cache.get-many", get_many(this, keys, content))?;
    call!(to, "[method]cache.set", set(this, key, value, content, expire))?;
    call!(to, "[method]cache.set-many", set_many(this, entries, content, expire))?;
    call!(to, "[method]cache.set-tagged", set_tagged(this, key, value, content, expire, tags))?;
    call!(to, "[method]cache.set-many-tagged", set_many_tagged(this, entries, content, expire, tags))?;
    call!(to, "[method]cache.exists", exists(this, key, content))?;
    call!(to, "[method]cache.ttl", ttl(this, key, content))?;
    call!(to, "[method]cache.delete", delete(this, key, content))?;
    call!(to, "[method]cache.delete-many", delete_many(this, keys, content))?;
    call!(to, "[method]cache.delete-pattern", delete_pattern(this, pattern))?;
    call!(to, "[method]cache.clear", clear(this))?;
    call!(to, "[method]cache.invalidate-tag", invalidate_tag(this, tag))?;
    call!(to, "[method]cache.lookup", lookup(this, key, content, wait))?;
    call!(to, "[method]cache.lookup-or-failure", lookup_or_failure(this, key, content, wait))?;
    call!(to, "[method]cache.lookup-tagged", lookup_tagged(this, key, content, wait, tags))?;
    call!(to, "[method]cache.lookup-many", lookup_many(this, keys, content, wait, tags, unreadable))?;
    super::get_queue::add_to_linker(&mut to)?;

    to.resource::<Vacancy>("vacancy")?;
    call!(to, "[method]vacancy.fill", fill(this, value, expire))?;
    call!(to, "[method]vacancy.fill-tagged", fill_tagged(this, value, expire, tags))?;
    call!(to, "[static]vacancy.fill-many", fill_many(fills, expire))?;
    call!(to, "[method]vacancy.fail", fail(this, why, expire))?;
    call!(to, "[static]vacancy.computation-failed", computation_failed(this, why))
}

fn open(guest: BellwetherCtxView<'_>, (name, options): (String, Option<CacheOptions>)) -> Result<This, Failure> {
    let (name, version) = match name.split_once(VERSION_MARK) {
        Some((name, version)) => (name.to_owned(), Some(version.to_owned())),
        None => (name, None),
    };
    present::open(guest, (name, types::cache_options(options, version)))
}

async fn get(mut guest: Caller<'_>, this: This, key: String, content: Option<Cbor>) -> Result<Option<Bytes>, Failure> {
    let keys = vec![key];
    let call = present::begin(&mut guest, &this, &keys, content.as_ref())?;
    Ok(deliver(only(present::read(call, keys, content).await?)??))
}

async fn get_many(
    mut guest: Caller<'_>,
    this: This,
    keys: Vec<String>,
    content: Option<Cbor>,
) -> Result<Vec<Option<Bytes>>, Failure> {
    let call = present::begin(&mut guest, &this, &keys, content.as_ref())?;
    // After an error the guest sees no value, so none is delivered.
    let answers: Result<Vec<_>, _> = present::read(call, keys, content).await?.into_iter().collect();
    Ok(answers?.into_iter().map(deliver).collect())
}

pub(super) fn deliver(answer: Answer) -> Option<Bytes> {
    answer.deliver().into_value()
}

async fn set(
    guest: Caller<'_>,
    this: This,
    key: String,
    value: Cbor,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
) -> Result<(), Failure> {
    set_many_tagged(guest, this, vec![(key, value)], content, expire, Vec::new()).await
}

async fn set_many(
    guest: Caller<'_>,
    this: This,
    entries: Vec<(String, Cbor)>,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
) -> Result<(), Failure> {
    set_many_tagged(guest, this, entries, content, expire, Vec::new()).await
}

async fn set_tagged(
    guest: Caller<'_>,
    this: This,
    key: String,
    value: Cbor,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
    tags: Vec<String>,
) -> Result<(), Failure> {
    set_many_tagged(guest, this, vec![(key, value)], content, expire, tags).await
}

async fn set_many_tagged(
    guest: Caller<'_>,
    this: This,
    entries: Vec<(String, Cbor)>,
    content: Option<Cbor>,
    expire: Option<Milliseconds>,
    tags: Vec<String>,
) -> Result<(), Failure> {
    present::set(guest, this, entries, SetOptions { content, expire, tags, extension: None }).await.map(drop)
}

async fn exists(guest: Caller<'_>, this: This, key: String, content: Option<Cbor>) -> Result<bool, Failure> {
    Ok(!matches!(ttl(guest, this, key, content).await?, TimeToLive::Absent))
}

async fn ttl(guest: Caller<'_>, this: This, key: String, content: Option<Cbor>) -> Result<TimeToLive, Failure> {
    only(present::ttl(guest, this, vec![key], EntryOptions { content, extension: None }).await?)
}

async fn delete(guest: Caller<'_>, this: This, key: String, content: Option<Cbor>) -> Result<bool, Failure> {
    Ok(delete_many(guest, this, vec![key], content).await? > 0)
}

async fn delete_many(guest: Caller<'_>, this: This, keys: Vec<String>, content: Option<Cbor>) -> Result<u64, Failure> {
    present::delete(guest, this, keys, EntryOptions { content, extension: None }).await
}

async fn lookup(
    mut guest: Caller<'_>,
    this: This,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
) -> Result<Found, Failure> {
    let cache = guest.with(|view| view.shared(&this)).map_err(Failure::Trap)?;
    match lookup_or_failure(guest, this, key, content, wait).await? {
        Outcome::Hit(value) => Ok(Found::Hit(value)),
        Outcome::Vacant(vacancy) => Ok(Found::Vacant(vacancy)),
        Outcome::Busy => Ok(Found::Busy),
        Outcome::Failed(why) => Err(cache.no_value(why).into()),
    }
}

async fn lookup_or_failure(
    guest: Caller<'_>,
    this: This,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
) -> Result<Outcome, Failure> {
    lookup_tagged(guest, this, key, content, wait, Vec::new()).await
}

async fn lookup_tagged(
    guest: Caller<'_>,
    this: This,
    key: String,
    content: Option<Cbor>,
    wait: Milliseconds,
    mut tags: Vec<String>,
) -> Result<Outcome, Failure> {
    let unreadable = take_checksum(&mut tags).into_iter().collect();
    only(lookup_many(guest, this, vec![key], content, wait, tags, unreadable).await?)
}

/// Guests of 0.2.0 have no `lookup-many`. They name a value that they cannot decode by an empty tag and `unreadable=` with its CRC-32.
fn take_checksum(tags: &mut Vec<String>) -> Option<u32> {
    let [mark, checksum] = tags.first_chunk()?;
    let checksum = checksum.strip_prefix("unreadable=").filter(|_| mark.is_empty())?.parse().ok()?;
    tags.drain(..2);
    Some(checksum)
}

async fn lookup_many(
    guest: Caller<'_>,
    this: This,
    keys: Vec<String>,
    content: Option<Cbor>,
    wait: Milliseconds,
    tags: Vec<String>,
    unreadable: Vec<u32>,
) -> Result<Vec<Outcome>, Failure> {
    let options = LookupOptions { content, wait: types::wait(wait), tags, unreadable, extension: None };
    present::lookup(guest, this, keys, options).await
}

async fn fill(
    guest: Caller<'_>,
    this: Resource<VacancyEntry>,
    value: Cbor,
    expire: Option<Milliseconds>,
) -> Result<bool, Failure> {
    fill_tagged(guest, this, value, expire, Vec::new()).await
}

async fn fill_tagged(
    mut guest: Caller<'_>,
    this: Resource<VacancyEntry>,
    value: Cbor,
    expire: Option<Milliseconds>,
    tags: Vec<String>,
) -> Result<bool, Failure> {
    let fillings = present::fill_each(&mut guest, vec![(this, value)], FillOptions { expire, tags, extension: None }).await?;
    Ok(only(fillings)?? == Filling::Stored)
}

async fn fill_many(
    mut guest: Caller<'_>,
    fills: Vec<(Resource<VacancyEntry>, Cbor)>,
    expire: Option<Milliseconds>,
) -> Result<Vec<Result<bool, types::Error>>, Failure> {
    let fillings = present::fill_each(&mut guest, fills, FillOptions { expire, tags: Vec::new(), extension: None }).await?;
    Ok(fillings
        .into_iter()
        .map(|filling| Ok(filling.map_err(|error| guest.told::<types::Error>(error))? == Filling::Stored))
        .collect())
}

async fn fail(guest: Caller<'_>, this: Resource<VacancyEntry>, why: String, expire: Milliseconds) -> Result<bool, Failure> {
    Ok(present::fail(guest, this, why, Some(expire)).await?.recorded)
}

async fn computation_failed(mut guest: Caller<'_>, this: Resource<VacancyEntry>, why: String) -> Result<Option<Bytes>, Failure> {
    // The call consumes the vacancy, also if it fails or is cancelled.
    let call = Call::last(&mut guest, this, why.len())?;
    Ok(present::report_failure(call, why, None).await?.value)
}

/// The result for a list of one.
pub(super) fn only<A>(results: Vec<A>) -> Result<A, Failure> {
    results.into_iter().next().ok_or_else(|| Failure::Trap(wasmtime::Error::msg("the host has no result for a key")))
}
