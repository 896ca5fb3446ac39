//! Faults in which an address leads to another server than before.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bellwether_tests::{Server, ServerOptions, until};

use super::schedule::{FOLLOW_TIME, OldPrimary};
use super::{FaultLog, sleep_within};
use crate::clock::now;
use crate::history::{Failover, Service, Span};
use crate::lock_kind::TAGS;
use crate::network::{Effect, Redirect, Traffic};
use crate::servers::{SEEDS, Servers};

/// Replaces the primary of a managed store, and points the address at the new one. Returns when clients have to use it.
pub(super) fn move_address(servers: &mut Servers, old: OldPrimary, log: &mut FaultLog) -> Result<()> {
    let network = servers.network().clone();
    let new = u8::try_from(*servers.shard("")?.last().context("no replica")?)?;
    let (from, managed) = (now(), servers.managed()?);
    let replication = match old {
        OldPrimary::Follows(delay) => Some(Effect::Delay(delay)),
        OldPrimary::FallsBehind => Some(Effect::Hold),
        OldPrimary::StaysPrimary => None,
    };
    if let Some(effect) = replication {
        // This loses nothing, so it is not recorded as a failover, and excuses no overlap.
        managed.swap_roles()?;
        network.set(&[(Traffic::FromServersTo(new), effect)]);
        managed.move_address(&network);
    } else {
        managed.promote_replica()?;
        managed.move_address(&network);
        std::thread::sleep(FOLLOW_TIME);
        let span = Span { from, to: now() };
        log.failovers.extend(TAGS.map(|tag| Failover { tag: tag.to_owned(), span, by_operator: true }));
    }
    // Each lock waits for the only replica. A delay holds up each chunk in turn, so that replica soon lags by seconds.
    log.next_phase(match old {
        OldPrimary::StaysPrimary | OldPrimary::Follows(Duration::ZERO) => Service::Prompt,
        OldPrimary::Follows(_) | OldPrimary::FallsBehind => Service::Unreplicated,
    });
    Ok(())
}

/// Kills the primary of a lock in a cluster, and gives its address to a server of another application for `time` after
/// the failover.
pub(super) fn lend_to_stranger(
    servers: &mut Servers,
    lock: &str,
    time: Duration,
    end: Instant,
    log: &mut FaultLog,
) -> Result<()> {
    let network = servers.network().clone();
    let index = *servers.shard(lock)?.first().context("no primary")?;
    let address = servers.server(index)?.announced();
    // A client that starts now could not know which of two clusters among its seeds is meant.
    let stranger = if SEEDS.contains(&index) { Server::start()? } else { start_cluster_of_one(address)? };
    network.redirect(Some(Redirect { address, server: u8::try_from(index)?, port: stranger.port() }));
    let served = serve_without_primary(servers, lock, log).map(|()| sleep_within(time, end));
    // The old primary returns with an old map of the slots.
    log.store_fails();
    network.redirect(None);
    log.keys_at_strangers.extend(stranger.command::<Vec<String>>(&["KEYS", "*"])?);
    served.map(drop)
}

fn serve_without_primary(servers: &mut Servers, lock: &str, log: &mut FaultLog) -> Result<()> {
    let cluster = servers.cluster()?;
    cluster.kill_primary_of(lock)?;
    // Quorum locks need the remaining replica.
    until("the replica to follow the new primary", || {
        let replication: String = cluster.primary_of(lock)?.command(&["INFO", "replication"])?;
        Ok(replication.contains("state=online").then_some(()))
    })?;
    log.detect_failovers(servers);
    log.store_serves();
    Ok(())
}

/// Starts another cluster, whose only node announces `address`.
fn start_cluster_of_one(address: u16) -> Result<Server> {
    let options = ServerOptions { announce: Some(address), ..ServerOptions::default() };
    let node = Server::start_with(options.with(&["cluster-enabled", "yes"]).with(&["cluster-announce-ip", "127.0.0.1"]))?;
    let slots: Vec<_> = (0..16384).map(|slot| slot.to_string()).collect();
    let words: Vec<_> = ["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str)).collect();
    node.command::<()>(&words)?;
    until("the other cluster to serve", || {
        Ok(node.command::<String>(&["CLUSTER", "INFO"])?.contains("cluster_state:ok").then_some(()))
    })?;
    Ok(node)
}
