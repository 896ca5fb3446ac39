//! The role that a server reports, and its replicas.
//!
//! The role comes from `ROLE`. Managed services may not have that command, and a user may not be allowed to run it: then it comes
//! from `INFO replication`. If that says nothing either, the address is trusted to lead to a primary. A replica rejects writes in
//! any case.

use redis::{ServerError, Value};
use tokio::time::Instant;

use super::slots::known_host;
use crate::store::address::Endpoint;
use crate::store::redis::connection::OpenConnection;
use crate::store::redis::connection::request_error::{RequestError, lines, unexpected_reply};

/// The role of a server.
#[derive(Debug)]
pub(crate) enum Role {
    /// A primary with these replicas, or the error if their list cannot be parsed.
    Primary(Result<Vec<Endpoint>, RequestError>),
    /// Something else, mostly a replica.
    Replica,
    /// Unknown: the error reply to `ROLE`.
    Unknown(ServerError),
}

impl Role {
    /// Asks the server behind a connection. `asked` is the address by which it was reached.
    pub(crate) async fn of(live: &OpenConnection, asked: Option<&Endpoint>, deadline: Instant) -> Result<Self, RequestError> {
        let refusal = match Self::read(live.send(&redis::cmd("ROLE"), deadline).await?, asked)? {
            Self::Unknown(refusal) => refusal,
            role => return Ok(role),
        };
        match lines(&live.send(redis::cmd("INFO").arg("replication"), deadline).await?, "information on replication") {
            Ok(text) => Ok(Self::of_info(&text, asked).unwrap_or(Self::Unknown(refusal))),
            Err(fault) if fault.is_withheld() => Ok(Self::Unknown(refusal)),
            Err(fault) => Err(fault),
        }
    }

    /// Parses the reply to `ROLE`.
    pub(crate) fn read(reply: Value, asked: Option<&Endpoint>) -> Result<Self, RequestError> {
        let parts = match reply {
            Value::Array(parts) => parts,
            Value::ServerError(error) => {
                let fault = RequestError::Answer(error.clone());
                return if fault.is_withheld() { Ok(Self::Unknown(error)) } else { Err(fault) };
            }
            other => return Err(unexpected_reply("a role", &other)),
        };
        match parts.as_slice() {
            [Value::BulkString(role), _, Value::Array(replicas)] if role == b"master" => {
                let replica = |entry| replica(entry, asked).ok_or_else(|| unexpected_reply("a replica", entry));
                Ok(Self::Primary(replicas.iter().map(replica).collect()))
            }
            // Envoy puts the reply of a server into a list.
            [only @ Value::Array(_)] => Self::read(only.clone(), asked),
            [Value::BulkString(role), ..] if role != b"master" => Ok(Self::Replica),
            _ => Err(unexpected_reply("a role", &Value::Array(parts))),
        }
    }

    /// Parses `INFO replication`, if it has a role.
    fn of_info(text: &str, asked: Option<&Endpoint>) -> Option<Self> {
        let fields = text.lines().filter_map(|line| line.trim_end().split_once(':'));
        if fields.clone().find_map(|(name, role)| (name == "role").then_some(role))? != "master" {
            return Some(Self::Replica);
        }
        // `ROLE` also lists only replicas that are in service.
        let replicas = fields.filter(|(name, of)| is_replica(name) && of.contains("state=online"));
        let replica = |(_, of): (&str, &str)| {
            let field = |name: &str| of.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            let endpoint =
                Some(Endpoint { host: known_host(field("ip")?.to_owned(), asked)?, port: field("port")?.parse().ok()? });
            endpoint.filter(|endpoint| endpoint.port != 0)
        };
        let listed = replicas.map(|entry| {
            replica(entry).ok_or_else(|| RequestError::Unexpected(format!("{:?} is not the address of a replica", entry.1)))
        });
        Some(Self::Primary(listed.collect()))
    }
}

/// Whether a field is `slave0`, `slave1` …
fn is_replica(name: &str) -> bool {
    name.strip_prefix("slave").is_some_and(|number| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
}

fn replica(entry: &Value, asked: Option<&Endpoint>) -> Option<Endpoint> {
    let Value::Array(parts) = entry else { return None };
    let [Value::BulkString(host), Value::BulkString(port), ..] = parts.as_slice() else { return None };
    let host = known_host(String::from_utf8_lossy(host).into_owned(), asked)?;
    Some(Endpoint { host, port: String::from_utf8_lossy(port).parse().ok()? })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn endpoints(of: &[(&str, u16)]) -> Vec<Endpoint> {
        of.iter().map(|(host, port)| Endpoint { host: (*host).into(), port: *port }).collect()
    }

    fn replicas(role: Role) -> Vec<Endpoint> {
        match role {
            Role::Primary(replicas) => replicas.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn role_reply_is_parsed() {
        let text = |text: &str| Value::BulkString(text.into());
        let replica = |host: &str, port: &str| Value::Array(vec![text(host), text(port), text("3129659")]);
        let role =
            |role: &str, rest: Vec<Value>| Value::Array([text(role), Value::Int(3_129_659)].into_iter().chain(rest).collect());
        let asked = Endpoint { host: "a".into(), port: 1 };
        let primary = role("master", vec![Value::Array(vec![replica("10.0.0.1", "9001"), replica("", "9002")])]);
        assert_eq!(replicas(Role::read(primary, Some(&asked)).unwrap()), endpoints(&[("10.0.0.1", 9001), ("a", 9002)]));
        assert_eq!(replicas(Role::read(role("master", vec![Value::Array(Vec::new())]), None).unwrap()), []);
        let slave = Value::Array(vec![text("slave"), text("10.0.0.1"), Value::Int(1)]);
        assert!(matches!(Role::read(slave, None).unwrap(), Role::Replica));
        let invalid = Role::read(role("master", vec![Value::Array(vec![text("?")])]), None);
        assert!(matches!(invalid, Ok(Role::Primary(Err(_)))));
        assert!(Role::read(Value::Nil, None).is_err());
    }

    #[test]
    fn role_is_unknown_if_the_server_lacks_the_command() {
        let reply = |error: &str| Role::read(redis::parse_redis_value(format!("-{error}\r\n").as_bytes()).unwrap(), None);
        for refusal in
            ["ERR unknown command 'ROLE', with args beginning with: ", "NOPERM this user has no permissions", "ERR nope"]
        {
            assert!(matches!(reply(refusal), Ok(Role::Unknown(_))), "{refusal}");
        }
        assert!(matches!(reply("LOADING Redis is loading"), Err(RequestError::Answer(_))));
    }

    #[test]
    fn info_replication_is_parsed() {
        let asked = Endpoint { host: "a".into(), port: 1 };
        let text = "# Replication\r\nrole:master\r\nconnected_slaves:3\r\n\
                    slave0:ip=10.0.0.1,port=9001,state=online,offset=14,lag=0\r\nslave1:ip=,port=9002,state=online,offset=14,lag=0\r\n\
                    slave2:ip=10.0.0.3,port=9003,state=wait_bgsave,offset=0,lag=0\r\nmaster_failover_state:no-failover\r\n";
        let role = Role::of_info(text, Some(&asked)).unwrap();
        assert_eq!(replicas(role), endpoints(&[("10.0.0.1", 9001), ("a", 9002)]));
        assert!(matches!(Role::of_info("role:slave\r\nmaster_host:b\r\n", None), Some(Role::Replica)));
        // Services behind a proxy hide the addresses of their replicas.
        let hidden = Role::of_info("role:master\r\nslave0:ip=0.0.0.0,port=0,state=online\r\n", None);
        assert!(matches!(hidden, Some(Role::Primary(Err(_)))));
        assert!(Role::of_info("# Replication\r\n", None).is_none());
    }
}
