//! Settings, and the platform's policy for them.

use super::*;

fn pages(platform: CacheSettings) -> CacheBuilder {
    caches().with_defaults(platform).unwrap().cache("pages")
}

fn stages(cache: &Cache) -> [&str; 3] {
    [StageKind::Identity, StageKind::Serializer, StageKind::Compressor].map(|kind| cache.stage(kind))
}

fn part(result: Result<Cache, Error>) -> (&'static str, String, String) {
    match result {
        Err(Error::Denied(Denied::Pinned { part, pinned, wish })) => (part, pinned, wish),
        other => panic!("{other:?}"),
    }
}

fn platform() -> CacheSettings {
    CacheSettings::default().expire(MINUTE).serializer("json").compressor("none")
}

#[test]
fn cache_without_options_has_the_platforms() {
    let cache = pages(platform()).open().unwrap();
    assert_eq!(stages(&cache), ["default", "json", "none"]);
    assert_eq!(cache.expire(), Some(MINUTE));
    // The stage `default` is the platform's.
    let cache = pages(platform()).settings(staged("none", "default", "zlib")).expire(None).open().unwrap();
    assert_eq!(stages(&cache), ["none", "json", "zlib"]);
    assert_eq!(cache.expire(), None);
}

#[test]
fn pinned_options_cannot_be_changed() {
    let pins = [Pinned::Herd, Pinned::Expire, Pinned::Near, Pinned::Identity, Pinned::Serializer, Pinned::Compressor];
    let pinned = || pages(platform().pin(pins));
    assert!(pinned().open().is_ok());
    let wish = staged("default", "default", "default").expire(MINUTE).herd(None);
    assert_eq!(stages(&pinned().settings(wish).open().unwrap()), ["default", "json", "none"]);
    // The pinned value itself can be requested.
    assert!(pinned().settings(staged("default", "json", "none")).open().is_ok());
    assert!(pinned().identity(StageChoice::Named("default".into())).open().is_ok());
    assert_eq!(part(pinned().expire(None).open()), ("expire", "60s".into(), "none".into()));
    assert_eq!(part(pinned().near(true).open()), ("near", "false".into(), "true".into()));
    assert_eq!(part(pinned().identity("none").open()), ("identity", "`default`".into(), "`none`".into()));
    assert_eq!(part(pinned().serializer("cbor").open()), ("serializer", "`json`".into(), "`cbor`".into()));
    assert_eq!(part(pinned().compressor("zlib").open()), ("compressor", "`none`".into(), "`zlib`".into()));
    assert_eq!(part(pinned().herd(Herd { herd_timeout: MINUTE, extend_timeout: MINUTE }).open()).0, "herd");
}

#[test]
fn cache_with_a_policy_of_its_own_has_it_however_it_is_opened() {
    let own = staged("default", "cbor", "default").expire(2 * MINUTE).pin([Pinned::Expire]);
    let caches = caches().with_settings("pages", own).unwrap().with_defaults(platform()).unwrap();
    let cache = caches.cache("pages").open().unwrap();
    assert_eq!((stages(&cache), cache.expire()), (["default", "cbor", "none"], Some(2 * MINUTE)));
    let built = caches.cache("pages").compressor("zlib").open().unwrap();
    assert_eq!((stages(&built), built.expire()), (["default", "cbor", "zlib"], Some(2 * MINUTE)));
    assert_eq!(part(caches.cache("pages").expire(MINUTE).open()), ("expire", "120s".into(), "60s".into()));
    assert_eq!(part(caches.cache("pages").expire(None).open()).0, "expire");
    // All others have that of the platform.
    let other = caches.cache("page").expire(None).open().unwrap();
    assert_eq!((stages(&other), other.expire()), (["default", "json", "none"], None));
    assert_eq!(caches.cache("page").open().unwrap().expire(), Some(MINUTE));
}

#[test]
fn cache_that_has_no_envelope_inherits_nothing_that_needs_one() {
    let all = platform().reads_serializers(["cbor"]).expiry_jitter(5).cache_failures(MINUTE);
    let bare = CacheSettings::default().envelope(EnvelopeChoice::None);
    let caches = caches().with_defaults(all).unwrap().with_settings("pages", bare.clone()).unwrap();
    assert!(!caches.cache("pages").open().unwrap().has_envelope());
    caches.check_own_policies().unwrap();
    let both = bare.herd(Herd { herd_timeout: MINUTE, extend_timeout: MINUTE });
    let why = caches.with_settings("others", both).unwrap().check_own_policies().unwrap_err();
    assert!(matches!(&why, Error::Invalid(Invalid::CacheSettings { cache, .. }) if cache == "others"), "{why}");
}

#[tokio::test]
async fn pinned_expiry_applies_to_every_entry() {
    let cache = pages(platform().pin([Pinned::Expire])).open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    cache.set("a", &1, Some(MINUTE)).await.unwrap();
    let denied = cache.set("a", &1, Some(2 * MINUTE)).await;
    assert!(matches!(denied, Err(Error::Denied(Denied::Pinned { part: "expire", .. }))), "{denied:?}");
}

#[tokio::test(start_paused = true)]
async fn max_expire_shortens_every_write_and_keeps_shorter_times() {
    let own = CacheSettings::default().expire(None).max_expire(9 * MINUTE);
    let cache = pages(CacheSettings::default().max_expire(MINUTE)).settings(own).open().unwrap();
    assert_eq!(cache.expire(), Some(MINUTE));
    cache.set("short", &1, Some(SECOND)).await.unwrap();
    cache.set("long", &1, Some(2 * MINUTE)).await.unwrap();
    cache.set("touched", &1, Some(SECOND)).await.unwrap();
    assert!(cache.touch("touched", Some(2 * MINUTE)).await.unwrap());
    cache.increment("counted", 1, Some(2 * MINUTE)).await.unwrap();
    cache.update("updated", |_: Option<u8>| 1).await.unwrap();
    cache.get_or_insert_with("computed", || async { 1 }).await.unwrap();
    let keys = ["short", "long", "touched", "counted", "updated", "computed"];
    for (time, expected) in [(Duration::ZERO, &keys[..]), (MINUTE / 2, &keys[1..]), (MINUTE / 2, &[])] {
        tokio::time::advance(time).await;
        for key in keys {
            assert_eq!(cache.get::<u8>(key).await.unwrap().is_some(), expected.contains(&key), "{key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn max_expire_shortens_a_pinned_expiry_and_leaves_it_pinned() {
    let cache = pages(CacheSettings::default().expire(2 * MINUTE).pin([Pinned::Expire]).max_expire(MINUTE)).open().unwrap();
    cache.set("a", &1, Some(2 * MINUTE)).await.unwrap();
    assert!(matches!(cache.set("a", &1, Some(SECOND)).await, Err(Error::Denied(Denied::Pinned { part: "expire", .. }))));
    tokio::time::advance(MINUTE).await;
    assert_eq!(cache.get::<u8>("a").await, Ok(None));
}

#[test]
fn max_expire_of_one_cache_replaces_that_of_all() {
    let all = caches().with_defaults(CacheSettings::default().expire(2 * MINUTE).max_expire(MINUTE)).unwrap();
    for (own, expected) in [(None, Ok(2 * MINUTE)), (Some(SECOND), Ok(SECOND)), (Some(Duration::ZERO), Err("max-expire"))] {
        let opened = all.with_settings("pages", CacheSettings::default().max_expire(own)).unwrap().cache("pages").open();
        assert_eq!(opened.map(|cache| cache.expire().unwrap()), expected.map_err(|what| Invalid::TooShort { what }.into()));
    }
}

#[test]
fn invalid_options_are_refused() {
    let refused = |settings: CacheSettings| match caches().cache("pages").settings(settings).open() {
        Err(Error::Invalid(why)) => why,
        other => panic!("{other:?}"),
    };
    let herd = |herd_timeout, extend_timeout| Some(Herd { herd_timeout, extend_timeout });
    let with = |herd| refused(CacheSettings::default().herd(herd).expire(MINUTE));
    assert_eq!(with(herd(Duration::ZERO, MINUTE)), Invalid::TooShort { what: "herd-timeout" });
    assert_eq!(with(herd(MINUTE, Duration::from_micros(999))), Invalid::TooShort { what: "extend-timeout" });
    assert!(matches!(with(herd(MINUTE, Duration::MAX)), Invalid::TooLong { what: "extend-timeout", .. }));
    let both = with(herd(crate::clock::MAX_TIME, MINUTE));
    assert!(matches!(both, Invalid::TooLong { what: "expire with the herd-timeout", .. }), "{both}");
    assert_eq!(refused(CacheSettings::default().expire(Duration::ZERO)), Invalid::TooShort { what: "expire" });
    let unknown = refused(CacheSettings::default().serializer("nobody's"));
    assert!(matches!(unknown, Invalid::UnknownStage { kind: StageKind::Serializer, .. }), "{unknown}");
    for name in ["", "a\0", "a\nb"] {
        assert!(matches!(caches().cache(name).open(), Err(Error::Invalid(_))), "{name:?}");
    }
    assert!(matches!(caches().cache(&"n".repeat(10_000)).open(), Err(Error::Limit(_))));
    assert!(caches().cache("{a}*[b]?\\").open().is_ok());
}

#[tokio::test]
async fn limits_apply_to_keys_values_and_calls() {
    let limits = CacheLimits { key_bytes: 100, content_bytes: 100, value_bytes: 1000, batch_entries: 3, batch_bytes: 2000 };
    let cache = pages(CacheSettings::default().limits(limits)).open().unwrap();
    let too_large = |answer: Result<(), Error>| match answer {
        Err(Error::Limit(Limit::Size { what, size, max })) => (what, size, max),
        other => panic!("{other:?}"),
    };
    assert_eq!(cache.set("", &1, None).await, Err(Invalid::Empty { what: "key" }.into()));
    cache.set(&"k".repeat(100), &1, None).await.unwrap();
    assert_eq!(too_large(cache.set(&"k".repeat(101), &1, None).await), ("key", 101, 100));
    assert_eq!(too_large(cache.get::<u8>(&"k".repeat(10 << 20)).await.map(|_| ())), ("key", 10 << 20, 100));
    cache.set_bytes("a", &[0; 997], None).await.unwrap();
    assert_eq!(too_large(cache.set_bytes("a", &[0; 998], None).await), ("value", 1001, 1000));
    let content = crate::cbor::wrap_bytes(&[0; 98]);
    cache.set_cbor("a", Bytes::from_static(b"\x01"), Some(&content)).await.unwrap();
    let content = crate::cbor::wrap_bytes(&[0; 99]);
    assert_eq!(too_large(cache.get_cbor("a", Some(&content)).await.map(|_| ())), ("content", 101, 100));
    let key = Key::with_cbor_content("a", &content).unwrap();
    assert_eq!(too_large(cache.exists(&key).await.map(|_| ())), ("content", 101, 100));
    let too_many =
        |answer: Result<(), Error>| assert!(matches!(answer, Err(Error::Limit(Limit::Count { max: 3, .. }))), "{answer:?}");
    let keys: Vec<String> = (0..4).map(|n| n.to_string()).collect();
    too_many(cache.get_many_cbor(&keys, None).await.map(|_| ()));
    too_many(cache.delete_many(&keys, None).await.map(|_| ()));
    too_many(cache.get_many::<u8, _>(std::iter::repeat("endless")).await.map(|_| ()));
    too_many(cache.set_many(std::iter::repeat(("endless", 1)), None).await);
    too_many(cache.set_many_cbor(keys.iter().map(|key| (key.clone(), Bytes::from_static(b"\x01"))).collect(), None).await);
    assert_eq!(cache.get_many::<u8, _>(&keys[..3]).await.unwrap(), [None, None, None]);
    assert!(matches!(cache.delete_pattern(&"*a".repeat(600)).await, Err(Error::Limit(Limit::Size { what: "pattern", .. }))));
}

#[tokio::test]
async fn batch_limit_applies_to_all_values_of_a_call() {
    let limits = CacheLimits { value_bytes: 1000, batch_bytes: 2000, ..CacheLimits::default() };
    let value = Bytes::from(crate::cbor::wrap_bytes(&[0; 997]));
    for compressor in ["none", "zlib"] {
        let cache = pages(CacheSettings::default().limits(limits)).compressor(compressor).open().unwrap();
        let entries = |count: usize| (0..count).map(|n| (n.to_string(), value.clone())).collect::<Vec<_>>();
        let too_large = Limit::Size { what: "batch", size: 3000, max: 2000 };
        // The read stops at the first value beyond the limit: the fourth would exceed another one.
        assert_eq!(cache.set_many_cbor(entries(4), None).await, Err(too_large.clone().into()));
        assert!(!cache.exists("0").await.unwrap(), "nothing was written");
        cache.set_many_cbor(entries(2), None).await.unwrap();
        let keys = |count: usize| ["0", "1", "none", "0", "1"][..count].iter().map(|key| (*key).to_owned()).collect::<Vec<_>>();
        assert_eq!(cache.get_many_cbor(&keys(3), None).await.unwrap(), [Some(value.clone()), Some(value.clone()), None]);
        assert_eq!(cache.get_many_cbor(&keys(5), None).await, Err(too_large.into()));
    }
}

#[tokio::test]
async fn repeated_key_of_a_call_is_read_once() {
    let cache = cache();
    cache.set("a", &vec![0_u8; 500], None).await.unwrap();
    cache.set("b", &vec![1_u8; 500], None).await.unwrap();
    let keys = ["b", "a", "none", "a", "b", "none"].map(str::to_owned);
    let values = cache.get_many_cbor(&keys, None).await.unwrap();
    let [b, a] = [cache.get_cbor("b", None).await.unwrap(), cache.get_cbor("a", None).await.unwrap()];
    assert_eq!(values, [b.clone(), a.clone(), None, a, b, None]);
    // It was also decompressed only once: both values share their bytes.
    let at = |place: usize| values[place].as_ref().unwrap().as_ptr();
    assert_eq!((at(0), at(1)), (at(4), at(3)));
}

#[tokio::test]
async fn reader_with_smaller_limits_refuses_a_larger_entry() {
    let store = Arc::new(MemoryStore::new());
    let limits = CacheLimits { value_bytes: 1000, ..CacheLimits::default() };
    for (compressor, kind) in [("zlib", "stage"), ("none", "limit")] {
        let writer = Caches::new(store.clone());
        let reader = writer.with_defaults(CacheSettings::default().limits(limits)).unwrap();
        let [writer, reader] = [writer, reader]
            .map(|caches| caches.cache(compressor).settings(staged("default", "cbor", compressor)).open().unwrap());
        writer.set_bytes("a", &[0; 5000], None).await.unwrap();
        let error = reader.get_bytes("a").await.unwrap_err();
        assert!(error.to_string().starts_with(kind) && error.to_string().contains("1000"), "{error}");
    }
}
