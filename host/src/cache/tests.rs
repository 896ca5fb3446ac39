#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::*;
use crate::envelope::{Envelope, StageId};
use crate::error::{Corrupt, Denied, Invalid, Limit, StageFault, StageKind};
use crate::store::memory::MemoryStore;
use crate::store::{Entry, EntryStore};

mod batch;
mod builder;
mod cbor_calls;
mod compute;
mod custom_stages;
mod deletions;
#[cfg(feature = "encryption")]
mod encryption;
mod expiry;
mod failing_source;
mod fallbacks;
mod foreign_layout;
mod formats;
mod guest_calls;
mod hand_on;
mod herd;
mod inspect;
#[cfg(feature = "encryption")]
mod inventory;
mod late_callers;
mod long_waits;
mod lookup;
mod max_wait;
mod metrics;
mod outage;
mod pending_fills;
mod policy;
pub(crate) mod progress;
mod recursion;
mod refresh;
mod settings;
mod shared_reads;
mod tags;
mod tenants;
mod tuning;
mod update;
mod version;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
/// The key in the store of the entry `a` of the cache `pages`.
const KEY: &str = "cache:pages:a";

fn caches() -> Caches {
    Caches::new(Arc::new(MemoryStore::new()))
}

/// The values that a guest gets of its answers.
pub(super) fn delivered(answers: Vec<contract::Answer>) -> Vec<Option<Bytes>> {
    answers.into_iter().map(|answer| answer.deliver().into_value()).collect()
}

fn cache() -> Cache {
    caches().cache("pages").open().unwrap()
}

/// The same cache in two processes that share a store.
fn two(settings: &CacheSettings) -> (Arc<MemoryStore>, [Cache; 2]) {
    let store = Arc::new(MemoryStore::new());
    let open = || Caches::new(store.clone()).cache("pages").settings(settings.clone()).open().unwrap();
    let caches = [open(), open()];
    (store, caches)
}

fn both() -> [Cache; 2] {
    two(&CacheSettings::default()).1
}

fn herds() -> [Cache; 2] {
    two(&with_herd(CacheSettings::default())).1
}

/// Entries that are due after 10 s and kept for 5 s more, with a lease of 2 s for the computation.
fn with_herd(settings: CacheSettings) -> CacheSettings {
    settings.herd(Herd { herd_timeout: 5 * SECOND, extend_timeout: 2 * SECOND }).expire(10 * SECOND)
}

async fn vacancy_of(cache: &Cache, key: &str, wait: Duration) -> Vacancy {
    match cache.lookup::<u8>(key, wait).await.unwrap() {
        Found::Vacant(vacancy) => vacancy,
        other => panic!("{other:?} where {key} should have a vacancy"),
    }
}

fn staged(identity: &str, serializer: &str, compressor: &str) -> CacheSettings {
    CacheSettings::default().identity(identity).serializer(serializer).compressor(compressor)
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Page {
    title: String,
    size: u64,
    rank: f64,
    links: Vec<String>,
    more: BTreeMap<String, Option<i64>>,
}

fn page(n: u64) -> Page {
    Page {
        title: format!("page {n}"),
        size: u64::MAX - n,
        rank: 0.1,
        links: vec!["somewhere/else".repeat(3); 20],
        more: [("a".to_owned(), None), ("b".to_owned(), Some(i64::MIN))].into(),
    }
}

#[tokio::test]
async fn values_survive_every_combination_of_stages() {
    for serializer in ["default", "cbor", "json", "postcard"] {
        for compressor in ["default", "none", "zlib", "lz4"] {
            for identity in ["default", "none"] {
                let cache = caches().cache("pages").settings(staged(identity, serializer, compressor)).open().unwrap();
                assert_eq!(cache.get::<Page>("a").await.unwrap(), None);
                cache.set("a", &page(1), None).await.unwrap();
                assert_eq!(cache.get::<Page>("a").await.unwrap(), Some(page(1)), "{cache:?}");
                cache.set("a", &page(2), None).await.unwrap();
                assert_eq!(cache.get::<Page>("a").await.unwrap(), Some(page(2)), "{cache:?}");
            }
        }
    }
}

#[tokio::test]
async fn null_is_a_value() {
    for serializer in ["cbor", "json", "postcard"] {
        let cache = caches().cache("pages").settings(staged("default", serializer, "zlib")).open().unwrap();
        cache.set("null", &None::<u8>, None).await.unwrap();
        assert_eq!(cache.get::<Option<u8>>("null").await.unwrap(), Some(None));
        assert_eq!(cache.get::<Option<u8>>("nothing").await.unwrap(), None);
        assert_eq!(cache.get_cbor("null", None).await.unwrap().unwrap(), &[0xf6][..]);
        assert!(cache.exists("null").await.unwrap());
    }
}

#[tokio::test]
async fn bytes_are_stored_as_they_are_without_a_serializer() {
    let store = Arc::new(MemoryStore::new());
    let cache = Caches::new(store.clone()).cache("raw").settings(staged("default", "none", "none")).open().unwrap();
    cache.set_bytes("a", b"\x00\xffraw", None).await.unwrap();
    assert_eq!(cache.get_bytes("a").await.unwrap().unwrap(), &b"\x00\xffraw"[..]);
    assert!(store.get("cache:raw:a").await.unwrap().unwrap().ends_with(b"\x00\xffraw"));
    assert_eq!(cache.get_cbor("a", None).await.unwrap().unwrap(), &b"\x45\x00\xffraw"[..]);
    assert_eq!(cache.set("b", "text", None).await, Err(Invalid::NotByteString.into()));
    // An indefinite length means the same byte string.
    cache.set_cbor("c", Bytes::from_static(b"\x5f\x41a\x41b\xff"), None).await.unwrap();
    assert_eq!(cache.get_bytes("c").await.unwrap().unwrap(), &b"ab"[..]);
    // Other serializers store byte strings, too.
    let typed = caches().cache("typed").settings(staged("default", "postcard", "zlib")).open().unwrap();
    typed.set_bytes("a", &[7; 1000], None).await.unwrap();
    assert_eq!(typed.get_bytes("a").await.unwrap().unwrap(), vec![7; 1000]);
    typed.set("b", &1, None).await.unwrap();
    assert_eq!(typed.get_bytes("b").await, Err(Invalid::NotByteString.into()));
}

#[tokio::test]
async fn cbor_hit_is_not_copied() {
    let store = Arc::new(MemoryStore::new());
    let cache = Caches::new(store.clone()).cache("raw").settings(staged("default", "cbor", "none")).open().unwrap();
    cache.set("a", &page(1), None).await.unwrap();
    let stored = store.get("cache:raw:a").await.unwrap().unwrap();
    let value = cache.get_cbor("a", None).await.unwrap().unwrap();
    assert_eq!(value.as_ptr(), stored[crate::envelope::HEADER..].as_ptr());
}

#[tokio::test]
async fn content_selects_the_entry_in_any_order_of_its_keys() {
    let cache = cache();
    let one = Key::with_content("a", &BTreeMap::from([("x", 1), ("y", 2)])).unwrap();
    let other = Key::with_content("a", &BTreeMap::from([("x", 1), ("y", 3)])).unwrap();
    cache.set(&one, "one", None).await.unwrap();
    cache.set(&other, "other", None).await.unwrap();
    cache.set("a", "none", None).await.unwrap();
    let get = async |content: Option<&[u8]>| cache.get_cbor("a", content).await.unwrap().map(|value| value[1..].to_vec());
    // Another order, longer integers, an indefinite length.
    assert_eq!(get(Some(b"\xbf\x61y\x18\x02\x61x\x01\xff")).await.unwrap(), b"one");
    assert_eq!(get(Some(b"\xa2\x61y\x03\x61x\x01")).await.unwrap(), b"other");
    assert_eq!(get(None).await.unwrap(), b"none");
    assert_eq!(get(Some(b"\xf6")).await, None);
    for (content, why) in [(&b"\xff"[..], "not allowed"), (b"", "no bytes"), (b"\xa2\x01\x01\x01\x02", "twice")] {
        let Err(Error::Invalid(Invalid::Cbor { what: "content", why: fault })) = cache.get_cbor("a", Some(content)).await else {
            panic!("{content:?}")
        };
        assert!(fault.to_string().contains(why), "{fault}");
    }
    let bare = caches().cache("pages").settings(staged("none", "cbor", "none")).open().unwrap();
    assert_eq!(bare.exists(&one).await, Err(Invalid::ContentWithoutIdentity.into()));
}

#[tokio::test]
async fn key_can_be_any_text() {
    let store = Arc::new(MemoryStore::new());
    let keys = ["a\0b", "a\nb", "{a}", "a}b{", "*", "[a]", "a?", "%", "%00", "a:b", "\u{85}", "ü", " ", "a%0Ab"];
    for identity in ["default", "none"] {
        let cache =
            Caches::new(store.clone()).cache(&format!("c {identity}")).settings(staged(identity, "cbor", "none")).open().unwrap();
        for key in keys {
            cache.set(key, key, None).await.unwrap();
            let stored = cache.entry_key(key).await.unwrap();
            assert!(stored.starts_with(&format!("cache:c {identity}:")));
            assert!(!stored.contains(|c: char| c.is_control() || matches!(c, '{' | '}')), "{stored:?}");
        }
        for key in keys {
            assert_eq!(cache.get::<String>(key).await.unwrap().as_deref(), Some(key));
        }
        // Each is deleted by the pattern that matches only its key.
        for key in keys {
            let exactly: String = key.chars().flat_map(|c| ['\\', c]).collect();
            assert_eq!(cache.delete_pattern(&exactly).await.unwrap(), 1, "{key:?}");
            assert!(!cache.exists(key).await.unwrap());
        }
    }
}

#[tokio::test]
async fn caches_with_similar_names_never_touch_each_other() {
    let caches = caches();
    let names = ["a", "a:", "a:b", "a*", "*", "[a]", "?", "{a}", "a%3Ab", "aa", "A"];
    let open = |name: &str| caches.cache(name).open().unwrap();
    let fill = async || {
        for name in names {
            open(name).set("b", name, None).await.unwrap();
            open(name).set("b:c", name, None).await.unwrap();
        }
    };
    for name in names {
        fill().await;
        assert_eq!(open(name).delete_pattern("*").await.unwrap(), 2, "{name}");
        assert!(!open(name).exists("b").await.unwrap());
        for other in names.into_iter().filter(|other| *other != name) {
            assert_eq!(open(other).get::<String>("b").await.unwrap().as_deref(), Some(other), "{name} touched {other}");
        }
    }
    let tenant = caches.with_prefix(Prefix::new("tenant:").unwrap());
    assert_eq!(tenant.cache("a").open().unwrap().get::<String>("b").await.unwrap(), None);
}

#[tokio::test]
async fn many_entries_are_read_written_and_deleted_at_once() {
    let cache = cache();
    let keys: Vec<String> = (0..2_000).map(|n| format!("key {n}")).collect();
    cache.set_many(keys.iter().enumerate().filter(|(n, _)| n % 3 != 0).map(|(n, key)| (key, n)), None).await.unwrap();
    let values: Vec<Option<usize>> = cache.get_many(&keys).await.unwrap();
    assert!(values.iter().enumerate().all(|(n, value)| *value == (n % 3 != 0).then_some(n)));
    let twice = cache.get_many_cbor(&["key 1".into(), "none".into(), "key 1".into()], None).await.unwrap();
    assert_eq!(twice, [Some(Bytes::from_static(b"\x01")), None, Some(Bytes::from_static(b"\x01"))]);
    cache.set_many([("last", 1), ("last", 2)], None).await.unwrap();
    assert_eq!(cache.get::<u8>("last").await.unwrap(), Some(2));
    assert_eq!(cache.delete_many(&["last".into(), "last".into(), "none".into()], None).await.unwrap(), 1);
    let content = Some(&b"\x01"[..]);
    cache.set_many_cbor(vec![("x".into(), Bytes::from_static(b"\x05"))], content).await.unwrap();
    assert_eq!(cache.get_many_cbor(&["x".into()], content).await.unwrap(), [Some(Bytes::from_static(b"\x05"))]);
    assert_eq!(cache.delete_many(&["x".into()], None).await.unwrap(), 0);
    assert_eq!(cache.delete_many(&["x".into()], content).await.unwrap(), 1);
    let none: [&str; 0] = [];
    assert_eq!(cache.get_many::<u8, _>(none).await.unwrap(), []);
    assert_eq!(cache.delete_many(&[], None).await.unwrap(), 0);
    cache.set_many_cbor(vec![], None).await.unwrap();
}

#[tokio::test]
async fn patterns_match_keys_with_any_content() {
    let cache = cache();
    for key in ["user:1", "user:2", "user:30", "users", "guest:1"] {
        cache.set(key, &1, None).await.unwrap();
        cache.set(Key::with_content(key, &"content").unwrap(), &2, None).await.unwrap();
    }
    assert_eq!(cache.delete_pattern("user:?").await.unwrap(), 4);
    assert_eq!(cache.delete_pattern("[^u]*:1").await.unwrap(), 2);
    assert_eq!(cache.delete_pattern("guest").await.unwrap(), 0);
    assert_eq!(cache.delete_pattern("user*").await.unwrap(), 4);
    assert!(matches!(cache.delete_pattern("[a").await, Err(Error::Invalid(Invalid::Pattern { .. }))));
    assert!(matches!(cache.delete_pattern("").await, Err(Error::Invalid(Invalid::Empty { what: "pattern" }))));
}

#[tokio::test(start_paused = true)]
async fn entries_expire_after_their_time() {
    let second = Duration::from_secs(1);
    let cache = caches().cache("pages").expire(2 * second).open().unwrap();
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Absent);
    cache.set("a", &1, None).await.unwrap();
    cache.set("b", &1, Some(5 * second)).await.unwrap();
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Remaining(2 * second));
    tokio::time::advance(2 * second).await;
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
    assert_eq!(cache.ttl("b").await.unwrap(), Ttl::Remaining(3 * second));
    cache.set_many([("b", 2)], None).await.unwrap();
    assert_eq!(cache.ttl("b").await.unwrap(), Ttl::Remaining(2 * second));
    let lasting = caches().cache("pages").open().unwrap();
    lasting.set("a", &1, None).await.unwrap();
    assert_eq!(lasting.ttl("a").await.unwrap(), Ttl::Persistent);
    for expire in [Duration::ZERO, Duration::from_micros(999)] {
        assert_eq!(lasting.set("a", &1, Some(expire)).await, Err(Invalid::TooShort { what: "expire" }.into()));
    }
    assert!(matches!(lasting.set("a", &1, Some(Duration::MAX)).await, Err(Error::Invalid(Invalid::TooLong { .. }))));
    assert!(lasting.delete("a").await.unwrap());
    assert!(!lasting.delete("a").await.unwrap());
}

#[tokio::test]
async fn entry_of_other_stages_is_an_error_that_names_them() {
    let caches = caches();
    let open = |serializer, compressor| caches.cache("pages").settings(staged("default", serializer, compressor)).open().unwrap();
    open("json", "zlib").set("a", &page(1), None).await.unwrap();
    let error = open("cbor", "zlib").get::<Page>("a").await.unwrap_err();
    let other = |kind, wrote: &str, reads: &str| {
        let (key, wrote, reads) = ("cache:pages:a".to_owned(), wrote.to_owned(), reads.to_owned());
        Error::Corrupt(Corrupt::OtherStage { key, kind, wrote, reads })
    };
    assert_eq!(error, other(StageKind::Serializer, "`json`", "`cbor`"));
    let error = open("json", "none").get::<Page>("a").await.unwrap_err();
    assert_eq!(error, other(StageKind::Compressor, "`zlib`", "`none`"));
    let error = open("json", "none").get_many::<Page, _>(["b", "a"]).await.unwrap_err();
    assert_eq!(error, other(StageKind::Compressor, "`zlib`", "`none`"));
    // It can still be replaced.
    open("cbor", "zlib").set("a", &page(1), None).await.unwrap();
    assert_eq!(open("cbor", "zlib").get::<Page>("a").await.unwrap(), Some(page(1)));
}

#[tokio::test]
async fn corrupt_entry_is_an_error_with_the_cause() {
    let store = Arc::new(MemoryStore::new());
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
    cache.set("a", &page(1), None).await.unwrap();
    let key = cache.entry_key("a").await.unwrap();
    let whole = store.get(&key).await.unwrap().unwrap();
    let with = async |bytes: Vec<u8>| {
        store.set(&[Entry { key: key.clone(), bytes: bytes.into() }], None).await.unwrap();
        cache.get::<Page>("a").await.unwrap_err()
    };
    let changed = |at: usize, byte: u8| {
        let mut bytes = whole.to_vec();
        bytes[at] = byte;
        bytes
    };
    assert!(matches!(with(b"hello".to_vec()).await, Error::Corrupt(Corrupt::Foreign { .. })));
    assert!(matches!(with(whole[..50].to_vec()).await, Error::Corrupt(Corrupt::Length { size: 50, .. })));
    assert!(matches!(with(changed(4, 9)).await, Error::Corrupt(Corrupt::Version { version: 9, newest: 5, .. })));
    assert!(matches!(with(changed(5, 0x40)).await, Error::Corrupt(Corrupt::Flags { flags: 0x40, .. })));
    assert!(matches!(with(changed(60, whole[60] ^ 1)).await, Error::Corrupt(Corrupt::Checksum { .. })));
    assert!(matches!(with(changed(5, 0)).await, Error::Corrupt(Corrupt::Checksum { .. })));
    let (envelope, payload) = Envelope::open(&key, whole.clone()).unwrap();
    let unknown = Envelope { serializer: StageId::named("unknown"), ..envelope }.seal(&payload).unwrap();
    let Error::Corrupt(Corrupt::OtherStage { wrote, .. }) = with(unknown.to_vec()).await else { panic!() };
    assert!(wrote.contains("not registered here"), "{wrote}");
    let bare = envelope.seal(b"not zlib").unwrap();
    assert!(matches!(with(bare.to_vec()).await, Error::Stage(failed) if failed.kind == StageKind::Compressor));
}

#[tokio::test]
async fn value_of_another_type_is_not_reported_as_corrupt() {
    let cache = cache();
    cache.set("a", "text", None).await.unwrap();
    assert!(matches!(cache.get::<u8>("a").await, Err(Error::Invalid(Invalid::Type { .. }))));
    for value in [&b""[..], b"\xff", b"\x01\x01", b"\x61\xff", &[0x81; 200], &vec![0; 1 << 20]] {
        let answer = cache.set_cbor("a", Bytes::copy_from_slice(value), None).await;
        assert!(matches!(answer, Err(Error::Invalid(Invalid::Cbor { what: "value", .. }))), "{answer:?}");
    }
    assert_eq!(cache.get::<String>("a").await.unwrap().unwrap(), "text");
}

#[tokio::test]
async fn futures_of_a_cache_can_be_spawned() {
    let cache = cache();
    let writer = cache.clone();
    tokio::spawn(async move { writer.set(&"a".to_owned(), &page(1), None).await }).await.unwrap().unwrap();
    let reader = cache.clone();
    let values = tokio::spawn(async move { reader.get_many::<Page, _>(vec!["a".to_owned()]).await }).await.unwrap().unwrap();
    assert_eq!(values, [Some(page(1))]);
    tokio::spawn(async move { cache.delete_pattern("*").await }).await.unwrap().unwrap();
}
