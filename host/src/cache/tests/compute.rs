//! Values with an expiry of their own, and computations that cannot fail.

use super::*;
use crate::error::UnavailableReason;
use crate::store::unreliable::UnreliableStore;

#[tokio::test(start_paused = true)]
async fn computed_value_gets_its_own_expiry() {
    let cache = caches().cache("tokens").expire(10 * SECOND).open().unwrap();
    let login = async |lifetime: Option<Duration>| Ok::<_, Error>(("token".to_owned(), lifetime));
    let token = cache.get_or_try_insert_with_expiry("short", || async { Ok::<_, Error>(("token".to_owned(), SECOND)) }).await;
    assert_eq!(token.unwrap(), "token");
    cache.get_or_try_insert_with_expiry("long", || login(Some(20 * SECOND))).await.unwrap();
    cache.get_or_try_insert_with_expiry("default", || login(None)).await.unwrap();
    cache.get_or_try_insert_with_expiry("literal", || async { Ok::<_, Error>((1, None)) }).await.unwrap();
    for (key, seconds) in [("short", 1), ("long", 20), ("default", 10), ("literal", 10)] {
        assert_eq!(cache.ttl(key).await.unwrap(), Ttl::Remaining(seconds * SECOND), "{key}");
    }
    // An entry that exists keeps its expiry.
    let known = cache.get_or_try_insert_with_expiry("long", || async { Err::<(String, Duration), _>("not called") }).await;
    assert_eq!(known.unwrap(), "token");
    let expired = cache.get_or_try_insert_with_expiry("zero", || async { Ok::<_, Infallible>((1, Duration::ZERO)) }).await;
    assert_eq!((expired, cache.exists("zero").await), (Ok(1), Ok(false)));
}

#[tokio::test(start_paused = true)]
async fn computed_value_is_returned_and_not_stored_while_the_store_is_away() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("tokens").open().unwrap();
    store.go(true);
    let token = cache.get_or_try_insert_with_expiry("a", || async { Ok::<_, Infallible>((1, SECOND)) }).await;
    assert_eq!((token, cache.get_or_insert_with("b", || async { 2 }).await), (Ok(1), Ok(2)));
    store.go(false);
    assert_eq!(cache.get_many::<u8, _>(["a", "b"]).await.unwrap(), [None, None]);
}

#[tokio::test(start_paused = true)]
async fn infallible_computation_has_only_errors_of_the_cache() {
    let cache = caches().cache("answers").cache_failures(10 * SECOND).open().unwrap();
    assert_eq!(cache.get_or_insert_with("answer", || async { 42 }).await, Ok(42));
    assert_eq!(cache.get_or_insert_with("answer", || async { 0 }).await, Ok(42));
    let failed = cache.get_or_try_insert_with("other", || async { Err::<u8, _>("no luck") }).await;
    assert_eq!(failed, Err(ComputeError::Compute("no luck")));
    let error = cache.get_or_insert_with("other", || async { 1 }).await.unwrap_err();
    assert!(matches!(&error, Error::Unavailable(why) if why.why == UnavailableReason::NoValue("no luck".to_owned())), "{error}");
    tokio::time::advance(10 * SECOND).await;
    assert_eq!(cache.get_or_insert_with("other", || async { 1 }).await, Ok(1));
}
