//! Who a server is, and whether to send it a request: pure rules, without a clock of their own. `docs/design.md` has the diagram.

use std::time::Duration;

use tokio::time::Instant;

use crate::store::redis::connection::identity::Identity;
use crate::store::redis::connection::request_error::RequestError;

/// A server that reports a temporary state again after this time starts a new episode, which callers wait for again.
const EPISODE: Duration = Duration::from_secs(10);

/// Servers report their uptime in whole seconds.
const UPTIME_GRAIN: Duration = Duration::from_secs(1);

/// What this process knows of one server.
#[derive(Debug, Default)]
pub(super) struct ServerState {
    /// Whom all connections lead to.
    identity: Option<Identity>,
    condition: Condition,
    /// How many attempts to connect have begun, and which of them first reached this server.
    attempts: u64,
    first_attempt: u64,
    restart: Option<Restart>,
    episode: Option<Episode>,
}

/// Whether a server serves requests.
#[derive(Debug, Default, Clone)]
pub(super) enum Condition {
    #[default]
    Up,
    /// It answers reads and holds back writes, as during `FAILOVER`. Writes wait for the end until this time, and then fail at once.
    WritesPaused { until: Instant },
    /// It could not be connected to, or it left a request unanswered and gave no other sign of life.
    Down { since: Instant, why: RequestError },
}

/// What a new connection means for the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// It has reached the same server, as far as anybody can tell.
    Same,
    /// The address leads to another server now, so the others have to end.
    Moved,
    /// It has reached another server, and the others know better. It has to end.
    Stray,
}

/// Whether a write is sent to a server that may have paused them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::store::redis) enum WriteAdmission {
    Sent,
    /// It would hold up the reads behind it, so it waits in this process.
    Waits,
    Refused,
}

/// Another process has answered at the address.
#[derive(Debug, Clone, Copy)]
struct Restart {
    noticed: Instant,
    uptime: Duration,
}

/// A period in which the server answers that it cannot serve for the moment.
#[derive(Debug, Clone, Copy)]
struct Episode {
    began: Instant,
    last: Instant,
}

impl ServerState {
    pub(super) fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    pub(super) fn condition(&self) -> &Condition {
        &self.condition
    }

    /// Numbers an attempt to connect.
    pub(super) fn begin_attempt(&mut self) -> u64 {
        self.attempts += 1;
        self.attempts
    }

    /// Records whom an attempt has reached. `has_primary` if requests still have a connection to a primary.
    pub(super) fn connected(&mut self, attempt: u64, reached: &Identity, has_primary: bool, now: Instant) -> Arrival {
        let has_moved = self.identity.as_ref().is_some_and(|known| known.differs_from(reached));
        // A slow attempt may have begun before the address moved. And an address can lead to a primary and its replicas in turn.
        if has_moved && (attempt < self.first_attempt || reached.is_replica && has_primary) {
            return Arrival::Stray;
        }
        if self.identity.as_ref().is_some_and(|known| known.is_another_process(reached)) {
            self.restart = reached.uptime.map(|uptime| Restart { noticed: now, uptime });
        }
        if has_moved || self.identity.is_none() {
            (self.first_attempt, self.episode) = (attempt, None);
        }
        if has_moved || matches!(self.condition, Condition::Down { .. }) {
            self.condition = Condition::Up;
        }
        // A server that withholds its run id for once is still the same.
        if has_moved || reached.run_id.is_some() || self.identity.as_ref().is_none_or(|known| known.run_id.is_none()) {
            self.identity = Some(reached.clone());
        }
        if has_moved { Arrival::Moved } else { Arrival::Same }
    }

    /// Records that a connection could not be opened, or that a request got no sign of life.
    pub(super) fn failed(&mut self, fault: &RequestError, now: Instant) {
        match (fault, &mut self.condition) {
            // The server answered, or the next connection will show its state. An error from connecting says more than a missing
            // reply.
            (RequestError::Answer(_) | RequestError::Lost(_), _) | (RequestError::TimedOut(_), Condition::Down { .. }) => {}
            // An earlier error that begins like this one says more.
            (RequestError::Unreachable(why), Condition::Down { why: RequestError::Unreachable(before), .. })
                if before.starts_with(why) => {}
            (_, Condition::Down { why, .. }) => *why = fault.clone(),
            (_, condition) => *condition = Condition::Down { since: now, why: fault.clone() },
        }
    }

    /// Records that the server answers, but not a write. Writes wait until then, so that a short pause fails none.
    pub(super) fn writes_paused(&mut self, until: Instant) {
        if matches!(self.condition, Condition::Up) {
            self.condition = Condition::WritesPaused { until };
        }
    }

    /// Records that the server has answered a write.
    pub(super) fn writes_resumed(&mut self) {
        if matches!(self.condition, Condition::WritesPaused { .. }) {
            self.condition = Condition::Up;
        }
    }

    /// The error of a request that began at `begun` and may be refused, if the server is down. Requests from before the failure
    /// continue, so that one of them finds out whether another server takes over.
    pub(super) fn refusal(&self, begun: Instant, now: Instant, server: &dyn std::fmt::Display) -> Option<RequestError> {
        let Condition::Down { since, why } = &self.condition else { return None };
        let lasting = |why: &str| format!("{why}, for {:.1} s now", now.saturating_duration_since(*since).as_secs_f64());
        (*since <= begun).then(|| match why {
            RequestError::Refused(why) => RequestError::Refused(lasting(why)),
            RequestError::Unusable(why) => RequestError::Unusable(lasting(why)),
            RequestError::Unexpected(why) => RequestError::Unexpected(lasting(why)),
            RequestError::TimedOut(_) => RequestError::Unreachable(lasting(&format!("{server}: {why}"))),
            why => RequestError::Unreachable(lasting(&why.to_string())),
        })
    }

    /// Whether to send a write that began at `begun`.
    pub(super) fn admit_write(&self, begun: Instant) -> WriteAdmission {
        match self.condition {
            Condition::WritesPaused { until } if begun < until => WriteAdmission::Waits,
            Condition::WritesPaused { .. } => WriteAdmission::Refused,
            Condition::Up | Condition::Down { .. } => WriteAdmission::Sent,
        }
    }

    /// Whether to wait for the end of a temporary state that the server reports at `now`. All callers together wait for up to
    /// `max_wait`; later ones get the error at once.
    pub(super) fn waits(&mut self, now: Instant, max_wait: Duration) -> bool {
        let goes_on = |episode: &Episode| now.saturating_duration_since(episode.last) < EPISODE;
        let began = self.episode.filter(goes_on).map_or(now, |episode| episode.began);
        self.episode = Some(Episode { began, last: now });
        now.saturating_duration_since(began) < max_wait
    }

    /// When the process that has replaced another one at the address was started, at the latest. For a replica that has taken over,
    /// that is long before the failover.
    pub(super) fn restarted_at(&self) -> Option<Instant> {
        self.restart.and_then(|Restart { noticed, uptime }| noticed.checked_sub(uptime.saturating_sub(UPTIME_GRAIN)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::redis::connection::identity::ServerKind;

    const SECOND: Duration = Duration::from_secs(1);

    fn outage() -> RequestError {
        RequestError::Unreachable("host:1: Connection refused".into())
    }

    fn primary(run_id: &str) -> Identity {
        Identity { kind: ServerKind::Single, run_id: Some(run_id.into()), uptime: Some(100 * SECOND), ..Identity::default() }
    }

    fn connect(state: &mut ServerState, reached: &Identity, has_primary: bool, now: Instant) -> Arrival {
        let attempt = state.begin_attempt();
        state.connected(attempt, reached, has_primary, now)
    }

    fn refused(state: &ServerState, at: Instant) -> Option<String> {
        state.refusal(at, at, &"host:1").map(|fault| fault.to_string())
    }

    #[test]
    fn requests_are_refused_from_a_failure_until_the_next_connection() {
        let (mut state, start) = (ServerState::default(), Instant::now());
        state.failed(&RequestError::Lost("broken pipe".into()), start);
        assert_eq!(refused(&state, start), None, "the next connection will tell");
        state.failed(&RequestError::TimedOut(2 * SECOND), start + SECOND);
        assert_eq!(refused(&state, start + SECOND).unwrap(), "host:1: no answer within 2s, for 0.0 s now");
        for fault in [outage(), RequestError::Unreachable("host:1".into()), RequestError::TimedOut(SECOND)] {
            state.failed(&fault, start + 2 * SECOND);
            assert_eq!(refused(&state, start + 3 * SECOND).unwrap(), "host:1: Connection refused, for 2.0 s now");
        }
        assert!(state.refusal(start, start + 3 * SECOND, &"").is_none(), "it was there before");
        connect(&mut state, &primary("a"), false, start + 4 * SECOND);
        assert_eq!(refused(&state, start + 5 * SECOND), None);
    }

    #[test]
    fn paused_writes_wait_and_then_fail_until_a_write_or_another_server_answers() {
        let (mut state, start) = (ServerState::default(), Instant::now());
        for is_replaced in [false, true] {
            state.writes_paused(start + SECOND);
            state.writes_paused(start + 9 * SECOND);
            connect(&mut state, &primary("a"), true, start);
            assert_eq!([start, start + SECOND].map(|at| state.admit_write(at)), [WriteAdmission::Waits, WriteAdmission::Refused]);
            assert_eq!(refused(&state, start + SECOND), None, "reads go on");
            if is_replaced {
                connect(&mut state, &primary("b"), true, start);
            } else {
                state.writes_resumed();
            }
            assert_eq!(state.admit_write(start + SECOND), WriteAdmission::Sent);
        }
    }

    #[test]
    fn replica_does_not_replace_a_primary_that_is_connected() {
        let (mut state, now) = (ServerState::default(), Instant::now());
        let replica = Identity { is_replica: true, ..primary("b") };
        assert_eq!(connect(&mut state, &primary("a"), false, now), Arrival::Same);
        assert_eq!(connect(&mut state, &replica, true, now), Arrival::Stray);
        assert_eq!(connect(&mut state, &replica, false, now), Arrival::Moved);
        assert_eq!(connect(&mut state, &primary("b"), false, now), Arrival::Same, "it was promoted");
        assert_eq!(connect(&mut state, &Identity::default(), true, now), Arrival::Same, "it does not tell");
        assert_eq!(connect(&mut state, &primary("a"), true, now), Arrival::Moved);
    }

    #[test]
    fn restart_is_told_from_a_failover_by_the_uptime() {
        let (mut state, start) = (ServerState::default(), Instant::now());
        connect(&mut state, &Identity { uptime: Some(Duration::ZERO), ..primary("a") }, false, start + SECOND);
        assert!(state.restarted_at() <= Some(start), "nobody ran before it");
        connect(&mut state, &primary("b"), false, start + 10 * SECOND);
        assert!(state.restarted_at() <= Some(start));
        connect(&mut state, &Identity { uptime: Some(5 * SECOND), ..primary("c") }, false, start + 20 * SECOND);
        assert_eq!([0, 15, 17, 21].map(|at| state.restarted_at() > Some(start + at * SECOND)), [true, true, false, false]);
    }

    #[test]
    fn temporary_state_is_waited_for_once() {
        let (mut state, start) = (ServerState::default(), Instant::now());
        let waits = |state: &mut ServerState, at: u32| state.waits(start + at * SECOND, 2 * SECOND);
        assert!(waits(&mut state, 0) && waits(&mut state, 1));
        assert!(!waits(&mut state, 2) && !waits(&mut state, 11) && !waits(&mut state, 20));
        assert!(waits(&mut state, 30), "that is another");
    }

    proptest! {
        /// The address moves once, after the attempt `last_old`. The attempts end in any order.
        #[test]
        fn connections_end_up_at_the_newest_server(order in Just((1..=8).collect::<Vec<u64>>()).prop_shuffle(), last_old in 0..8_u64) {
            let (mut state, mut open) = (ServerState::default(), Vec::new());
            for attempt in order {
                let reached = if attempt <= last_old { "old" } else { "new" };
                let had_new = open.contains(&"new");
                match state.connected(attempt, &primary(reached), !open.is_empty(), Instant::now()) {
                    Arrival::Same => open.push(reached),
                    Arrival::Moved => open = vec![reached],
                    Arrival::Stray => prop_assert_eq!(reached, "old"),
                }
                prop_assert!(open.iter().all(|server| *server == open[0]) && (open[0] == "new" || !had_new));
            }
            prop_assert_eq!(open[0], "new");
        }
    }
}
