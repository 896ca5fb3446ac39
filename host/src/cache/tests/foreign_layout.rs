//! Caches in another program's layout.

use super::*;
use crate::lock::Locks;
use crate::names::KeyPrefixes;

fn layout(prefixes: &[&str]) -> CacheSettings {
    CacheSettings::default().layout(ForeignLayout::default().key_prefixes(KeyPrefixes::new(prefixes.iter().copied()).unwrap()))
}

fn bare(caches: &Caches) -> CacheBuilder {
    caches.cache("users").identity("none").serializer("json").compressor("none").envelope(EnvelopeChoice::None)
}

#[tokio::test]
async fn foreign_keys_are_unescaped_and_stay_within_their_prefixes() {
    let caches = caches().with_prefix(Prefix::new("t1:").unwrap()).with_settings("users", layout(&["user:", "c"])).unwrap();
    let users = bare(&caches).open().unwrap();
    assert_eq!(users.entry_key("user:{7} %").await.unwrap(), "t1:user:{7} %");
    for key in ["job", "cache:pages:a", "user:{7}:bellwether:at:fence"] {
        let refused = users.set(key, &1, None).await;
        assert!(matches!(refused, Err(Error::Invalid(Invalid::OutsideKeyPrefixes { .. }))), "{key}: {refused:?}");
    }
}

#[tokio::test]
async fn foreign_layout_lists_and_clears_only_its_own_keys() {
    let store = Arc::new(MemoryStore::new());
    let caches = Caches::new(store.clone()).with_settings("users", layout(&["user:", "c"])).unwrap();
    let (users, pages) = (bare(&caches).open().unwrap(), caches.cache("pages").open().unwrap());
    pages.set("a", &1, None).await.unwrap();
    store.set(&[Entry { key: "other".into(), bytes: "1".into() }], None).await.unwrap();
    for key in ["user:1%41", "user:2", "cart"] {
        users.set(key, &1, None).await.unwrap();
    }
    let listed = users.list("user:1*", 10).await.unwrap().entries;
    assert_eq!(listed.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["user:1%41"]);
    assert!(users.peek_entry(&listed[0]).await.unwrap().is_some());
    assert_eq!(users.peek_entry(&pages.list("*", 1).await.unwrap().entries[0]).await, Ok(None));
    assert_eq!(users.stats(10).await.unwrap().entries, 3);
    assert_eq!((users.delete_pattern("*:2").await, users.clear().await), (Ok(1), Ok(2)));
    assert_eq!((pages.get("a").await, store.get("other").await.unwrap().is_some()), (Ok(Some(1)), true));
}

#[tokio::test]
async fn foreign_layout_refuses_what_does_not_fit() {
    let caches = caches().with_settings("users", layout(&["user:"])).unwrap();
    for (cache, remedy) in [
        (bare(&caches).envelope(EnvelopeChoice::Standard), "set `envelope`"),
        (bare(&caches).identity("default"), "set `identity`"),
        (bare(&caches).version(2), "set `version`"),
        (bare(&caches).near(true), "set `near`"),
    ] {
        let why = cache.open().unwrap_err().to_string();
        assert!(why.contains(remedy), "{why}");
    }
    for prefix in ["u", "user:admin:"] {
        assert!(caches.with_settings("others", layout(&[prefix])).unwrap_err().to_string().contains("also belong"));
    }
    let locks = Locks::new(Arc::new(MemoryStore::new())).apart_from(&KeyPrefixes::new(["user:"]).unwrap());
    assert!(matches!(locks.lock("user:1").try_acquire().await, Err(Error::Invalid(Invalid::WithinKeyPrefixes { .. }))));
    assert!(locks.multi_lock(["a", "user:1"]).try_acquire().await.is_err());
    locks.lock("users").try_acquire().await.unwrap();
}

#[tokio::test]
async fn optional_compression_keeps_every_value_also_one_that_looks_compressed() {
    let store = Arc::new(MemoryStore::new());
    let optional = CacheSettings::default().layout(ForeignLayout::default().optional_compression(true));
    let caches = Caches::new(store.clone()).with_settings("users", optional).unwrap();
    let users = bare(&caches).serializer("none").compressor("zlib").open().unwrap();
    let stored = async |value: &[u8]| {
        users.set_bytes("a", value, None).await.unwrap();
        assert_eq!(users.get_bytes("a").await.unwrap().unwrap(), value);
        store.get("cache:users:a").await.unwrap().unwrap()
    };
    assert_eq!(stored(b"short").await, &b"short"[..]);
    let compressed = stored(&[7; 1000]).await;
    assert!(compressed.len() < 64);
    assert_ne!(stored(&compressed).await, compressed);
}

#[tokio::test]
async fn foreign_integer_of_over_64_bits_is_not_rounded_by_an_update() {
    use serde_json::{Value, json};

    #[derive(Debug, Serialize, Deserialize)]
    struct Visits {
        visits: u8,
    }

    let visit = |old: Option<Visits>| Visits { visits: old.unwrap().visits + 1 };
    for compressor in ["none", "zlib"] {
        let caches = caches();
        let users = bare(&caches).compressor(compressor).open().unwrap();
        let other = bare(&caches).compressor(compressor).serializer("none").open().unwrap();
        for (rest, path) in [
            (r#""id": 18446744073709551617"#, "`.id`"),
            (r#""id":-9223372036854775809"#, "`.id`"),
            (r#""a": "\\", "ids": [1e30, {"ann@shop": 123456789012345678901234567890123456789012}]"#, "`.ids[1].*`"),
        ] {
            let stored = format!(r#"{{"visits": 1, {rest}}}"#);
            other.set_bytes("a", stored.as_bytes(), None).await.unwrap();
            let typed = users.update("a", visit).await.unwrap_err();
            for error in [typed, users.update("a", |old: Option<Value>| old.unwrap()).await.unwrap_err()] {
                assert!(error.to_string().contains(path) && !error.may_have_happened(), "{error}");
            }
            assert_eq!(other.get_bytes("a").await.unwrap().unwrap(), stored);
            assert_eq!(users.get::<Visits>("a").await.unwrap().unwrap().visits, 1);
            users.update("a", |_: Option<Value>| json!({ "visits": 2, "id": "new", "rate": 1e25 })).await.unwrap();
        }
        let fitting = r#"{"visits": 1, "a": [18446744073709551615, -9223372036854775808, 100000000000000000000.0, 1e20,
            0.100000000000000000000, 100000000000000000000e0, "\" 100000000000000000000"]}"#;
        other.set_bytes("a", fitting.as_bytes(), None).await.unwrap();
        assert_eq!(users.update("a", visit).await.unwrap().visits, 2);
    }
}
