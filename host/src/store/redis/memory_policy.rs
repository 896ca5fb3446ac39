//! Asks a server what it evicts when its memory is full.

use redis::{Cmd, Value};
use tokio::time::Instant;

use super::connection::OpenConnection;
use super::connection::request_error::{RequestError, lines};
use super::sentinel::reply::fields;

/// The `maxmemory-policy` of a server, if it may evict keys.
pub(super) async fn eviction_policy(live: &OpenConnection, deadline: Instant) -> Result<Option<String>, RequestError> {
    let reply = live.send(&Source::Info.command(), deadline).await?;
    Ok(policy_from(live, Source::Info, &reply, deadline).await?.1)
}

/// The same from the reply of one source, and the source that has told it. If `INFO` does not tell, this asks `CONFIG`.
pub(super) async fn policy_from(
    live: &OpenConnection,
    mut source: Source,
    reply: &Value,
    deadline: Instant,
) -> Result<(Option<Source>, Option<String>), RequestError> {
    let mut settings = source.read(reply)?;
    if settings.policy.is_none() && source == Source::Info {
        source = Source::Config;
        settings = source.read(&live.send(&source.command(), deadline).await?)?;
    }
    Ok((settings.policy.is_some().then_some(source), settings.evicting()))
}

/// A command that reports the memory settings. Services often lack one of the two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Info,
    Config,
}

impl Source {
    pub(super) fn command(self) -> Cmd {
        let mut command = Cmd::new();
        match self {
            Self::Info => command.arg("INFO").arg("memory"),
            Self::Config => command.arg("CONFIG").arg("GET").arg("maxmemory*"),
        };
        command
    }

    fn read(self, reply: &Value) -> Result<Settings, RequestError> {
        Ok(match (self, reply) {
            (_, Value::ServerError(error)) if RequestError::Answer(error.clone()).is_withheld() => Settings::default(),
            (Self::Info, _) => {
                let text = lines(reply, "information on memory")?;
                Settings::of(text.lines().filter_map(|line| line.trim_end().split_once(':')), "maxmemory_policy")
            }
            (Self::Config, _) => {
                Settings::of(fields(reply)?.iter().map(|(name, value)| (name.as_str(), value.as_str())), "maxmemory-policy")
            }
        })
    }
}

/// The memory settings of a server, as far as it reports them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Settings {
    policy: Option<String>,
    most: Option<u64>,
}

impl Settings {
    fn of<'a>(fields: impl Iterator<Item = (&'a str, &'a str)>, policy: &str) -> Self {
        let mut settings = Self::default();
        for (name, value) in fields {
            match name {
                "maxmemory" => settings.most = value.parse().ok(),
                name if name == policy => settings.policy = Some(value.to_owned()),
                _ => {}
            }
        }
        settings
    }

    /// The policy, if it is known to evict keys. That includes `volatile-*`: most entries have a time to live, and a lease is one.
    fn evicting(self) -> Option<String> {
        let evicts = |policy: &str| policy.starts_with("allkeys-") || policy.starts_with("volatile-");
        // Without a limit the memory is never full. A service has a limit even if it does not report it.
        self.policy.filter(|policy| evicts(policy) && self.most != Some(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_is_reported_for_the_policies_that_evict_if_limited() {
        let of = |policy: &str, most: &str| {
            let fields = [("used_memory", "7"), ("maxmemory", most), ("maxmemory_policy", policy)];
            Settings::of(fields.into_iter(), "maxmemory_policy").evicting()
        };
        for policy in ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-ttl"] {
            assert_eq!(of(policy, "1000000").as_deref(), Some(policy));
            assert_eq!(of(policy, "").as_deref(), Some(policy), "the limit is not told");
            assert_eq!(of(policy, "0"), None);
        }
        assert_eq!(of("noeviction", "1000000"), None);
        assert_eq!(of("unknown", "1000000"), None);
        assert_eq!(Settings::default().evicting(), None);
    }
}
