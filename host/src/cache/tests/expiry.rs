//! Which entries expire if nobody says so, and which have a stale period.

use tokio::time::advance;

use super::*;

const DAY: Duration = Duration::from_hours(24);

#[tokio::test(start_paused = true)]
async fn computed_value_expires_after_a_day_unless_somebody_chooses() {
    let unset = CacheSettings::default;
    for (platform, own, ttl) in [
        (unset(), unset(), Ttl::Remaining(DAY)),
        (unset().max_expire(HOUR), unset(), Ttl::Remaining(HOUR)),
        (unset().expire(2 * DAY), unset(), Ttl::Remaining(2 * DAY)),
        (unset().expire(None), unset(), Ttl::Persistent),
        (unset(), unset().expire(None), Ttl::Persistent),
        (unset().pin([Pinned::Expire]), unset().expire(None), Ttl::Remaining(DAY)),
    ] {
        let cache = caches().with_defaults(platform).unwrap().cache("pages").settings(own).open().unwrap();
        cache.get_or_insert_with("one", || async { 1 }).await.unwrap();
        let vacancies = [(vacancy_of(&cache, "a", SECOND).await, 1), (vacancy_of(&cache, "b", SECOND).await, 1)];
        assert_eq!(Vacancy::fill_many(vacancies, None).await, [Ok(true), Ok(true)]);
        for key in ["one", "a", "b"] {
            assert_eq!(cache.ttl(key).await, Ok(ttl), "{key} of {cache:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn written_value_has_no_expiry_by_default() {
    let cache = cache();
    cache.set("set", &1, None).await.unwrap();
    cache.set_if_absent("marker", &1, None).await.unwrap();
    cache.increment("counter", 1, None).await.unwrap();
    cache.update("updated", |_: Option<u8>| 1).await.unwrap();
    for key in ["set", "marker", "counter", "updated"] {
        assert_eq!(cache.ttl(key).await, Ok(Ttl::Persistent), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn touch_without_a_time_keeps_the_expiry() {
    let cache = cache();
    cache.set("a", &1, Some(MINUTE)).await.unwrap();
    assert_eq!((cache.touch("a", None).await, cache.touch("b", None).await), (Ok(true), Ok(false)));
    let (_, revision) = contract::revise(&cache, "a", None).await.unwrap();
    contract::commit(&revision, contract::CborChange::Touch, contract::WriteOptions::default()).await.unwrap();
    assert_eq!(cache.ttl("a").await, Ok(Ttl::Remaining(MINUTE)));
}

#[tokio::test(start_paused = true)]
async fn counter_that_began_with_a_set_ends_on_time() {
    let [cache, _] = herds();
    cache.set_many([("counter", 5), ("marker", 5)], None).await.unwrap();
    cache.get_or_insert_with("computed", || async { 5 }).await.unwrap();
    assert_eq!((cache.increment("counter", 1, None).await, cache.set_if_absent("marker", &1, None).await), (Ok(6), Ok(false)));
    advance(11 * SECOND).await;
    assert_eq!((cache.increment("counter", 1, None).await, cache.set_if_absent("marker", &1, None).await), (Ok(1), Ok(true)));
    assert_eq!(cache.ttl("counter").await, Ok(Ttl::Remaining(10 * SECOND)));
    assert_eq!(cache.increment("computed", 1, None).await, Ok(6), "a lookup refreshes it");
}
