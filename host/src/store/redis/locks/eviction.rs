//! Refuses locks on a server that may delete them when its memory is full. Managed services do so by default.
//!
//! Each connection keeps what its server has said, so the answer follows a failover and differs between the nodes of a cluster. The
//! question is sent behind a request for a lock, and costs no round trip. If the answer refuses that request, its caller releases
//! what the request may have taken. Until the next question, further requests are refused without being sent.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::try_join_all;
use redis::{Cmd, Value};
use tokio::time::Instant;

use crate::clock::millis;
use crate::store::redis::connection::OpenConnection;
use crate::store::redis::connection::identity::ServerKind;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::executor::Executor;
use crate::store::redis::memory_policy::{Source, eviction_policy, policy_from};
use crate::store::redis::scripts::request::{Hold, Request};
use crate::util::lock;

/// After how long one request carries the question again.
const ASK_AFTER: Duration = Duration::from_secs(2);

/// After how long every request carries it, because none may rely on the last answer. Until then one question is enough, so the
/// callers of a busy process do not all ask at once.
const TRUSTED_FOR: Duration = Duration::from_secs(3);

/// What the server of one connection evicts.
#[derive(Debug)]
pub(crate) struct EvictionCheck {
    opened: Instant,
    /// Until when no request carries the question or is refused, in ms after opening. Most requests read only this.
    settled_until: AtomicU64,
    known: Mutex<Known>,
}

/// A question that is on its way.
pub(in crate::store::redis) struct Question {
    source: Source,
    sent: Duration,
}

/// The rules. Times count from when the connection was opened.
#[derive(Debug)]
struct Known {
    /// `None` if the server does not tell. It is not asked again, because each refusal would count in its ACL log.
    source: Option<Source>,
    /// The policy, if it evicts keys.
    policy: Option<String>,
    next_question: Duration,
    trusted_until: Duration,
}

impl EvictionCheck {
    pub(crate) fn new(opened: Instant) -> Self {
        Self { opened, settled_until: AtomicU64::new(0), known: Mutex::new(Known::new()) }
    }

    /// Whether a request for a lock can be sent as it is.
    pub(in crate::store::redis) fn is_settled(&self, now: Instant) -> bool {
        millis(now.saturating_duration_since(self.opened)) < self.settled_until.load(Relaxed)
    }

    /// The question to send behind requests for locks, if one is due.
    pub(in crate::store::redis) fn question(&self) -> Option<Question> {
        self.change(|known| known.question(self.opened.elapsed()))
    }

    /// The error for a request that would begin a hold which the server may evict.
    pub(in crate::store::redis) fn refusal(&self, request: &Request<'_>) -> Option<RequestError> {
        let hold = request.new_hold()?;
        lock(&self.known).policy.as_ref().filter(|policy| evicts(policy, hold)).cloned().map(RequestError::EvictsLocks)
    }

    fn change<T>(&self, event: impl FnOnce(&mut Known) -> T) -> T {
        let mut known = lock(&self.known);
        let outcome = event(&mut known);
        self.settled_until.store(known.settled_until().map_or(u64::MAX, millis), Relaxed);
        outcome
    }
}

impl Question {
    pub(in crate::store::redis) fn command(&self) -> Cmd {
        self.source.command()
    }

    /// Records the reply that came over this connection.
    pub(in crate::store::redis) async fn answer(self, live: &OpenConnection, reply: &Value, deadline: Instant) {
        match policy_from(live, self.source, reply, deadline).await {
            Ok((source, policy)) => live.eviction().change(|known| known.answer(self.sent, source, policy)),
            // The next request asks again. A proxy may report the lack of a command as the loss of a server.
            Err(fault) if fault.may_pass() && live.identity().kind != ServerKind::Proxy => {}
            Err(fault) => {
                tracing::debug!(server = %live.endpoint(), %fault, "the server does not tell whether it may delete locks");
                live.eviction().change(|known| known.answer(self.sent, None, None));
            }
        }
    }
}

impl Known {
    fn new() -> Self {
        Self { source: Some(Source::Info), policy: None, next_question: Duration::ZERO, trusted_until: Duration::ZERO }
    }

    fn question(&mut self, now: Duration) -> Option<Question> {
        let source = self.source.filter(|_| now >= self.next_question.min(self.trusted_until))?;
        self.next_question = now + ASK_AFTER;
        Some(Question { source, sent: now })
    }

    fn answer(&mut self, sent: Duration, source: Option<Source>, policy: Option<String>) {
        // Callers may read their replies in any order.
        if sent + TRUSTED_FOR >= self.trusted_until {
            (self.source, self.policy, self.trusted_until) = (source, policy, sent + TRUSTED_FOR);
        }
    }

    /// `None`: for ever.
    fn settled_until(&self) -> Option<Duration> {
        self.source.map(|_| if self.policy.is_some() { Duration::ZERO } else { self.next_question.min(self.trusted_until) })
    }
}

/// The policies `volatile-*` evict only keys with a time to live.
fn evicts(policy: &str, hold: Hold) -> bool {
    hold == Hold::Leased || !policy.starts_with("volatile-")
}

/// The policy by which one of the primaries may delete locks.
pub(in crate::store::redis) async fn policy(executor: &Executor) -> Result<Option<String>, RequestError> {
    let (topology, deadline) = (executor.topology(), executor.deadline());
    let policies = topology.primaries(deadline).await?.into_iter().map(async |server| {
        let live = server.connect(topology.path(), deadline).await?;
        eviction_policy(&live, deadline).await
    });
    Ok(try_join_all(policies).await?.into_iter().flatten().next())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn eviction_question_goes_with_all_requests_only_while_no_answer_is_trusted() {
        let mut known = Known::new();
        assert!(known.question(Duration::ZERO).is_some() && known.question(Duration::ZERO).is_some());
        known.answer(Duration::ZERO, Some(Source::Info), None);
        assert!(known.question(SECOND).is_none() && known.settled_until() == Some(ASK_AFTER));
        assert!(known.question(ASK_AFTER).is_some() && known.question(ASK_AFTER).is_none());
        assert_eq!(known.settled_until(), Some(TRUSTED_FOR));
        assert!(known.question(TRUSTED_FOR).is_some() && known.question(TRUSTED_FOR).is_some());
    }

    #[test]
    fn eviction_answer_does_not_replace_a_later_one() {
        let mut known = Known::new();
        known.answer(SECOND, Some(Source::Info), Some("allkeys-lru".into()));
        known.answer(Duration::ZERO, Some(Source::Info), None);
        assert!(known.policy.is_some() && known.settled_until() == Some(Duration::ZERO));
    }

    #[test]
    fn eviction_question_ends_if_the_server_does_not_tell() {
        let mut known = Known::new();
        known.answer(Duration::ZERO, None, None);
        assert!(known.question(100 * SECOND).is_none() && known.settled_until().is_none());
    }
}
