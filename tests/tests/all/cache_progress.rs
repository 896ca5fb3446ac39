//! Processes take turns on an entry whose values are all voided. The seeded workloads are among the library's unit tests.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use bellwether::Caches;
use bellwether::store::StoreBuilder;
use bellwether_tests::Server;
use bellwether_tests::proxy::Proxy;
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::shared_servers::{CLUSTER, SENTINEL};

#[tokio::test]
async fn step_back_counts_the_watches_of_all_processes() {
    let server = Server::start().unwrap();
    for url in [server.url(), SENTINEL.url(), CLUSTER.url()] {
        let stores = join_all((0..3).map(async |_| StoreBuilder::new(&url).open().await.unwrap())).await;
        let key = "cache:steps back:home";
        assert_eq!(stores[0].announce_step_back(key).await, Ok(0));
        let mut watches = join_all([1, 2, 0, 0].map(async |process| stores[process].watch_entry(key).await.unwrap())).await;
        assert_eq!(stores[0].announce_step_back(key).await, Ok(4), "{url}");
        watches.truncate(2);
        assert_eq!(stores[0].announce_step_back(key).await, Ok(2), "its own subscription only lingers");
    }
}

#[tokio::test]
async fn process_that_is_further_from_the_server_gets_the_claim_too() {
    const ROUNDS: u32 = 12;
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    proxy.delay(Duration::from_millis(1));
    let rounds = AtomicU32::new(0);
    let shares = join_all([server.url(), proxy.url()].map(async |url| {
        let caches = Caches::new(StoreBuilder::new(&url).open().await.unwrap());
        let (pages, mut share) = (caches.cache("pages").open().unwrap().with_tags(["products"]).unwrap(), 0);
        while rounds.load(SeqCst) < ROUNDS {
            let render = async {
                share += 1;
                rounds.fetch_add(1, SeqCst);
                sleep(Duration::from_millis(400)).await;
                pages.invalidate_tag("products").await.unwrap();
            };
            pages.get_or_insert_with("home", || render).await.unwrap();
        }
        share
    }))
    .await;
    // They alternate, unless a busy machine uses up a head start.
    assert!(shares.iter().all(|share| *share >= ROUNDS / 4), "{shares:?}");
}
