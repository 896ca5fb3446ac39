//! The replicas of one primary, and how many of them a quorum has to reckon with.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::shard_members::may_return;
use crate::store::address::Endpoint;
use crate::store::redis::server::Server;

/// How long before a poll its list may have been requested. In each poll the primary says itself which replicas follow it, so a list
/// of this age lacks only a replica that has come and gone since.
const MOST_AGE: Duration = Duration::from_secs(1);

/// The age at which a list is requested again. It is less than [`MOST_AGE`], so that a busy process never waits for a list.
pub(super) const DUE: Duration = Duration::from_millis(800);

/// The replicas of one primary. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaSet {
    /// The addresses to ask.
    pub(super) replicas: Arc<[Arc<Server>]>,
    pub(super) source: Arc<Source>,
    /// The highest number that there ever was.
    pub(super) most: usize,
    /// When they were requested.
    pub(super) asked: Instant,
}

/// The source of a list of replicas, and what else that source has reported.
#[derive(Debug)]
pub(super) enum Source {
    /// The primary itself. Only an earlier primary has named the addresses that are `inherited`, so one may be that of its successor.
    Primary { inherited: Vec<Endpoint> },
    /// The Sentinels. Of the addresses, `aliases` lead to a replica that has another one too.
    Sentinels { given_up: Vec<Endpoint>, aliases: usize },
    /// No Sentinel answers, so nobody can say that a replica is down. The list has all that they knew, and all that follow.
    SilentSentinels { aliases: usize },
    /// The nodes of a cluster. They no longer name the nodes with the ids that are `absent`.
    Cluster { absent: Vec<String> },
}

impl ReplicaSet {
    /// Whether it is time for a refresh.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.asked) > DUE
    }

    /// Whether it may decide a poll that began at `begun`. Nothing newer can be had from Sentinels that do not answer.
    pub(super) fn decides(&self, begun: Instant) -> bool {
        begun.saturating_duration_since(self.asked) <= MOST_AGE || matches!(*self.source, Source::SilentSentinels { .. })
    }
}

impl Source {
    /// Whether [`Self::count`] needs the reply to `CLUSTER NODES`.
    pub(super) fn needs_nodes(&self) -> bool {
        matches!(self, Self::Cluster { absent } if !absent.is_empty())
    }

    /// How many replicas there are, if this source has `listed` that many addresses, and the primary says that these are `following`
    /// it. `nodes` is its reply to `CLUSTER NODES`, and `is_primary` tells whether an address has led to the primary itself.
    ///
    /// An address that leads to a wrong server still counts, because the replica that announced it may exist and take over.
    pub(super) fn count(
        &self,
        listed: usize,
        following: &[Endpoint],
        nodes: Option<&str>,
        is_primary: impl Fn(&Endpoint) -> bool,
    ) -> usize {
        match self {
            Self::Primary { inherited } => {
                listed.saturating_sub(inherited.iter().filter(|address| is_primary(address)).count()).max(following.len())
            }
            Self::Sentinels { given_up, aliases } => {
                listed.saturating_sub(*aliases).max(following.iter().filter(|address| !given_up.contains(address)).count())
            }
            Self::SilentSentinels { aliases } => listed.saturating_sub(*aliases).max(following.len()),
            Self::Cluster { absent } => {
                let expected = absent.iter().filter(|id| nodes.is_none_or(|nodes| may_return(id, nodes))).count();
                (listed + expected).max(following.len())
            }
        }
    }
}

/// The replicas by address. A server that is still a replica after a refresh keeps its connections.
#[derive(Debug, Default)]
pub(super) struct ReplicaServers(HashMap<Endpoint, Arc<Server>>);

impl ReplicaServers {
    /// The replica at an address.
    pub(super) fn get(&mut self, endpoint: &Endpoint, new: impl FnOnce(Endpoint) -> Arc<Server>) -> Arc<Server> {
        self.0.entry(endpoint.clone()).or_insert_with(|| new(endpoint.clone())).clone()
    }

    /// Drops the others.
    pub(super) fn retain(&mut self, kept: impl Fn(&Arc<Server>) -> bool) {
        self.0.retain(|_, server| kept(server));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(ports: &[u16]) -> Vec<Endpoint> {
        ports.iter().map(|port| Endpoint { host: "a".into(), port: *port }).collect()
    }

    #[test]
    fn replica_that_follows_counts_before_any_list_has_it() {
        for source in [
            Source::Primary { inherited: Vec::new() },
            Source::Sentinels { given_up: Vec::new(), aliases: 0 },
            Source::SilentSentinels { aliases: 0 },
            Source::Cluster { absent: Vec::new() },
        ] {
            assert_eq!(source.count(1, &addresses(&[1, 2]), None, |_| false), 2, "{source:?}");
            assert_eq!(source.count(2, &addresses(&[1]), None, |_| true), 2, "{source:?}");
        }
    }

    #[test]
    fn replica_count_omits_the_promoted_one_aliases_and_those_given_up() {
        let promoted = Source::Primary { inherited: addresses(&[2, 3]) };
        assert_eq!(promoted.count(3, &addresses(&[1]), None, |address| address.port == 2), 2);
        let sentinels = Source::Sentinels { given_up: addresses(&[2]), aliases: 1 };
        assert_eq!(sentinels.count(2, &addresses(&[1, 2]), None, |_| false), 1);
        let cluster = Source::Cluster { absent: vec!["gone".into()] };
        assert_eq!([None, Some("")].map(|nodes| cluster.count(1, &[], nodes, |_| false)), [2, 1]);
    }
}
