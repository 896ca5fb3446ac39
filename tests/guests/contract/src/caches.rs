//! Scenarios with caches. A value is a number below 24, which is its own CBOR.

use std::time::Duration;

use crate::bindings::bellwether::sync::cache::{
    Cache, EntryOptions, FillOptions, Filling, GetOptions, Herd, HerdTimeouts, LookupOptions, Options, Outcome, Reading,
    SetOptions, Stage, TimeToLive, Vacancy, ValueForm,
};
use crate::bindings::bellwether::sync::types::{Error, ErrorKind, Expiry, Wait};
use crate::defaults::defaults;
use crate::kind;

const ENTRY: EntryOptions<'static> = EntryOptions { content: None, extension: None };

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|&text| text.to_owned()).collect()
}

fn set(cache: &Cache, key: &str, value: &[u8], expire: Option<u64>) -> bool {
    let options = SetOptions { content: None, expire, tags: Vec::new(), extension: None };
    cache.set(&[(key.to_owned(), value.to_vec())], &options).unwrap() == [true]
}

/// The results of a get, as one line.
fn get(cache: &Cache, keys: &[&str], joined: bool) -> Result<String, Error> {
    let show = |reading: Result<Reading, Error>| match reading {
        Ok(Reading::Hit(value)) => value[0].to_string(),
        Ok(Reading::Miss) => "miss".to_owned(),
        Ok(Reading::Deferred) => "deferred".to_owned(),
        Err(error) => format!("{:?}", error.kind).replace("ErrorKind::", ""),
    };
    let readings = cache.get(&texts(keys), &GetOptions { content: None, joined, extension: None })?;
    Ok(readings.into_iter().map(show).collect::<Vec<_>>().join(" "))
}

fn lookup(cache: &Cache, keys: &[&str], tags: &[&str], unreadable: &[u32]) -> Result<Vec<Outcome>, Error> {
    let options =
        LookupOptions { content: None, wait: Wait::None, tags: texts(tags), unreadable: unreadable.to_vec(), extension: None };
    cache.lookup(&texts(keys), &options)
}

/// A cache with herd protection whose entries with these keys are stale.
fn with_stale(keys: &[&str]) -> Cache {
    let herd = Herd::On(HerdTimeouts { herd_timeout: 600_000, extend_timeout: 600_000 });
    let cache = Cache::open("stale", &Options { herd, ..defaults() }).unwrap();
    assert!(keys.iter().all(|key| set(&cache, key, &[1], Some(1))));
    std::thread::sleep(Duration::from_millis(5));
    cache
}

/// The platform gives entries an expiry of an hour, and the serializer `json`.
pub(crate) fn options() {
    let written = |options: Options<'_>| {
        let cache = Cache::open("options", &options).unwrap();
        set(&cache, "key", if matches!(options.serializer, Stage::None) { &[0x40] } else { &[1] }, None);
        (cache.value_form(), cache.ttl(&texts(&["key"]), &ENTRY).unwrap()[0])
    };
    let expires = |ttl| matches!(ttl, TimeToLive::Remaining(left) if left > 600_000);
    assert!(matches!(written(defaults()), (ValueForm::Json, ttl) if expires(ttl)));
    assert!(
        matches!(written(Options { serializer: Stage::Named("cbor".into()), ..defaults() }), (ValueForm::Any, ttl) if expires(ttl))
    );
    assert!(matches!(written(Options { serializer: Stage::None, ..defaults() }), (ValueForm::Bytes, ttl) if expires(ttl)));
    assert!(matches!(written(Options { expire: Expiry::Never, ..defaults() }), (ValueForm::Json, TimeToLive::Persistent)));
    let second = Cache::open("options", &Options { version: Some("2".into()), ..defaults() }).unwrap();
    assert_eq!(get(&second, &["key"], false).unwrap(), "miss");
}

/// A name and a tag mean nothing but themselves.
pub(crate) fn hidden_meanings() {
    assert_eq!(kind(Cache::open("names\u{1f}version=2", &defaults())), Some(ErrorKind::Invalid));
    let cache = Cache::open("names", &defaults()).unwrap();
    assert_eq!(kind(lookup(&cache, &["key"], &["", "unreadable=1"], &[])), Some(ErrorKind::Invalid));
}

/// Only joined keys have errors of their own.
pub(crate) fn results() {
    let cache = Cache::open("results", &defaults()).unwrap();
    set(&cache, "good", &[1], None);
    set(
        &Cache::open("results", &Options { serializer: Stage::Named("json".into()), ..defaults() }).unwrap(),
        "other",
        &[2],
        None,
    );
    assert_eq!(get(&cache, &["good", "none", "good"], false).unwrap(), "1 miss 1");
    assert_eq!(kind(get(&cache, &["good", "other"], false)), Some(ErrorKind::Corrupt));
    assert_eq!(get(&cache, &["good", "other", "none"], true).unwrap(), "1 Corrupt miss");
    assert_eq!(get(&cache, &[], false).unwrap(), "");
    let times = cache.ttl(&texts(&["none", "good"]), &ENTRY).unwrap();
    assert!(matches!(times[..], [TimeToLive::Absent, TimeToLive::Persistent]), "{times:?}");
    assert_eq!(cache.delete(&texts(&["none", "good"]), &ENTRY).unwrap(), 1);
}

/// The platform allows 64 KiB of arguments.
pub(crate) fn many_ttls() {
    let cache = Cache::open("times", &defaults()).unwrap();
    assert_eq!(cache.ttl(&texts(&["key"; 10]), &ENTRY).unwrap().len(), 10);
    assert_eq!(kind(cache.ttl(&texts(&["key"; 100]), &ENTRY)), Some(ErrorKind::Limit));
}

/// The first get of a stale entry finds nothing, and its set completes the refresh.
pub(crate) fn herd() {
    let (cache, other) = (with_stale(&["key", "deleted"]), with_stale(&[]));
    assert_eq!(get(&cache, &["key", "deleted"], false).unwrap(), "miss miss");
    assert_eq!(get(&other, &["key", "deleted"], false).unwrap(), "1 1");
    other.delete(&texts(&["deleted"]), &ENTRY).unwrap();
    assert!(set(&cache, "key", &[2], None) && !set(&cache, "deleted", &[2], None));
    assert_eq!(get(&other, &["key", "deleted"], false).unwrap(), "2 miss");
}

/// The platform allows four calls at once.
pub(crate) fn joined() {
    let cache = with_stale(&["stale"]);
    set(&cache, "small", &[2], None);
    set(&cache, "large", &[&[0x5a, 0, 16, 0, 0][..], &vec![7; 1 << 20]].concat(), None);
    assert_eq!(get(&cache, &["small", "large", "stale", "none", "small"], true).unwrap(), "2 deferred deferred miss Limit");
    assert_eq!(get(&cache, &["stale"], false).unwrap(), "miss", "the joined get has not claimed it");
    assert_eq!(kind(get(&cache, &["small"; 65], true)), Some(ErrorKind::Limit));
}

pub(crate) fn lookups() {
    let cache = Cache::open("lookups", &defaults()).unwrap();
    set(&cache, "unreadable", &[0xf5], None);
    // The number is the CRC-32 of that value.
    let found = lookup(&cache, &["unreadable", "deleted", "failed", "failed"], &[], &[534_112_542]).unwrap();
    let [Outcome::Vacant(unreadable), Outcome::Vacant(deleted), Outcome::Vacant(failed), Outcome::Busy] = &found[..] else {
        panic!("{found:?}")
    };
    cache.delete(&texts(&["deleted"]), &ENTRY).unwrap();
    let options = FillOptions { expire: None, tags: texts(&["tag"]), extension: None };
    let filled = Vacancy::fill(&[(unreadable, vec![2]), (deleted, vec![3])], &options).unwrap();
    assert!(matches!(filled[..], [Ok(Filling::Stored), Ok(Filling::Outdated)]), "{filled:?}");
    assert!(failed.fail("no source", Some(600_000)).unwrap().recorded);

    let found = lookup(&cache, &["unreadable", "failed"], &[], &[]).unwrap();
    assert!(
        matches!(&found[..], [Outcome::Hit(value), Outcome::Failed(why)] if value == &[2] && why == "no source"),
        "{found:?}"
    );
    assert!(cache.invalidate_tag("tag").unwrap());
    assert_eq!(get(&cache, &["unreadable"], false).unwrap(), "miss");
}
