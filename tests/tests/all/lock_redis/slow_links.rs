//! Locks of a process whose link is full of values, or slow.

use bellwether::store::Entry;
use bellwether_tests::Proxy;
use tokio::task::JoinSet;

use super::*;

async fn behind_proxy() -> (Server, Proxy, Arc<dyn Store>) {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let store = StoreBuilder::new(proxy.url()).open().await.unwrap();
    (server, proxy, store)
}

/// Sends ten values a second.
async fn upload(proxy: &Proxy, store: &Arc<dyn Store>, values: usize) -> JoinSet<()> {
    proxy.throttle(200_000);
    let entries: Vec<_> = (1..=values).map(|key| Entry { key: key.to_string(), bytes: vec![7; 20_000].into() }).collect();
    let (store, mut uploads, before) = (Arc::clone(store), JoinSet::new(), proxy.bytes_sent());
    uploads.spawn(async move { store.set(&entries, None).await.unwrap() });
    while proxy.bytes_sent() < before + 10_000 {
        tokio::time::sleep(MS).await;
    }
    uploads
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_requests_do_not_wait_behind_values() {
    let (server, proxy, store) = behind_proxy().await;
    let _uploads = upload(&proxy, &store, 150).await;
    Locks::new(store).lock("lock").acquire().await.unwrap().release().await.unwrap();
    assert!(!server.command::<bool>(&["EXISTS", "150"]).unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_ends_one_timeout_after_its_limit_even_behind_values() {
    let (_server, proxy, store) = behind_proxy().await;
    // No further connection can be opened.
    proxy.lead_to(0);
    let (_uploads, locks, began) = (upload(&proxy, &store, 150).await, Locks::new(store), std::time::Instant::now());
    let (one, other, several) = (locks.lock("a"), locks.write_lock("b"), locks.multi_lock(["c", "d"]));
    let (one, other, several) = tokio::join!(one.acquire_within(200 * MS), other.try_acquire(), several.acquire_within(200 * MS));
    assert!([one.unwrap_err(), other.unwrap_err(), several.unwrap_err()].iter().all(bellwether::Error::is_transient));
    assert!(began.elapsed() < 4 * SECOND, "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_does_not_overtake_an_abandoned_write() {
    let (server, proxy, store) = behind_proxy().await;
    let mut uploads = upload(&proxy, &store, 20).await;
    let guard = Locks::new(store).lock("lock").acquire().await.unwrap();
    uploads.shutdown().await;
    guard.release().await.unwrap();
    assert!(server.command::<bool>(&["EXISTS", "20"]).unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_attempts_are_released_without_repetitions() {
    let (_server, proxy, store) = behind_proxy().await;
    let locks = Locks::new(store);
    let lock = locks.lock("lock");
    lock.acquire().await.unwrap().release().await.unwrap();
    proxy.delay(100 * MS);
    tokio::time::timeout(20 * MS, futures_util::future::join_all((0..20).map(|_| lock.try_acquire()))).await.unwrap_err();
    tokio::time::timeout(10 * SECOND, locks.wait_idle()).await.unwrap();
    assert!(!lock.is_locked().await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holder_that_the_store_has_kept_beyond_its_known_lease_releases_its_lock() {
    let server = Server::start().unwrap();
    let guard = locks(&server).await.multi_lock(["lock"]).lease(SECOND).renew(false).acquire().await.unwrap();
    // As after an extension whose reply was lost.
    assert!(server.command::<bool>(&["PEXPIRE", "lock", "60000"]).unwrap());
    tokio::time::sleep(SECOND).await;
    guard.release().await.unwrap();
}

#[test]
fn connection_for_locks_does_not_depend_on_the_runtime_that_first_needs_it() {
    let service = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let occasional = crate::fixtures::runtime();
    let (_server, proxy, store) = service.block_on(behind_proxy());
    let _uploads = service.block_on(upload(&proxy, &store, 150));
    let lock = Locks::new(store).lock("lock");
    occasional.block_on(lock.is_locked()).unwrap();
    service.block_on(lock.is_locked()).unwrap();
    assert!(proxy.connections()[1], "it was given up");
}
