//! Locks that replicas confirm, on real servers: what they require, what they wait for, and which failures they survive.

use std::num::NonZeroU32;
use std::time::Duration;

use bellwether::Error;
use bellwether::clock::Wait;
use bellwether::error::Invalid;
use bellwether::lock::{Kind, LockHandle, LockOptions, Locks, Quorum};
use bellwether::store::StoreBuilder;
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Proxy, Sentinel, Server, ServerOptions, until};
use tokio::time::Instant;

use crate::fixtures::value_on;

mod distance;
mod failovers;
mod healthy_servers;
mod leases;
mod members;
mod ordinary;
mod paused_replicas;
mod requirements;
mod routes;
mod sentinels;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// A long wait for a lock. It is shorter than the default lease, so a lock that was left behind fails the test.
const LONG: Duration = Duration::from_secs(25);

/// A port to which a proxy cannot connect.
const NOWHERE: u16 = 0;

/// Opens locks with their own connections, like another process.
async fn locks(url: &str) -> Locks {
    Locks::new(StoreBuilder::new(url).connect_timeout(5 * SECOND).response_timeout(5 * SECOND).open().await.unwrap())
}

/// Opens the lock `lock`.
fn lock(locks: &Locks, kind: Kind) -> LockHandle {
    locks.lock("lock").options(LockOptions::default().kind(kind))
}

fn at_least(count: u32) -> Quorum {
    Quorum::AtLeast(NonZeroU32::new(count).unwrap())
}

/// Returns the token that a server, which may be a replica, has for the lock `lock`.
fn holder(server: &Server) -> Option<String> {
    value_on(server, "lock").map(|token| String::from_utf8(token).unwrap())
}

/// Stops replication to a replica, which still answers clients.
fn cut_off(primary: &Server, replica: &Server) {
    replica.cut_off().unwrap();
    // This write gives the primary a larger offset than the replica, so that the replica cannot confirm anything later.
    primary.command::<u64>(&["DEL", "lock"]).unwrap();
}

/// Starts a primary with replicas.
fn primary_with(replicas: usize) -> (Server, Vec<Server>) {
    let primary = Server::start().unwrap();
    let replica = |_| Server::start_with(ServerOptions::following(primary.port())).unwrap();
    let replicas: Vec<_> = (0..replicas).map(replica).collect();
    until("the replicas to follow", || {
        let role: (String, u64, Vec<redis::Value>) = primary.command(&["ROLE"])?;
        Ok((role.2.len() == replicas.len()).then_some(()))
    })
    .unwrap();
    // The primary lists a replica up to a second before it passes writes on.
    primary.command::<()>(&["SET", "followed", "1"]).unwrap();
    for replica in &replicas {
        until("a write to arrive", || Ok(replica.command::<String>(&["GET", "followed"]).ok())).unwrap();
    }
    (primary, replicas)
}

/// Adds a replica that clients reach through a proxy.
fn replica_behind_proxy(primary: &Server) -> (Server, Proxy) {
    let address = Proxy::start(NOWHERE).unwrap();
    let replica = replica_announcing(primary, address.port());
    address.lead_to(replica.port());
    (replica, address)
}

/// Adds a replica that announces this port, and waits until it follows.
fn replica_announcing(primary: &Server, port: u16) -> Server {
    let options = ServerOptions::following(primary.port());
    let replica = Server::start_with(options.with(&["replica-announce-port", &port.to_string()])).unwrap();
    until("the replica to load the data", || Ok(replica.command::<String>(&["INFO"])?.contains("link_status:up").then_some(())))
        .unwrap();
    let key = format!("followed by {}", replica.port());
    primary.command::<()>(&["SET", &key, "1"]).unwrap();
    until("a write to arrive", || Ok(replica.command::<String>(&["GET", &key]).ok())).unwrap();
    replica
}
