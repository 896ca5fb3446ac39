//! What a server says about its replication, in reply to `INFO replication`.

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
    /// How much of the stream the server has applied.
    pub(super) offset: i64,
    /// The replicas that follow the server now, by the addresses that they announce.
    pub(super) following: Vec<Endpoint>,
}

impl Replication {
    /// Parses the reply.
    pub(super) fn read(reply: &Value) -> Result<Self, RequestError> {
        const WANTED: &str = "information on replication";
        Self::parse(&lines(reply, WANTED)?).ok_or_else(|| unexpected_reply(WANTED, reply))
    }

    fn parse(text: &str) -> Option<Self> {
        let (mut role, mut id, mut written, mut applied, mut following) = (None, None, None, None, Vec::new());
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            match name {
                "role" => role = Some(value),
                "master_replid" => id = Some(value),
                "master_repl_offset" => written = Some(value),
                "slave_repl_offset" => applied = Some(value),
                _ if name.starts_with("slave") => following.extend(follower(value)),
                _ => {}
            }
        }
        let is_primary = role? == "master";
        let offset = if is_primary { written } else { applied }?.parse().ok()?;
        Some(Self { is_primary, id: id?.to_owned(), offset, following })
    }

    /// Whether this server is a replica of that primary.
    pub(super) fn is_replica_of(&self, primary: &Self) -> bool {
        !self.is_primary && self.id == primary.id
    }

    /// Whether this server is that primary.
    pub(super) fn is(&self, primary: &Self) -> bool {
        self.is_primary && self.id == primary.id
    }
}

/// The address in a primary's line about a replica, if that replica follows. A tool that copies the stream has no port.
fn follower(line: &str) -> Option<Endpoint> {
    let field = |name: &str| line.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    let hangs = field("lag").and_then(|lag| lag.parse::<u64>().ok()).is_some_and(|lag| lag > MOST_LAG);
    let endpoint = Endpoint { host: field("ip")?.to_owned(), port: field("port")?.parse().ok()? };
    (field("state")? == "online" && !hangs && endpoint.port != 0).then_some(endpoint)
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
        assert_eq!((primary.offset, primary.following), (28, vec![Endpoint { host: "::1".into(), port: 1 }]));
        assert_eq!(Replication::parse("role:master\r\n"), None);
    }

    #[test]
    fn replica_belongs_only_to_the_primary_whose_stream_it_has() {
        let primary = Replication::parse(PRIMARY).unwrap();
        let replica = |id: &str| {
            let text = format!("role:slave\r\nslave_repl_offset:14\r\nmaster_replid:{id}\r\nmaster_repl_offset:20\r\n");
            Replication::parse(&text).unwrap()
        };
        assert_eq!(replica("new").offset, 14);
        assert!(replica("new").is_replica_of(&primary) && !replica("new").is(&primary));
        assert!(!replica("old").is_replica_of(&primary));
        assert!(primary.is(&primary) && !primary.is_replica_of(&primary));
    }
}
