//! Errors of requests to Redis, and how they become errors of this crate.

use std::io;
use std::time::Duration;

use redis::{ErrorKind, RedisError, ServerError, Value};

use crate::error::{Error, Invalid, Limit, Unavailable, UnavailableReason};
use crate::store::address::Endpoint;

/// The settings with which a node of a cluster announces its address to clients.
pub(crate) const ANNOUNCE: &str = "cluster-announce-ip and cluster-announce-port (or cluster-announce-hostname)";

/// The error code with which scripts report that the key of a lock's fence holds something else.
pub(crate) const BAD_FENCE: &str = "BADFENCE";

/// Why a request has no usable reply.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum RequestError {
    /// There is no connection, so nothing was sent.
    #[error("{0}")]
    Unreachable(String),
    /// There is no connection, and waiting does not help. Nothing was sent.
    #[error("{0}")]
    Unusable(String),
    /// The credentials were refused when connecting, so nothing was sent.
    #[error("{0}")]
    Refused(String),
    /// The connection broke when something may have been sent.
    #[error("{0}")]
    Lost(String),
    /// No reply came in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    /// The server's reply is an error.
    #[error("{}", error_text(.0))]
    Answer(ServerError),
    /// The reply does not have the expected form.
    #[error("{0}")]
    Unexpected(String),
    /// The server may delete locks by this policy. The request may have taken its lock if its token has a stray request.
    #[error("maxmemory-policy is {0}")]
    EvictsLocks(String),
}

impl RequestError {
    /// The error of an attempt to log in to `to`.
    pub(super) fn connecting(to: &dyn std::fmt::Display, error: &RedisError) -> Self {
        match (error.kind(), error.code()) {
            (ErrorKind::AuthenticationFailed, _) | (_, Some("WRONGPASS" | "NOAUTH" | "NOPERM")) => {
                Self::Refused(format!("{to}: {}", text(error)))
            }
            (ErrorKind::RESP3NotSupported, _) => {
                Self::Unexpected(format!("{to} does not support RESP3: use Redis 6.0.5 or later, and no proxy without HELLO"))
            }
            (_, Some(code)) if !passes(code) && !text_passes(&text(error)) => Self::Unexpected(format!("{to}: {}", text(error))),
            _ => Self::Unreachable(format!("{to}: {error}")),
        }
    }

    /// Why no TCP connection to a server could be opened. A name that cannot be found is final only if no host can have it: any other may be
    /// added to the DNS in a moment.
    pub(super) fn no_tcp(endpoint: &Endpoint, error: &io::Error) -> Self {
        let why = format!("{endpoint}: {error}");
        let is_final = why.contains("failed to lookup address") && !can_be_a_host(&endpoint.host);
        if is_final { Self::Unusable(why) } else { Self::Unreachable(why) }
    }

    /// The error that a server would reply with this line.
    pub(crate) fn as_if_answered(line: &str) -> Self {
        match redis::parse_redis_value(format!("-{line}\r\n").as_bytes()) {
            Ok(Value::ServerError(error)) => Self::Answer(error),
            _ => Self::Unexpected(line.to_owned()),
        }
    }

    /// The code of an error reply, as `OOM`. Empty for anything else.
    pub(crate) fn code(&self) -> &str {
        match self {
            Self::Answer(error) => code(error),
            _ => "",
        }
    }

    /// Whether it may be over in a moment, for example because another server takes over. A reply that timed out has been waited
    /// for already.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Lost(_) => true,
            // An address that follows the primary leads to another server in a moment.
            Self::Answer(error) => code(error) == "READONLY" || passes(code(error)) || text_passes(&error_text(error)),
            _ => false,
        }
    }

    /// Whether the request may be on its way to the server, or its reply may be lost.
    pub(crate) fn leaves_stray_request(&self) -> bool {
        match self {
            Self::Answer(error) => text_passes(&error_text(error)),
            _ => matches!(self, Self::Lost(_) | Self::TimedOut(_)),
        }
    }

    /// Whether it tells its caller that the request may have been carried out.
    pub(crate) fn may_have_happened(&self) -> bool {
        self.clone().into_error("", "").may_have_happened()
    }

    /// Whether the server does not have the command, or denies it to this user. Managed services reject missing commands with error
    /// texts of their own, so use this only for commands that are well-formed.
    pub(crate) fn is_withheld(&self) -> bool {
        matches!(self.code(), "NOPERM" | "ERR") && !self.may_pass()
    }

    /// Converts it to an error of this crate, for the store `store` and a request about `key`.
    pub(crate) fn into_error(self, store: &str, key: &str) -> Error {
        let why = match self {
            Self::Unreachable(why) => UnavailableReason::Unreachable(why),
            Self::Unusable(why) => UnavailableReason::Unusable(why),
            Self::Refused(why) => UnavailableReason::Refused(why),
            Self::Lost(why) => UnavailableReason::Disconnected(why),
            Self::TimedOut(limit) => UnavailableReason::TimedOut(limit),
            Self::Unexpected(why) => UnavailableReason::Failed(why),
            Self::EvictsLocks(policy) => UnavailableReason::EvictsLocks(policy),
            Self::Answer(answer) => {
                let why = error_text(&answer);
                match code(&answer) {
                    "WRONGTYPE" | BAD_FENCE => return Invalid::ForeignKey { key: key.to_owned(), why }.into(),
                    "OOM" => return Limit::StoreFull { store: store.to_owned(), why }.into(),
                    "NOAUTH" | "WRONGPASS" => UnavailableReason::Refused(why),
                    "NOPERM" => UnavailableReason::Forbidden(why),
                    // If the store finds its primary itself, there will be one again.
                    "READONLY" | "MOVED" | "ASK" if finds_primaries(store) => UnavailableReason::Passing(why),
                    code if passes(code) || text_passes(&why) => UnavailableReason::Passing(why),
                    "READONLY" => UnavailableReason::ReadOnly,
                    "MOVED" | "ASK" => {
                        UnavailableReason::Failed(format!("{why}: it is a node of a cluster, so use redis+cluster://"))
                    }
                    _ => UnavailableReason::Failed(why),
                }
            }
        };
        Unavailable { store: store.to_owned(), why }.into()
    }
}

/// Whether an error reply with this code is temporary.
fn passes(code: &str) -> bool {
    matches!(code, "LOADING" | "CLUSTERDOWN" | "TRYAGAIN" | "MASTERDOWN" | "MISCONF" | "BUSY" | "NOREPLICAS")
}

/// Whether an error reply without a code of its own is temporary. Envoy reports the loss of a server in these words, and the
/// request may have been carried out then.
fn text_passes(why: &str) -> bool {
    const OF_PROXIES: [&str; 4] = ["upstream failure", "upstream protocol error", "no upstream host", "finished with "];
    is_crowded(why) || OF_PROXIES.iter().any(|words| why.trim_start_matches("ERR ").starts_with(words))
}

/// Whether a server has no room for one more connection. Redis has no error code for that.
pub(crate) fn is_crowded(why: &str) -> bool {
    why.contains("max number of clients")
}

/// Whether a host can have this name.
fn can_be_a_host(name: &str) -> bool {
    let fits = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|it| it.is_alphanumeric() || it == '-' || it == '_')
            && label != "invalid"
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    name.len() <= 253 && name.split('.').all(fits)
}

/// Whether the store's address follows the primary, through Sentinels or the nodes of a cluster.
fn finds_primaries(store: &str) -> bool {
    store.split_once("://").is_some_and(|(scheme, _)| scheme.contains('+'))
}

/// The error for a reply that should have been `wanted`.
pub(crate) fn unexpected_reply(wanted: &str, reply: &Value) -> RequestError {
    RequestError::Unexpected(format!("the reply is {reply:?} where {wanted} should be"))
}

/// The same, unless the reply is an error of the server.
pub(crate) fn reply_error(wanted: &str, reply: &Value) -> RequestError {
    match reply {
        Value::ServerError(error) => RequestError::Answer(error.clone()),
        other => unexpected_reply(wanted, other),
    }
}

/// A string reply, if it is UTF-8.
pub(crate) fn utf8(reply: &Value) -> Option<&str> {
    let Value::BulkString(bytes) = reply else { return None };
    std::str::from_utf8(bytes).ok()
}

/// A number in a string reply.
pub(crate) fn digits(reply: &Value) -> Option<u64> {
    utf8(reply)?.parse().ok()
}

/// An integer reply.
pub(crate) fn integer(reply: &Value) -> Result<i64, RequestError> {
    match reply {
        Value::Int(number) => Ok(*number),
        other => Err(unexpected_reply("a number", other)),
    }
}

/// A reply that is text of several lines.
pub(crate) fn lines(reply: &Value, wanted: &str) -> Result<String, RequestError> {
    match reply {
        Value::BulkString(text) => Ok(String::from_utf8_lossy(text).into_owned()),
        Value::VerbatimString { text, .. } => Ok(text.clone()),
        _ => Err(reply_error(wanted, reply)),
    }
}

/// A remaining time as `PTTL` and the scripts return it: -1 for no end.
pub(crate) fn time_left(millis: i64) -> Option<Duration> {
    // A key that a script finds may be in its last millisecond, but not past it, so a value below -1 cannot come here.
    (millis != -1).then(|| Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
}

fn text(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        _ => error.to_string(),
    }
}

/// The code of an error reply, also of one that a script raised. Servers before 7.0 wrap that in an error of their own, and all
/// servers use `ERR` if a script lacks a permission.
fn code(error: &ServerError) -> &str {
    let cause = cause(error.details().unwrap_or_default());
    if error.code() != "ERR" {
        return error.code();
    }
    if cause.starts_with("ACL failure in script") || cause.starts_with("The user executing the script can't") {
        return "NOPERM";
    }
    // A node that gives a slot away refuses a script's command on a key that has expired since the script was let in.
    if cause.contains("access a non local key in a cluster node") || cause.contains("during rehashing of the slot") {
        return "TRYAGAIN";
    }
    let first = cause.split(' ').next().unwrap_or_default();
    let is_code = first.len() > 1 && first.bytes().all(|byte| byte.is_ascii_uppercase());
    if is_code && error.details().is_some_and(|details| details.starts_with(WRAPPED)) { first } else { "ERR" }
}

/// How servers before 7.0 begin the text of an error that a script raised.
const WRAPPED: &str = "Error running script";

/// The text of an error without what servers add about the script that raised it: behind the text, or before 7.0 in front of it.
pub(crate) fn cause(text: &str) -> &str {
    let text = match text.rsplit_once(" script: ") {
        Some((before, place)) if place.contains("@user_script") => before.trim_end_matches('.'),
        _ => text,
    };
    let mut rest = if text.starts_with(WRAPPED) { text.split_once("): ").map_or(text, |(_, rest)| rest) } else { text };
    while let Some((place, behind)) = rest.split_once(": ").filter(|(place, _)| is_place(place)) {
        // `@user_script: 9: …` has the line apart.
        let line =
            behind.split_once(": ").filter(|(line, _)| line.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit()));
        rest = line.filter(|_| !place.contains(char::is_numeric)).map_or(behind, |(_, behind)| behind);
    }
    rest.trim_start_matches('-')
}

/// Whether this is `@user_script`, `@user_script:9` or `=[C]`.
fn is_place(text: &str) -> bool {
    ["@user_script", "user_script", "=[C]"].iter().any(|place| text.starts_with(place)) && !text.contains(' ')
}

/// The text of an error reply, without what servers add about the script that raised it.
fn error_text(error: &ServerError) -> String {
    let (code, cause) = (code(error), cause(error.details().unwrap_or_default()));
    if cause.strip_prefix(code).is_some_and(|rest| rest.starts_with(' ')) { cause.to_owned() } else { format!("{code} {cause}") }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn error_of(reply: &str) -> Error {
        match redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).unwrap() {
            Value::ServerError(error) => RequestError::Answer(error).into_error("redis://host", "the key"),
            other => panic!("{other:?}"),
        }
    }

    fn reason_of(reply: &str) -> UnavailableReason {
        match error_of(reply) {
            Error::Unavailable(Unavailable { store, why }) if store == "redis://host" => why,
            other => panic!("{other}"),
        }
    }

    #[test]
    fn error_replies_have_types() {
        let full = |reply: &str| matches!(error_of(reply), Error::Limit(Limit::StoreFull { .. }));
        let foreign =
            |reply: &str| matches!(error_of(reply), Error::Invalid(Invalid::ForeignKey { key, .. }) if key == "the key");
        assert!(full("OOM command not allowed when used memory > 'maxmemory'."));
        assert!(foreign("WRONGTYPE Operation against a key holding the wrong kind of value"));
        assert_eq!(reason_of("READONLY You can't write against a read only replica."), UnavailableReason::ReadOnly);
        for reply in ["NOAUTH Authentication required.", "WRONGPASS invalid"] {
            assert_eq!(reason_of(reply), UnavailableReason::Refused(reply.into()));
        }
        let forbidden = "NOPERM User app has no permissions to run the 'evalsha' command";
        assert_eq!(reason_of(forbidden), UnavailableReason::Forbidden(forbidden.into()));
        for reply in [
            "LOADING Redis is loading",
            "CLUSTERDOWN The cluster is down",
            "MISCONF Errors writing",
            "BUSY Redis is busy",
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'",
            "ERR max number of clients reached",
        ] {
            assert_eq!(reason_of(reply), UnavailableReason::Passing(reply.into()));
        }
        let expired = "ERR Script attempted to access a non local key in a cluster node script: a4a3, on @user_script:1.";
        assert!(matches!(reason_of(expired), UnavailableReason::Passing(why) if why.starts_with("TRYAGAIN")));
        for reply in ["ERR syntax error", "ERR unknown command 'EVALSHA'"] {
            assert_eq!(reason_of(reply), UnavailableReason::Failed(reply.into()));
        }
        assert!(matches!(reason_of("MOVED 1 host:1"), UnavailableReason::Failed(why) if why.contains("redis+cluster://")));
        let demoted = redis::parse_redis_value(b"-READONLY no writes\r\n").unwrap();
        let Value::ServerError(demoted) = demoted else { panic!("{demoted:?}") };
        let error = RequestError::Answer(demoted).into_error("redis+sentinel://host/main", "the key");
        assert!(matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Passing(_), .. })), "{error}");
        // As servers before 7.0 wrap errors of scripts.
        let wrapped = |reply: &str| format!("ERR Error running script (call to f_0): @user_script:9: @user_script: 9: -{reply}");
        assert!(full(&wrapped("OOM command not allowed when used memory > 'maxmemory'.")));
        assert!(foreign(&wrapped("WRONGTYPE Operation against a key")));
        assert_eq!(reason_of(&wrapped("READONLY You can't write")), UnavailableReason::ReadOnly);
        // Details about the script are left out.
        for reply in [wrapped("WRONGTYPE Operation"), "WRONGTYPE Operation script: 1f, on @user_script:9.".into()] {
            assert!(matches!(error_of(&reply), Error::Invalid(Invalid::ForeignKey { why, .. }) if why == "WRONGTYPE Operation"));
        }
    }
    #[test]
    fn script_errors_name_the_command_and_the_cause() {
        // From Redis 6.2.5, 7.0.15 and 8.2.3, and Valkey 9.1.2.
        let sha = "80d15f6c748349e0ed5484b470364f85ca8e2b37";
        let wrapped = |rest: &str| format!("ERR Error running script (call to f_{sha}): @user_script:1: {rest}");
        let may_not = "The user executing the script can't run this command or subcommand";
        let failure = "ACL failure in script: User u has no permissions to run the 'get' command";
        for (reply, expected) in [
            (wrapped(&format!("@user_script: 1: {may_not}")), format!("NOPERM {may_not}")),
            (format!("ERR {may_not} script: {sha}, on @user_script:1."), format!("NOPERM {may_not}")),
            (format!("ERR {failure} script: {sha}, on @user_script:1."), format!("NOPERM {failure}")),
            (format!("ERR {failure} script: on @user_script:1."), format!("NOPERM {failure}")),
        ] {
            assert_eq!(reason_of(&reply), UnavailableReason::Forbidden(expected));
        }
        let unknown = "Unknown Redis command called from Lua script";
        for (reply, expected) in [
            (wrapped(&format!("@user_script: 1: {unknown}")), unknown),
            (wrapped("ERR syntax error"), "syntax error"),
            ("ERR Unknown command called from script script: on @user_script:1.".into(), "Unknown command called from script"),
        ] {
            assert_eq!(reason_of(&reply), UnavailableReason::Failed(format!("ERR {expected}")));
        }
        // As scripts catch them.
        for caught in [&format!("@user_script: 1: {may_not}"), &format!("=[C]: -1: {may_not}"), may_not] {
            assert_eq!(cause(caught), may_not);
        }
        assert_eq!(cause(&format!("ERR {failure}")), format!("ERR {failure}"));
        assert_eq!(cause("@user_script: 9: -OOM command not allowed"), "OOM command not allowed");
    }

    #[test]
    fn impossible_host_name_is_final_and_an_unknown_one_is_transient() {
        let no_tcp = |host: &str, error: io::Error| {
            let fault = RequestError::no_tcp(&Endpoint { host: host.into(), port: 6379 }, &error);
            (fault.may_pass(), fault.into_error("redis://host", "").is_transient())
        };
        assert_eq!(no_tcp("host", io::ErrorKind::ConnectionRefused.into()), (true, true));
        let unknown = || io::Error::other("failed to lookup address information: Name or service not known");
        for name in ["redis", "redis.shop.svc.cluster.local.", "redis_1", "bücher.example"] {
            assert_eq!(no_tcp(name, unknown()), (true, true), "{name}");
        }
        for name in ["a..b", "", "not a name", "redis.invalid", &"a".repeat(64), "{{ .Values.redis }}"] {
            assert_eq!(no_tcp(name, unknown()), (false, false), "{name}");
        }
    }

    #[test]
    fn error_replies_are_transient_or_withheld() {
        let answer = |reply: &str| match redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).unwrap() {
            Value::ServerError(error) => RequestError::Answer(error),
            other => panic!("{other:?}"),
        };
        for reply in
            ["READONLY no writes", "LOADING", "ERR max number of clients reached", "upstream failure", "no upstream host"]
        {
            assert!(answer(reply).may_pass() && !answer(reply).is_withheld(), "{reply}");
            assert!(answer(reply).into_error("redis://host", "").is_transient(), "{reply}");
        }
        for reply in ["ERR unknown command 'ROLE'", "NOPERM no"] {
            assert!(!answer(reply).may_pass() && answer(reply).is_withheld(), "{reply}");
            assert!(!answer(reply).into_error("redis://host", "").is_transient(), "{reply}");
        }
    }
}
