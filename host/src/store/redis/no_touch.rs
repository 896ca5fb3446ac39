//! Keeps the reads of a scan from counting as uses of their keys. A full server would otherwise evict live keys first.
//!
//! `CLIENT NO-TOUCH` is a mode of a connection, and callers share that. So each pipeline turns the mode on and off again. No other
//! request can come between its commands, and a new connection or another node needs no preparation.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::try_join_all;
use redis::{Cmd, Value};

use super::connection::OpenConnection;
use super::connection::request_error::RequestError;
use super::executor::Executor;
use super::memory_policy::eviction_policy;

/// The command that turns the mode on or off.
pub(super) fn switch(on: bool) -> Cmd {
    redis::cmd("CLIENT").arg("NO-TOUCH").arg(if on { "ON" } else { "OFF" }).take()
}

/// Takes the replies to the two switches away from those of their pipeline.
pub(super) fn without_switches(live: &OpenConnection, mut replies: Vec<Value>) -> Vec<Value> {
    let off = replies.pop();
    let on = (!replies.is_empty()).then(|| replies.remove(0));
    match (on, off) {
        (Some(Value::ServerError(error)), _) if RequestError::Answer(error.clone()).is_withheld() => live.forgo_no_touch(),
        // The mode is still on, so the server would take the keys of all callers for unused.
        (Some(Value::Okay), Some(Value::ServerError(_))) => live.close(),
        _ => {}
    }
    replies
}

/// Tells once for each store that its scans change what a server evicts.
#[derive(Debug, Default)]
pub(super) struct TouchWarning {
    is_checked: AtomicBool,
}

impl TouchWarning {
    /// The policy by which a server evicts the keys that a scan has not read. The caller reports it, so the log does not.
    pub(super) async fn policy(&self, executor: &Executor) -> Result<Option<String>, RequestError> {
        self.is_checked.store(true, Ordering::Relaxed);
        let (topology, deadline) = (executor.topology(), executor.deadline());
        let policies = topology.known_primaries().into_iter().map(async |server| {
            let live = server.connect(topology.path(), deadline).await?;
            if live.may_have_no_touch() && live.send(&switch(false), deadline).await? == Value::Okay {
                return Ok(None);
            }
            Ok::<_, RequestError>(eviction_policy(&live, deadline).await?.filter(|policy| counts_reads(policy)))
        });
        Ok(try_join_all(policies).await?.into_iter().flatten().next())
    }

    /// Logs that policy, unless it has been checked before.
    pub(super) async fn log_once(&self, executor: &Executor, store: &str) {
        if self.is_checked.swap(true, Ordering::Relaxed) {
            return;
        }
        match self.policy(executor).await {
            Ok(Some(policy)) => tracing::warn!(
                store,
                policy,
                "a scan makes each entry look just used, so a full server evicts other keys first: use Redis 7.2 or later, and allow \
                 CLIENT NO-TOUCH"
            ),
            Ok(None) => {}
            Err(fault) => tracing::debug!(store, ?fault, "the server did not report whether a scan changes what it evicts"),
        }
    }
}

fn counts_reads(policy: &str) -> bool {
    policy.ends_with("-lru") || policy.ends_with("-lfu")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_count_only_under_policies_by_recent_or_frequent_use() {
        assert!(["allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu"].into_iter().all(counts_reads));
        assert!(!["allkeys-random", "volatile-ttl", "allkeys-lrm"].into_iter().any(counts_reads));
    }
}
