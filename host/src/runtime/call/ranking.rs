//! Describes a call, and ranks it for all limits. Only [`Ranking::of`] decides that others wait for a call, so that it may pass.

use std::sync::Arc;
use std::time::Duration;

use super::refusal::Reporting;
use crate::account::turns::{Rank, Turns};
use crate::guest::CallLimits;

/// How long a turn is kept for a nested call that is not polled. A guest's imports are not polled while it computes or pauses.
const COLLECTING: Duration = Duration::from_secs(1);

/// Why guest code is to run.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// A run of a program.
    Run,
    /// A call of a plugin that gets its instance from the host.
    Call,
    /// A call of an instance that its caller keeps. That may have a lock or a claim from an earlier call.
    Instance { holds_locks: bool },
    /// A request to an HTTP handler.
    #[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only handlers have requests"))]
    Request(&'a RequestLimits<'a>),
    /// The trial start of a build. Its `timeout` replaces the deadline, and `processor_time` is a further limit.
    TrialStart { timeout: Duration, processor_time: Option<Duration> },
    /// A start in advance. It is inside no call, because it outlives the one that causes it.
    WarmStart,
}

/// The deadline of a plugin's call, unless its policy sets one.
const PLUGIN_DEADLINE: Duration = Duration::from_secs(30);

impl Origin<'_> {
    /// Ends a call that hangs, if its policy has no deadline. It says nothing of how long callers wait, so no [`Ranking`] has it.
    pub(super) fn default_deadline(self, limits: &CallLimits) -> Option<Duration> {
        // `http_response` bounds a plugin's call that came as a request.
        (matches!(self, Self::Call | Self::Instance { .. }) && !limits.spares_plugins).then_some(PLUGIN_DEADLINE)
    }
}

/// The limits of a handler's requests.
pub(crate) struct RequestLimits<'a> {
    pub(crate) turns: &'a Arc<Turns>,
    pub(crate) concurrency: usize,
    pub(crate) wait: Duration,
    pub(crate) response: Duration,
}

/// How each limit treats a call. `reserve_instances` treats all alike: it promises a number of instances, so no call may pass it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ranking {
    /// For `http_concurrency`.
    pub(super) request: Rank,
    /// For the quota `calls`. A start is no call, and needs no turn.
    pub(super) turn: Option<Rank>,
    /// For the budget of the process, which keeps room for each depth.
    pub(super) depth: u64,
    /// Another call waits for it. So a shutdown, which lets running calls finish, admits it.
    pub(super) is_nested: bool,
    /// For the scheduler: another call or a load waits for it.
    pub(super) is_awaited: bool,
    /// For the scheduler: other calls may wait for its locks.
    pub(super) holds_locks: bool,
    pub(super) shedding: Shedding,
    /// How long a turn is kept for it while its caller does not poll.
    pub(super) uncollected: Option<Duration>,
    /// Ends the call.
    pub(super) deadline: Option<Duration>,
    /// Counts for load shedding only. The handler's caller enforces it, and only until the response begins.
    pub(super) http_response: Option<Duration>,
    pub(super) reporting: Reporting,
}

/// When overload can refuse a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shedding {
    Never,
    /// A later refusal would end the instance that its caller keeps.
    AtAdmission,
    UntilItRuns,
}

impl Ranking {
    /// Ranks a call with `depth` calls around it. The `deadline` is that of its policy.
    pub(super) fn of(origin: Origin<'_>, depth: usize, deadline: Option<Duration>) -> Self {
        let is_nested = depth > 0;
        let is_start = matches!(origin, Origin::TrialStart { .. } | Origin::WarmStart);
        let holds_locks = matches!(origin, Origin::Instance { holds_locks: true });
        Self {
            // The requests that have the permits may wait for the call around this one. The tenant's quotas bound such calls.
            request: if is_nested { Rank::Needed } else { Rank::Outer },
            turn: match origin {
                _ if is_start => None,
                _ if holds_locks => Some(Rank::Needed),
                _ if is_nested => Some(Rank::Inner),
                _ => Some(Rank::Outer),
            },
            depth: depth as u64,
            is_nested,
            is_awaited: is_nested || is_start,
            holds_locks,
            shedding: match origin {
                _ if is_nested || is_start || holds_locks => Shedding::Never,
                Origin::Instance { .. } => Shedding::AtAdmission,
                _ => Shedding::UntilItRuns,
            },
            uncollected: if is_nested { Some(COLLECTING) } else { deadline },
            deadline: if let Origin::TrialStart { timeout, .. } = origin { Some(timeout) } else { deadline },
            http_response: if let Origin::Request(limits) = origin { Some(limits.response) } else { None },
            reporting: match origin {
                _ if is_start => Reporting::Nothing,
                Origin::Request(_) => Reporting::Count,
                _ => Reporting::CountAndLog,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn default_deadline_is_only_for_calls_of_plugins() {
        let requests = RequestLimits { turns: &Turns::new(None), concurrency: 1, wait: SECOND, response: SECOND };
        let origins = [Origin::Call, Origin::Instance { holds_locks: true }, Origin::Run, Origin::Request(&requests)];
        let deadlines = |limits: CallLimits| origins.map(|origin| origin.default_deadline(&limits));
        assert_eq!(deadlines(CallLimits::default()), [Some(30 * SECOND), Some(30 * SECOND), None, None]);
        assert_eq!(deadlines(CallLimits::default().deadline(None)), [None; 4]);
    }

    #[test]
    fn ranking_lets_a_call_pass_only_if_others_wait_for_it() {
        let limits = RequestLimits { turns: &Turns::new(None), concurrency: 1, wait: SECOND, response: SECOND };
        let trial = Origin::TrialStart { timeout: SECOND, processor_time: None };
        for (origin, depth, expected) in [
            (Origin::Call, 0, (Rank::Outer, Some(Rank::Outer), Shedding::UntilItRuns, false)),
            (Origin::Request(&limits), 0, (Rank::Outer, Some(Rank::Outer), Shedding::UntilItRuns, false)),
            (Origin::Request(&limits), 1, (Rank::Needed, Some(Rank::Inner), Shedding::Never, true)),
            (Origin::Instance { holds_locks: false }, 0, (Rank::Outer, Some(Rank::Outer), Shedding::AtAdmission, false)),
            (Origin::Instance { holds_locks: true }, 0, (Rank::Outer, Some(Rank::Needed), Shedding::Never, false)),
            (Origin::Instance { holds_locks: true }, 2, (Rank::Needed, Some(Rank::Needed), Shedding::Never, true)),
            (trial, 0, (Rank::Outer, None, Shedding::Never, true)),
            (Origin::WarmStart, 0, (Rank::Outer, None, Shedding::Never, true)),
        ] {
            let Ranking { request, turn, shedding, is_awaited, .. } = Ranking::of(origin, depth, None);
            assert_eq!((request, turn, shedding, is_awaited), expected);
        }
    }
}
