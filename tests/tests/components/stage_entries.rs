//! What entries record of the stages that wrote them, and what follows for builds that read them.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{Cache, CacheSettings, Caches, EntryDetails, EntryForm, Found, FoundEntry, Herd, Ttl};
use bellwether::error::{Corrupt, Error, StageKind};
use bellwether::stage::Stages;
use bellwether::stage::component::{StageComponent, StageEngine, StageEngineOptions, StageLimits};
use bellwether::store::memory::MemoryStore;
use bellwether::store::{Entry, EntryStore, Store, StoreBuilder};
use bellwether_tests::Server;
use bytes::Bytes;

use crate::compiled::{code_cache, compiled, compiled_bytes};

const KEY: &str = "cache:pages:pages/a/0";

/// A stage of all three kinds, in one of several builds that do the same.
fn build(number: u8) -> StageComponent {
    let mut wasm = std::fs::read(compiled("test-stages-v0-1")).unwrap();
    if number > 1 {
        // A custom section, as tools add it, with an empty name and the number.
        wasm.extend([0, 2, 0, number]);
        wasm = compiled_bytes(wasm);
    }
    let engine = StageEngine::new(&StageEngineOptions { code_cache: code_cache(), reserved: 0 }).unwrap();
    engine.load("old", &wasm, StageLimits::default()).unwrap()
}

/// The cache of a process that uses the component for all three stages.
fn open(store: Arc<dyn Store>, component: &StageComponent, settings: CacheSettings) -> Cache {
    let stages = Stages::builtin().with_identity("old", component.identity().unwrap()).unwrap();
    let stages = stages.with_serializer("old", component.serializer().unwrap()).unwrap();
    let stages = stages.with_compressor("old", component.compressor().unwrap()).unwrap();
    let settings = settings.identity("old").serializer("old").compressor("old");
    Caches::new(store).with_stages(stages).cache("pages").settings(settings).open().unwrap()
}

#[tokio::test]
async fn entry_of_another_build_is_reported_unless_the_format_is_the_same() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
    let of = |component: &StageComponent| open(store.clone(), component, CacheSettings::default());
    let (first, second) = (build(1), build(2));
    of(&first).set("a", &1, None).await.unwrap();
    assert_eq!(of(&first).get("a").await.unwrap(), Some(1));
    let Err(Error::Corrupt(why)) = of(&second).get::<u8>("a").await else { panic!("the entry was read") };
    let Corrupt::OtherFormat { key, kind: StageKind::Serializer, format, .. } = &why else { panic!("{why}") };
    assert_eq!(key, KEY);
    // The new build can keep the format of the first, although that had no name.
    let kept = second.clone().format(format);
    assert_eq!(of(&kept).get("a").await.unwrap(), Some(1));
    of(&kept).set("a", &2, None).await.unwrap();
    assert_eq!(of(&first).get("a").await.unwrap(), Some(2));
    // With a name from the beginning, builds do not matter.
    of(&first.clone().format("2")).set("a", &3, None).await.unwrap();
    assert_eq!(of(&second.clone().format("2")).get("a").await.unwrap(), Some(3));
    for other in [second.format("3"), first] {
        assert!(matches!(of(&other).get::<u8>("a").await, Err(Error::Corrupt(Corrupt::OtherFormat { .. }))));
    }
}

/// Entries that a program of commit d172a53 wrote through stages that do the same: a plain value, and one that can be claimed. They must stay
/// readable for ever, so do not edit them.
const FORMER: [(&[u8], &str); 2] = [
    (b"\x8bbwe\x01\x00Wk\xa0\xcbWk\xa0\xcbSY\xbf\x9f\xa2\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\n\x00\x00\x00N=\xfb\xa2old:eplain", "plain"),
    (b"\x8bbwe\x02\x00Wk\xa0\xcbWk\xa0\xcbTY\xbf\x9f\xa2\x01\x00\x00T55V\xc7\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x0e\x00\x00\x00\xfdk\xd1\xcdold:iclaimable", "claimable"),
];

#[tokio::test]
async fn entries_of_former_programs_stay_readable_by_any_build() {
    let store = Arc::new(MemoryStore::new());
    for (bytes, value) in FORMER {
        store.set(&[Entry { key: KEY.to_owned(), bytes: Bytes::from_static(bytes) }], None).await.unwrap();
        for component in [build(1), build(2).format("2")] {
            let cache = open(store.clone(), &component, CacheSettings::default());
            assert_eq!(cache.get::<String>("a").await.unwrap().as_deref(), Some(value));
        }
    }
}

/// Entries that release 0.1.4 wrote through the stage of contract 0.1.0, with the format "1". One has passed its serializer, and one
/// its compressor. They must stay readable for ever, so do not edit them.
const SERIALIZED: &[u8] = b"\x8bbwe\x04\x00Wk\xa0\xcbWk\xa0\xcb\x96\xaf\xe8\xe5\xa2\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x0b\x00\x00\x00\x15\x9673\x00\x00\x0eA!D\x7f<\xcc&.\xf2\x14%Y\xb9G\x97\x00\x00\x00\x00\x00\x00\x00\x00old:ffrozen";
const COMPRESSED: &[u8] = b"\x8bbwe\x04\x01\x00\x00\x00\x00Wk\xa0\xcb\x1d\xf6\xe8\xe5\xa2\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00<\x9f\xc2\r\x00\x00<\xc9y\xdbF\x1c4\r\x00\x00\x00\x00\x00\x00\x00\x00.\xf2\x14%Y\xb9G\x975000";

#[tokio::test]
async fn entries_of_0_1_4_are_read_through_a_stage_of_contract_0_1_0() {
    let (store, component) = (Arc::new(MemoryStore::new()), build(1).format("1"));
    for (key, bytes) in [(KEY, SERIALIZED), ("cache:pages:pages/z/0", COMPRESSED)] {
        store.set(&[Entry { key: key.to_owned(), bytes: Bytes::from_static(bytes) }], None).await.unwrap();
    }
    assert_eq!(open(store.clone(), &component, CacheSettings::default()).get::<String>("a").await.unwrap().unwrap(), "frozen");

    let stages = Stages::builtin().with_identity("old", component.identity().unwrap()).unwrap();
    let caches = Caches::new(store.clone()).with_stages(stages.with_compressor("old", component.compressor().unwrap()).unwrap());
    let cache = caches.cache("pages").identity("old").serializer("none").compressor("old").open().unwrap();
    assert_eq!(cache.get_bytes("z").await.unwrap().unwrap(), vec![0; 5_000]);
}

/// A serializer that stores values unchanged, once it has its settings. It imports `types`, as the bindings of every SDK do.
fn plain_serializer(version: &str) -> Vec<u8> {
    let lift = r#"(memory (core memory $i "memory")) (realloc (core func $i "realloc"))"#;
    let text = format!(
        r#"(component
            (import "bellwether:core/types@{version}" (instance (type $cbor (list u8)) (export "cbor" (type (eq $cbor)))))
            (core module $m
                (memory (export "memory") 1)
                (global $configured (mut i32) (i32.const 0))
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
                (func (export "configure") (param i32 i32) (result i32) (global.set $configured (i32.const 1)) i32.const 0)
                (func (export "same") (param i32 i32) (result i32)
                    (if (i32.eqz (global.get $configured)) (then unreachable))
                    (i32.store (i32.const 4) (local.get 0))
                    (i32.store (i32.const 8) (local.get 1))
                    i32.const 0))
            (core instance $i (instantiate $m))
            (func $same (param "bytes" (list u8)) (result (result (list u8) (error string))) (canon lift (core func $i "same") {lift}))
            (func $configure (param "settings" (list (tuple string (list u8)))) (result (result (error string)))
                (canon lift (core func $i "configure") {lift}))
            (instance (export "bellwether:core/settings@{version}") (export "configure" (func $configure)))
            (instance (export "bellwether:core/serializer@{version}") (export "serialize" (func $same)) (export "deserialize" (func $same))))"#
    );
    wat::parse_str(text).unwrap()
}

#[tokio::test]
async fn stages_of_every_contract_load_with_their_settings() {
    let engine = StageEngine::new(&StageEngineOptions { code_cache: code_cache(), reserved: 0 }).unwrap();
    for version in ["0.2.0", "0.2.1", "1.0.0", "1.3.0", "1.4.0", "1.99.0"] {
        let component = engine.load("plain", &plain_serializer(version), StageLimits::default()).unwrap();
        let stages = Stages::builtin().with_serializer("plain", component.serializer().unwrap()).unwrap();
        let cache =
            Caches::new(Arc::new(MemoryStore::new())).with_stages(stages).cache("pages").serializer("plain").open().unwrap();
        cache.set("a", &7, None).await.unwrap();
        assert_eq!(cache.get("a").await.unwrap(), Some(7), "{version}");
    }
}

#[tokio::test]
async fn entries_of_components_are_refreshed_and_invalidated_on_a_server() {
    let server = Server::start().unwrap();
    let (component, herd) = (build(1), Duration::from_secs(5));
    let settings =
        CacheSettings::default().expire(Duration::from_millis(300)).herd(Herd { herd_timeout: herd, extend_timeout: herd });
    let mut caches = Vec::new();
    for _ in 0..2 {
        let store = StoreBuilder::new(server.url()).open().await.unwrap();
        caches.push(open(store, &component, settings.clone()).with_tags(["t"]).unwrap());
    }
    let [one, other] = &caches[..] else { unreachable!() };
    assert_eq!(one.get_or_insert_with("a", async || 1).await.unwrap(), 1);
    let version: Vec<u8> = server.command(&["GETRANGE", KEY, "4", "4"]).unwrap();
    assert_eq!(version, [4]);
    assert!(matches!(other.ttl("a").await.unwrap(), Ttl::Remaining(left) if left > Duration::from_secs(1)));
    tokio::time::sleep(Duration::from_millis(350)).await;
    // One reader refreshes the value, and the others get the stale one meanwhile.
    let Found::Vacant(vacancy) = one.lookup::<u8>("a", Duration::ZERO).await.unwrap() else { panic!("it is not due") };
    assert_eq!(other.get("a").await.unwrap(), Some(1));
    assert!(vacancy.fill(&2, Some(Duration::from_mins(1))).await.unwrap());
    assert_eq!(other.get("a").await.unwrap(), Some(2));
    let listed = other.list("*", 9).await.unwrap();
    let [FoundEntry { about: Some(EntryDetails { form, .. }), .. }] = &listed.entries[..] else { panic!("{listed:?}") };
    let EntryForm::Enveloped { serializer, tags, .. } = form else { panic!("{form:?}") };
    assert_eq!((serializer.as_deref(), &tags[..]), (Some("old"), &["t".to_owned()][..]));
    assert!(other.invalidate_tag("t").await.unwrap());
    assert_eq!((one.get::<u8>("a").await.unwrap(), one.ttl("a").await.unwrap()), (None, Ttl::Absent));
}
