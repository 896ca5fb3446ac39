//! Servers that come back while the runtime that noticed the outage has ended or is idle.

use super::*;
use crate::fixtures::runtime;

#[test]
fn recovery_is_noticed_after_the_runtime_that_checked_has_ended() {
    let mut server = Server::start().unwrap();
    let (first, second) = (runtime(), runtime());
    let store = first.block_on(open(&server.url()));
    server.kill();
    outage(first.block_on(store.get("key")));
    drop(first);
    outage(second.block_on(store.get("key")));
    server.restart().unwrap();
    let took = second.block_on(wait_until_available(&*store, "key"));
    assert!(took < BACK, "the store was available again only after {took:?}");
}

#[test]
fn recovery_is_noticed_by_a_runtime_that_only_runs_during_calls() {
    let mut server = Server::start().unwrap();
    let runtime = runtime();
    let store = runtime.block_on(open(&server.url()));
    server.kill();
    outage(runtime.block_on(store.get("key")));
    server.restart().unwrap();
    let begun = Instant::now();
    while runtime.block_on(store.get("key")).is_err() {
        assert!(begun.elapsed() < BEFORE_TIMEOUTS, "the store never becomes available again");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn writes_succeed_after_a_restart_that_an_idle_runtime_has_not_noticed() {
    let mut server = Server::start().unwrap();
    let runtime = runtime();
    let store = runtime.block_on(open(&server.url()));
    server.restart().unwrap();
    runtime.block_on(store.set(&[entry("key")], None)).unwrap();
    server.restart().unwrap();
    runtime.block_on(store.delete(&["key".to_owned()])).unwrap();
}

#[test]
fn writes_succeed_after_an_idle_tls_connection_was_closed() {
    let server = Server::start_with(ServerOptions { tls: true, ..ServerOptions::default() }.with(&["timeout", "1"])).unwrap();
    let runtime = runtime();
    let store =
        runtime.block_on(StoreBuilder::new(server.url()).connect_timeout(PATIENCE).response_timeout(PATIENCE).open()).unwrap();
    // The server says goodbye in a message of TLS, which nobody reads while the runtime is idle.
    std::thread::sleep(4 * LIMIT);
    runtime.block_on(store.set(&[entry("key")], None)).unwrap();
}
