//! What a server says about its replication, in reply to `INFO replication`.

use std::time::Duration;

use redis::Value;

use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::{RequestError, lines, unexpected_reply};

/// A replica reports to its primary every second. If the last report is older than this many seconds, the replica may hang.
const MOST_LAG: u64 = 1;

/// The place of a server in a stream of writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Replication {
    pub(super) is_primary: bool,
    /// The name of the stream. A primary shares it only with its replicas: one that is promoted takes a new name.
    pub(super) id: String,
    /// The name that the stream had before the last promotion.
    pub(super) previous_id: String,
    /// How much of the stream the server has applied.
    pub(super) offset: i64,
    /// For how long a replica has been without its primary. `None` if it has had none since its start.
    pub(super) unlinked_for: Option<Duration>,
    pub(super) followers: Vec<Follower>,
}

/// A client that receives the stream of a primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Follower {
    /// The address that it announces.
    pub(super) address: Endpoint,
    /// Whether it has received its full copy.
    pub(super) is_online: bool,
    /// The last offset that it has acknowledged.
    pub(super) acknowledged: i64,
    pub(super) hangs: bool,
}

impl Replication {
    /// Parses the reply.
    pub(super) fn read(reply: &Value) -> Result<Self, RequestError> {
        const WANTED: &str = "information on replication";
        Self::parse(&lines(reply, WANTED)?).ok_or_else(|| unexpected_reply(WANTED, reply))
    }

    /// Managed services leave out fields. What is missing proves nothing.
    fn parse(text: &str) -> Option<Self> {
        let (mut role, mut id, mut previous_id, mut written, mut applied) = (None, "", "", None, None);
        let (mut unlinked_for, mut followers) = (None, Vec::new());
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            match name {
                "role" => role = Some(value),
                "master_replid" => id = value,
                "master_replid2" => previous_id = value,
                "master_repl_offset" => written = value.parse().ok(),
                "slave_repl_offset" => applied = value.parse().ok(),
                "master_link_status" if value == "up" => unlinked_for = Some(Duration::ZERO),
                "master_link_down_since_seconds" => unlinked_for = value.parse().ok().map(Duration::from_secs),
                _ if name.starts_with("slave") => followers.extend(Follower::parse(value)),
                _ => {}
            }
        }
        let is_primary = role? == "master";
        let offset = if is_primary { written.unwrap_or(i64::MAX) } else { applied.unwrap_or(0) };
        Some(Self { is_primary, id: id.to_owned(), previous_id: previous_id.to_owned(), offset, unlinked_for, followers })
    }

    /// The replicas that follow the server now, by the addresses that they announce.
    pub(super) fn following(&self) -> impl Iterator<Item = &Endpoint> + Clone {
        self.followers.iter().filter(|line| line.is_online && !line.hangs && line.address.port != 0).map(|line| &line.address)
    }

    /// Whether this server is a replica of the primary with that stream.
    pub(super) fn follows(&self, stream: &str) -> bool {
        !self.is_primary && self.has(stream)
    }

    /// Whether this server is the primary with that stream.
    pub(super) fn writes(&self, stream: &str) -> bool {
        self.is_primary && self.has(stream)
    }

    fn has(&self, stream: &str) -> bool {
        !self.id.is_empty() && self.id == stream
    }
}

impl Follower {
    fn parse(line: &str) -> Option<Self> {
        let field = |name: &str| line.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        Some(Self {
            address: Endpoint { host: field("ip")?.to_owned(), port: field("port")?.parse().ok()? },
            is_online: field("state")? == "online",
            acknowledged: field("offset").and_then(|offset| offset.parse().ok()).unwrap_or(0),
            hangs: field("lag").and_then(|lag| lag.parse::<u64>().ok()).is_some_and(|lag| lag > MOST_LAG),
        })
    }

    /// Whether it only copies the stream, as `redis-cli --rdb` does. Such a tool has no port. A replica that a service hides has no
    /// host either.
    pub(super) fn is_tool(&self) -> bool {
        self.address.port == 0 && self.address.host != "0.0.0.0"
    }

    /// Whether it is a tool that `WAIT` counts as a replica.
    pub(super) fn is_counted_tool(&self) -> bool {
        self.is_tool() && self.acknowledged > 0
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    const PRIMARY: &str = "# Replication\r\nrole:master\r\nconnected_slaves:4\r\n\
        slave0:ip=::1,port=1,state=online,offset=14,lag=1\r\nslave1:ip=a,port=2,state=online,offset=14,lag=2\r\n\
        slave2:ip=a,port=3,state=wait_bgsave,offset=0,lag=0\r\nslave3:ip=a,port=0,state=online,offset=14,lag=0\r\n\
        master_replid:new\r\nmaster_replid2:old\r\nmaster_repl_offset:28\r\n";

    #[test]
    fn replicas_that_load_or_hang_do_not_follow() {
        let primary = Replication::parse(PRIMARY).unwrap();
        assert_eq!((primary.offset, primary.following().collect()), (28, vec![&Endpoint { host: "::1".into(), port: 1 }]));
        assert_eq!(Replication::parse("connected_slaves:0\r\n"), None);
    }

    #[test]
    fn report_without_a_stream_proves_nothing() {
        let [primary, replica] = ["role:master\r\n", "role:slave\r\n"].map(|text| Replication::parse(text).unwrap());
        assert!(!replica.follows(&primary.id) && replica.offset < primary.offset);
    }

    #[test]
    fn replica_belongs_only_to_the_primary_whose_stream_it_has() {
        let primary = Replication::parse(PRIMARY).unwrap();
        let replica = |id: &str| {
            let text = format!("role:slave\r\nslave_repl_offset:14\r\nmaster_replid:{id}\r\nmaster_repl_offset:20\r\n");
            Replication::parse(&text).unwrap()
        };
        assert_eq!(replica("new").offset, 14);
        assert!(replica("new").follows(&primary.id) && !replica("new").writes(&primary.id));
        assert!(!replica("old").follows(&primary.id));
        assert!(primary.writes(&primary.id) && !primary.follows(&primary.id));
    }
}
