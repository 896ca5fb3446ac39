//! Computations that need their own value.

use futures_util::future::BoxFuture;
use tokio::time::sleep;

use super::*;
use crate::store::unreliable::UnreliableStore;

/// Computes each entry from the next one, and the last from the first.
fn chained(cache: Cache, key: usize, keys: usize) -> BoxFuture<'static, Result<usize, String>> {
    Box::pin(async move {
        let next = chained(cache.clone(), (key + 1) % keys, keys);
        cache.get_or_try_insert_with(format!("key {key}"), || next).await.map_err(|error| match error {
            ComputeError::Compute(error) => error,
            error => error.to_string(),
        })
    })
}

#[tokio::test(start_paused = true)]
async fn recursive_lookup_is_an_error_that_names_the_key() {
    let store = Arc::new(UnreliableStore::default());
    for away in [false, true] {
        store.go(away);
        for keys in 1..4 {
            let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
            let error = chained(cache, 0, keys).await.unwrap_err();
            assert!(error.contains("\"key 0\" of the cache \"pages\""), "{keys}: {error}");
        }
    }
    let cache = cache();
    let within = || async { cache.lookup::<u8>("a", SECOND).await.map(|_| 1) };
    let recursive = Error::from(Invalid::Recursive { cache: "pages".to_owned(), key: "a".to_owned() });
    assert_eq!(cache.get_or_try_insert_with("a", within).await, Err(ComputeError::Compute(recursive)));
}

#[tokio::test(start_paused = true)]
async fn recursion_check_ignores_other_tasks_and_entries() {
    let caches = [caches(), caches()];
    let [one, other] = caches.each_ref().map(|caches| caches.cache("pages").open().unwrap());
    let slow = || async {
        sleep(SECOND).await;
        // The same key in another store, another key, and a lookup that does not wait.
        let there = other.get_or_try_insert_with("a", || async { Ok::<u8, Infallible>(1) }).await.unwrap();
        let next = one.get_or_try_insert_with("b", || async { Ok::<u8, Infallible>(2) }).await.unwrap();
        assert!(matches!(one.lookup::<u8>("a", Duration::ZERO).await.unwrap(), Found::Busy));
        Ok::<u8, Infallible>(there + next)
    };
    let waits = one.get_or_try_insert_with("a", || async { Ok::<u8, Infallible>(9) });
    let values = tokio::join!(one.get_or_try_insert_with("a", slow), waits);
    assert_eq!(values, (Ok(3), Ok(3)));
}
