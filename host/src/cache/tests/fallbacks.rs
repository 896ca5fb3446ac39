//! A caller with a computation gets a value, whatever is wrong with the cache, and the fault is counted.

use std::cell::Cell;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::tenants::Reads;
use super::*;
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::telemetry::test_recorder::TestRecorder;

/// A store on which requests interleave.
fn store() -> Arc<UnreliableStore> {
    Arc::new(UnreliableStore::slow())
}

fn process(store: &Arc<UnreliableStore>) -> CacheBuilder {
    Caches::new(store.clone()).cache("pages")
}

/// Has eight callers in each process get a page. Returns how many computed it.
async fn computations(processes: &[Cache]) -> usize {
    let computed = Cell::new(0);
    let compute = || async {
        computed.set(computed.get() + 1);
        sleep(SECOND).await;
        page(1)
    };
    let callers = processes.iter().flat_map(|cache| (0..8).map(move |_| cache.get_or_insert_with("a", compute)));
    for value in join_all(callers).await {
        assert_eq!(value, Ok(page(1)));
    }
    computed.get()
}

pub(super) fn count(recorder: &TestRecorder, kind: &str) -> u64 {
    recorder.all().get(&format!("fallbacks_total kind={kind}")).map_or(0, |(count, _)| *count)
}

async fn put(store: &UnreliableStore, bytes: impl Into<Bytes>) {
    store.set(&[Entry { key: KEY.into(), bytes: bytes.into() }], None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn unreadable_entry_is_replaced_by_one_computation() {
    let herd = Herd { herd_timeout: 60 * SECOND, extend_timeout: 10 * SECOND };
    for (how, age) in (0..5).flat_map(|how| [(how, 0), (how, 11)]) {
        let recorder = TestRecorder::of("bellwether_");
        let _installed = ::metrics::set_default_local_recorder(&recorder);
        let store = store();
        let open = || process(&store).herd(herd).expire(10 * SECOND).near(true);
        let all = [(); 3].map(|()| open().open().unwrap());
        match how {
            0 => all[0].set("a", "another type", None).await.unwrap(),
            1 => all[0].with_tags(["t"]).unwrap().set("a", "another type", None).await.unwrap(),
            2 => open().serializer("json").open().unwrap().set("a", &page(2), None).await.unwrap(),
            3 => put(&store, "no envelope").await,
            _ => put(&store, "").await,
        }
        all[0].get::<Page>("a").await.unwrap_err();
        sleep(age * SECOND).await;
        assert_eq!(computations(&all).await, 1, "{how} {age}");
        assert_eq!(all[0].get("a").await, Ok(Some(page(1))));
        assert!(count(&recorder, "unreadable_entry") > 0 && count(&recorder, "compute_without_store") == 0);
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_entry_gives_a_value_whichever_bit_has_changed() {
    let store = store();
    let cache = process(&store).open().unwrap().with_tags(["t"]).unwrap();
    cache.set("a", &7, None).await.unwrap();
    let whole = store.get(KEY).await.unwrap().unwrap();
    for bit in 0..8 * whole.len() {
        let mut bytes = whole.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        put(&store, bytes).await;
        assert_eq!(cache.get_or_insert_with("a", || async { 7 }).await, Ok(7), "{bit}");
    }
}

#[tokio::test(start_paused = true)]
async fn unreadable_entry_is_not_replaced_after_a_newer_write() {
    let store = store();
    let cache = process(&store).open().unwrap();
    put(&store, "damaged").await;
    // The write comes between the read of the lookup and its claim.
    let (value, _) = tokio::join!(biased; cache.get_or_insert_with("a", || async { 1 }), cache.set("a", &2, None));
    assert_eq!(value, Ok(2));
    put(&store, "damaged").await;
    let overtaken = || async { cache.set("a", &3, None).await.map(|()| 1) };
    assert_eq!(cache.get_or_try_insert_with("a", overtaken).await, Ok(1));
    assert_eq!(cache.get("a").await, Ok(Some(3)));
}

#[tokio::test]
async fn unreadable_entry_is_an_error_if_the_setting_says_so() {
    let cache =
        caches().with_defaults(CacheSettings::default().replace_unreadable(false)).unwrap().cache("pages").open().unwrap();
    cache.set("a", "text", None).await.unwrap();
    assert!(matches!(cache.get_or_insert_with("a", || async { 1 }).await, Err(Error::Invalid(Invalid::Type { .. }))));
    assert_eq!(cache.get("a").await, Ok(Some("text".to_owned())));
}

fn write_only(store: &Arc<UnreliableStore>, fault: StageFault) -> Cache {
    let stages = Stages::builtin().with_serializer("odd", Arc::new(Reads(Err(fault)))).unwrap();
    Caches::new(store.clone()).with_stages(stages).cache("pages").serializer("odd").open().unwrap()
}

#[tokio::test(start_paused = true)]
async fn entry_stays_if_it_is_newer_or_its_stage_is_busy() {
    let by = |serializer| Envelope { serializer, compressor: StageId::ZLIB, ..Envelope::default() }.seal(&[1]).unwrap();
    for fault in [StageFault::Busy { max: 1 }, StageFault::Deadline(SECOND)] {
        for bytes in [by(StageId::named("odd")), by(StageId(99)), Bytes::from_static(b"\x8bbwe\x09newer")] {
            let store = store();
            put(&store, bytes.clone()).await;
            assert_eq!(computations(&[write_only(&store, fault.clone())]).await, 1);
            assert_eq!(store.get(KEY).await, Ok(Some(bytes)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn value_that_is_never_readable_is_not_computed_by_every_waiter() {
    assert!(computations(&[write_only(&store(), StageFault::Refused("no".into()))]).await <= 5);
}

#[tokio::test(start_paused = true)]
async fn value_that_cannot_be_stored_is_shared_and_counted() {
    let recorder = TestRecorder::of("bellwether_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let limits = CacheLimits { value_bytes: 10, key_bytes: 3, ..CacheLimits::default() };
    let cache = caches().with_defaults(CacheSettings::default().limits(limits)).unwrap().cache("pages").open().unwrap();
    assert_eq!(computations(std::slice::from_ref(&cache)).await, 1);
    assert_eq!(cache.get_or_insert_with("too long", || async { 1 }).await, Ok(1));
    assert_eq!((count(&recorder, "not_stored"), count(&recorder, "compute_without_store")), (1, 1));
    assert!(matches!(cache.get_or_insert_with("", || async { 1 }).await, Err(Error::Invalid(_))));
    // A waiter does not get a value that was invalidated during its computation.
    let cache = cache.with_tags(["t"]).unwrap();
    let outdated = || async {
        sleep(SECOND).await;
        cache.invalidate_tag("t").await.map(|_| (1, Duration::ZERO))
    };
    let both = tokio::join!(cache.get_or_try_insert_with_expiry("b", outdated), cache.get_or_insert_with("b", || async { 2 }));
    assert_eq!(both, (Ok(1), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn permanent_refusal_of_the_store_is_an_outage() {
    for op in [Op::Claim, Op::Fill] {
        let store = store();
        store.fail(op, Fault::Refused, usize::MAX);
        assert_eq!(computations(&[process(&store).open().unwrap()]).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn poll_is_counted_only_if_a_notification_is_missing() {
    let recorder = TestRecorder::of("bellwether_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let store = store();
    let cache = process(&store).open().unwrap();
    let computed = Envelope { serializer: StageId::CBOR, compressor: StageId::ZLIB, took: 1, ..Envelope::default() };
    for (how, polls) in [("notified", 0), ("plain set", 0), ("lost", 1), ("no subscription", 2)] {
        store.fail(Op::Watch, Fault::Refused, if how == "no subscription" { usize::MAX } else { 0 });
        let vacancy = vacancy_of(&cache, "a", SECOND).await;
        let write = async {
            sleep(3 * SECOND).await;
            match how {
                "plain set" => cache.set("a", &1, None).await.unwrap(),
                "lost" => put(&store, computed.seal(&[1]).unwrap()).await,
                // The vacancy is only borrowed, because its drop would notify the waiter too.
                _ => assert!(vacancy.fill_one(Bytes::from_static(&[1]), None, &[]).await.unwrap()),
            }
        };
        assert_eq!(tokio::join!(cache.get_or_insert_with("a", || async { 2 }), write).0, Ok(1));
        sleep(3 * SECOND).await;
        assert_eq!(count(&recorder, "cache_poll"), polls, "{how}");
        cache.delete("a").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn tag_of_a_computation_lasts_until_minutes_after_it() {
    let store = store();
    let cache = process(&store).expire(SECOND).open().unwrap().with_tags(["t"]).unwrap();
    cache.get_or_insert_with("a", || sleep(600 * SECOND)).await.unwrap();
    assert_eq!(cache.exists("a").await, Ok(true));
    sleep(121 * SECOND).await;
    assert_eq!(store.get("cache:pages:{}tag:t").await, Ok(None));
}

#[tokio::test]
async fn guest_replaces_only_the_value_that_it_has_rejected() {
    let caches = caches();
    let cache = caches.cache("pages").open().unwrap();
    let strict = caches.with_defaults(CacheSettings::default().replace_unreadable(false)).unwrap().cache("pages").open().unwrap();
    let rejection = [crc32fast::hash(&[0xf5])];
    let lookup =
        async |cache: &Cache| cache.guest_lookup_many(&["a".into()], SECOND, &rejection).await.map(|mut found| found.remove(0));
    cache.set("a", &false, None).await.unwrap();
    assert!(matches!(lookup(&cache).await, Ok(Found::Hit(_))));
    cache.set("a", &true, None).await.unwrap();
    assert!(matches!(lookup(&strict).await, Err(Error::Corrupt(Corrupt::OtherType { .. }))));
    assert!(matches!(lookup(&cache).await, Ok(Found::Vacant(vacancy)) if vacancy.is_claimed()));
}

#[tokio::test(start_paused = true)]
async fn unreadable_entry_is_replaced_without_changing_the_lease_of_its_refresh() {
    for (own, others) in [(SECOND, 60 * SECOND), (600 * SECOND, 60 * SECOND)] {
        let store = store();
        let open = |extend_timeout| process(&store).herd(Herd { herd_timeout: 600 * SECOND, extend_timeout }).open().unwrap();
        let (cache, other) = (open(own), open(others));
        other.set("a", "another type", Some(SECOND)).await.unwrap();
        sleep(2 * SECOND).await;
        // The claim of a get is not renewed.
        assert_eq!(other.get::<String>("a").await, Ok(None));
        for pause in [Duration::ZERO, 55 * SECOND] {
            sleep(pause).await;
            assert!(matches!(cache.lookup::<u8>("a", Duration::ZERO).await, Ok(Found::Busy)), "{own:?} after {pause:?}");
        }
        sleep(10 * SECOND).await;
        assert!(matches!(cache.lookup::<u8>("a", Duration::ZERO).await, Ok(Found::Vacant(_))), "{own:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_entry_does_not_pass_a_long_lease_to_its_placeholder() {
    let store = store();
    let cache = process(&store).herd(Herd { herd_timeout: 100_000 * SECOND, extend_timeout: 50_000 * SECOND }).open().unwrap();
    cache.set("a", &1, Some(SECOND)).await.unwrap();
    sleep(2 * SECOND).await;
    assert_eq!(cache.get::<u8>("a").await, Ok(None));
    let mut damaged = cache.inner.store.get(KEY).await.unwrap().unwrap().to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    cache.inner.store.set(&[Entry { key: KEY.into(), bytes: damaged.into() }], None).await.unwrap();
    assert!(matches!(cache.lookup::<u8>("a", Duration::ZERO).await, Ok(Found::Busy)));
    sleep(301 * SECOND).await;
    assert!(matches!(cache.lookup::<u8>("a", Duration::ZERO).await, Ok(Found::Vacant(_))));
}

#[tokio::test]
async fn empty_entry_is_replaced_by_a_guest_that_is_short_of_memory() {
    let cache = Caches::new(store()).for_guest(1 << 20).cache("pages").compressor("none").open().unwrap();
    cache.set("large", &"x".repeat(200_000), None).await.unwrap();
    let _keeps_memory = cache.guest_lookup("large", Duration::ZERO).await.unwrap();
    cache.inner.store.set(&[Entry { key: KEY.into(), bytes: Bytes::new() }], None).await.unwrap();
    let found = tokio::time::timeout(20 * SECOND, cache.guest_lookup("a", Duration::ZERO)).await;
    assert!(matches!(found, Ok(Ok(Found::Vacant(_)))), "{found:?}");
}
