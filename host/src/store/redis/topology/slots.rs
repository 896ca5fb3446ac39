//! The hash slots of a cluster, and the map from slots to nodes.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use crc::{CRC_16_XMODEM, Crc, Table};
use redis::Value;
use tokio::time::Instant;

use super::replica_set::{ReplicaSet, Source};
use super::shard_members::ShardMembers;
use crate::names::{LockKeys, hash_tag};
use crate::store::address::Endpoint;
use crate::store::redis::connection::Path;
use crate::store::redis::connection::request_error::{RequestError, reply_error, unexpected_reply};
use crate::store::redis::server::Server;

/// The number of slots of a cluster.
pub(crate) const SLOTS: u16 = 16384;

/// The slot of a key.
pub(crate) fn slot(key: &str) -> u16 {
    CRC.checksum(hash_tag(key).unwrap_or(key).as_bytes()) % SLOTS
}

/// The checksum of the Redis Cluster specification. It uses a table for 16 bytes at a time, because a large call hashes all of its
/// keys.
static CRC: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// The slots of one primary, and its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shard {
    pub(crate) slots: RangeInclusive<u16>,
    pub(crate) primary: Endpoint,
    /// The id of the primary, which does not depend on its address.
    pub(crate) id: String,
    pub(crate) replicas: Vec<Endpoint>,
    pub(crate) replica_ids: Vec<String>,
}

/// Parses the reply to `CLUSTER SLOTS` of the node `asked`.
pub(crate) fn shards(reply: &Value, asked: Option<&Endpoint>) -> Result<Vec<Shard>, RequestError> {
    let Value::Array(entries) = reply else { return Err(reply_error("a map of slots", reply)) };
    entries.iter().map(|entry| shard(entry, asked).ok_or_else(|| unexpected_reply("a range of slots", entry))).collect()
}

fn shard(entry: &Value, asked: Option<&Endpoint>) -> Option<Shard> {
    let Value::Array(parts) = entry else { return None };
    let [Value::Int(first), Value::Int(last), primary, replicas @ ..] = parts.as_slice() else { return None };
    Some(Shard {
        slots: u16::try_from(*first).ok()?..=u16::try_from(*last).ok()?,
        primary: node(primary, asked)?,
        id: id(primary)?,
        // A replica that has no address yet is left out.
        replicas: replicas.iter().filter_map(|replica| node(replica, asked)).collect(),
        replica_ids: replicas.iter().filter(|replica| node(replica, asked).is_some()).filter_map(id).collect(),
    })
}

fn node(entry: &Value, asked: Option<&Endpoint>) -> Option<Endpoint> {
    let Value::Array(parts) = entry else { return None };
    let [host, Value::Int(port), ..] = parts.as_slice() else { return None };
    let host = match host {
        Value::BulkString(host) => String::from_utf8_lossy(host).into_owned(),
        _ => String::new(),
    };
    Some(Endpoint { host: known_host(host, asked)?, port: u16::try_from(*port).ok()? })
}

fn id(entry: &Value) -> Option<String> {
    let Value::Array(parts) = entry else { return None };
    let [_, _, Value::BulkString(id), ..] = parts.as_slice() else { return None };
    Some(String::from_utf8_lossy(id).into_owned())
}

/// Parses a `MOVED` or `ASK` error of the node `asked`: the slot and its server.
pub(crate) fn redirection(details: &str, asked: Option<&Endpoint>) -> Option<(u16, Endpoint)> {
    let (slot, address) = details.split_once(' ')?;
    Some((slot.parse().ok()?, parse_address(address, asked)?))
}

/// Parses `HOST:PORT` as the node `asked` reports it.
pub(crate) fn parse_address(address: &str, asked: Option<&Endpoint>) -> Option<Endpoint> {
    let (host, port) = address.rsplit_once(':')?;
    Some(Endpoint { host: known_host(host.to_owned(), asked)?, port: port.parse().ok()? })
}

/// A node that does not know its own address leaves it out. It is then the one by which the node was reached.
fn known_host(host: String, asked: Option<&Endpoint>) -> Option<String> {
    if host.is_empty() || host == "?" { asked.map(|asked| asked.host.clone()) } else { Some(host) }
}

/// Two of these locks with different slots, if there are any.
pub(crate) fn in_different_slots(locks: &[LockKeys]) -> Option<(&LockKeys, &LockKeys)> {
    let first = locks.first()?;
    Some((first, locks.iter().find(|other| slot(other.key()) != slot(first.key()))?))
}

/// How long a node may still have keys of a slot that belongs to another, after the last request for such a key was redirected
/// there.
const IMPORTED: Duration = Duration::from_mins(1);

/// The map of a cluster. It only saves redirections: an outdated map does no harm, because nodes redirect requests for keys that
/// they do not have.
#[derive(Debug, Default)]
pub(super) struct SlotMap {
    /// For each slot, the index of its primary.
    owners: Vec<u16>,
    primaries: Vec<Node>,
    /// For each slot, the highest number of replicas that were ever in service.
    most: Vec<u8>,
    /// Nodes that are importing slots which still belong to others, as far as redirections named them, and when that was.
    importing: Vec<(Arc<Server>, Instant)>,
    /// When the map was requested.
    asked: Option<Instant>,
}

/// A primary.
#[derive(Debug)]
struct Node {
    server: Arc<Server>,
    /// Unknown for a node that is known only from a redirection.
    replicas: Option<Arc<[Arc<Server>]>>,
    members: ShardMembers,
}

impl SlotMap {
    /// The node that has a slot.
    pub(super) fn owner(&self, slot: u16) -> Option<Arc<Server>> {
        // If no node is known to have it, any node can say which one has, or that none has.
        self.node(slot).or(self.primaries.first()).map(|node| node.server.clone())
    }

    /// The replicas of the node that has a slot.
    pub(super) fn replica_set(&self, slot: u16) -> Option<ReplicaSet> {
        let node = self.node(slot)?;
        let (replicas, source) = (node.replicas.clone()?, Arc::new(Source::Cluster { absent: node.members.absent() }));
        let most = self.most.get(usize::from(slot)).copied().unwrap_or_default();
        Some(ReplicaSet { replicas, source, most: most.into(), asked: self.asked? })
    }

    /// The replicas of a primary, and when the map was requested.
    pub(super) fn replicas_of(&self, primary: &Arc<Server>) -> Option<(Arc<[Arc<Server>]>, Instant)> {
        self.primaries.iter().find(|node| Arc::ptr_eq(&node.server, primary))?.replicas.clone().zip(self.asked)
    }

    /// All primaries that have slots. These know the whole map; a node that is importing its first slot may not
    /// know all others yet.
    pub(super) fn slot_owners(&self) -> Vec<Arc<Server>> {
        self.primaries.iter().map(|node| node.server.clone()).collect()
    }

    /// All primaries that have slots or are importing one.
    pub(super) fn primaries(&self) -> Vec<Arc<Server>> {
        let mut servers = self.slot_owners();
        for (server, _) in &self.importing {
            if !servers.iter().any(|known| Arc::ptr_eq(known, server)) {
                servers.push(server.clone());
            }
        }
        servers
    }

    /// Whether it was requested after this time.
    pub(super) fn is_newer_than(&self, time: Instant) -> bool {
        self.asked > Some(time)
    }

    /// All replicas.
    pub(super) fn replicas(&self) -> Vec<Arc<Server>> {
        self.primaries.iter().filter_map(|node| node.replicas.as_deref()).flatten().cloned().collect()
    }

    /// Records that a slot has moved.
    pub(super) fn moved(&mut self, slot: u16, server: &Arc<Server>) {
        let at = self.index(server);
        if let (Some(owner), Ok(at)) = (self.owners.get_mut(usize::from(slot)), u16::try_from(at)) {
            *owner = at;
        }
    }

    /// Records that a request was redirected at `now` to a node that is importing the key's slot. Returns whether the node was
    /// unknown.
    pub(super) fn imported(&mut self, server: &Arc<Server>, now: Instant) -> bool {
        let known = self.primaries().iter().any(|known| Arc::ptr_eq(known, server));
        self.importing.retain(|(known, _)| !Arc::ptr_eq(known, server));
        self.importing.push((server.clone(), now));
        !known
    }

    /// The map from an answer to a request of `asked`. `before` is the previous map. `primary` and `replica` return the server
    /// at an address.
    pub(super) fn from_shards(
        shards: Vec<Shard>,
        asked: Instant,
        before: &Self,
        primary: impl Fn(&Endpoint) -> Arc<Server>,
        mut replica: impl FnMut(&Endpoint) -> Arc<Server>,
    ) -> Self {
        let mut map = Self { owners: vec![u16::MAX; usize::from(SLOTS)], most: before.most.clone(), ..Self::default() };
        map.most.resize(usize::from(SLOTS), 0);
        map.asked = Some(asked);
        for shard in shards {
            let at = map.index(&primary(&shard.primary));
            let replicas: Arc<[_]> = shard.replicas.iter().map(&mut replica).collect();
            let count = u8::try_from(replicas.len()).unwrap_or(u8::MAX);
            for slot in shard.slots.map(usize::from) {
                if let (Some(owner), Some(most), Ok(at)) = (map.owners.get_mut(slot), map.most.get_mut(slot), u16::try_from(at)) {
                    (*owner, *most) = (at, count.max(*most));
                }
            }
            if let Some(node) = map.primaries.get_mut(at).filter(|node| node.replicas.is_none()) {
                let former = before.primaries.iter().map(|node| &node.members);
                node.members = ShardMembers::new(&shard.id, &shard.replica_ids, former, asked);
                node.replicas = Some(replicas);
            }
        }
        map.importing = before.importing.iter().filter(|(server, last)| map.may_import(server, *last, asked)).cloned().collect();
        map
    }

    /// Whether a node that a request was redirected to at `last` may still be importing slots. One that is a replica by now, or
    /// whose connection is lost, is not.
    fn may_import(&self, server: &Arc<Server>, last: Instant, now: Instant) -> bool {
        let endpoint = server.connector.endpoint();
        let is_replica = || self.replicas().iter().any(|replica| replica.connector.endpoint() == endpoint);
        now.saturating_duration_since(last) < IMPORTED
            && [Path::Shared, Path::Locks, Path::Renewals].iter().any(|path| server.open(*path).is_some())
            && !is_replica()
    }

    fn node(&self, slot: u16) -> Option<&Node> {
        self.primaries.get(usize::from(*self.owners.get(usize::from(slot))?))
    }

    fn index(&mut self, server: &Arc<Server>) -> usize {
        self.primaries.iter().position(|node| Arc::ptr_eq(&node.server, server)).unwrap_or_else(|| {
            self.primaries.push(Node { server: server.clone(), replicas: None, members: ShardMembers::default() });
            self.primaries.len() - 1
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use crate::store::address::Address;
    use crate::store::redis::connection::connector::Connector;
    use crate::store::redis::server::Authority;

    use super::*;

    fn endpoint(host: &str, port: u16) -> Endpoint {
        Endpoint { host: host.into(), port }
    }

    #[test]
    fn key_slots_match_those_of_redis() {
        // From `CLUSTER KEYSLOT` of a real server.
        for (key, at) in [("", 0), ("123456789", 12739), ("foo", 12182), ("bar", 5061), ("a{foo}b", 12182), ("{}foo", 9500)] {
            assert_eq!(slot(key), at, "{key:?}");
        }
    }

    #[test]
    fn cluster_slots_reply_is_parsed() {
        let text = |text: &str| Value::BulkString(text.into());
        let node = |host: Value, port| Value::Array(vec![host, Value::Int(port), text("id"), Value::Array(vec![])]);
        let range = Value::Array(vec![Value::Int(0), Value::Int(9), node(text("b"), 2), node(Value::Nil, 3), node(text("?"), 4)]);
        let asked = endpoint("a", 1);
        let shards = shards(&Value::Array(vec![range]), Some(&asked)).unwrap();
        let replicas = vec![endpoint("a", 3), endpoint("a", 4)];
        assert_eq!(
            shards,
            [Shard { slots: 0..=9, primary: endpoint("b", 2), id: "id".into(), replicas, replica_ids: vec!["id".into(); 2] }]
        );
    }

    #[test]
    fn redirections_are_parsed() {
        let asked = endpoint("a", 1);
        assert_eq!(redirection("3999 127.0.0.1:6381", Some(&asked)), Some((3999, endpoint("127.0.0.1", 6381))));
        assert_eq!(redirection("3999 :6381", Some(&asked)), Some((3999, endpoint("a", 6381))));
        assert_eq!(redirection("3999 ::1:6381", Some(&asked)), Some((3999, endpoint("::1", 6381))));
        assert_eq!(redirection("3999", Some(&asked)), None);
    }

    fn server(host: &str) -> Arc<Server> {
        let Address::Redis(address) = Address::parse(&format!("redis://{host}"), None, false).unwrap() else {
            panic!("{host} is no server")
        };
        Server::new(Connector::new(&address, &crate::store::StoreBuilder::new("")).unwrap(), IMPORTED, Authority::None)
    }

    #[test]
    fn node_that_imports_its_first_slot_is_scanned_but_not_asked_for_the_map() {
        let (mut map, [old, new]) =
            (SlotMap { owners: vec![u16::MAX; usize::from(SLOTS)], ..SlotMap::default() }, ["old", "new"].map(server));
        map.moved(7, &old);
        assert!(map.imported(&new, Instant::now()));
        assert!(!map.imported(&new, Instant::now()) && !map.imported(&old, Instant::now()), "they were known");
        let are = |servers: Vec<Arc<Server>>, expected: &[&Arc<Server>]| {
            servers.len() == expected.len() && servers.iter().zip(expected).all(|(one, other)| Arc::ptr_eq(one, other))
        };
        assert!(are(map.primaries(), &[&old, &new]));
        assert!(are(map.slot_owners(), &[&old]));
        map.moved(7, &new);
        assert!(are(map.slot_owners(), &[&old, &new]));
    }
}
