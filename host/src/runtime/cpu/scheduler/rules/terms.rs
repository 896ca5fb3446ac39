//! What the scheduler is told of a call: its time limits, and who still waits for it.

use std::time::Duration;

/// The client of a call. Only that of an HTTP request changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Client {
    #[default]
    Waits,
    /// The response has begun.
    Receives,
    /// The client has left before the response, and the call is in its grace period.
    LeftBeforeResponse,
    /// The client has left with a part of the response. The call may have to bill for that part within its grace period.
    LeftInResponse,
}

impl Client {
    pub(crate) fn after_leaving(self) -> Self {
        if self.has_response() { Self::LeftInResponse } else { Self::LeftBeforeResponse }
    }

    pub(super) fn has_response(self) -> bool {
        matches!(self, Self::Receives | Self::LeftInResponse)
    }

    pub(super) fn has_left(self) -> bool {
        matches!(self, Self::LeftBeforeResponse | Self::LeftInResponse)
    }
}

/// The time limit that a call would miss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limit {
    Deadline,
    Response,
    /// No setting, but the time after which the clients of streams have given up.
    Patience,
}

/// The time limits of a call, as durations or as instants.
#[derive(Debug, Clone, Copy, educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct TimeLimits<T = Duration> {
    /// The call has to end by then.
    pub(crate) deadline: Option<T>,
    /// The response to a request has to begin by then.
    pub(crate) response: Option<T>,
}

impl<T: Ord + Copy> TimeLimits<T> {
    pub(crate) fn filter_map<U>(self, change: impl Fn(T) -> Option<U>) -> TimeLimits<U> {
        TimeLimits { deadline: self.deadline.and_then(&change), response: self.response.and_then(&change) }
    }

    /// The limits that are set, the earlier one first.
    pub(crate) fn in_order(self) -> impl Iterator<Item = (Limit, T)> {
        let mut limits = [(Limit::Deadline, self.deadline), (Limit::Response, self.response)];
        limits.sort_by_key(|(_, time)| *time);
        limits.into_iter().filter_map(|(limit, time)| Some((limit, time?)))
    }
}

/// What is known of a call when it arrives. Its turns and its client change that.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Terms {
    /// They count from its arrival.
    pub(crate) limits: TimeLimits,
    pub(crate) client: Client,
    /// Calls with the same route probably need similar times.
    pub(crate) route: u64,
    /// Nothing of it has run, and nothing is lost with it.
    pub(crate) is_refusable: bool,
    /// Others may wait for it.
    pub(crate) is_urgent: bool,
}

impl Terms {
    /// The limits whose end somebody would notice.
    pub(super) fn present_limits(&self) -> TimeLimits {
        match self.client {
            Client::Waits => self.limits,
            Client::Receives => TimeLimits { response: None, ..self.limits },
            Client::LeftBeforeResponse | Client::LeftInResponse => TimeLimits::default(),
        }
    }

    /// Whether the call is a request that has no time limit once its response has begun.
    pub(super) fn is_open_ended(&self) -> bool {
        self.limits.response.is_some() && self.limits.deadline.is_none()
    }

    /// The earlier of the present limits.
    pub(super) fn limit(&self) -> Option<Duration> {
        self.present_limits().in_order().next().map(|(_, time)| time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_limit_counts_first_for_load_shedding() {
        let first = |deadline, response| TimeLimits::<u8> { deadline, response }.in_order().next();
        assert_eq!(first(Some(1), Some(2)), Some((Limit::Deadline, 1)));
        assert_eq!(first(Some(2), Some(2)), Some((Limit::Deadline, 2)));
        assert_eq!(first(Some(3), Some(2)), Some((Limit::Response, 2)));
        assert_eq!(first(None, Some(2)), Some((Limit::Response, 2)));
        assert_eq!(first(None, None), None);
    }
}
