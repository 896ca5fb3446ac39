//! Updates and rate limiters. Each `Caches` stands for a process.

use bellwether::cache::contract::{self, CborChange, Committed, WriteOptions};
use bellwether::cache::{CacheSettings, Change, EnvelopeChoice, Found, Herd, Pinned, Rate};
use bellwether::{Cache, Caches};

use super::*;
use crate::cbor_calls::CborCalls as _;
use crate::entry_calls::EntryCalls as _;

const HOUR: Duration = Duration::from_hours(1);

fn open(store: &Shared, name: &str, settings: CacheSettings) -> Cache {
    Caches::new(store.clone()).cache(name).settings(settings.update_timeout(HOUR)).open().unwrap()
}

fn with_herd() -> CacheSettings {
    CacheSettings::default().herd(Herd { herd_timeout: HOUR, extend_timeout: HOUR })
}

async fn add_one(revision: &contract::Revision) -> Committed {
    contract::commit(revision, CborChange::Increment(1), WriteOptions::default()).await.unwrap()
}

async fn hours_left(cache: &Cache) -> u64 {
    let Ttl::Remaining(left) = cache.ttl("k").await.unwrap() else { panic!("it has no expiry") };
    (left + HOUR / 2).as_secs() / HOUR.as_secs()
}

pub(super) async fn concurrent_increments_all_count(store: Shared, name: &str) {
    let bare = CacheSettings::default().envelope(EnvelopeChoice::None).compressor("none");
    let kinds =
        [CacheSettings::default().near(true), with_herd().expire(HOUR), bare.clone().serializer("json"), bare.serializer("none")];
    for (number, settings) in kinds.into_iter().enumerate() {
        let caches = [(); 4].map(|()| open(&store, &format!("{name}-{number}"), settings.clone()));
        let sums = join_all(caches.iter().cycle().take(250).map(|cache| cache.increment("k", 1, None))).await;
        assert_eq!(sums.into_iter().map(Result::unwrap).collect::<HashSet<_>>(), (1..=250).collect(), "{settings:?}");
        let (_, revision) = contract::revise(&caches[0], "k", None).await.unwrap();
        contract::commit(&revision, CborChange::Delete, WriteOptions::default()).await.unwrap();
        assert_eq!(caches[1].exists("k").await, Ok(false));
    }
}

pub(super) async fn update_keeps_expiry_and_tags_unless_it_changes_them(store: Shared, name: &str) {
    let cache = open(&store, name, CacheSettings::default().expire(9 * HOUR));
    assert_eq!(cache.touch("k", None).await, Ok(false));
    assert_eq!(cache.with_tags(["a"]).unwrap().increment("k", 5, Some(HOUR)).await, Ok(5));
    assert_eq!(cache.increment("k", -7, Some(5 * HOUR)).await, Ok(-2));
    assert_eq!(cache.update("k", |count: Option<i8>| count.unwrap() * 2).await, Ok(-4));
    assert_eq!((cache.set_if_absent("k", &0, None).await, hours_left(&cache).await), (Ok(false), 1));
    assert_eq!((cache.touch("k", None).await, hours_left(&cache).await, cache.get("k").await), (Ok(true), 9, Ok(Some(-4))));
    let tag = store.ttl(&format!("cache:{name}:{{}}tag:a")).await;
    assert!(matches!(tag, Ok(Ttl::Remaining(left)) if left > 9 * HOUR), "{tag:?}");
    cache.update("k", |_: Option<i8>| Change::SetFor(1, 3 * HOUR)).await.unwrap();
    assert_eq!(hours_left(&cache).await, 3);
    cache.invalidate_tag("a").await.unwrap();
    assert_eq!((cache.set_if_absent("k", &0, None).await, hours_left(&cache).await), (Ok(true), 9));

    // An invalidation between the read and the write is not undone.
    assert_eq!(cache.with_tags(["b"]).unwrap().increment("k", 1, None).await, Ok(1));
    let (_, revision) = contract::revise(&cache, "k", None).await.unwrap();
    cache.invalidate_tag("b").await.unwrap();
    contract::commit(&revision, CborChange::Increment(1), WriteOptions { expire: None, tags: &["b".to_owned()] }).await.unwrap();
    assert_eq!(cache.get::<i8>("k").await, Ok(None));
}

pub(super) async fn tag_of_an_update_lasts_as_long_as_a_touch_between_its_requests(store: Shared, name: &str) {
    let [updater, toucher] = [(); 2].map(|()| open(&store, name, CacheSettings::default()));
    for (polls, expire) in (0..6).flat_map(|polls| [(polls, Some(9 * HOUR)), (polls, None)]) {
        toucher.set("k", &1, Some(HOUR)).await.unwrap();
        let tag = format!("{polls}-{}", expire.is_some());
        let tagged = updater.with_tags([&tag]).unwrap();
        let mut update = Box::pin(futures_util::future::maybe_done(tagged.update("k", |_: Option<u8>| 2)));
        // Each poll sends at most one request.
        for _ in 0..polls {
            futures_util::future::poll_immediate(&mut update).await;
            sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(toucher.touch("k", expire).await, Ok(true));
        update.as_mut().await;
        assert_eq!(update.as_mut().take_output(), Some(Ok(2)));
        let ttls = (store.ttl(&format!("cache:{name}:{{}}tag:{tag}")).await.unwrap(), toucher.ttl("k").await.unwrap());
        assert!(matches!(ttls, (Ttl::Remaining(of_tag), Ttl::Remaining(of_entry)) if of_tag >= of_entry), "{tag}: {ttls:?}");
    }
}

pub(super) async fn late_update_fails_although_the_value_is_the_same_again(store: Shared, name: &str) {
    let [late, other] = [(); 2].map(|()| open(&store, name, CacheSettings::default()));
    for _ in 0..20 {
        other.increment("k", 0, None).await.unwrap();
        let (_, revision) = contract::revise(&late, "k", None).await.unwrap();
        other.increment("k", 0, None).await.unwrap();
        assert!(matches!(add_one(&revision).await, Committed::Conflict(_)));
    }
}

pub(super) async fn update_ends_a_computation_and_wakes_its_waiters(store: Shared, name: &str) {
    let [computing, waiting, updating] = [(); 3].map(|()| open(&store, name, with_herd()));
    let Ok(Found::Vacant(vacancy)) = computing.lookup::<i8>("k", Duration::ZERO).await else { panic!("no vacancy") };
    let increment = async {
        sleep(Duration::from_millis(50)).await;
        updating.increment("k", 1, None).await
    };
    let (found, sum) = tokio::join!(timeout(PATIENCE, waiting.lookup("k", HOUR)), increment);
    assert!(matches!((found, sum), (Ok(Ok(Found::Hit(1))), Ok(1))));
    assert_eq!(vacancy.fill(&9, None).await, Ok(false));

    // A stale value counts, and stays stale. A claim is no conflict, whether it comes after the read or before it.
    updating.delete("k").await.unwrap();
    let Ok(Found::Vacant(vacancy)) = computing.lookup::<i8>("k", Duration::ZERO).await else { panic!("no vacancy") };
    vacancy.fill(&1, Some(Duration::from_millis(1))).await.unwrap();
    sleep(Duration::from_millis(20)).await;
    let (_, revision) = contract::revise(&updating, "k", None).await.unwrap();
    let Ok(Found::Vacant(first)) = computing.lookup::<i8>("k", Duration::ZERO).await else { panic!("it is not stale") };
    assert!(matches!(add_one(&revision).await, Committed::Sum(2)));
    assert_eq!(first.fill(&9, None).await, Ok(false));
    let Ok(Found::Vacant(_second)) = computing.lookup::<i8>("k", Duration::ZERO).await else { panic!("it is not stale") };
    assert_eq!(updating.increment("k", 1, None).await, Ok(3));
    assert!(updating.lifetime("k").await.unwrap().unwrap().fresh.unwrap() < HOUR / 2);
    assert_eq!((updating.touch("k", Some(HOUR)).await, waiting.get("k").await), (Ok(true), Ok(Some(3))));
}

pub(super) async fn updates_keep_no_stale_value_alive(store: Shared, name: &str) {
    let herd = Herd { herd_timeout: Duration::from_millis(500), extend_timeout: HOUR };
    let cache = open(&store, name, CacheSettings::default().herd(herd));
    let count = |old: Option<u32>| old.map_or(Change::Keep, |old| Change::Set(old + 1));
    // The herd time ends between two refreshes, or during one.
    for took in [20, 700] {
        cache.set("k", &1, Some(Duration::from_millis(1))).await.unwrap();
        sleep(Duration::from_millis(5)).await;
        for refresh in 0.. {
            assert!(refresh * took < 1_500, "the stale value does not end");
            let Ok(Found::Vacant(vacancy)) = cache.lookup::<u32>("k", Duration::ZERO).await else {
                panic!("nobody refreshes it")
            };
            let is_gone = cache.update("k", count).await == Ok(Change::Keep);
            assert!(matches!(cache.lookup::<u32>("k", Duration::ZERO).await, Ok(Found::Hit(_) | Found::Busy)));
            sleep(Duration::from_millis(took)).await;
            assert_eq!(vacancy.fill(&0, None).await, Ok(is_gone));
            if is_gone {
                break;
            }
        }
    }
}

pub(super) async fn update_of_a_wrong_entry_changes_nothing(store: Shared, name: &str) {
    let cache = open(&store, name, CacheSettings::default());
    let key = cache.entry_key("k").await.unwrap();
    // The largest i64 and u64, 1.0, the text and the bytes "1", and null.
    let values: [&[u8]; 6] =
        [b"\x1b\x7f\xff\xff\xff\xff\xff\xff\xff", b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff", b"\xf9\x3c\0", b"a1", b"A1", b"\xf6"];
    for value in values {
        cache.set_cbor("k", value.into(), None, None).await.unwrap();
        let before = store.get(&key).await;
        assert!(matches!(cache.increment("k", 1, None).await, Err(Error::Invalid(Invalid::NotANumber { .. }))), "{value:?}");
        assert!(matches!(cache.update("k", |_: Option<bool>| true).await, Err(Error::Invalid(Invalid::Type { .. }))));
        assert_eq!(store.get(&key).await, before);
    }
    assert_eq!(cache.increment("least", i64::MIN, None).await, Ok(i64::MIN));
    assert_eq!(cache.increment("least", i64::MAX, None).await, Ok(-1));
    store.set(&[Entry { key: key.clone(), bytes: "7".into() }], None).await.unwrap();
    assert!(matches!(cache.set_if_absent("k", &1, None).await, Err(Error::Corrupt(_))));
    assert_eq!(store.get(&key).await, Ok(Some("7".into())));
}

pub(super) async fn rate_limiter_admits_exactly_its_capacity(store: Shared, name: &str) {
    let caches = Caches::new(store.clone());
    // A unit is no whole number of microseconds.
    let limiter = caches.rate_limiter(name, Rate::new(7, 24 * HOUR).capacity(1_000)).unwrap();
    let decisions = join_all((0..1_100).map(|_| limiter.take("k", 1))).await.into_iter().map(Result::unwrap);
    let (allowed, refused): (Vec<_>, Vec<_>) = decisions.partition(|decision| decision.allowed);
    assert_eq!(allowed.iter().map(|decision| decision.remaining).collect::<HashSet<_>>(), (0..1_000).collect());
    assert!(refused.len() == 100 && refused.iter().all(|decision| (12_200..=12_343).contains(&decision.retry_after_seconds())));
    assert!(matches!(limiter.take("other", 1_001).await, Err(Error::Invalid(Invalid::Cost { .. }))));
    assert!(limiter.take("other", 1_000).await.unwrap().allowed);
    assert!(caches.rate_limiter(name, Rate::per_minute(1)).unwrap().take("k", 1).await.unwrap().allowed);

    let cache = caches.cache(name).open().unwrap();
    assert_eq!((cache.stats(9).await.unwrap().entries, cache.delete_pattern("*").await), (0, Ok(0)));
    assert_eq!(limiter.take("k", 0).await.unwrap().remaining, 0);
    assert_eq!((cache.clear().await, limiter.take("k", 0).await.unwrap().remaining), (Ok(0), 1_000));
}

pub(super) async fn rate_limiter_allows_after_its_wait_and_leaves_no_key(store: Shared, name: &str) {
    let caches = Caches::new(store.clone());
    let limiter = caches.rate_limiter(name, Rate::new(3, Duration::from_millis(50)).capacity(1)).unwrap();
    for _ in 0..10 {
        let decision = limiter.take("k", 1).await.unwrap();
        sleep(decision.retry_after).await;
        assert!(decision.allowed || limiter.take("k", 1).await.unwrap().allowed);
    }
    sleep(Duration::from_millis(25)).await;
    let key = format!("cache:{name}:{{}}rate:3/50/1:k");
    assert_eq!(store.get(&key).await, Ok(None));
    store.set(&[Entry { key, bytes: "twelve bytes".into() }], None).await.unwrap();
    assert!(matches!(limiter.take("k", 1).await, Err(Error::Corrupt(_))));

    let longest = caches.rate_limiter(name, Rate::new(u32::MAX, bellwether::clock::MAX_TIME)).unwrap();
    assert!(longest.take("k", u32::MAX).await.unwrap().allowed && !longest.take("k", 1_000).await.unwrap().allowed);
}

pub(super) async fn rate_limiter_keeps_a_slow_key_beyond_the_pinned_expiry(store: Shared, name: &str) {
    let caches =
        Caches::new(store.clone()).with_settings(name, CacheSettings::default().expire(HOUR).pin([Pinned::Expire])).unwrap();
    let limiter = caches.rate_limiter(name, Rate::new(1, 24 * HOUR)).unwrap();
    assert!(limiter.take("k", 1).await.unwrap().allowed);
    let refusal = limiter.take("k", 1).await.unwrap();
    assert!(!refusal.allowed && refusal.retry_after > 23 * HOUR, "{refusal:?}");
    let left = store.ttl(&format!("cache:{name}:{{}}rate:1/86400000/1:k")).await;
    assert!(matches!(left, Ok(Ttl::Remaining(left)) if 23 * HOUR < left && left < 25 * HOUR), "{left:?}");
}

pub(super) async fn counter_and_marker_get_no_stale_period(store: Shared, name: &str) {
    for tag in [None, Some("t")] {
        let cache = open(&store, name, with_herd().expire(2 * HOUR)).with_tags(tag).unwrap();
        cache.increment("counter", 1, None).await.unwrap();
        cache.set_if_absent("marker", &1, None).await.unwrap();
        cache.update("updated", |_: Option<u8>| 1).await.unwrap();
        cache.set("set", &1, None).await.unwrap();
        for (key, stale) in [("counter", 0), ("marker", 0), ("updated", 0), ("set", 1)] {
            let lives = async |hours: u32| {
                let ttl = cache.ttl(key).await.unwrap();
                let most = (hours + stale) * HOUR;
                assert!(
                    matches!(ttl, Ttl::Remaining(left) if most.saturating_sub(HOUR / 2) < left && left <= most),
                    "{key}: {ttl:?}"
                );
            };
            lives(2).await;
            cache.touch(key, Some(4 * HOUR)).await.unwrap();
            lives(4).await;
            cache.update(key, |_: Option<u8>| Change::SetFor(2, 6 * HOUR)).await.unwrap();
            lives(6).await;
        }
        cache.clear().await.unwrap();
    }
}

pub(super) async fn changed_value_loses_the_default_expiry_and_keeps_a_chosen_one(store: Shared, name: &str) {
    const DAY: Duration = Duration::from_hours(24);
    let herd = Herd { herd_timeout: HOUR, extend_timeout: HOUR };
    for (herd, tag) in [(None, None), (None, Some("t")), (Some(herd), None)] {
        let cache = Caches::new(store.clone()).cache(name).herd(herd).open().unwrap().with_tags(tag).unwrap();
        for (key, expire) in [("counter", None), ("record", None), ("touched", None), ("chosen", Some(DAY))] {
            cache.get_or_try_insert_with_expiry(key, || async { Ok::<_, Error>((1, expire)) }).await.unwrap();
            assert!(matches!(cache.ttl(key).await, Ok(Ttl::Remaining(left)) if 23 * HOUR < left), "{key}");
        }
        assert_eq!(cache.touch("touched", Some(DAY)).await, Ok(true));
        assert_eq!(cache.update("record", |old: Option<u8>| old.unwrap() + 1).await, Ok(2));
        for key in ["counter", "touched", "chosen"] {
            assert_eq!(cache.increment(key, 1, None).await, Ok(2), "{key}");
        }
        for (key, stays) in [("counter", true), ("record", true), ("touched", false), ("chosen", false)] {
            assert_eq!((cache.ttl(key).await == Ok(Ttl::Persistent), cache.get(key).await), (stays, Ok(Some(2))), "{key}");
        }
        cache.clear().await.unwrap();
    }
}

pub(super) async fn update_under_a_lock_notices_a_conflict_and_a_silent_loss(store: Shared, name: &str) {
    use bellwether::lock::contract::AnyGuard;

    let (cache, locks) = (open(&store, name, CacheSettings::default()), bellwether::Locks::new(store.clone()));
    let guard = std::sync::Arc::new(AnyGuard::OneName(locks.lock(name).acquire().await.unwrap()));
    let revise =
        async || contract::revise(&cache, "k", None).await.inspect(|(_, revision)| revision.require_held(&guard)).unwrap().1;
    let set = async |revision: &contract::Revision, value: u8| {
        contract::commit(revision, CborChange::Set(vec![value].into()), WriteOptions::default()).await
    };
    assert!(matches!(set(&revise().await, 1).await, Ok(Committed::Done)));

    let overtaken = revise().await;
    cache.set("k", &2, None).await.unwrap();
    assert!(matches!(set(&overtaken, 3).await, Ok(Committed::Conflict(Some(_)))));
    assert!(matches!(set(&overtaken, 3).await, Ok(Committed::Done)));

    let lost = revise().await;
    let seen = locks.inspect(name).await.unwrap().remove(0);
    locks.break_lock(&seen, &seen.holders()[0]).await.unwrap();
    let _successor = bellwether::Locks::new(store.clone()).lock(name).acquire().await.unwrap();
    assert!(matches!(set(&lost, 4).await, Err(bellwether::Error::NotHeld(_))));
    assert_eq!((cache.get("k").await, guard.loss().is_some()), (Ok(Some(3)), true));
}
