//! Connections over Unix sockets, with changing passwords, and with all kinds of certificates.

use std::sync::Arc;
use std::time::Duration;

use bellwether::error::{Error, Invalid, Unavailable, UnavailableReason};
use bellwether::lock::Locks;
use bellwether::store::{Store, StoreBuilder};
use bellwether_tests::wait::{BEFORE_TIMEOUTS, PATIENCE};
use bellwether_tests::{Server, ServerOptions};
use tokio::time::{Instant, sleep};

mod credentials;
mod subscriptions;
mod tls;

fn builder(url: &str) -> StoreBuilder {
    let timeout = Duration::from_secs(5);
    StoreBuilder::new(url).connect_timeout(timeout).response_timeout(timeout)
}

/// Opens a store and acquires a lock there.
async fn works(builder: StoreBuilder) -> Arc<dyn Store> {
    let store = builder.open().await.unwrap();
    let locks = Locks::new(store.clone());
    let guard = locks.lock("lock").acquire().await.unwrap();
    guard.release().await.unwrap();
    store
}

async fn wait_until_check_passes(store: &dyn Store) {
    let begun = Instant::now();
    while let Err(why) = store.check().await {
        assert!(begun.elapsed() < PATIENCE, "{why}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the reason why a store cannot be opened.
async fn refusal(builder: StoreBuilder) -> UnavailableReason {
    match builder.open().await.unwrap_err() {
        Error::Unavailable(Unavailable { why, .. }) => why,
        other => panic!("{other}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_is_reached_by_its_unix_socket() {
    let options = ServerOptions { password: Some("foo/b@r".into()), ..ServerOptions::default() };
    let server = Server::start_with(options.with(&["unixsocket", "redis.sock"])).unwrap();
    let path = server.file("redis.sock");
    let store = works(builder(&format!("unix://:foo%2Fb%40r@{path}?db=3"))).await;
    assert_eq!(store.address(), format!("unix://{path}?db=3"));
    works(builder(&format!("redis+unix://{path}?password=foo/b%40r"))).await;
    let why = refusal(builder(&format!("unix://{path}"))).await;
    assert!(matches!(why, UnavailableReason::Refused(_)), "{why}");
    let why = refusal(builder(&format!("unix://{path}.not"))).await;
    assert!(matches!(&why, UnavailableReason::Unreachable(text) if text.contains(&path)), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_that_hangs_up_is_named_as_a_cause() {
    let proxy = bellwether_tests::Proxy::start(bellwether_tests::process::free_port().unwrap()).unwrap();
    let why = refusal(builder(&proxy.url())).await.to_string();
    assert!(why.contains("proxy") && why.contains("HELLO"), "{why}");
}
