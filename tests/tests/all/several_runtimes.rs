//! Tokio runtimes that share a store, while one of them idles or ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use bellwether::cache::{Cache, CacheSettings, Caches, Found, Herd, NearLimits, Ttl};
use bellwether::lock::{Locks, Quorum};
use bellwether::store::address::{Credentials, CredentialsProvider};
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::proxy::Proxy;
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE};
use bellwether_tests::{Cluster, Sentinel, Server, ServerOptions, until};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use crate::fixtures::runtime;

const MOMENT: Duration = Duration::from_millis(200);

/// Longer than any test, so that no poll makes up for a notification.
const NEVER: Duration = Duration::from_mins(10);

#[track_caller]
fn run<T>(runtime: &Runtime, work: impl Future<Output = T>) -> T {
    runtime.block_on(async { timeout(BEFORE_TIMEOUTS, work).await }).expect("the work stands still")
}

fn builder(url: &str) -> StoreBuilder {
    StoreBuilder::new(url).connect_timeout(PATIENCE).response_timeout(PATIENCE)
}

fn open(runtime: &Runtime, url: &str) -> Arc<dyn Store> {
    run(runtime, builder(url).open()).unwrap()
}

fn cache(store: &Arc<dyn Store>) -> Cache {
    Caches::new(store.clone()).cache("carts").open().unwrap()
}

/// Writes, is woken for a lock and a value, and learns of a change: first in the opener's runtime, then in others.
fn everything_works_beside_an_idle_opener(url: &str, quorum: Option<Quorum>) {
    let (opener, elsewhere) = (runtime(), Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
    let stores = [open(&opener, url), open(&elsewhere, url)];
    let caches = Caches::new(stores[0].clone()).with_near_limits(NearLimits { age: NEVER, ..NearLimits::default() });
    let (here, there) = (caches.cache("carts").near(true).open().unwrap(), cache(&stores[1]));
    let [mine, theirs] = stores.map(|store| Locks::new(store).lock("lock").lease(2 * NEVER).retry(NEVER));
    let mine = quorum.map_or(mine.clone(), |quorum| mine.quorum(quorum));
    let everything = async || {
        here.set("copied", &1, None).await.unwrap();
        assert_eq!(here.get("copied").await.unwrap(), Some(1));

        there.delete("computed").await.unwrap();
        here.delete("computed").await.unwrap();
        let Found::Vacant(vacancy) = there.lookup::<u32>("computed", NEVER).await.unwrap() else { panic!("it was deleted") };
        let (found, _) = tokio::join!(here.lookup::<u32>("computed", NEVER), sleep(MOMENT).then(|()| vacancy.fill(&7, None)));
        assert!(matches!(found.unwrap(), Found::Hit(7)));

        let held = theirs.acquire().await.unwrap();
        let (guard, _) = tokio::join!(mine.acquire(), sleep(MOMENT).then(|()| held.release()));
        guard.unwrap().release().await.unwrap();

        assert_eq!(here.get("copied").await.unwrap(), Some(1));
        there.set("copied", &2, None).await.unwrap();
        while here.get("copied").await.unwrap() != Some(2) {
            sleep(MOMENT / 100).await;
        }
    };
    run(&opener, everything());
    let second = runtime();
    run(&second, everything());
    run(&opener, everything());
    drop(opener);
    run(&runtime(), everything());
}

#[test]
fn idle_opener_holds_up_nothing_on_a_server() {
    everything_works_beside_an_idle_opener(&Server::start().unwrap().url(), None);
}

#[test]
fn idle_opener_holds_up_nothing_over_tls() {
    let server = Server::start_with(ServerOptions { tls: true, ..ServerOptions::default() }).unwrap();
    everything_works_beside_an_idle_opener(&server.url(), None);
}

#[test]
fn idle_opener_holds_up_nothing_behind_sentinels() {
    everything_works_beside_an_idle_opener(&Sentinel::start().unwrap().url(), Some(Quorum::Majority));
}

#[test]
fn idle_opener_holds_up_nothing_on_a_cluster() {
    everything_works_beside_an_idle_opener(&Cluster::start().unwrap().url(), Some(Quorum::Majority));
}

#[test]
fn write_survives_the_end_of_the_opener_on_the_same_connection() {
    let (server, opener, other) = (Server::start().unwrap(), runtime(), runtime());
    let proxy = Proxy::start(server.port()).unwrap();
    let cache = cache(&open(&opener, &proxy.url()));
    proxy.delay(MOMENT);
    let mut write = Box::pin(cache.set("key", &1, None));
    let early = run(&other, async { timeout(MOMENT / 10, &mut write).await });
    run(&opener, async { sleep(MOMENT / 10).await });
    drop(opener);
    early.unwrap_or_else(|_| run(&other, write)).unwrap();
    assert!(proxy.connections()[0], "a new connection would not keep the order of writes");
}

#[test]
fn attempt_to_connect_goes_on_while_its_runtime_idles() {
    let (mut server, opener) = (Server::start().unwrap(), runtime());
    let cache = cache(&open(&opener, &server.url()));
    server.restart().unwrap();
    run(&opener, async { assert!(cache.set("key", &1, None).now_or_never().is_none()) });
    run(&runtime(), cache.set("key", &2, None)).unwrap();
}

#[test]
fn login_is_renewed_while_the_opener_idles() {
    let (server, opener, asked) = (Server::start().unwrap(), runtime(), Arc::new(AtomicU32::new(0)));
    let count = asked.clone();
    let credentials = move || {
        count.fetch_add(1, SeqCst);
        async { Ok::<_, std::io::Error>(Credentials::new("any").valid_for(10 * MOMENT)) }
    };
    let cache =
        cache(&run(&opener, builder(&server.url()).credentials(CredentialsProvider::from_fn(credentials)).open()).unwrap());
    run(&runtime(), async {
        while asked.load(SeqCst) < 4 {
            cache.set("key", &1, None).await.unwrap();
            sleep(MOMENT).await;
        }
    });
}

#[test]
fn waiters_keep_their_order_when_one_comes_from_another_runtime() {
    let (server, opener, other) = (Server::start().unwrap(), runtime(), runtime());
    let lock = Locks::new(open(&opener, &server.url())).lock("lock").fair(true).lease(2 * NEVER).retry(NEVER);
    let places = async |count: u32| {
        while server.command::<u32>(&["ZCARD", "{lock}:bellwether:queue"]).unwrap() != count {
            sleep(MOMENT / 100).await;
        }
    };
    let (held, turns) = (run(&opener, lock.acquire()).unwrap(), Arc::new(AtomicU32::new(0)));
    let wait = |runtime: &Runtime, count| {
        let (lock, turns) = (lock.clone(), turns.clone());
        let waiter = runtime.spawn(async move {
            let guard = lock.acquire().await.unwrap();
            assert_eq!(turns.fetch_add(1, SeqCst) + 1, count);
            guard.release().await.unwrap();
        });
        run(runtime, places(count));
        waiter
    };
    let (early, last) = ([1, 2, 3].map(|count| wait(&opener, count)), wait(&other, 4));
    run(&other, held.release()).unwrap();
    run(&opener, join_all(early)).into_iter().for_each(Result::unwrap);
    run(&other, last).unwrap();
}

#[test]
fn runtime_that_follows_an_ended_one_drives_its_own_connection() {
    let server = Server::start().unwrap();
    let cache = cache(&open(&runtime(), &server.url()));
    for _ in 0..3 {
        let only = runtime();
        run(&only, cache.set("key", &1, None)).unwrap();
        assert!(only.metrics().num_alive_tasks() > 0, "its requests pass through another thread");
    }
}

#[test]
fn release_for_an_idle_runtime_leaves_that_runtime_its_connection() {
    let (server, idle) = (Server::start().unwrap(), runtime());
    let locks = Locks::new(open(&idle, &server.url()));
    drop(run(&idle, locks.lock("lock").lease(NEVER).acquire()).unwrap());
    until("the release", || Ok((!server.command::<bool>(&["EXISTS", "lock"])?).then_some(()))).unwrap();
    run(&idle, async { tokio::join!(locks.wait_idle(), sleep(MOMENT)) });
    assert!(idle.metrics().num_alive_tasks() > 0, "its requests pass through another thread");
}

#[test]
fn release_for_an_idle_runtime_follows_its_abandoned_write() {
    let (server, idle) = (Server::start().unwrap(), runtime());
    let proxy = Proxy::start(server.port()).unwrap();
    let store = open(&idle, &proxy.url());
    let carts = Caches::new(store.clone()).cache("carts").compressor("none").open().unwrap();
    proxy.throttle(200_000);
    run(&idle, async {
        let _guard = Locks::new(store).lock("lock").lease(NEVER).acquire().await.unwrap();
        let (value, before) = ("x".repeat(800_000), proxy.bytes_sent());
        let is_sent = async {
            while proxy.bytes_sent() < before + 50_000 {
                sleep(MOMENT / 100).await;
            }
        };
        tokio::select! {
            _ = carts.set("key", &value, None) => panic!("it takes 4 s"),
            () = is_sent => {}
        }
    });
    until("the release", || Ok((!server.command::<bool>(&["EXISTS", "lock"])?).then_some(()))).unwrap();
    assert!(server.command::<bool>(&["EXISTS", "cache:carts:key"]).unwrap(), "the next holder would miss the write");
}

#[test]
fn pending_fill_is_stored_although_its_runtime_idles_or_ends() {
    let server = Server::start().unwrap();
    for (key, ends) in [("idles", false), ("ends", true)] {
        let own = runtime();
        let caches = Caches::new(open(&own, &server.url()));
        let carts = caches.cache("carts").settings(CacheSettings::default().fill_in_background(true)).open().unwrap();
        run(&own, carts.get_or_insert_with(key, || async { 1 })).unwrap();
        let (_idle, other) = ((!ends).then_some(own), runtime());
        assert_eq!(run(&other, cache(&open(&other, &server.url())).get_or_insert_with(key, || async { 2 })), Ok(1));
        run(&other, caches.wait_idle());
    }
}

#[test]
fn refresh_is_stored_before_wait_idle_returns_also_after_its_runtime_has_idled() {
    let (server, own) = (Server::start().unwrap(), runtime());
    let caches = Caches::new(open(&own, &server.url()));
    let carts = caches.cache("carts").herd(Herd { herd_timeout: NEVER, extend_timeout: NEVER }).open().unwrap();
    run(&own, carts.set("key", &1, Some(MOMENT / 10))).unwrap();
    std::thread::sleep(MOMENT);
    assert_eq!(run(&own, carts.get_or_refresh_with("key", || sleep(MOMENT).map(|()| Ok::<_, String>(2)))), Ok(1));
    // Longer than an offer.
    std::thread::sleep(20 * MOMENT);
    run(&own, caches.wait_idle());
    assert_eq!(run(&own, carts.get("key")), Ok(Some(2)));
}

#[test]
fn refresh_that_begins_after_its_timeout_is_still_stored() {
    let (server, own) = (Server::start().unwrap(), runtime());
    let caches = Caches::new(open(&own, &server.url()));
    let settings = CacheSettings::default().herd(Herd { herd_timeout: NEVER, extend_timeout: NEVER }).refresh_timeout(5 * MOMENT);
    let carts = caches.cache("carts").settings(settings).open().unwrap();
    run(&own, carts.set("key", &1, Some(MOMENT / 10))).unwrap();
    std::thread::sleep(MOMENT);
    assert_eq!(run(&own, carts.get_or_refresh_with("key", || async { Ok::<_, String>(2) })), Ok(1));
    // It returns when the claim is released.
    run(&runtime(), caches.wait_idle());
    run(&own, async {
        while carts
            .ttl("key")
            .await
            .is_ok_and(|ttl| !matches!(ttl, Ttl::Remaining(left) if left > NEVER + Duration::from_hours(23)))
        {
            sleep(MOMENT / 10).await;
        }
    });
    assert_eq!(run(&own, carts.get("key")), Ok(Some(2)));
}

/// Each of 1,000 runtimes writes a value, and takes enough locks at once for a batch.
fn short_runtimes_succeed_and_leave_no_connections(threads: usize) {
    let (server, next) = (Server::start().unwrap(), AtomicU32::new(0));
    let store = open(&runtime(), &server.url());
    let (cache, locks) = (cache(&store), Locks::new(store));
    let work = async |key: String| {
        cache.set(&key, &1, None).await.unwrap();
        assert_eq!(cache.update(&key, |count: Option<u32>| count.unwrap() + 1).await.unwrap(), 2);
        let hold = async |n| locks.lock(&format!("{key} {n}")).acquire().await.unwrap().release().await.unwrap();
        join_all((0..6).map(hold)).await;
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let number @ ..1_000 = next.fetch_add(1, SeqCst) {
                    run(&runtime(), Box::pin(work(number.to_string())));
                }
            });
        }
    });
    until("few connections", || Ok((server.info("connected_clients")? <= 4).then_some(()))).unwrap();
    drop((cache, locks));
    until("only the connection that asks", || Ok((server.info("connected_clients")? == 1).then_some(()))).unwrap();
}

#[test]
fn short_runtimes_succeed_in_a_row() {
    short_runtimes_succeed_and_leave_no_connections(1);
}

#[test]
fn short_runtimes_succeed_in_parallel() {
    short_runtimes_succeed_and_leave_no_connections(4);
}
