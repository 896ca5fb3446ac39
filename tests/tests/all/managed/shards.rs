//! One address for many shards, and shards that announce unreachable addresses.

use std::net::TcpListener;

use bellwether_tests::process::free_port;

use super::*;
use crate::fixtures::cluster_of_one;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_lock_over_several_shards_is_rejected_with_a_remedy() {
    let server = cluster_of_one(ServerOptions::default());
    let locks = Locks::new(open(&server.url()).await);
    let several = |names: [&str; 3]| locks.multi_lock(names);
    let error = several(["{a}1", "{a}2", "b"]).acquire_within(10 * SECOND).await.unwrap_err();
    assert!(matches!(&error, Error::Invalid(Invalid::Apart { one, other }) if (one == "b") != (other == "b")), "{error}");
    assert!(error.to_string().contains("{hash tag}"), "{error}");
    several(["{a}1", "{a}2", "{a}3"]).try_acquire().await.unwrap().unwrap().release().await.unwrap();
    scans_work(&open(&server.url()).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_over_several_shards_is_stored() {
    let server = cluster_of_one(ServerOptions::default());
    let cache = bellwether::Caches::new(open(&server.url()).await).cache("pages").open().unwrap();
    for keys in [["a", "b", "c"], ["d", "e", "f"]] {
        cache.get_or_insert_many_with(keys, |_| async { vec![1, 2, 3] }).await.unwrap();
        assert_eq!(cache.get_many::<u8, _>(keys).await.unwrap(), [Some(1), Some(2), Some(3)]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_that_announces_unreachable_addresses_is_explained() {
    // One port refuses connections, as behind a NAT without a forwarding rule. The other accepts them and never replies.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for announced in [free_port().unwrap(), silent.local_addr().unwrap().port()] {
        let server = cluster_of_one(ServerOptions::default().with(&["cluster-announce-port", &announced.to_string()]));
        let timeout = 4 * SECOND;
        let begun = Instant::now();
        let error = StoreBuilder::new(format!("redis+cluster://127.0.0.1:{}", server.port()))
            .connect_timeout(timeout)
            .open()
            .await
            .unwrap_err();
        assert!(begun.elapsed() < timeout * 3 / 2, "it has waited twice: {:?}", begun.elapsed());
        assert!(matches!(&error, Error::Unavailable(Unavailable { why: UnavailableReason::Unusable(_), .. })), "{error}");
        let text = error.to_string();
        for part in
            [&format!("127.0.0.1:{announced}"), "cluster-announce-ip", "cluster-announce-port", "cluster-announce-hostname"]
        {
            assert!(text.contains(part), "{text}");
        }
    }
}
