//! Shared reads and pending fills on real servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use bellwether::cache::CacheSettings;
use bellwether::store::StoreBuilder;
use bellwether::{Caches, GuestPolicy, Runtime};
use bellwether_tests::Server;
use bellwether_tests::commands::Counting;
use bellwether_tests::proxy::Proxy;
use tokio::task::JoinSet;

use crate::shared_servers::CLUSTER;

/// Has 16 tasks read an entry while another client writes it so often. Returns the number of reads.
async fn read_beside_a_writer(url: &str, writes: u32) -> u64 {
    let open = async || Caches::new(StoreBuilder::new(url).open().await.unwrap()).cache("shared reads").open().unwrap();
    let (writing, reading, written, mut tasks) = (open().await, open().await, Arc::new(AtomicU32::new(0)), JoinSet::new());
    for _ in 0..16 {
        let (cache, written) = (reading.clone(), Arc::clone(&written));
        tasks.spawn(async move {
            let (mut reads, mut before) = (0, 0);
            while before < writes {
                (reads, before) = (reads + 1, written.load(SeqCst));
                assert!(cache.get("a").await.unwrap().unwrap_or(0) >= before);
            }
            reads
        });
    }
    for number in 1..=writes {
        writing.set("a", &number, None).await.unwrap();
        written.store(number, SeqCst);
    }
    tasks.join_all().await.into_iter().sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_read_is_never_older_than_its_call() {
    read_beside_a_writer(&CLUSTER.url(), 1000).await;
    let server = Server::start().unwrap();
    let (relay, mut counting) = (Proxy::start(server.port()).unwrap(), Counting::on(&server).unwrap());
    relay.delay(Duration::from_millis(1));
    let reads = read_beside_a_writer(&relay.url(), 200).await;
    assert!(counting.so_far().unwrap().of("get") < reads);
}

#[tokio::test]
async fn pending_fills_of_tenants_are_stored_at_a_shutdown() {
    let (server, settings) = (Server::start().unwrap(), CacheSettings::default().fill_in_background(true));
    let runtime = Runtime::builder().store(server.url()).cache_defaults(settings).build().await.unwrap();
    for id in ["a", "b"] {
        let cache = runtime.tenant(id, GuestPolicy::default()).unwrap().caches().cache("pages").open().unwrap();
        cache.get_or_insert_with("home", || async { "value".to_owned() }).await.unwrap();
    }
    assert!(runtime.shutdown_within(Duration::ZERO).await.is_complete);
    for id in ["a", "b"] {
        assert!(server.command::<Vec<u8>>(&["GET", &format!("tenant:{id}:cache:pages:home")]).unwrap().ends_with(b"value"));
    }
}
