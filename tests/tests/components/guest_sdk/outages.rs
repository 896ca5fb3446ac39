//! Guests that use the SDK during an outage of the store.

use bellwether::store::StoreBuilder;
use bellwether_tests::Server;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guest_computes_without_a_store() {
    let mut server = Server::start().unwrap();
    let answer = std::time::Duration::from_millis(500);
    let store = StoreBuilder::new(server.url()).response_timeout(answer).connect_timeout(answer);
    let (_runtime, guest) = load(builder().store(store)).await;
    server.kill();
    let ran = run(&guest, ["computing without the store"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
    server.restart().unwrap();
}

#[tokio::test]
async fn lookup_within_its_own_computation_is_an_error() {
    let (_runtime, guest) = load(builder()).await;
    let ran = run(&guest, ["computing within itself"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}
