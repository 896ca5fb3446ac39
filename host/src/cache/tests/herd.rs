//! Herd protection: one reader computes, the others get the stale value.

use super::*;
use crate::store::unreliable::{Fault, Op, UnreliableStore};

fn herd(caches: &Caches) -> Cache {
    caches.cache("pages").settings(with_herd(CacheSettings::default())).open().unwrap()
}

async fn pass(time: Duration) {
    tokio::time::advance(time).await;
}

#[tokio::test(start_paused = true)]
async fn herd_has_one_reader_compute_and_serves_the_stale_value() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set("a", &1, None).await.unwrap();
    assert_eq!(one.ttl("a").await.unwrap(), Ttl::Remaining(15 * SECOND));
    pass(9 * SECOND).await;
    assert_eq!(one.get::<u8>("a").await.unwrap(), Some(1));
    pass(SECOND).await;
    assert_eq!(one.get::<u8>("a").await.unwrap(), None);
    for cache in [&one, &other] {
        assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
        assert_eq!(cache.get_many::<u8, _>(["a", "b"]).await.unwrap(), [Some(1), None]);
        assert_eq!(cache.get_cbor("a", None).await.unwrap().unwrap(), &b"\x01"[..]);
        assert!(cache.exists("a").await.unwrap());
        assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Remaining(5 * SECOND), "a claim does not extend the lifetime");
    }
    pass(SECOND).await;
    one.set("a", &2, None).await.unwrap();
    assert_eq!(other.get::<u8>("a").await.unwrap(), Some(2));
    assert_eq!(one.ttl("a").await.unwrap(), Ttl::Remaining(15 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn herd_asks_another_reader_when_the_first_does_not_answer() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set_many([("a", 1), ("b", 1)], None).await.unwrap();
    pass(10 * SECOND).await;
    assert_eq!(one.get_many::<u8, _>(["a", "b"]).await.unwrap(), [None, None]);
    assert_eq!(other.get_many::<u8, _>(["a", "b"]).await.unwrap(), [Some(1), Some(1)]);
    pass(2 * SECOND).await;
    assert_eq!(other.get_many::<u8, _>(["b", "a"]).await.unwrap(), [None, None]);
    assert_eq!(one.get_many::<u8, _>(["a", "b"]).await.unwrap(), [Some(1), Some(1)]);
    // The second reader finishes before the first, and so the first one's answer is discarded.
    other.set_many([("a", 2), ("b", 2)], None).await.unwrap();
    one.set_many([("a", 0), ("b", 0)], None).await.unwrap();
    assert_eq!(one.get_many::<u8, _>(["a", "b"]).await.unwrap(), [Some(2), Some(2)]);
    // A set that answers no claim is a normal set.
    one.set("a", &3, None).await.unwrap();
    assert_eq!(other.get::<u8>("a").await.unwrap(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn herd_entry_deleted_during_its_computation_stays_deleted() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    assert_eq!(one.get::<u8>("a").await.unwrap(), None);
    assert!(other.delete("a").await.unwrap());
    one.set("a", &2, None).await.unwrap();
    assert_eq!(one.get::<u8>("a").await.unwrap(), None);
    // This read made no claim, because there is no stale value.
    one.set("a", &3, None).await.unwrap();
    assert_eq!(other.get::<u8>("a").await.unwrap(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn late_set_fills_a_missing_entry_and_replaces_nothing() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set_many([("a", 1), ("b", 1), ("c", 1), ("d", 1)], None).await.unwrap();
    pass(10 * SECOND).await;
    assert_eq!(one.get_many::<u8, _>(["a", "b", "c", "d"]).await.unwrap(), [None; 4]);
    // By now, neither the stale value nor the claim can exist.
    pass(100 * SECOND).await;
    other.set_many([("a", 2), ("b", 2)], None).await.unwrap();
    one.set("a", &0, None).await.unwrap();
    one.set_many([("b", 0), ("c", 3)], None).await.unwrap();
    one.set("d", &4, None).await.unwrap();
    assert_eq!(other.get_many::<u8, _>(["a", "b", "c", "d"]).await.unwrap(), [2, 2, 3, 4].map(Some));
    assert_eq!(one.ttl("d").await.unwrap(), Ttl::Remaining(15 * SECOND));
    // These sets have answered the claims.
    one.set_many([("a", 5), ("d", 5)], None).await.unwrap();
    assert_eq!(other.get_many::<u8, _>(["a", "d"]).await.unwrap(), [Some(5); 2]);
}

#[tokio::test(start_paused = true)]
async fn late_set_does_not_replace_the_claim_of_another_caller() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    assert_eq!(one.get::<u8>("a").await.unwrap(), None);
    pass(100 * SECOND).await;
    let vacancy = vacancy_of(&other, "a", Duration::ZERO).await;
    one.set("a", &0, None).await.unwrap();
    assert!(vacancy.fill(&2, None).await.unwrap());
    assert_eq!(one.get::<u8>("a").await.unwrap(), Some(2));
}

#[tokio::test(start_paused = true)]
async fn set_after_a_get_and_an_own_deletion_is_stored() {
    for way in 0..5 {
        let cache = herd(&caches()).with_tags(["t"]).unwrap();
        cache.set("a", &1, None).await.unwrap();
        pass(10 * SECOND).await;
        assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
        let deleted = match way {
            0 => cache.delete("a").await.map(u64::from),
            1 => cache.delete_many(&["a".into(), "b".into()], None).await,
            2 => cache.delete_pattern("a*").await,
            3 => cache.clear().await,
            _ => cache.invalidate_tag("t").await.map(u64::from),
        };
        cache.set("a", &2, None).await.unwrap();
        assert_eq!((deleted, cache.get::<u8>("a").await), (Ok(1), Ok(Some(2))), "way {way}");
    }
}

#[tokio::test(start_paused = true)]
async fn deletion_by_another_task_of_the_handle_still_voids_the_answer() {
    let cache = herd(&caches());
    cache.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    let (reader, writer) = (cache.clone(), cache.clone());
    let write = async move { (writer.delete("a").await, writer.set("a", &3, None).await) };
    let refresh = async move {
        assert_eq!(reader.get::<u8>("a").await, Ok(None));
        assert_eq!(tokio::spawn(write).await.unwrap(), (Ok(true), Ok(())));
        reader.set("a", &2, None).await.unwrap();
    };
    tokio::spawn(refresh).await.unwrap();
    assert_eq!(cache.get::<u8>("a").await, Ok(Some(3)));
}

#[tokio::test(start_paused = true)]
async fn clones_share_their_claims_and_vacancies_do_not() {
    let one = herd(&caches());
    let clone = one.clone();
    one.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    assert_eq!(one.get::<u8>("a").await.unwrap(), None);
    clone.set("a", &3, None).await.unwrap();
    one.set("a", &2, None).await.unwrap();
    assert_eq!(clone.get::<u8>("a").await.unwrap(), Some(2), "the clone has answered, so this is a normal set");
    pass(10 * SECOND).await;
    let vacancy = vacancy_of(&one, "a", Duration::ZERO).await;
    clone.set("a", &4, None).await.unwrap();
    assert!(!vacancy.fill(&2, None).await.unwrap());
    assert_eq!(one.get::<u8>("a").await.unwrap(), Some(4));
}

#[tokio::test(start_paused = true)]
async fn herd_entry_without_expiry_is_never_claimed() {
    let caches = caches();
    let herd = Herd { herd_timeout: SECOND, extend_timeout: SECOND };
    let cache = caches.cache("pages").herd(herd).open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    cache.set("b", &1, Some(SECOND)).await.unwrap();
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Persistent);
    assert_eq!(cache.ttl("b").await.unwrap(), Ttl::Remaining(2 * SECOND));
    pass(Duration::from_hours(10_000)).await;
    for _ in 0..3 {
        assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
    }
}

#[tokio::test(start_paused = true)]
async fn stale_value_is_gone_after_the_herd_timeout() {
    let cache = herd(&caches());
    cache.set("a", &1, None).await.unwrap();
    pass(14 * SECOND).await;
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
    assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
    pass(SECOND).await;
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Absent);
}

#[tokio::test(start_paused = true)]
async fn cache_without_herd_protection_reads_the_same_entries() {
    let caches = caches();
    let (with, without) = (herd(&caches), caches.cache("pages").open().unwrap());
    with.set("a", &1, None).await.unwrap();
    without.set("b", &2, None).await.unwrap();
    pass(12 * SECOND).await;
    assert_eq!(without.get::<u8>("a").await.unwrap(), Some(1), "it takes what is there, and claims nothing");
    assert_eq!(with.get_many::<u8, _>(["a", "b"]).await.unwrap(), [None, Some(2)]);
    without.set("a", &3, None).await.unwrap();
    with.set("a", &2, None).await.unwrap();
    assert_eq!(with.get::<u8>("a").await.unwrap(), Some(3), "what was set meanwhile stays");
}

#[tokio::test(start_paused = true)]
async fn failed_get_many_leaves_its_claims_to_the_next_reader() {
    let store = Arc::new(MemoryStore::new());
    let limits = CacheLimits { batch_bytes: 100, ..CacheLimits::default() };
    let caches = Caches::new(store.clone()).with_defaults(CacheSettings::default().limits(limits)).unwrap();
    let [one, other] = [herd(&caches), herd(&caches)];
    let damaged = one.entry_key("damaged").await.unwrap();
    for failing in ["damaged", "large", "text"] {
        one.set("a", &1, None).await.unwrap();
        pass(10 * SECOND).await;
        store.set(&[Entry { key: damaged.clone(), bytes: "?".into() }], None).await.unwrap();
        one.set("large", &vec![7; 99], None).await.unwrap();
        one.set("text", "no number", None).await.unwrap();
        let error = one.get_many::<u8, _>(["a", failing]).await.unwrap_err();
        assert!(matches!(error, Error::Corrupt(_) | Error::Limit(_) | Error::Invalid(Invalid::Type { .. })), "{error}");
        caches.wait_idle().await;
        assert_eq!(other.get::<u8>("a").await.unwrap(), None, "with {failing:?}, the next reader is to compute it");
        one.set("a", &2, None).await.unwrap();
        assert_eq!(other.get::<u8>("a").await.unwrap(), Some(2), "no claim was accepted, so the set is a normal set");
    }
}

#[tokio::test(start_paused = true)]
async fn all_claims_of_one_get_many_can_be_answered() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    let keys: Vec<_> = (0..CacheLimits::default().batch_entries).map(|n| n.to_string()).collect();
    one.set_many(keys.iter().map(|key| (key, 1)), None).await.unwrap();
    pass(10 * SECOND).await;
    assert!(one.get_many::<u8, _>(&keys).await.unwrap().iter().all(Option::is_none));
    pass(2 * SECOND).await;
    // The values that were set meanwhile are not replaced.
    other.set_many(keys.iter().map(|key| (key, 2)), None).await.unwrap();
    one.set_many(keys.iter().map(|key| (key, 3)), None).await.unwrap();
    let kept = other.get_many::<u8, _>(&keys).await.unwrap();
    assert_eq!(kept.iter().position(|kept| *kept != Some(2)), None);
}

#[tokio::test(start_paused = true)]
async fn dropped_get_many_leaves_its_claims_to_the_next_reader() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    let keys: Vec<_> = std::iter::once("a".to_owned()).chain((0..200).map(|n| n.to_string())).collect();
    one.set_many(keys.iter().skip(1).map(|key| (key.as_str(), 1)), None).await.unwrap();
    // Decoding many values yields to other tasks.
    tokio::task::yield_now().await;
    let mut reading = Box::pin(one.get_many::<u8, _>(&keys));
    assert!(futures_util::poll!(&mut reading).is_pending());
    assert_eq!(other.get::<u8>("a").await.unwrap(), Some(1), "it is claimed");
    drop(reading);
    caches.wait_idle().await;
    assert_eq!(other.get::<u8>("a").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn dropped_get_leaves_its_claim_to_the_next_reader() {
    let store = Arc::new(UnreliableStore::default());
    let caches = Caches::new(store.clone());
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    store.fail(Op::Claim, Fault::Late(SECOND), 1);
    let mut reading = Box::pin(one.get::<u8>("a"));
    assert!(futures_util::poll!(&mut reading).is_pending());
    assert_eq!(other.get::<u8>("a").await.unwrap(), Some(1), "it is claimed");
    drop(reading);
    caches.wait_idle().await;
    assert_eq!(other.ttl("a").await.unwrap(), Ttl::Remaining(5 * SECOND), "its lifetime has not changed");
    assert_eq!(other.get::<u8>("a").await.unwrap(), None);
    one.set("a", &2, None).await.unwrap();
    assert_eq!(other.get::<u8>("a").await.unwrap(), Some(2), "no claim was accepted, so the set is a normal set");
    // The reader that was to compute the value is late.
    other.set("a", &3, None).await.unwrap();
    assert_eq!(one.get::<u8>("a").await.unwrap(), Some(2));
}

#[tokio::test(start_paused = true)]
async fn undelivered_read_leaves_its_claims_to_the_next_reader() {
    let caches = caches();
    let [one, other] = [herd(&caches), herd(&caches)];
    one.set_many([("a", 1), ("b", 1)], None).await.unwrap();
    pass(10 * SECOND).await;
    let keys = ["a", "b"].map(str::to_owned);
    let undelivered = (one.guest_get("a").await, one.guest_get_many(&keys[1..]).await);
    assert_eq!(other.get_many::<u8, _>(&keys).await.unwrap(), [Some(1); 2], "they are claimed");
    drop(undelivered);
    caches.wait_idle().await;
    assert_eq!(other.guest_get("a").await.deliver().into_value(), None);
    assert_eq!(delivered(other.guest_get_many(&keys[1..]).await), [None]);
    one.set_many([("a", 2), ("b", 2)], None).await.unwrap();
    assert_eq!(one.get_many::<u8, _>(&keys).await.unwrap(), [Some(2); 2], "no claim was accepted, so the set is a normal set");
    // The accepted claims are answered too late.
    other.set_many([("a", 3), ("b", 3)], None).await.unwrap();
    assert_eq!(one.get_many::<u8, _>(&keys).await.unwrap(), [Some(2); 2]);
}

#[tokio::test(start_paused = true)]
async fn answer_is_stored_even_after_the_stale_value_expired() {
    let caches = caches();
    let herd = Herd { herd_timeout: 5 * SECOND, extend_timeout: 60 * SECOND };
    let settings = CacheSettings::default().herd(herd).expire(10 * SECOND);
    let [one, other] = [0; 2].map(|_| caches.cache("pages").settings(settings.clone()).open().unwrap());
    for late in [false, true] {
        one.set_many([("a", 1), ("b", 1), ("c", 1)], None).await.unwrap();
        pass(14 * SECOND).await;
        assert_eq!(one.get_many::<u8, _>(["a", "b", "c"]).await.unwrap(), [None; 3]);
        assert!(other.delete("c").await.unwrap());
        if late {
            pass(SECOND).await;
            assert_eq!(other.ttl("a").await.unwrap(), Ttl::Absent);
        }
        one.set("a", &2, None).await.unwrap();
        one.set_many([("b", 2), ("c", 2)], None).await.unwrap();
        // After the stale value's time, a deleted entry cannot be distinguished from an expired one.
        let found = [Some(2), Some(2), late.then_some(2)];
        assert_eq!(other.get_many::<u8, _>(["a", "b", "c"]).await.unwrap(), found);
        one.delete_many(&["a".into(), "b".into(), "c".into()], None).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn full_store_serves_the_stale_value_while_it_is_kept() {
    let store = Arc::new(UnreliableStore::default());
    let cache = herd(&Caches::new(store.clone()));
    let full = |error: Error| assert!(matches!(error, Error::Limit(Limit::StoreFull { .. })), "{error}");
    for wait in [Duration::ZERO, SECOND] {
        cache.set("a", &1, None).await.unwrap();
        pass(10 * SECOND).await;
        store.fail(Op::Claim, Fault::Full, usize::MAX);
        assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
        assert_eq!(cache.get_many::<u8, _>(["a", "b"]).await.unwrap(), [Some(1), None]);
        assert!(matches!(cache.lookup::<u8>("a", wait).await.unwrap(), Found::Hit(1)));
        let computed = cache.get_or_try_insert_with("a", || async { Err::<u8, _>("not called") }).await;
        assert_eq!(computed, Ok(1));
        pass(5 * SECOND).await;
        assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
        full(cache.lookup::<u8>("a", wait).await.unwrap_err());
        // The store has memory again right afterwards.
        store.fail(Op::Claim, Fault::Full, 0);
        let computed = cache.get_or_try_insert_with("a", || async { Ok::<u8, &str>(2) }).await;
        assert_eq!(computed, Ok(2));
        assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(2));
    }
    // Here the store is full only when the value is to be stored.
    cache.delete("a").await.unwrap();
    store.fail(Op::Fill, Fault::Full, usize::MAX);
    assert_eq!(cache.get_or_try_insert_with("a", || async { Ok::<u8, &str>(3) }).await, Ok(3));
    let vacancy = vacancy_of(&cache, "a", SECOND).await;
    full(vacancy.fill(&4, None).await.unwrap_err());
}

#[tokio::test(start_paused = true)]
async fn waiter_gets_the_stale_value_from_a_store_that_returns_full() {
    let store = Arc::new(UnreliableStore::default());
    let cache = herd(&Caches::new(store.clone()));
    cache.set("a", &1, None).await.unwrap();
    pass(10 * SECOND).await;
    // For the first claim and for the first poll, which follow without a pause.
    store.fail(Op::Claim, Fault::RequestLost, 2);
    let looking = cache.lookup::<u8>("a", SECOND);
    let filling = async {
        tokio::task::yield_now().await;
        store.fail(Op::Claim, Fault::Full, usize::MAX);
    };
    assert!(matches!(tokio::join!(looking, filling).0.unwrap(), Found::Hit(1)));
}
