//! What updates and rate limiters do beyond the store: turns, deadlines, locks, faults and settings.

use futures_util::future::{join_all, poll_immediate};
use tokio::time::{Instant, advance};

use super::*;
use crate::error::{Unavailable, UnavailableReason};
use crate::lock::{LockOptions, Locks};
use crate::store::unreliable::{Fate, Fault, Op, Request, UnreliableStore};

mod progress;

fn add_one(count: Option<i64>) -> i64 {
    count.unwrap_or(0) + 1
}

fn open(store: &Arc<UnreliableStore>) -> Cache {
    Caches::new(store.clone()).cache("sales").open().unwrap()
}

#[tokio::test(start_paused = true)]
async fn updates_of_one_process_take_turns() {
    let store = Arc::new(UnreliableStore::new(|_, _| Fate::Late(SECOND / 50)));
    let cache = open(&store);
    let sums = join_all((0..100).map(|_| cache.update("k", add_one))).await;
    assert_eq!(sums, (1..=100).map(Ok).collect::<Vec<_>>());
    assert_eq!(store.requests(), 200);
    assert!(cache.inner.ongoing.key_turns.is_empty());
}

#[tokio::test(start_paused = true)]
async fn increments_that_wait_are_applied_together_and_fail_alone() {
    let store = Arc::new(UnreliableStore::new(|_, _| Fate::Late(SECOND / 50)));
    let cache = open(&store);
    let mut sums: Vec<_> = join_all((0..1_000).map(|_| cache.increment("k", 1, None))).await.into_iter().flatten().collect();
    sums.sort_unstable();
    assert_eq!((sums, store.requests()), ((1..=1_000).collect(), 2));

    cache.set("k", &(i64::MAX - 3), None).await.unwrap();
    let sums = join_all([1, 7, 2].map(|by| cache.increment("k", by, None))).await;
    assert!(matches!(sums[..], [Ok(_), Err(Error::Invalid(Invalid::NotANumber { .. })), Ok(_)]), "{sums:?}");
    assert!(cache.get("k").await == Ok(Some(i64::MAX)) && cache.inner.ongoing.increments.is_empty());
}

#[tokio::test(start_paused = true)]
async fn increment_survives_a_leader_that_is_dropped() {
    // The leader gives up during its read, or during its write.
    for (patience, sum) in [(SECOND / 20, 1), (3 * SECOND / 20, 11)] {
        let cache = open(&Arc::new(UnreliableStore::new(|_, _| Fate::Late(SECOND / 10))));
        let follower = tokio::time::sleep(SECOND / 100).then(|()| cache.increment("k", 1, None));
        let (leader, follower) = tokio::join!(tokio::time::timeout(patience, cache.increment("k", 10, None)), follower);
        assert_eq!((leader.is_err(), follower, cache.get("k").await), (true, Ok(sum), Ok(Some(sum))));
    }
}

#[tokio::test(start_paused = true)]
async fn increments_whose_reply_is_lost_are_not_sent_again() {
    let store = Arc::new(UnreliableStore::new(|_, _| Fate::Late(SECOND / 50)));
    let cache = open(&store);
    store.fail(Op::Swap, Fault::ReplyLost, 1);
    assert!(
        join_all((0..5).map(|_| cache.increment("k", 1, None))).await.into_iter().all(|sum| sum.unwrap_err().may_have_happened())
    );
    assert_eq!(cache.get("k").await, Ok(Some(5)));
}

#[tokio::test(start_paused = true)]
async fn jitter_shortens_no_marker_counter_or_session() {
    let cache = caches().cache("sales").settings(CacheSettings::default().expire(SECOND).expiry_jitter(99)).open().unwrap();
    assert!(cache.set_if_absent("marker", &1, None).await.unwrap() && cache.increment("counter", 1, None).await.is_ok());
    assert!(cache.set("session", &1, None).await.is_ok() && cache.touch("session", None).await.unwrap());
    for key in ["marker", "counter", "session"] {
        assert_eq!(cache.ttl(key).await, Ok(Ttl::Remaining(SECOND)));
    }
}

#[tokio::test(start_paused = true)]
async fn touched_refresh_does_not_hold_up_a_reader_of_another_type() {
    let cache = caches().cache("sales").herd(Herd { herd_timeout: 9 * SECOND, extend_timeout: SECOND }).open().unwrap();
    cache.set("k", &true, Some(SECOND)).await.unwrap();
    advance(2 * SECOND).await;
    assert_eq!((cache.get::<bool>("k").await, cache.touch("k", Some(999 * SECOND)).await), (Ok(None), Ok(true)));
    assert!(matches!(cache.lookup::<String>("k", Duration::ZERO).await, Ok(Found::Vacant(_))));
}

#[tokio::test]
async fn update_keeps_the_order_that_it_gives_a_map() {
    use ciborium::Value;

    let (cache, reverse) =
        (cache(), |map: Option<Value>| Value::Map(map.unwrap().into_map().unwrap().into_iter().rev().collect()));
    // A map of unknown length, which the function would not write in the same way.
    cache.set_cbor("k", b"\xbf\x61a\x01\x61b\x02\xff"[..].into(), None).await.unwrap();
    assert_eq!(cache.update("k", reverse).await.map(Some), cache.get("k").await);
}

#[tokio::test]
async fn update_keeps_what_it_has_not_changed() {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    #[serde(default)]
    struct Older {
        #[serde(alias = "former")]
        n: u8,
        #[serde(skip_serializing_if = "Option::is_none")]
        inner: Option<Box<Older>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        list: Vec<Older>,
        #[serde(skip_serializing_if = "BTreeSet::is_empty")]
        set: BTreeSet<(u8, u8)>,
    }
    type Row = (Value, fn(&mut Older), Value);
    let rows: [Row; 6] = [
        (json!({"n": 1, "new": 2}), |old| old.n = 5, json!({"n": 5, "new": 2})),
        (json!({"inner": {"new": 2}}), |old| old.inner.as_mut().unwrap().n = 5, json!({"n": 0, "inner": {"n": 5, "new": 2}})),
        (json!({"inner": {}, "new": 2}), |old| old.inner = None, json!({"n": 0, "new": 2})),
        (
            json!({"list": [{"n": 1}, {"n": 2, "new": 2}]}),
            |old| drop(old.list.remove(0)),
            json!({"n": 0, "list": [{"n": 2, "new": 2}]}),
        ),
        (
            json!({"set": [[2, 1], [1, 2]], "new": 2}),
            |old| _ = old.set.remove(&(1, 2)),
            json!({"n": 0, "set": [[2, 1]], "new": 2}),
        ),
        (json!({"former": 1, "new": 2}), |old| old.n = 5, json!({"n": 5, "new": 2})),
    ];
    for ((stored, change, expected), serializer) in rows.iter().flat_map(|row| [(row, "cbor"), (row, "json")]) {
        let cache = caches().cache("orders").serializer(serializer).open().unwrap();
        cache.set("k", stored, None).await.unwrap();
        let function = |old: Option<Older>| {
            let mut value = old.unwrap();
            change(&mut value);
            value
        };
        cache.update("k", function).await.unwrap();
        assert_eq!(cache.get::<Value>("k").await.unwrap().as_ref(), Some(expected));
    }
}

#[tokio::test]
async fn update_that_would_drop_a_field_fails_unless_it_replaces_the_value() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Item {
        n: u8,
    }
    let (cache, stored) = (cache(), serde_json::json!([{"n": 0, "coupon": "secret"}, {"n": 0, "coupon": "other"}]));
    cache.set("k", &stored, None).await.unwrap();
    // One item is changed, or nothing tells which one is removed.
    for counts in [&[1, 0][..], &[0]] {
        let items = |_: Option<Vec<Item>>| counts.iter().map(|&n| Item { n }).collect::<Vec<_>>();
        let Err(Error::Invalid(Invalid::Type { why })) = cache.update("k", items).await else { panic!("it has to fail") };
        assert!(why.contains("`[].coupon`") && why.contains("`Replace`") && !why.contains("secret"), "{why}");
        assert_eq!(cache.get("k").await, Ok(Some(stored.clone())));
    }
    cache.update("k", |_: Option<Vec<Item>>| crate::cache::Replace(vec![Item { n: 1 }])).await.unwrap();
    assert_eq!(cache.get("k").await, Ok(Some(serde_json::json!([{"n": 1}]))));
}

#[tokio::test]
async fn computed_value_that_would_come_back_changed_is_returned_and_not_stored() {
    let (cache, value) = (cache(), Some(None::<u8>));
    assert_eq!(cache.get_or_insert_with("one", async || value).await, Ok(value));
    assert_eq!(cache.get_or_insert_many_with(["many"], async |_| vec![value]).await, Ok(vec![value]));
    assert_eq!((cache.exists("one").await, cache.exists("many").await), (Ok(false), Ok(false)));
}

#[tokio::test]
async fn update_beside_raw_json_keeps_only_the_ignored_fields() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Event {
        body: Box<serde_json::value::RawValue>,
        #[serde(default, skip_serializing, rename = "former")]
        _former: Option<u8>,
    }
    let settings = CacheSettings::default().envelope(EnvelopeChoice::None).serializer("json").compressor("none");
    let cache = caches().cache("events").settings(settings).open().unwrap();
    cache.set("k", &serde_json::json!({"body": [1], "former": 1, "new": 2}), None).await.unwrap();
    cache.update("k", |event: Option<Event>| event.unwrap()).await.unwrap();
    assert_eq!(cache.get("k").await, Ok(Some(serde_json::json!({"body": [1], "new": 2}))));
}

#[tokio::test(start_paused = true)]
async fn update_that_stands_still_holds_up_the_others_only_once() {
    let (cache, began) = (cache(), Instant::now());
    let (_, forgotten) = contract::revise(&cache, "k", None).await.unwrap();
    let mut unpolled = Box::pin(cache.update("k", add_one));
    assert!(poll_immediate(&mut unpolled).await.is_none());
    for sum in 1..10 {
        assert_eq!(cache.increment("k", 1, None).await, Ok(sum));
    }
    assert_eq!((unpolled.await, began.elapsed()), (Ok(10), SECOND));
    let commit = || contract::commit(&forgotten, contract::CborChange::Increment(1), contract::WriteOptions::default());
    assert!(matches!(commit().await, Ok(contract::Committed::Conflict(Some(_)))));
    assert!(matches!(commit().await, Ok(contract::Committed::Sum(11))));
    assert!(matches!(commit().await, Err(Error::Invalid(Invalid::RevisionEnded))));
}

#[tokio::test(start_paused = true)]
async fn update_gives_up_at_its_deadline() {
    let (cache, began) = (cache(), Instant::now());
    let overtaken = |count: Option<i32>| {
        cache.set("k", &(count.unwrap_or(0) + 1), None).now_or_never().unwrap().unwrap();
        -1
    };
    let error = cache.update("k", overtaken).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Contended { .. }, .. })), "{error}");
    assert_eq!((error.is_transient(), error.may_have_happened(), began.elapsed().as_secs()), (true, false, 10));
    assert!(cache.get("k").await.unwrap() > Some(100));
}

#[tokio::test(start_paused = true)]
async fn update_under_a_lost_lock_never_replaces_the_value_of_the_next_holder() {
    for late in [Request::Read, Request::Write] {
        let is_first = std::sync::atomic::AtomicBool::new(true);
        let is_late = move |request| request == late && is_first.swap(false, std::sync::atomic::Ordering::Relaxed);
        let store =
            Arc::new(UnreliableStore::new(move |_, request| if is_late(request) { Fate::Late(5 * SECOND) } else { Fate::Done }));
        let lock = Locks::new(Arc::new(MemoryStore::new())).lock("k").options(LockOptions::default().lease(SECOND).renew(false));
        let write = async |value: u8| open(&store).update_under(&lock.acquire().await.unwrap(), "k", |_: Option<u8>| value).await;
        assert!(matches!(tokio::join!(write(1), write(2)), (Err(Error::NotHeld(_)), Ok(2))), "{late}");
        assert_eq!(open(&store).get("k").await, Ok(Some(2)));
    }
}

#[tokio::test]
async fn update_may_have_happened_only_if_its_write_was_sent() {
    let store = Arc::new(UnreliableStore::default());
    let cache = open(&store).with_tags(["t"]).unwrap();
    store.fail(Op::Swap, Fault::ReplyLost, 1);
    assert!(cache.increment("k", 1, None).await.unwrap_err().may_have_happened());
    store.fail(Op::GetMany, Fault::ReplyLost, 1);
    let error = cache.increment("k", 1, None).await.unwrap_err();
    assert!(error.is_transient() && !error.may_have_happened(), "{error}");
    assert_eq!(cache.get("k").await, Ok(Some(1)));
}

#[tokio::test]
async fn update_ignores_and_ends_near_copies() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("sales").near(true).open().unwrap();
    cache.set_many([("k", 1), ("other", 5)], None).await.unwrap();
    assert_eq!(cache.get("k").await, Ok(Some(1)));
    let bytes = store.get("cache:sales:other").await.unwrap().unwrap();
    store.inner.set(&[Entry { key: "cache:sales:k".to_owned(), bytes }], None).await.unwrap();
    assert_eq!(cache.get("k").await, Ok(Some(1)));
    assert_eq!((cache.increment("k", 1, None).await, cache.get("k").await), (Ok(6), Ok(Some(6))));
}

#[tokio::test(start_paused = true)]
async fn rate_limiter_decides_as_an_exact_token_bucket() {
    let limiter = caches().rate_limiter("api", Rate::new(7, SECOND / 10).capacity(5)).unwrap();
    // In hundredths of a unit.
    let mut saved = 500;
    for step in 0..20_000_u32 {
        let random = crc32fast::hash(&step.to_le_bytes());
        let (pause, cost) = (random % 41, random % 6);
        advance(Duration::from_millis(pause.into())).await;
        saved = (saved + 7 * pause).min(500);
        let lacking = (100 * cost).saturating_sub(saved);
        let retry_after = Duration::from_millis(lacking.div_ceil(7).into());
        let decision = |saved: u32| {
            let full_after = Duration::from_millis((500 - saved).div_ceil(7).into());
            Ok(Decision { allowed: lacking == 0, remaining: saved / 100, retry_after, full_after })
        };
        assert_eq!(limiter.peek("k", cost).await, decision(saved));
        saved -= if lacking == 0 { 100 * cost } else { 0 };
        assert_eq!(limiter.take("k", cost).await, decision(saved));
    }
}

#[tokio::test]
async fn rate_limiter_checks_its_rate() {
    let rate = Rate::per_minute(5);
    let caches = caches().with_settings("pinned", CacheSettings::default().rate(rate).pin([Pinned::Rate])).unwrap();
    for (own, remaining) in [(None, 4), (Some(rate), 3)] {
        assert_eq!(caches.rate_limiter("pinned", own).unwrap().take("k", 1).await.unwrap().remaining, remaining);
    }
    assert!(matches!(caches.rate_limiter("pinned", rate.capacity(6)), Err(Error::Denied(Denied::Pinned { .. }))));
    let wrong = [
        Rate::per_second(0),
        rate.capacity(0),
        rate.capacity(u32::MAX),
        Rate::new(1, Duration::ZERO),
        Rate::new(1, Duration::MAX),
    ];
    for rate in wrong.map(Some).into_iter().chain([None]) {
        assert!(matches!(caches.rate_limiter("api", rate), Err(Error::Invalid(_))), "{rate:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn rate_limiter_outlasts_the_expiry_of_its_cache() {
    for bound in [CacheSettings::default().expire(SECOND).pin([Pinned::Expire]), CacheSettings::default().max_expire(SECOND)] {
        let limiter = caches().with_settings("logins", bound).unwrap().rate_limiter("logins", Rate::per_minute(1)).unwrap();
        assert!(limiter.take("k", 1).await.unwrap().allowed);
        advance(6 * SECOND).await;
        assert_eq!(limiter.take("k", 1).await.unwrap().retry_after, 54 * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn lookup_never_replaces_a_counter() {
    let caches = caches();
    let open = |serializer| caches.cache("sales").serializer(serializer).open().unwrap();
    let bare = caches.cache("sales").serializer("none").compressor("none").envelope(EnvelopeChoice::None).open().unwrap();
    let pairs = [("cbor", "cbor"), ("postcard", "postcard"), ("none", "none"), ("cbor", "json"), ("json", "cbor")];
    for (writer, reader) in pairs.map(|(writer, reader)| (open(writer), open(reader))).into_iter().chain([(bare, open("cbor"))]) {
        writer.increment("k", 300, None).await.unwrap();
        assert!(reader.lookup::<bool>("k", Duration::ZERO).await.is_err(), "{writer:?}");
        assert!(!vacancy_of(&reader, "k", Duration::MAX).await.is_claimed(), "{writer:?}");
        assert_eq!((writer.increment("k", 1, None).await, writer.delete("k").await), (Ok(301), Ok(true)));
    }
}

#[tokio::test(start_paused = true)]
async fn lookup_replaces_a_computed_number_until_it_is_changed() {
    let cache = cache();
    for key in ["computed", "incremented", "updated"] {
        assert_eq!(cache.get_or_insert_with(key, || async { 299 }).await, Ok(299));
    }
    assert_eq!((cache.increment("incremented", 1, None).await, cache.update("updated", add_one).await), (Ok(300), Ok(300)));
    for (key, left) in [("computed", 0), ("incremented", 300), ("updated", 300)] {
        assert_eq!((cache.get_or_insert_with(key, || async { 0_u8 }).await, cache.get(key).await), (Ok(0), Ok(Some(left))));
    }
}

#[tokio::test(start_paused = true)]
async fn tag_of_a_late_update_outlasts_an_entry_that_was_touched_just_before_its_end() {
    // The update reads the entry and its expiry, and begins its tag. Then its swap is late.
    let store = Arc::new(UnreliableStore::new(|number, _| if number == 4 { Fate::Late(5 * SECOND) } else { Fate::Done }));
    let (cache, tagged) = (open(&store), open(&store).with_tags(["t"]).unwrap());
    cache.set("k", &1, Some(SECOND)).await.unwrap();
    assert_eq!(tokio::join!(tagged.update("k", add_one), cache.touch("k", Some(999 * SECOND))), (Ok(2), Ok(true)));
    advance(990 * SECOND).await;
    assert_eq!(cache.get("k").await, Ok(Some(2)));
}
