//! Guests that use the SDK during an outage of the store.

use bellwether::store::StoreOptions;
use bellwether_tests::Server;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guest_computes_without_a_store() {
    let mut server = Server::start().unwrap();
    let answer = std::time::Duration::from_millis(500);
    let options = StoreOptions { response_timeout: answer, connect_timeout: answer };
    let runtime = builder().store(server.url()).store_options(options).build().await.unwrap();
    let guest = runtime.load(compiled("test-sdk")).unwrap();
    server.kill();
    let ran = run(&guest, ["computing without the store"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
    server.restart().unwrap();
}

#[tokio::test]
async fn lookup_within_its_own_computation_is_an_error() {
    let runtime = builder().build().await.unwrap();
    let guest = runtime.load(compiled("test-sdk")).unwrap();
    let ran = run(&guest, ["computing within itself"], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stderr.as_str()), (0, ""));
}
