//! What a server reports about itself and the owners of all slots.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use redis::Value;
use tokio::time::Instant;

use super::coverage::SlotSet;
use crate::store::address::Endpoint;
use crate::store::redis::connection::OpenConnection;
use crate::store::redis::connection::request_error::{RequestError, lines, unexpected_reply};
use crate::store::redis::server::Server;
use crate::store::redis::topology::Topology;
use crate::store::redis::topology::role::Role;
use crate::store::redis::topology::slots::{self, SLOTS, Shard, shards};

/// One node's view of the slots. Nodes are identified by their ids, which are the same everywhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct View {
    /// The node.
    pub(super) me: String,
    /// Its own slots.
    pub(super) own: SlotSet,
    /// The slots of each node. As ranges, because each of hundreds of nodes may report hundreds of them.
    pub(super) owners: HashMap<String, Vec<RangeInclusive<u16>>>,
    /// Its own slots that are being migrated, and the importing node of each.
    pub(super) migrating: HashMap<u16, String>,
    /// The slots that it is importing.
    pub(super) importing: SlotSet,
    /// The addresses of the importing nodes.
    pub(super) receivers: HashMap<String, Endpoint>,
}

impl View {
    /// Asks the server behind a connection.
    pub(super) async fn of(
        topology: &Topology,
        server: &Server,
        live: &OpenConnection,
        deadline: Instant,
    ) -> Result<Self, RequestError> {
        let asked = server.connector.endpoint();
        match topology {
            Topology::One(_) => Ok(single_server(Role::of(live, deadline).await?)),
            Topology::Many(_) => match live.send(redis::cmd("CLUSTER").arg("NODES"), deadline).await? {
                Value::ServerError(error) if RequestError::Answer(error.clone()).is_withheld() => {
                    tracing::debug!(?error, "the server does not report which slots are being migrated (CLUSTER NODES)");
                    of_shards(shards(&live.send(redis::cmd("CLUSTER").arg("SLOTS"), deadline).await?, asked)?, asked)
                }
                reply => {
                    of_nodes(&lines(&reply, "a list of nodes")?, asked).ok_or_else(|| unexpected_reply("a list of nodes", &reply))
                }
            },
        }
    }

    pub(super) fn new(me: String, owners: HashMap<String, Vec<RangeInclusive<u16>>>) -> Self {
        let mut view = Self {
            me,
            own: SlotSet::NONE,
            owners,
            migrating: HashMap::new(),
            importing: SlotSet::NONE,
            receivers: HashMap::new(),
        };
        view.own = view.slots_of(&view.me);
        view
    }

    /// The slots that a node has.
    pub(super) fn slots_of(&self, id: &str) -> SlotSet {
        self.owners.get(id).into_iter().flatten().cloned().flatten().collect()
    }

    /// The slots that any node has.
    pub(super) fn named(&self) -> SlotSet {
        self.owners.values().flatten().cloned().flatten().collect()
    }
}

/// The view of a single server, which has all slots. After a change of its role it counts as another server. A server that does not
/// report its role may be a proxy that scans the keys of many.
fn single_server(role: Role) -> View {
    let me = match role {
        Role::Primary => "primary",
        Role::Replica => "replica",
        Role::Unknown => "",
    };
    View::new(me.to_owned(), HashMap::from([(me.to_owned(), std::iter::once(0..=SLOTS - 1).collect())]))
}

/// The view from `CLUSTER SLOTS`, for users who may not run `CLUSTER NODES`.
fn of_shards(shards: Vec<Shard>, asked: Option<&Endpoint>) -> Result<View, RequestError> {
    let own = shards.iter().find(|shard| Some(&shard.primary) == asked);
    let me = own.map(|shard| shard.id.clone()).ok_or_else(|| RequestError::Unreachable("a node no longer has slots".into()))?;
    let mut owners: HashMap<String, Vec<_>> = HashMap::new();
    for shard in shards {
        owners.entry(shard.id).or_default().push(shard.slots);
    }
    Ok(View::new(me, owners))
}

/// Parses the reply to `CLUSTER NODES` of the node `asked`.
fn of_nodes(text: &str, asked: Option<&Endpoint>) -> Option<View> {
    let (mut me, mut migrating, mut importing) = (None, HashMap::new(), SlotSet::NONE);
    let mut owners: HashMap<String, Vec<_>> = HashMap::new();
    let mut addresses = HashMap::new();
    for line in text.lines() {
        let words: Vec<_> = line.split_ascii_whitespace().collect();
        let [id, address, flags, _, _, _, _, _, slots @ ..] = words.as_slice() else { return None };
        if flags.split(',').any(|flag| flag == "myself") {
            me = Some((*id).to_owned());
        }
        addresses.insert(*id, *address);
        for slot in slots {
            if let Some((slot, to)) = parse_migration(slot, "->-") {
                migrating.insert(slot.parse().ok()?, to.to_owned());
            } else if let Some((slot, _)) = parse_migration(slot, "-<-") {
                importing.insert(slot.parse().ok()?);
            } else {
                let (first, last) = slot.split_once('-').unwrap_or((slot, slot));
                owners.entry((*id).to_owned()).or_default().push(first.parse().ok()?..=last.parse().ok()?);
            }
        }
    }
    let receiver = |id: &String| Some((id.clone(), endpoint(addresses.get(id.as_str())?, asked)?));
    let receivers = migrating.values().filter_map(receiver).collect();
    Some(View { migrating, importing, receivers, ..View::new(me?, owners) })
}

/// Parses `[93->-id]` or `[93-<-id]`: the slot and the node.
fn parse_migration<'a>(slot: &'a str, arrow: &str) -> Option<(&'a str, &'a str)> {
    slot.strip_prefix('[')?.strip_suffix(']')?.split_once(arrow)
}

/// Parses the host and port of `10.0.0.1:6379@16379,name`.
fn endpoint(address: &str, asked: Option<&Endpoint>) -> Option<Endpoint> {
    slots::parse_address(address.split(['@', ',']).next()?, asked)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn cluster_nodes_reply_is_parsed() {
        // From a real server, with shorter ids.
        let text = "a1 127.0.0.1:7001@17001 myself,master - 0 0 1 connected 0-5460 5462 [93->-b2] [77-<-b2]\n\
                    c3 127.0.0.1:7003@17003,,shard-id=x slave a1 0 1426238317239 4 connected\n\
                    b2 :7002@17002,host,shard-id=y master - 0 1426238316232 2 connected 5461 5463-16383\n";
        let asked = Endpoint { host: "here".into(), port: 7001 };
        let view = of_nodes(text, Some(&asked)).unwrap();
        assert_eq!((view.me.as_str(), view.owners.len()), ("a1", 2));
        assert_eq!(view.own, (0..=5460).chain([5462]).collect());
        assert_eq!((view.slots_of("b2"), view.named()), (SlotSet::ALL.without(&view.own), SlotSet::ALL));
        assert_eq!((view.migrating, view.importing), (HashMap::from([(93, "b2".into())]), [77].into_iter().collect()));
        assert_eq!(view.receivers, HashMap::from([("b2".into(), Endpoint { host: "here".into(), port: 7002 })]));
        for invalid in
            ["", "a1 127.0.0.1:7001@17001 myself,master - 0 0 1\n", &text.replace("5462", "x"), &text.replace("93", "")]
        {
            assert_eq!(of_nodes(invalid, Some(&asked)), None, "{invalid}");
        }
    }

    #[test]
    fn server_counts_as_another_after_a_role_change() {
        let primary = single_server(Role::Primary);
        assert_eq!(primary.own, SlotSet::ALL);
        assert_ne!(primary.me, single_server(Role::Replica).me);
    }
}
