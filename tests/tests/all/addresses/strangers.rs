//! The address of a node of a cluster goes to another server.

use bellwether_tests::Cluster;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stranger_at_the_address_of_a_node_is_not_used() {
    let mut cluster = Cluster::start_with_failovers().unwrap();
    let quiet = [Locks::new(open(&cluster.url()).await), Locks::new(open(&cluster.url()).await)];
    for locks in &quiet {
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    }
    let port = cluster.primary_of("job").unwrap().port();
    cluster.kill_primary_of("job").unwrap();
    let holder = Locks::new(open(&cluster.url()).await).lock("job").lease(600 * SECOND).acquire().await.unwrap();
    for (locks, is_cluster) in quiet.iter().zip([false, true]) {
        let single = || Server::start_with(ServerOptions { port: Some(port), ..ServerOptions::default() }).unwrap();
        let stranger =
            if is_cluster { cluster_of_one(ServerOptions { port: Some(port), ..ServerOptions::default() }) } else { single() };
        assert!(locks.lock("job").try_acquire().await.unwrap().is_none(), "two holders");
        assert_eq!(stranger.command::<u64>(&["DBSIZE"]).unwrap(), 0);
    }
    holder.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_that_is_built_anew_at_its_address_is_used_after_a_while() {
    let old = cluster_of_one(ServerOptions::default());
    let port = old.port();
    let locks = Locks::new(open(&format!("redis+cluster://127.0.0.1:{port}")).await);
    drop(old);
    let new = cluster_of_one(ServerOptions { port: Some(port), ..ServerOptions::default() });
    wait_until_locks_are_on(&new, &locks).await;
}
