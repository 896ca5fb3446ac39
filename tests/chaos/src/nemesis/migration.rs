//! Moves a slot to another primary of the cluster, as resharding does.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bellwether_tests::{Cluster, Server};

use super::schedule::Pace;
use super::{FaultLog, sleep_within};
use crate::servers::Servers;

/// The time between two keys of a steady migration.
const KEY_INTERVAL: Duration = Duration::from_millis(50);

/// Moves the slot of a lock within `time`.
pub(super) fn move_slot(
    servers: &mut Servers,
    lock: &str,
    pace: Pace,
    time: Duration,
    end: Instant,
    log: &mut FaultLog,
) -> Result<()> {
    // Before Redis 8, a replica knows nothing of a migration. If it took over on a busy machine, the moved keys were lost.
    let cluster = servers.cluster()?;
    let [_, node_timeout]: [String; 2] = cluster.primary_of(lock)?.command(&["CONFIG", "GET", "cluster-node-timeout"])?;
    set_node_timeout(cluster, "600000")?;
    cluster.wait_until_whole()?;
    log.detect_failovers(servers);
    migrate(servers.cluster()?, lock, pace, end.min(Instant::now() + time))?;
    // The slot has another primary, which has a new epoch. That is no failover, and excuses nothing.
    log.accept_primaries(servers);
    set_node_timeout(servers.cluster()?, &node_timeout)
}

fn set_node_timeout(cluster: &Cluster, millis: &str) -> Result<()> {
    cluster.nodes().iter().try_for_each(|node| node.command(&["CONFIG", "SET", "cluster-node-timeout", millis]))
}

fn migrate(cluster: &Cluster, lock: &str, pace: Pace, end: Instant) -> Result<()> {
    let from = cluster.primary_of(lock)?;
    let to = cluster.primaries()?.into_iter().find(|to| to.port() != from.port()).context("there is only one primary")?;
    if matches!(pace, Pace::Steady(seed) if seed % 2 == 0) && cluster.move_atomically(lock, to)? {
        return Ok(());
    }
    let slot = from.command::<u16>(&["CLUSTER", "KEYSLOT", lock])?.to_string();
    let migration = cluster.begin_move_to(lock, to)?;
    let mut keys: Vec<String> = from.command(&["CLUSTER", "GETKEYSINSLOT", &slot, "1000"])?;
    let (Pace::Steady(seed) | Pace::Interrupted(seed)) = pace;
    keys.sort_unstable();
    fastrand::Rng::with_seed(seed).shuffle(&mut keys);
    if matches!(pace, Pace::Interrupted(_)) {
        keys.truncate(keys.len() / 2);
    }
    for key in &keys {
        move_key(from, to, key)?;
        if matches!(pace, Pace::Steady(_)) && !sleep_within(KEY_INTERVAL, end) {
            break;
        }
    }
    if matches!(pace, Pace::Interrupted(_)) {
        sleep_within(Duration::MAX, end);
    }
    migration.finish()
}

/// Moves a key, unless it is gone.
fn move_key(from: &Server, to: &Server, key: &str) -> Result<()> {
    from.command::<String>(&["MIGRATE", "127.0.0.1", &to.announced().to_string(), "", "0", "5000", "KEYS", key]).map(drop)
}
