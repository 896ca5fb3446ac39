//! Asks a server what it evicts when its memory is full.

use redis::Value;
use tokio::time::Instant;

use super::connection::OpenConnection;
use super::connection::request_error::{RequestError, lines};
use super::sentinel::reply::fields;

/// The `maxmemory-policy` of a server, if it may evict keys.
pub(super) async fn eviction_policy(live: &OpenConnection, deadline: Instant) -> Result<Option<String>, RequestError> {
    Ok(settings(live, deadline).await?.evicting())
}

/// The memory settings of a server, as far as it reports them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Settings {
    policy: Option<String>,
    most: Option<u64>,
}

/// Asks for both settings with `INFO`, and if it does not have them, with `CONFIG`. Services often lack one of the two.
async fn settings(live: &OpenConnection, deadline: Instant) -> Result<Settings, RequestError> {
    match lines(&live.send(redis::cmd("INFO").arg("memory"), deadline).await?, "information on memory") {
        Ok(text) => match Settings::of(text.lines().filter_map(|line| line.trim_end().split_once(':')), "maxmemory_policy") {
            Settings { policy: None, .. } => {}
            settings => return Ok(settings),
        },
        Err(fault) if fault.is_withheld() => {}
        Err(fault) => return Err(fault),
    }
    match live.send(redis::cmd("CONFIG").arg("GET").arg("maxmemory*"), deadline).await? {
        Value::ServerError(error) if RequestError::Answer(error.clone()).is_withheld() => Ok(Settings::default()),
        reply => {
            let fields = fields(&reply)?;
            Ok(Settings::of(fields.iter().map(|(name, value)| (name.as_str(), value.as_str())), "maxmemory-policy"))
        }
    }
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

    /// The policy, if it may evict keys. That includes `volatile-*`: most entries have a time to live, and a lease is one.
    fn evicting(self) -> Option<String> {
        // Without a limit the memory is never full. A service has a limit even if it does not report it.
        self.policy.filter(|policy| policy != "noeviction" && self.most != Some(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eviction_is_reported_for_all_policies_but_noeviction_if_limited() {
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
        assert_eq!(Settings::default().evicting(), None);
    }
}
