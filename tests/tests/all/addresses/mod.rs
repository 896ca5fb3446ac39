//! An address is not a server: it moves, goes to a stranger, or leads to several.

use std::time::Duration;

use bellwether::error::{Error, Invalid};
use bellwether::{Caches, Locks};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Proxy, Server, ServerOptions, until};
use tokio::time::{Instant, sleep, timeout};

use crate::fixtures::{cluster_of_one, open};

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
