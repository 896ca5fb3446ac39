//! Quorum locks on servers that are far away, and well.

use super::*;

/// The time for each way. Three round trips take more than the second that replicas have.
const WAY: Duration = Duration::from_millis(200);

/// A free lock is granted to new processes and to connected ones, whether they wait or not, and the first renewal succeeds.
async fn free_lock_is_granted(url: &str) {
    for wait in [Wait::None, Wait::UpTo(100 * MS)] {
        let locks = locks(url).await;
        for process in ["new", "connected"] {
            let guard = lock(&locks, Kind::Quorum).acquire_with(wait).await.unwrap();
            let guard = guard.unwrap_or_else(|| panic!("a {process} process finds the lock busy with {wait:?}"));
            if wait == Wait::None {
                guard.renew().await.unwrap();
                guard.extend(SECOND).await.unwrap();
            }
            guard.release().await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn free_quorum_lock_is_granted_by_a_distant_primary_with_replicas() {
    let primary = Server::start().unwrap();
    let replicas = [(); 2].map(|()| replica_behind_proxy(&primary));
    let address = Proxy::start(primary.port()).unwrap();
    replicas.iter().map(|(_, address)| address).chain([&address]).for_each(|address| address.delay(WAY));
    free_lock_is_granted(&address.url()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn free_quorum_lock_is_granted_by_a_distant_cluster() {
    let cluster = Cluster::start().unwrap();
    let shard = cluster.shard_of("lock").unwrap();
    let addresses: Vec<_> = cluster.nodes().iter().map(|node| Proxy::start(node.port()).unwrap()).collect();
    for (node, address) in cluster.nodes().iter().zip(&addresses) {
        node.command::<()>(&["CONFIG", "SET", "cluster-announce-port", &address.port().to_string()]).unwrap();
    }
    cluster.gossip().unwrap();
    let announced: Vec<_> = shard.iter().map(|node| format!(":{}@", addresses[*node].port())).collect();
    for node in cluster.nodes() {
        until("the nodes to know the new addresses", || {
            let known: String = node.command(&["CLUSTER", "NODES"])?;
            Ok(announced.iter().all(|address| known.contains(address)).then_some(()))
        })
        .unwrap();
    }
    cluster.wait_until_whole().unwrap();
    for address in &addresses {
        address.delay(WAY);
    }
    free_lock_is_granted(&format!("redis+cluster://127.0.0.1:{}", addresses[shard[0]].port())).await;
}
