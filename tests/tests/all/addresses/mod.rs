//! An address is not a server: it moves, goes to a stranger, or leads to several.

use std::sync::Arc;
use std::time::Duration;

use bellwether::error::{Error, Invalid};
use bellwether::store::{Store, StoreBuilder};
use bellwether::{Caches, Locks};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Proxy, Server, ServerOptions, until};
use tokio::time::{Instant, sleep, timeout};

mod moves;
// These tests replace the resolver of glibc, and listen on further addresses of the loopback.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod names;
mod proxies;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod resolver;
mod strangers;

const SECOND: Duration = Duration::from_secs(1);

/// How soon a process must use the server to which its address now leads. It checks the address every 8 s.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(30);

async fn open(url: &str) -> Arc<dyn Store> {
    StoreBuilder::new(url).open().await.unwrap()
}

/// A primary, and a replica that has its data.
fn primary_and_replica() -> (Server, Server) {
    let options = ServerOptions::default().with(&["repl-diskless-sync-delay", "0"]);
    let primary = Server::start_with(options.clone()).unwrap();
    let replica = Server::start_with(ServerOptions { replica_of: Some(primary.port()), ..options }).unwrap();
    wait_until_linked(&replica);
    (primary, replica)
}

fn wait_until_linked(replica: &Server) {
    let is_linked = || Ok(replica.command::<String>(&["INFO", "replication"])?.contains("master_link_status:up").then_some(()));
    until("the replica to follow", is_linked).unwrap();
}

/// Starts a server that does not tell its run id.
fn anonymous_server() -> Server {
    Server::start_with(ServerOptions::default().with(&["rename-command", "INFO", "\"\""])).unwrap()
}

/// Starts a node that is a cluster by itself.
fn cluster_of_one(port: Option<u16>) -> Server {
    let node = Server::start_with(ServerOptions { port, ..ServerOptions::default() }.with(&["cluster-enabled", "yes"])).unwrap();
    let slots: Vec<_> = (0..16384).map(|slot| slot.to_string()).collect();
    node.command::<()>(&["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str)).collect::<Vec<_>>()).unwrap();
    let is_whole = || Ok(node.command::<String>(&["CLUSTER", "INFO"])?.contains("cluster_state:ok").then_some(()));
    until("the node to be a cluster", is_whole).unwrap();
    node
}

/// Takes locks until one is on this server.
async fn wait_until_locks_are_on(server: &Server, locks: &Locks) {
    let end = Instant::now() + FOLLOWS_WITHIN;
    for number in 0.. {
        let name = format!("where-{number}");
        if let Ok(Some(_guard)) = locks.lock(&name).try_acquire().await
            && server.command(&["EXISTS", &name]).unwrap()
        {
            return;
        }
        assert!(Instant::now() < end, "locks are still taken elsewhere");
        sleep(SECOND / 10).await;
    }
}
