//! Metrics of caches.

use super::*;
use crate::telemetry::test_recorder::TestRecorder;

#[tokio::test]
async fn metrics_count_reads_writes_and_deletes() {
    let recorder = TestRecorder::of("bellwether_cache_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let store = Arc::new(MemoryStore::new());
    let caches = Caches::new(store.clone()).with_names_in_metrics(["pages"]);
    let pages = caches.cache("pages").settings(staged("default", "cbor", "none")).open().unwrap();
    let many: Vec<String> = (0..1_000).map(|n| format!("cache {n}")).collect();
    for name in &many {
        caches.cache(name).open().unwrap().get::<u8>("a").await.unwrap();
    }
    pages.set("a", &1, None).await.unwrap();
    pages.set_many([("b", 2), ("c", 3)], None).await.unwrap();
    pages.get::<u8>("a").await.unwrap();
    pages.get_many::<u8, _>(["a", "b", "none"]).await.unwrap();
    pages.exists("a").await.unwrap();
    pages.ttl("a").await.unwrap();
    pages.delete("a").await.unwrap();
    pages.delete_many(&["a".into(), "b".into()], None).await.unwrap();
    pages.delete_pattern("?").await.unwrap();
    pages.clear().await.unwrap();

    let metrics = recorder.all();
    let count = |name: &str| metrics.get(name).map_or(0, |(count, _)| *count);
    let bytes = crate::envelope::HEADER as u64 + 1;
    for (name, expected) in [
        ("reads_total cache=pages outcome=hit", 3),
        ("reads_total cache=pages outcome=miss", 1),
        ("reads_total cache=other outcome=miss", 1_000),
        ("writes_total cache=pages", 3),
        ("written_bytes_total cache=pages", 3 * bytes),
        ("read_bytes_total cache=pages", 3 * bytes),
        ("deletes_total cache=pages", 3),
    ] {
        assert_eq!(count(name), expected, "{name} in {metrics:?}");
    }
    for operation in ["get", "get_many", "set", "set_many", "exists", "ttl", "delete", "delete_many", "delete_pattern", "clear"] {
        assert_eq!(count(&format!("operation_seconds cache=pages operation={operation}")), 1, "{operation}");
    }
    assert!(metrics.keys().all(|name| name.contains("cache=pages") || name.contains("cache=other")), "{metrics:?}");
}

#[tokio::test]
async fn metrics_count_tag_invalidations() {
    let recorder = TestRecorder::of("bellwether_cache_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let pages = cache();
    pages.with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    for _ in 0..2 {
        pages.invalidate_tag("x").await.unwrap();
    }
    pages.get::<u8>("a").await.unwrap();
    let metrics = recorder.all();
    let count = |name: &str| metrics.get(name).map_or(0, |(count, _)| *count);
    assert_eq!(count("tag_invalidations_total cache=other"), 1, "{metrics:?}");
    assert_eq!(count("operation_seconds cache=other operation=invalidate_tag"), 2, "{metrics:?}");
    assert_eq!(count("reads_total cache=other outcome=miss"), 1, "{metrics:?}");
    assert_eq!(count("deletes_total cache=other"), 0, "{metrics:?}");
}

#[tokio::test]
async fn metrics_count_errors_by_stage() {
    let recorder = TestRecorder::of("bellwether_cache_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let store = Arc::new(MemoryStore::new());
    let caches = Caches::new(store.clone());
    let open = |serializer, compressor| caches.cache("pages").settings(staged("default", serializer, compressor)).open().unwrap();
    open("json", "none").set_bytes("a", b"no JSON", None).await.unwrap_err();
    open("cbor", "zlib").set("", &1, None).await.unwrap_err();
    open("json", "none").set("a", &1, None).await.unwrap();
    open("cbor", "none").get::<u8>("a").await.unwrap_err();
    let envelope = Envelope { compressed: true, serializer: StageId::CBOR, compressor: StageId::ZLIB, ..Envelope::default() };
    let entry = Entry { key: "cache:pages:a".to_owned(), bytes: envelope.seal(b"no zlib").unwrap() };
    store.set(std::slice::from_ref(&entry), None).await.unwrap();
    open("cbor", "zlib").get::<u8>("a").await.unwrap_err();
    let metrics = recorder.all();
    for stage in ["serializer", "caller", "corrupt", "compressor"] {
        assert_eq!(metrics.get(&format!("errors_total cache=other stage={stage}")), Some(&(1, 0)), "{metrics:?}");
    }
}

/// A cache with herd protection in two processes.
fn herds() -> [Cache; 2] {
    let herd = Herd { herd_timeout: 60 * SECOND, extend_timeout: 10 * SECOND };
    two(&CacheSettings::default().herd(herd).expire(10 * SECOND).compressor(StageChoice::None)).1
}

#[tokio::test(start_paused = true)]
async fn metrics_count_claims_fills_and_waits() {
    let recorder = TestRecorder::of("bellwether_cache_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let [here, there] = herds();
    here.set("a", &1, None).await.unwrap();
    assert_eq!(there.get("a").await.unwrap(), Some(1));
    tokio::time::sleep(10 * SECOND).await;
    // The first reader of a due entry is to compute it, and all other calls get the stale value.
    assert_eq!(here.get::<u8>("a").await.unwrap(), None);
    assert_eq!(there.get("a").await.unwrap(), Some(1));
    assert_eq!(there.get_many::<u8, _>(["a", "none"]).await.unwrap(), [Some(1), None]);
    assert!(matches!(there.lookup("a", SECOND).await.unwrap(), Found::Hit(1_u8)));
    here.set("a", &2, None).await.unwrap();
    assert_eq!(there.get("a").await.unwrap(), Some(2));

    // One lookup times out, one gets the value, and one becomes the next to compute it.
    let first = vacancy_of(&here, "b", Duration::ZERO).await;
    assert!(matches!(there.lookup::<u8>("b", 2 * SECOND).await.unwrap(), Found::Busy));
    assert!(matches!(there.lookup::<u8>("b", Duration::ZERO).await.unwrap(), Found::Busy), "it did not wait");
    let waiting = there.lookup::<u8>("b", 60 * SECOND);
    let filling = async {
        tokio::time::sleep(3 * SECOND).await;
        assert!(first.fill(&1, None).await.unwrap());
    };
    assert!(matches!(tokio::join!(waiting, filling).0.unwrap(), Found::Hit(1)));
    assert!(there.delete("b").await.unwrap());
    let second = vacancy_of(&here, "b", Duration::ZERO).await;
    let dropping = async {
        tokio::time::sleep(4 * SECOND).await;
        drop(second);
    };
    let (third, ()) = tokio::join!(vacancy_of(&there, "b", 60 * SECOND), dropping);
    // This fill is too late.
    here.set("b", &3, None).await.unwrap();
    assert!(!third.fill(&2, None).await.unwrap());

    let metrics = recorder.all();
    let header = crate::envelope::CLAIMABLE_HEADER as u64 + 1;
    for (name, expected) in [
        ("reads_total cache=other outcome=hit", (3, 0)),
        ("reads_total cache=other outcome=stale", (3, 0)),
        // The first reader, and three vacancies.
        ("reads_total cache=other outcome=claim", (4, 0)),
        ("reads_total cache=other outcome=miss", (3, 0)),
        ("read_bytes_total cache=other", (6 * header, 0)),
        // By `set` and by `fill`.
        ("fills_total cache=other outcome=stored", (2, 0)),
        ("fills_total cache=other outcome=void", (1, 0)),
        ("writes_total cache=other", (4, 0)),
        ("wait_seconds cache=other outcome=busy", (1, 2)),
        ("wait_seconds cache=other outcome=filled", (1, 3)),
        ("wait_seconds cache=other outcome=vacant", (1, 4)),
    ] {
        assert_eq!(metrics.get(name), Some(&expected), "{name} in {metrics:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_count_discarded_sets_as_void_and_not_as_written() {
    let recorder = TestRecorder::of("bellwether_cache_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let [here, there] = herds();
    here.set_many([("a", 1), ("b", 1), ("c", 1)], None).await.unwrap();
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(here.get_many::<u8, _>(["a", "b", "c"]).await.unwrap(), [None; 3]);
    assert_eq!(there.delete_many(&["a".to_owned(), "b".to_owned()], None).await.unwrap(), 2);
    here.set("a", &2, None).await.unwrap();
    // Of this call's entries, one is discarded, one answers a claim, and one was not claimed.
    here.set_many([("b", 2), ("c", 2), ("d", 2)], None).await.unwrap();
    let metrics = recorder.all();
    let header = crate::envelope::CLAIMABLE_HEADER as u64 + 1;
    for (name, expected) in [
        ("fills_total cache=other outcome=stored", (1, 0)),
        ("fills_total cache=other outcome=void", (2, 0)),
        ("writes_total cache=other", (3 + 2, 0)),
        ("written_bytes_total cache=other", (5 * header, 0)),
    ] {
        assert_eq!(metrics.get(name), Some(&expected), "{name} in {metrics:?}");
    }
}
