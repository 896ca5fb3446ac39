//! One name with several addresses, and names that are pointed elsewhere.

use std::net::Ipv4Addr;

use bellwether::lock::Quorum;
use bellwether_tests::Sentinel;
use bellwether_tests::process::free_port;
use bellwether_tests::sentinel::SERVICE;

use super::resolver::point;
use super::*;
use crate::shared_servers::CLUSTER;

/// Enough processes that the first address to accept a connection would be the wrong one for some.
const PROCESSES: usize = 8;

/// The addresses 127.0.0.2, 127.0.0.3 … with one port, each of which leads to one of these ports.
struct Addresses {
    port: u16,
    proxies: Vec<Proxy>,
}

impl Addresses {
    /// Points the name at all of them.
    fn of(name: &str, behind: &[u16]) -> Self {
        let port = free_port().unwrap();
        let proxies = behind.iter().enumerate().map(|(at, behind)| Proxy::start_at((ip(at), port).into(), *behind).unwrap());
        point(name, (0..behind.len()).map(ip));
        Self { port, proxies: proxies.collect() }
    }
}

fn ip(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, u8::try_from(index).unwrap() + 2)
}

async fn all_processes_get_a_lock(url: &str) {
    for _ in 0..PROCESSES {
        Locks::new(open(url).await).lock("reached by name").try_acquire().await.unwrap().unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn name_of_all_sentinels_works_while_one_hangs_or_knows_nothing() {
    let mut set = Sentinel::start().unwrap();
    let ports: Vec<_> = set.sentinels().iter().map(Server::port).collect();
    let addresses = Addresses::of("sentinels.test", &ports);
    let url = format!("redis+sentinel://sentinels.test:{}/{SERVICE}", addresses.port);
    set.sentinels()[0].pause().unwrap();
    all_processes_get_a_lock(&url).await;
    let lock = Locks::new(open(&url).await).lock("quorum").quorum(Quorum::Majority);
    lock.acquire_within(PATIENCE).await.unwrap().unwrap().release().await.unwrap();
    set.sentinels()[0].resume().unwrap();
    set.sentinels()[0].command::<()>(&["SENTINEL", "REMOVE", SERVICE]).unwrap();
    all_processes_get_a_lock(&url).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seed_with_several_addresses_works_while_some_hang_or_know_nothing() {
    let hanging = Server::start().unwrap();
    let new = Server::start_with(ServerOptions::default().with(&["cluster-enabled", "yes"])).unwrap();
    hanging.pause().unwrap();
    let addresses = Addresses::of("seeds.test", &[hanging.port(), new.port(), CLUSTER.nodes()[0].port()]);
    all_processes_get_a_lock(&format!("redis+cluster://seeds.test:{}", addresses.port)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn name_of_a_replica_and_its_primary_leads_to_the_primary() {
    let (primary, replica) = primary_and_replica();
    let addresses = Addresses::of("pair.test", &[replica.port(), primary.port()]);
    all_processes_get_a_lock(&format!("redis://pair.test:{}", addresses.port)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_follows_a_name_to_a_server_that_does_not_tell_who_it_is() {
    let servers = [(); 2].map(|()| anonymous_server());
    let addresses = Addresses::of("anonymous.test", &[servers[0].port(), servers[1].port()]);
    point("anonymous.test", [ip(0)]);
    let locks = Locks::new(open(&format!("redis://anonymous.test:{}", addresses.port)).await);
    point("anonymous.test", [ip(1)]);
    wait_until_locks_are_on(&servers[1], &locks).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_follows_a_name_to_another_cluster_but_not_its_old_address() {
    let (old, new) = (cluster_of_one(ServerOptions::default()), cluster_of_one(ServerOptions::default()));
    for node in [&old, &new] {
        // A node without peers does not know its address.
        node.command::<()>(&["CONFIG", "SET", "cluster-announce-ip", "127.0.0.1"]).unwrap();
    }
    let addresses = Addresses::of("cluster.test", &[old.port(), new.port()]);
    point("cluster.test", [ip(0)]);
    let locks = Locks::new(open(&format!("redis+cluster://cluster.test:{}", addresses.port)).await);
    wait_until_locks_are_on(&old, &locks).await;
    addresses.proxies[0].lead_to(new.port());
    let guard = locks.lock("job").lease(6 * SECOND).acquire().await.unwrap();
    // For longer than a process takes to follow.
    guard.while_held(sleep(11 * SECOND)).await.unwrap();
    point("cluster.test", [ip(1)]);
    wait_until_locks_are_on(&new, &locks).await;
}
