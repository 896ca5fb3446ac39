//! The role that a server reports.
//!
//! The role comes from `ROLE`. Managed services may not have that command, and a user may not be allowed to run it: then it comes
//! from `INFO replication`. If that says nothing either, the address is trusted to lead to a primary. A replica rejects writes in
//! any case.

use redis::Value;
use tokio::time::Instant;

use super::replication::Replication;
use crate::store::redis::connection::OpenConnection;
use crate::store::redis::connection::request_error::{RequestError, reply_error};

/// The role of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    /// Something else, mostly a replica.
    Replica,
    Unknown,
}

impl Role {
    /// Asks the server behind a connection.
    pub(crate) async fn of(live: &OpenConnection, deadline: Instant) -> Result<Self, RequestError> {
        match Self::read(&live.send(&redis::cmd("ROLE"), deadline).await?)? {
            Self::Unknown => Self::of_info(&live.send(redis::cmd("INFO").arg("replication"), deadline).await?),
            role => Ok(role),
        }
    }

    /// Parses the reply to `ROLE`.
    fn read(reply: &Value) -> Result<Self, RequestError> {
        match reply {
            Value::Array(parts) if let [Value::BulkString(role), ..] = parts.as_slice() => {
                Ok(if role == b"master" { Self::Primary } else { Self::Replica })
            }
            // Envoy puts the reply of a server into a list.
            Value::Array(parts) if let [only @ Value::Array(_)] = parts.as_slice() => Self::read(only),
            other => {
                let fault = reply_error("a role", other);
                if fault.is_withheld() { Ok(Self::Unknown) } else { Err(fault) }
            }
        }
    }

    /// Parses the reply to `INFO replication`.
    fn of_info(reply: &Value) -> Result<Self, RequestError> {
        match Replication::read(reply) {
            Ok(said) => Ok(if said.is_primary { Self::Primary } else { Self::Replica }),
            Err(fault @ RequestError::Answer(_)) if !fault.is_withheld() => Err(fault),
            Err(_) => Ok(Self::Unknown),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn text(text: &str) -> Value {
        Value::BulkString(text.into())
    }

    fn error(text: &str) -> Value {
        redis::parse_redis_value(format!("-{text}\r\n").as_bytes()).unwrap()
    }

    #[test]
    fn role_reply_is_parsed() {
        let reply = |role| Value::Array(vec![text(role), Value::Int(14), Value::Array(Vec::new())]);
        assert_eq!(Role::read(&reply("master")).unwrap(), Role::Primary);
        assert_eq!(Role::read(&Value::Array(vec![reply("slave")])).unwrap(), Role::Replica);
        assert!(Role::read(&Value::Nil).is_err());
    }

    #[test]
    fn role_is_unknown_if_the_server_lacks_the_command() {
        for refusal in
            ["ERR unknown command 'ROLE', with args beginning with: ", "NOPERM this user has no permissions", "ERR nope"]
        {
            assert_eq!([Role::read(&error(refusal)).unwrap(), Role::of_info(&error(refusal)).unwrap()], [Role::Unknown; 2]);
        }
        let loading = error("LOADING Redis is loading");
        assert!(Role::of_info(&loading).is_err() && Role::read(&loading).is_err());
    }

    #[test]
    fn role_is_read_from_info_replication() {
        let roles = ["role:master\r\n", "role:slave\r\nmaster_host:b\r\n", "# Replication\r\n"];
        assert_eq!(roles.map(|info| Role::of_info(&text(info)).unwrap()), [Role::Primary, Role::Replica, Role::Unknown]);
    }
}
