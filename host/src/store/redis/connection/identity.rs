//! Whom a connection has reached. An address does not tell: it can be given to another server, or lead to a proxy of many.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use redis::Value;

use super::request_error::{RequestError, lines};

/// What the other end of a connection has said about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) kind: ServerKind,
    /// The id of the server's process, which Sentinels report too. Unknown without the right to `INFO`, and behind a proxy.
    pub(crate) run_id: Option<String>,
    pub(crate) uptime: Option<Duration>,
    pub(crate) is_replica: bool,
    /// Whether its version has `CLIENT NO-TOUCH`. That of a proxy does not count, because its clients may share connections.
    pub(crate) has_no_touch: bool,
    /// The address that the connection goes to, and all that its name had. A Unix socket has none.
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) addresses: Vec<SocketAddr>,
    /// The ids of the nodes in its map of slots, if it was asked for that.
    pub(crate) nodes: NodeIds,
}

/// How many servers are behind a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ServerKind {
    /// One process, which has all keys.
    Single,
    /// A proxy, which may send each key to another server.
    Proxy,
    /// A node of a cluster, a service with shards, or a server that does not tell.
    #[default]
    Other,
}

impl Identity {
    /// Reads the replies to `HELLO` and `INFO server`. A server may withhold either.
    pub(super) fn read(hello: &Value, info: &Value) -> Result<Self, RequestError> {
        let is_replica = is_replica(hello);
        // What a proxy reports by `INFO` is about any of its servers.
        if greeting(hello, "server").is_some_and(|name| !matches!(name, b"redis" | b"valkey")) {
            return Ok(Self { kind: ServerKind::Proxy, is_replica, ..Self::default() });
        }
        let info = match lines(info, "information on a server") {
            Err(fault) if fault.may_pass() => return Err(fault),
            info => info.unwrap_or_default(),
        };
        let field = |name: &str| info.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()));
        let is_single = greeting(hello, "mode") == Some(b"standalone")
            && field("redis_mode").or(field("server_mode")) == Some("standalone")
            && field("run_id").is_some();
        Ok(Self {
            kind: if is_single { ServerKind::Single } else { ServerKind::Other },
            run_id: field("run_id").map(str::to_owned),
            uptime: field("uptime_in_seconds").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs),
            is_replica,
            has_no_touch: version(hello) >= Some((7, 2)),
            ..Self::default()
        })
    }

    /// The run id, for what cannot do without it.
    pub(crate) fn required_run_id(&self) -> Result<&str, RequestError> {
        let why = "NOPERM the server does not tell its run id: allow INFO, and connect without a proxy of several servers";
        self.run_id.as_deref().ok_or_else(|| RequestError::as_if_answered(why))
    }

    /// Whether it has shown that it is not the same server. A service with shards may report any of their run ids.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        match (self.kind, other.kind) {
            (ServerKind::Proxy, ServerKind::Proxy) | (ServerKind::Other, ServerKind::Other) => false,
            (ServerKind::Proxy, _) | (_, ServerKind::Proxy) => true,
            _ => self.is_another_process(other),
        }
    }

    /// Whether both have a run id, and not the same.
    pub(crate) fn is_another_process(&self, other: &Self) -> bool {
        self.run_id.as_ref().zip(other.run_id.as_ref()).is_some_and(|(own, others)| own != others)
    }
}

/// Whether the reply to `HELLO` is that of a replica. Every user may send that command.
pub(crate) fn is_replica(hello: &Value) -> bool {
    matches!(greeting(hello, "role"), Some(b"replica" | b"slave"))
}

/// The first two numbers of the version in the reply to `HELLO`.
fn version(hello: &Value) -> Option<(u32, u32)> {
    let mut numbers = std::str::from_utf8(greeting(hello, "version")?).ok()?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// A field of the reply to `HELLO`.
fn greeting<'a>(hello: &'a Value, name: &str) -> Option<&'a [u8]> {
    let Value::Map(fields) = hello else { return None };
    fields.iter().find(|(field, _)| text(field) == Some(name.as_bytes())).and_then(|(_, value)| text(value))
}

fn text(value: &Value) -> Option<&[u8]> {
    match value {
        Value::BulkString(bytes) => Some(bytes),
        Value::SimpleString(text) => Some(text.as_bytes()),
        _ => None,
    }
}

/// The ids of nodes of a cluster.
pub(crate) type NodeIds = HashSet<Vec<u8>>;

/// The primaries and replicas in a reply to `CLUSTER SLOTS`.
fn node_ids(slots: &Value) -> NodeIds {
    let nodes = slots.as_sequence().into_iter().flatten().filter_map(Value::as_sequence).flatten();
    nodes.filter_map(|node| text(node.as_sequence()?.get(2)?)).map(<[u8]>::to_vec).collect()
}

/// The nodes that a cluster had when it was last asked. A cluster has no id, so it is known by those of its nodes.
#[derive(Debug, Default)]
pub(crate) struct Members(RwLock<NodeIds>);

impl Members {
    pub(crate) fn replace(&self, nodes: NodeIds) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = nodes;
    }

    /// Whether these are the nodes of another cluster. At first, any cluster is the right one.
    pub(crate) fn are_strangers(&self, nodes: &NodeIds) -> bool {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        !known.is_empty() && known.is_disjoint(nodes)
    }

    /// Checks by its reply to `CLUSTER SLOTS` that a server is a node of this cluster.
    pub(crate) fn admit(&self, server: &dyn std::fmt::Display, slots: &Value) -> Result<NodeIds, RequestError> {
        let named = node_ids(slots);
        let stranger =
            || RequestError::Unreachable(format!("{server} is no node of this cluster: another server has its address"));
        match slots {
            Value::ServerError(error) => {
                let fault = RequestError::Answer(error.clone());
                Err(if fault.code() == "ERR" && !fault.may_pass() && self.are_strangers(&named) { stranger() } else { fault })
            }
            _ if named.is_empty() => {
                Err(RequestError::Unreachable(format!("{server} has not joined a cluster yet: it knows no slots")))
            }
            _ if self.are_strangers(&named) => Err(stranger()),
            _ => Ok(named),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn string(text: &str) -> Value {
        Value::BulkString(text.into())
    }

    fn error(line: &str) -> Value {
        redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap()
    }

    fn hello(server: &str, mode: &str) -> Value {
        Value::Map([("server", server), ("mode", mode), ("role", "master")].map(|(name, it)| (string(name), string(it))).into())
    }

    fn identity(server: &str, mode: &str, run_id: &str) -> Identity {
        Identity::read(&hello(server, mode), &string(&format!("redis_mode:{mode}\r\nrun_id:{run_id}\r\n"))).unwrap()
    }

    #[test]
    fn server_is_single_only_if_it_says_so() {
        assert_eq!(identity("redis", "standalone", "a").kind, ServerKind::Single);
        assert_eq!(identity("redis", "cluster", "a").kind, ServerKind::Other);
        assert_eq!(identity("envoy-redis-proxy", "standalone", "a").kind, ServerKind::Proxy);
        let kind = |server, info| Identity::read(&hello(server, "standalone"), &info).ok().map(|identity| identity.kind);
        assert_eq!(kind("valkey", string("server_mode:standalone\r\nrun_id:a\r\n")), Some(ServerKind::Single));
        assert_eq!(kind("redis", error("NOPERM no")), Some(ServerKind::Other));
        assert_eq!(kind("redis", error("BUSY Redis is busy")), None, "it will tell later");
        assert_eq!(kind("envoy-redis-proxy", error("finished with 1 error(s)")), Some(ServerKind::Proxy));
    }

    #[test]
    fn servers_differ_only_by_what_they_have_shown() {
        let single = |run_id| identity("redis", "standalone", run_id);
        let proxy = |run_id| identity("envoy-redis-proxy", "standalone", run_id);
        assert!(single("a").differs_from(&single("b")) && single("a").differs_from(&proxy("a")));
        assert!(!single("a").differs_from(&single("a")) && !single("a").differs_from(&Identity::default()));
        assert!(!proxy("a").differs_from(&proxy("b")));
        assert!(!identity("redis", "cluster", "a").differs_from(&identity("redis", "cluster", "b")));
    }

    #[test]
    fn node_belongs_to_the_cluster_if_it_names_a_known_node() {
        let slots = |ids: &[&str]| {
            let nodes = ids.iter().map(|id| Value::Array(vec![string("host"), Value::Int(1), string(id)]));
            Value::Array(vec![Value::Array([Value::Int(0), Value::Int(9)].into_iter().chain(nodes).collect())])
        };
        let (members, single) = (Members::default(), error("ERR This instance has cluster support disabled"));
        assert_eq!(members.admit(&"", &single).unwrap_err().code(), "ERR");
        members.replace(members.admit(&"", &slots(&["a", "b"])).unwrap());
        members.admit(&"", &slots(&["b", "c"])).unwrap();
        for stranger in [slots(&["c", "d"]), Value::Array(Vec::new()), single] {
            assert!(matches!(members.admit(&"", &stranger), Err(RequestError::Unreachable(_))), "{stranger:?}");
        }
    }
}
