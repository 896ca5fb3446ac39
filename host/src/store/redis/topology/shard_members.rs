//! The nodes of a shard of a cluster, including those that the map of slots leaves out for a moment.
//!
//! After a failover the map names the replicas of the new primary one by one, as the gossip about them arrives. It omits a replica
//! that has failed in the same way, so only `CLUSTER NODES` tells the two apart.

use std::time::Duration;

use tokio::time::Instant;

/// How long a node that the map omits is expected back. Gossip takes half of this at the default `cluster-node-timeout`. A longer
/// time would cost holders their locks while an old primary loads all data again.
const EXPECTED_BACK: Duration = Duration::from_secs(15);

/// The nodes of one shard, by their ids.
#[derive(Debug, Default)]
pub(super) struct ShardMembers {
    /// The primary and the replicas that the map names.
    listed: Vec<String>,
    /// The nodes that an earlier map named, and when each was first missed.
    absent: Vec<(String, Instant)>,
}

impl ShardMembers {
    /// The shard that a map of `now` describes. `before` are the shards of the previous map.
    pub(super) fn new<'a>(primary: &str, replicas: &[String], mut before: impl Iterator<Item = &'a Self>, now: Instant) -> Self {
        let listed: Vec<_> = replicas.iter().cloned().chain([primary.to_owned()]).collect();
        let former = before.find(|shard| shard.all(now).any(|(id, _)| id == primary));
        let absent = former.into_iter().flat_map(|shard| shard.all(now));
        let absent = absent.filter(|(id, missed)| !listed.contains(id) && now.saturating_duration_since(*missed) < EXPECTED_BACK);
        let absent = absent.map(|(id, missed)| (id.clone(), missed)).collect();
        Self { listed, absent }
    }

    /// The nodes that are expected back.
    pub(super) fn absent(&self) -> Vec<String> {
        self.absent.iter().map(|(id, _)| id.clone()).collect()
    }

    /// All nodes, and since when each is missed if the map of `now` omits it.
    fn all(&self, now: Instant) -> impl Iterator<Item = (&String, Instant)> {
        self.listed.iter().map(move |id| (id, now)).chain(self.absent.iter().map(|(id, missed)| (id, *missed)))
    }
}

/// Whether an absent node can still become a replica of the primary that sent `nodes`, its reply to `CLUSTER NODES`. It cannot if
/// it has failed, was removed, or serves another shard.
pub(super) fn may_return(id: &str, nodes: &str) -> bool {
    let node = |id: &str| nodes.lines().filter_map(NodeLine::parse).find(|node| node.id == id);
    let has_other_slots = |node: &NodeLine<'_>| node.has_slots && !node.has_flag("myself");
    node(id).is_some_and(|absent| {
        !absent.has_flag("fail") && !has_other_slots(&absent) && !node(absent.primary).as_ref().is_some_and(has_other_slots)
    })
}

/// A line of the reply to `CLUSTER NODES`.
pub(super) struct NodeLine<'a> {
    pub(super) id: &'a str,
    flags: &'a str,
    primary: &'a str,
    has_slots: bool,
}

impl<'a> NodeLine<'a> {
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.split_ascii_whitespace();
        Some(Self { id: words.next()?, flags: words.nth(1)?, primary: words.next()?, has_slots: words.nth(4).is_some() })
    }

    pub(super) fn has_flag(&self, wanted: &str) -> bool {
        self.flags.split(',').any(|flag| flag == wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_expects_its_nodes_back_for_a_while_after_a_failover() {
        let now = Instant::now();
        let shard = |primary, replicas: &[&str], before: &[&ShardMembers], now| {
            let replicas: Vec<_> = replicas.iter().map(ToString::to_string).collect();
            ShardMembers::new(primary, &replicas, before.iter().copied(), now)
        };
        let (other, whole) = (shard("x", &["y"], &[], now), shard("a", &["b", "c"], &[], now));
        // The time counts from the first map without them, however old the one before is.
        let later = now + 10 * EXPECTED_BACK;
        let promoted = shard("b", &[], &[&other, &whole], later);
        assert_eq!(promoted.absent(), ["c", "a"]);
        let followed = shard("b", &["c"], &[&other, &promoted], later + EXPECTED_BACK / 2);
        assert_eq!(followed.absent(), ["a"]);
        assert!(shard("b", &["c"], &[&followed], later + EXPECTED_BACK).absent().is_empty());
    }

    #[test]
    fn absent_node_may_return_unless_it_has_failed_or_serves_another_shard() {
        let nodes = "me a:1@2 myself,master - 0 0 9 connected 0-9\nother a:1@2 master - 0 0 2 connected 10-19\n\
            former a:1@2 master - 0 0 1 connected\nlate a:1@2 slave former 0 0 1 connected\nmine a:1@2 slave me 0 0 9 connected\n\
            silent a:1@2 master,fail? - 0 0 1 connected\ndead a:1@2 master,fail - 0 0 1 disconnected\n\
            moved a:1@2 slave other 0 0 2 connected\n";
        for id in ["former", "late", "mine", "silent"] {
            assert!(may_return(id, nodes), "{id}");
        }
        for id in ["dead", "moved", "other", "forgotten"] {
            assert!(!may_return(id, nodes), "{id}");
        }
    }
}
