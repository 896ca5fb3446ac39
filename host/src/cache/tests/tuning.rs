//! Tuning: cached failures, stale-if-error, refreshing ahead, and jitter.

use tokio::time::Instant;

use super::*;
use crate::store::unreliable::{Fault, Op, UnreliableStore};

type Computed = Result<u8, ComputeError<&'static str>>;

fn tuned(tuning: CacheSettings) -> Cache {
    tuned_in(&caches(), tuning)
}

fn tuned_in(caches: &Caches, tuning: CacheSettings) -> Cache {
    caches.cache("pages").settings(with_herd(tuning)).open().unwrap()
}

async fn computes(cache: &Cache, value: u8) -> Computed {
    cache.get_or_try_insert_with("a", || async { Ok(value) }).await
}

async fn fails(cache: &Cache) -> Computed {
    cache.get_or_try_insert_with("a", || async { Err("no luck") }).await
}

/// The value, if there is one. A vacancy is dropped.
fn hit(found: &Found<u8>) -> Option<u8> {
    if let Found::Hit(value) = found { Some(*value) } else { None }
}

async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}

#[tokio::test(start_paused = true)]
async fn failure_is_cached_for_its_time() {
    let cache = tuned(CacheSettings::default().cache_failures(3 * SECOND));
    assert_eq!(fails(&cache).await, Err(ComputeError::Compute("no luck")));
    assert_eq!(computes(&cache, 1).await, Err(ComputeError::Failed("no luck".into())));
    assert!(matches!(cache.lookup::<u8>("a", SECOND).await, Ok(Found::Failed(why)) if why == "no luck"));
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
    assert_eq!(cache.get_many::<u8, _>(["a"]).await.unwrap(), [None]);
    assert!(!cache.exists("a").await.unwrap());
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Absent);
    pass(3 * SECOND).await;
    assert_eq!(computes(&cache, 1).await, Ok(1));
    // A set or a delete works at once.
    assert!(cache.delete("a").await.unwrap());
    assert!(fails(&cache).await.is_err());
    assert!(!cache.delete("a").await.unwrap());
    assert!(fails(&cache).await.is_err());
    cache.set("a", &2, None).await.unwrap();
    assert_eq!(fails(&cache).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn failure_leaves_the_stale_value_to_the_others() {
    let cache = tuned(CacheSettings::default().cache_failures(3 * SECOND));
    assert_eq!(computes(&cache, 1).await, Ok(1));
    pass(10 * SECOND).await;
    assert_eq!(fails(&cache).await, Err(ComputeError::Compute("no luck")));
    assert_eq!(fails(&cache).await, Ok(1));
    assert_eq!(cache.get::<u8>("a").await.unwrap(), Some(1));
    pass(3 * SECOND).await;
    assert_eq!(computes(&cache, 2).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn stale_if_error_replaces_an_error_for_a_limited_time() {
    let cache = tuned(CacheSettings::default().stale_if_error(60 * SECOND));
    assert_eq!(fails(&cache).await, Err(ComputeError::Compute("no luck")));
    assert_eq!(computes(&cache, 1).await, Ok(1));
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Remaining(70 * SECOND));
    pass(10 * SECOND).await;
    assert_eq!(fails(&cache).await, Ok(1));
    let asked = cache.get_or_try_insert_with("a", || async { panic!("it rests") as Result<u8, &str> });
    assert_eq!(asked.await, Ok(1));
    pass(2 * SECOND).await;
    assert_eq!(computes(&cache, 2).await, Ok(2));
    pass(70 * SECOND).await;
    assert_eq!(fails(&cache).await, Err(ComputeError::Compute("no luck")));
}

#[tokio::test(start_paused = true)]
async fn stale_if_error_needs_tags_that_can_be_checked() {
    let store = Arc::new(UnreliableStore::default());
    let tuning = CacheSettings::default().stale_if_error(60 * SECOND);
    let caches = Caches::new(store.clone());
    let cache = tuned_in(&caches, tuning).with_tags(["news"]).unwrap();
    assert_eq!(computes(&cache, 1).await, Ok(1));
    pass(10 * SECOND).await;
    let failed = cache.get_or_try_insert_with("a", || async {
        store.fail(Op::GetMany, Fault::Refused, 1);
        Err::<u8, _>("no luck")
    });
    assert_eq!(failed.await, Err(ComputeError::Compute("no luck")), "it is not known whether the stale value was invalidated");
    caches.wait_idle().await;
    assert_eq!(computes(&cache, 2).await, Ok(1), "the computation is not repeated yet");
    pass(2 * SECOND).await;
    cache.invalidate_tag("news").await.unwrap();
    assert_eq!(fails(&cache).await, Err(ComputeError::Compute("no luck")));
}

#[tokio::test(start_paused = true)]
async fn stale_if_error_prefers_a_value_that_was_set_meanwhile() {
    let cache = tuned(CacheSettings::default().stale_if_error(60 * SECOND));
    let vacancy = async || {
        cache.set("a", &1, None).await.unwrap();
        pass(10 * SECOND).await;
        vacancy_of(&cache, "a", Duration::ZERO).await
    };
    let deleted = vacancy().await;
    assert!(cache.delete("a").await.unwrap());
    assert_eq!(deleted.computation_failed::<u8>("no luck").await, Ok(None));
    assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
    let refilled = vacancy().await;
    cache.set("a", &2, None).await.unwrap();
    assert_eq!(refilled.computation_failed::<u8>("no luck").await, Ok(Some(2)));
    let text = vacancy().await;
    cache.set("a", "text", None).await.unwrap();
    let unread = text.computation_failed::<u8>("no luck").await;
    assert!(matches!(unread, Err(Error::Invalid(Invalid::Type { .. }))), "{unread:?}");
    // Without stale-if-error, no value replaces the error.
    let strict = tuned(CacheSettings::default().cache_failures(SECOND));
    let computing = strict.get_or_try_insert_with("a", || async {
        strict.set("a", &2, None).await.unwrap();
        Err::<u8, _>("no luck")
    });
    assert_eq!(computing.await, Err(ComputeError::Compute("no luck")));
}

#[tokio::test(start_paused = true)]
async fn vacancy_fails_once() {
    let cache = tuned(CacheSettings::default().cache_failures(SECOND).stale_if_error(60 * SECOND));
    assert_eq!(computes(&cache, 1).await, Ok(1));
    pass(10 * SECOND).await;
    let vacancy = vacancy_of(&cache, "a", Duration::ZERO).await;
    assert_eq!(vacancy.report_failure("no luck").await.unwrap().1.as_deref(), Some(&b"\x01"[..]));
    assert_eq!(vacancy.report_failure("no luck").await.unwrap().1, None);
    assert!(!vacancy.fail("no luck", SECOND).await.unwrap() && !vacancy.fill(&2, None).await.unwrap());
}

/// Each claim could extend the lifetime of its entry by its own lease.
#[tokio::test(start_paused = true)]
async fn failures_do_not_extend_the_time_of_a_stale_value() {
    let tuned = |failures, stale_if_error| {
        let tuning = CacheSettings::default().stale_if_error(stale_if_error).cache_failures(failures);
        // The lease is much longer than the remaining time of the stale value.
        let herd = Herd { herd_timeout: SECOND, extend_timeout: 60 * SECOND };
        let settings = tuning.herd(herd).expire(10 * SECOND);
        caches().cache("pages").settings(settings).open().unwrap()
    };
    let short = Duration::from_millis(50);
    for (failures, stale_if_error, kept) in
        [(None, None, SECOND), (Some(short), None, SECOND), (Some(short), Some(3 * SECOND), 3 * SECOND)]
    {
        let cache = tuned(failures, stale_if_error);
        assert_eq!(computes(&cache, 1).await, Ok(1));
        let (set, mut served) = (Instant::now(), 0);
        pass(10 * SECOND).await;
        while set.elapsed() < 30 * SECOND {
            // One vacancy fails, and one is dropped.
            for outcome in [fails(&cache).await.ok(), hit(&cache.lookup("a", Duration::ZERO).await.unwrap())] {
                if outcome == Some(1) {
                    served += 1;
                    let age = set.elapsed();
                    assert!(age <= 10 * SECOND + kept, "served after {age:?}, with {failures:?} and {stale_if_error:?}");
                }
            }
            pass(Duration::from_millis(20)).await;
        }
        assert!(served > 0 || failures.is_none(), "the stale value was not served before the next attempt");
        pass(SECOND).await;
        assert_eq!(computes(&cache, 2).await, Ok(2));
    }
}

#[tokio::test(start_paused = true)]
async fn refresh_ahead_computes_slow_values_before_their_expiry() {
    let cache = tuned(CacheSettings::default().refresh_ahead(100));
    let compute = || async {
        pass(SECOND).await;
        Ok::<u8, &str>(1)
    };
    assert_eq!(cache.get_or_try_insert_with("a", compute).await, Ok(1));
    // It is read every 10 ms. The probability that no read of the last two seconds refreshes it is e^-200.
    let mut read = 0;
    while computes(&cache, 2).await.unwrap() == 1 {
        read += 1;
        pass(SECOND / 100).await;
    }
    assert!((1..999).contains(&read), "refreshed by read {read}");
    assert_eq!(cache.ttl("a").await.unwrap(), Ttl::Remaining(15 * SECOND));
    // A value that takes no time to compute is not refreshed ahead.
    pass(9 * SECOND).await;
    assert_eq!(fails(&cache).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn jitter_spreads_the_expiries_of_one_call() {
    let tuning = CacheSettings::default().expiry_jitter(50);
    let plain = tuning.clone().expire(10 * SECOND);
    for cache in [caches().cache("pages").settings(plain).open().unwrap(), tuned(tuning)] {
        cache.set_many((0..50).map(|n| (n.to_string(), n)), None).await.unwrap();
        let mut lives = Vec::new();
        for n in 0..50 {
            let Ttl::Remaining(left) = cache.ttl(&n.to_string()).await.unwrap() else { panic!("{n} lives for ever") };
            assert!(left >= 5 * SECOND && left <= 15 * SECOND);
            lives.push(left);
        }
        lives.sort_unstable();
        lives.dedup();
        assert!(lives.len() > 40, "{lives:?}");
    }
}

#[tokio::test]
async fn cache_without_tuning_has_the_platforms() {
    let tuning = CacheSettings::default().cache_failures(SECOND).refresh_ahead(100);
    let caches = caches().with_defaults(tuning.clone()).unwrap();
    for builder in [caches.cache("pages").expire(None).herd(None), caches.cache("others")] {
        let cache = builder.open().unwrap();
        assert!(fails(&cache).await.is_err());
        assert_eq!(computes(&cache, 1).await, Err(ComputeError::Failed("no luck".into())));
    }
    let own = caches.cache("own").cache_failures(None).open().unwrap();
    assert!(fails(&own).await.is_err());
    assert_eq!(computes(&own, 1).await, Ok(1));
    let refused = caches.cache("own").settings(tuning).open();
    assert!(matches!(refused, Err(Error::Invalid(Invalid::NeedsHerd { what: "refresh-ahead" }))));
}
