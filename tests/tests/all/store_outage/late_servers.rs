//! Stores that are opened before their servers are available.

use std::sync::atomic::{AtomicBool, Ordering};

use bellwether::store::InvalidationListener;

use super::*;

async fn open_lazily(url: &str) -> Result<Arc<dyn Store>, Error> {
    let begun = Instant::now();
    let opened = builder(url).lazy(true).open().await;
    assert!(begun.elapsed() < LIMIT + SLACK, "opening took {:?}", begun.elapsed());
    opened
}

/// A near cache that only records whether its copies can be trusted.
#[derive(Debug, Default)]
struct Copies {
    trusts: AtomicBool,
}

impl InvalidationListener for Copies {
    fn trust(&self) {
        self.trusts.store(true, Ordering::Relaxed);
    }

    fn trust_until(&self, _: tokio::time::Instant) {}

    fn changed(&self, _: &str) {}

    fn all_changed(&self) {}

    fn doubt(&self) {}

    fn ended(&self) {}
}

/// Checks what is only set up after the first reply, including invalidation for a near cache that was registered before.
async fn works(store: &dyn Store, copies: &Copies) {
    let (lock, begun) = (lock("late"), Instant::now());
    let mut watch = loop {
        match store.watch(&lock).await {
            Ok(watch) => break watch,
            Err(error) => assert!(begun.elapsed() < BEFORE_TIMEOUTS, "{error}"),
        }
    };
    assert!(store.is_granted(&lock, &mut watch, PATIENCE).await);
    store.set(&[entry("key")], None).await.unwrap();
    store.check().await.unwrap();
    while !copies.trusts.load(Ordering::Relaxed) {
        assert!(begun.elapsed() < BEFORE_TIMEOUTS, "invalidation messages never start");
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_works_once_its_server_starts() {
    let mut server = Server::start().unwrap();
    server.kill();
    builder(&server.url()).open().await.unwrap_err();
    let (store, copies) = (open_lazily(&server.url()).await.unwrap(), Arc::new(Copies::default()));
    let _tracking = store.track("", copies.clone()).unwrap();
    all_fail_at_once(&*store, "key");
    server.restart().unwrap();
    let took = wait_until_available(&*store, "key").await;
    assert!(took < BACK, "the store was available again only after {took:?}");
    works(&*store, &copies).await;

    server.pause().unwrap();
    let store = open_lazily(&server.url()).await.unwrap();
    outage(store.get("key").await);
    server.resume().unwrap();
    wait_until_available(&*store, "key").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_works_once_its_sentinels_start() {
    let mut set = Sentinel::start().unwrap();
    set.sentinels().iter_mut().for_each(Server::kill);
    let (store, copies) = (open_lazily(&set.url()).await.unwrap(), Arc::new(Copies::default()));
    let _tracking = store.track("", copies.clone()).unwrap();
    outage(store.get("key").await);
    set.sentinels().iter_mut().for_each(|sentinel| sentinel.restart().unwrap());
    wait_until_available(&*store, "key").await;
    works(&*store, &copies).await;
    let url = set.url();
    let (servers, _) = url.rsplit_once('/').unwrap();
    let unknown = open_lazily(&format!("{servers}/nobody")).await.unwrap_err();
    assert!(unknown.to_string().contains("nobody"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_works_once_its_cluster_starts() {
    let mut cluster = Cluster::start_without_replicas().unwrap();
    cluster.nodes_mut().iter_mut().for_each(Server::kill);
    let (store, copies) = (open_lazily(&cluster.url()).await.unwrap(), Arc::new(Copies::default()));
    let _tracking = store.track("", copies.clone()).unwrap();
    all_fail_at_once(&*store, "key");
    cluster.revive().unwrap();
    let took = wait_until_available(&*store, "key").await;
    assert!(took < BACK, "the store was available again only after {took:?}");
    works(&*store, &copies).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permanent_error_at_start_fails_at_once() {
    let options = |password: &str| ServerOptions { password: Some(password.into()), ..ServerOptions::default() };
    let mut server = Server::start_with(options("right")).unwrap();
    let wrong = server.url().replace("right", "wrong");
    assert!(matches!(outage(open_lazily(&wrong).await), UnavailableReason::Refused(_)));
    // If the server starts later, the error is only known then.
    server.kill();
    let store = open_lazily(&wrong).await.unwrap();
    assert!(matches!(outage(store.get("key").await), UnavailableReason::Unreachable(_)));
    server.restart().unwrap();
    let begun = Instant::now();
    while !matches!(outage(store.get("key").await), UnavailableReason::Refused(_)) {
        assert!(begun.elapsed() < BACK + SLACK, "the wrong password is not reported");
        sleep(Duration::from_millis(10)).await;
    }

    let encrypted = Server::start_with(ServerOptions { tls: true, ..ServerOptions::default() }).unwrap();
    let untrusted = open_lazily(&format!("rediss://127.0.0.1:{}", encrypted.port())).await.unwrap_err();
    assert!(untrusted.to_string().to_lowercase().contains("certificate"), "{untrusted}");
    let alone = Server::start().unwrap();
    outage(open_lazily(&format!("redis+cluster://127.0.0.1:{}", alone.port())).await);
}
