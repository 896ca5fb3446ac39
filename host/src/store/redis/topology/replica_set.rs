//! The replicas that a lock of kind quorum reckons with. These are pure rules.
//!
//! They are stricter than those of the [roster](super::roster): a replica that is gone counts until the Sentinels or the cluster have given it
//! up, or else for a minute.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::replication::Replication;
use super::roster::RECENTLY_LEFT;
use super::shard_members::may_return;
use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::sentinel::reply::{KnownReplicas, PrimaryStatus};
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
    pub(super) fn count<'a>(
        &self,
        listed: usize,
        following: impl Iterator<Item = &'a Endpoint>,
        nodes: Option<&str>,
        is_primary: impl Fn(&Endpoint) -> bool,
    ) -> usize {
        match self {
            Self::Primary { inherited } => {
                listed.saturating_sub(inherited.iter().filter(|address| is_primary(address)).count()).max(following.count())
            }
            Self::Sentinels { given_up, aliases } => {
                listed.saturating_sub(*aliases).max(following.filter(|address| !given_up.contains(address)).count())
            }
            Self::SilentSentinels { aliases } => listed.saturating_sub(*aliases).max(following.count()),
            Self::Cluster { absent } => {
                let expected = absent.iter().filter(|id| nodes.is_none_or(|nodes| may_return(id, nodes))).count();
                (listed + expected).max(following.count())
            }
        }
    }
}

/// Makes the set of a primary outside a cluster, from what the primary and its Sentinels have said.
#[derive(Debug, Default)]
pub(super) struct ReplicaList {
    /// The run id of the primary, and the replicas that it has named last.
    run_id: String,
    named: Vec<Endpoint>,
    seen: SeenReplicas,
    reported: Option<Reported>,
    most: usize,
    set: Option<Result<ReplicaSet, RequestError>>,
}

/// What the Sentinels have said last.
#[derive(Debug)]
struct Reported {
    /// The primary that they were asked about, and when.
    run_id: String,
    asked: Instant,
    known: Result<KnownReplicas, RequestError>,
    /// Whether none has answered that question, so that `known` is an earlier answer.
    are_silent: bool,
}

/// Returns the server at the address of a replica.
type ServerAt<'a> = &'a mut dyn FnMut(&Endpoint) -> Arc<Server>;

impl ReplicaList {
    /// The set, if it is known, or why it is not.
    pub(super) fn replica_set(&self) -> Option<Result<ReplicaSet, RequestError>> {
        self.set.clone()
    }

    pub(super) fn has(&self, replica: &Arc<Server>) -> bool {
        matches!(&self.set, Some(Ok(set)) if set.replicas.iter().any(|known| Arc::ptr_eq(known, replica)))
    }

    /// Records what the primary with this run id has said in reply to a question of `asked`.
    pub(super) fn record_statement(
        &mut self,
        run_id: Result<&str, RequestError>,
        said: &Replication,
        asked: Instant,
        has_sentinels: bool,
        server_at: ServerAt<'_>,
    ) {
        let online = said.followers.iter().filter(|line| line.is_online && !line.is_tool());
        self.named = online.map(|line| line.address.clone()).collect();
        run_id.as_deref().unwrap_or_default().clone_into(&mut self.run_id);
        if let Err(fault) = run_id {
            self.set = Some(Err(fault));
        } else if has_sentinels {
            self.list_reported(server_at);
        } else if !self.named.is_empty() && self.named.iter().all(|address| address.port == 0) {
            let why = "it hides its replicas, so a quorum lock cannot ask them: use kind simple";
            self.set = Some(Err(RequestError::Unexpected(why.to_owned())));
        } else {
            let (addresses, source) = self.seen.update(&self.run_id, &self.named, asked);
            self.list(&addresses, source, asked, server_at);
        }
    }

    /// Records what the Sentinels think of the primary with this run id, as of a question of `asked`.
    pub(super) fn record_status(
        &mut self,
        run_id: &str,
        status: Result<PrimaryStatus, RequestError>,
        asked: Instant,
        server_at: ServerAt<'_>,
    ) {
        let before = self.reported.take().filter(|before| before.run_id == run_id).and_then(|before| before.known.ok());
        let are_silent = matches!(status, Err(RequestError::Unreachable(_) | RequestError::Lost(_) | RequestError::TimedOut(_)));
        let known = match (status, before) {
            (Ok(PrimaryStatus::Primary(known)), _) => Ok(known),
            (Ok(_), _) => Err(RequestError::Unreachable("not all Sentinels name the server as their primary".to_owned())),
            (Err(_), Some(mut known)) if are_silent => {
                known.in_service.append(&mut known.given_up);
                Ok(known)
            }
            (Err(fault), _) => Err(fault),
        };
        self.reported = Some(Reported { run_id: run_id.to_owned(), asked, known, are_silent });
        self.list_reported(server_at);
    }

    fn list_reported(&mut self, server_at: ServerAt<'_>) {
        match self.reported.as_mut().filter(|reported| reported.run_id == self.run_id) {
            None => self.set = None,
            Some(Reported { known: Err(fault), .. }) => self.set = Some(Err(fault.clone())),
            Some(Reported { known: Ok(known), asked, are_silent, .. }) => {
                // Sentinels look for new replicas only every 10 s.
                for replica in &self.named {
                    if !known.in_service.contains(replica) && !known.given_up.contains(replica) {
                        known.in_service.push(replica.clone());
                    }
                }
                let (KnownReplicas { in_service, given_up, aliases }, asked) = (known.clone(), *asked);
                let source =
                    if *are_silent { Source::SilentSentinels { aliases } } else { Source::Sentinels { given_up, aliases } };
                self.list(&in_service, source, asked, server_at);
            }
        }
    }

    fn list(&mut self, addresses: &[Endpoint], source: Source, asked: Instant, server_at: ServerAt<'_>) {
        let given_up = if let Source::Sentinels { given_up, .. } = &source { given_up.len() } else { 0 };
        self.most = self.most.max(addresses.len() + given_up);
        let replicas = addresses.iter().map(server_at).collect();
        self.set = Some(Ok(ReplicaSet { replicas, source: Arc::new(source), most: self.most, asked }));
    }
}

/// The replicas that primaries have named: for each, the run id of the last one that did, and when it was first missed.
#[derive(Debug, Default)]
struct SeenReplicas(HashMap<Endpoint, (String, Option<Instant>)>);

impl SeenReplicas {
    /// The replicas that follow the primary with this run id at `now`, and those that did until recently: a replica may leave because
    /// it becomes the primary.
    fn update(&mut self, run_id: &str, following: &[Endpoint], now: Instant) -> (Vec<Endpoint>, Source) {
        self.0.retain(|_, (_, missed)| now.saturating_duration_since(*missed.get_or_insert(now)) < RECENTLY_LEFT);
        self.0.extend(following.iter().map(|replica| (replica.clone(), (run_id.to_owned(), None))));
        let inherited = self.0.iter().filter(|(_, (primary, _))| primary != run_id).map(|(replica, _)| replica.clone()).collect();
        (self.0.keys().cloned().collect(), Source::Primary { inherited })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(ports: &[u16]) -> Vec<Endpoint> {
        ports.iter().map(|port| Endpoint { host: "a".into(), port: *port }).collect()
    }

    #[test]
    fn replica_that_has_left_counts_for_a_minute_after_it_was_first_missed() {
        let (mut seen, now, both) = (SeenReplicas::default(), Instant::now(), addresses(&[1, 2]));
        let mut count = |following, time| seen.update("primary", following, now + time).0.len();
        assert_eq!(count(&both, Duration::ZERO), 2);
        assert_eq!(count(&both[..1], 10 * RECENTLY_LEFT), 2, "the process was idle");
        assert_eq!(count(&both[..1], 10 * RECENTLY_LEFT + RECENTLY_LEFT / 2), 2);
        assert_eq!(count(&both[..1], 11 * RECENTLY_LEFT), 1);
    }

    #[test]
    fn replica_that_follows_counts_before_any_list_has_it() {
        for source in [
            Source::Primary { inherited: Vec::new() },
            Source::Sentinels { given_up: Vec::new(), aliases: 0 },
            Source::SilentSentinels { aliases: 0 },
            Source::Cluster { absent: Vec::new() },
        ] {
            assert_eq!(source.count(1, addresses(&[1, 2]).iter(), None, |_| false), 2, "{source:?}");
            assert_eq!(source.count(2, addresses(&[1]).iter(), None, |_| true), 2, "{source:?}");
        }
    }

    #[test]
    fn replica_count_omits_the_promoted_one_aliases_and_those_given_up() {
        let promoted = Source::Primary { inherited: addresses(&[2, 3]) };
        assert_eq!(promoted.count(3, addresses(&[1]).iter(), None, |address| address.port == 2), 2);
        let sentinels = Source::Sentinels { given_up: addresses(&[2]), aliases: 1 };
        assert_eq!(sentinels.count(2, addresses(&[1, 2]).iter(), None, |_| false), 1);
        let cluster = Source::Cluster { absent: vec!["gone".into()] };
        assert_eq!([None, Some("")].map(|nodes| cluster.count(1, [].iter(), nodes, |_| false)), [2, 1]);
    }
}
