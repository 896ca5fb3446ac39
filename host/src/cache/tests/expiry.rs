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

#[tokio::test(start_paused = true)]
async fn default_expiry_that_an_earlier_release_has_touched_counts_as_chosen() {
    let settings = CacheSettings::default().herd(Herd { herd_timeout: MINUTE, extend_timeout: SECOND }).refresh_ahead(100);
    let (store, [cache, _]) = two(&settings);
    cache.get_or_insert_with("a", || async { 1_u8 }).await.unwrap();
    // The touch of 0.1.4 writes a due time, and leaves the mark of the default expiry.
    let mut stored = store.get(KEY).await.unwrap().unwrap().to_vec();
    let header = crate::envelope::EntryHeader::read(&stored).unwrap();
    crate::envelope::EntryHeader { expires: Some(store.now() + 60_000), ..header }.patch(&mut stored);
    store.set(&[Entry { key: KEY.into(), bytes: stored.into() }], Some(crate::clock::Millis::seconds(120))).await.unwrap();

    assert_eq!(cache.get_or_insert_with("a", || async { 7_u8 }).await.unwrap(), 1, "it is not due");
    assert_eq!(cache.update("a", |old: Option<u8>| old.unwrap() + 1).await, Ok(2));
    assert_eq!(cache.ttl("a").await, Ok(Ttl::Remaining(2 * MINUTE)));
}
