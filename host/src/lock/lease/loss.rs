//! Why a guard lost its lock: the errors of its renewals, and since when they failed.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use crate::error::{Error, LossReason, Unavailable, UnavailableReason};

/// How a guard lost its lock. It reads as one sentence:
///
/// `lease expired: store unreachable since 14:02:07 UTC (127.0.0.1:6379: Connection refused)`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LossReport {
    reason: LossReason,
    failures: Option<RenewalFailures>,
    has_restarted: bool,
}

impl LossReport {
    /// Reports a loss, with the failures of renewals up to then, and whether the server had restarted during the hold.
    pub(in crate::lock) fn new(reason: LossReason, failures: Option<&RenewalFailures>, has_restarted: bool) -> Self {
        Self { reason, failures: failures.filter(|_| reason == LossReason::Expired).cloned(), has_restarted }
    }

    /// The reason as a code.
    #[must_use]
    pub fn reason(&self) -> LossReason {
        self.reason
    }

    /// The error of the last renewal. `None` if none failed, or if the last one was not answered yet.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.failures.as_ref()?.error.as_ref()
    }

    /// Since when no renewal has succeeded, by the system clock.
    #[must_use]
    pub fn since(&self) -> Option<SystemTime> {
        Some(self.failures.as_ref()?.since)
    }
}

impl fmt::Display for LossReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.reason, &self.failures) {
            (LossReason::Expired, Some(failures)) => write!(f, "lease expired: {failures}"),
            (LossReason::Expired, None) => f.write_str("lease expired: it was not renewed in time"),
            (LossReason::Gone, _) if self.has_restarted => {
                f.write_str("the store no longer has it: the server restarted while the lock was held, and had not saved it")
            }
            (LossReason::Gone, _) => {
                f.write_str("the store no longer has it: somebody broke it, the server evicted it, or a failover lost it")
            }
            (reason, _) => write!(f, "{reason}"),
        }
    }
}

/// Renewals that have failed since the last one that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::lock) struct RenewalFailures {
    since: SystemTime,
    pub(super) began: Instant,
    /// The last error; `None` while there is no answer.
    pub(super) error: Option<Error>,
    /// Whether the primary has answered, so that only its replicas have not.
    pub(super) awaits_replicas: bool,
}

impl RenewalFailures {
    /// Starts when a renewal is sent at `now`. It counts as failed until it is answered.
    pub(in crate::lock) fn begin(now: Instant) -> Self {
        Self { since: SystemTime::now(), began: now, error: None, awaits_replicas: false }
    }
}

impl fmt::Display for RenewalFailures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The time of day in UTC, as logs have it.
        let seconds = self.since.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs());
        let since = format_args!("{:02}:{:02}:{:02} UTC", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        match &self.error {
            None if self.awaits_replicas => write!(f, "too few replicas of the store have confirmed a renewal since {since}"),
            None => write!(f, "store has not answered since {since}"),
            Some(Error::Unavailable(Unavailable { why, .. })) => match why {
                UnavailableReason::Unreachable(why) => write!(f, "store unreachable since {since} ({why})"),
                UnavailableReason::Disconnected(why) => write!(f, "store unreachable since {since} (connection lost: {why})"),
                UnavailableReason::TimedOut(limit) => write!(f, "store unreachable since {since} (no answer within {limit:?})"),
                why => write!(f, "no renewal has gone through since {since} (the store {why})"),
            },
            Some(error) => write!(f, "no renewal has gone through since {since} ({error})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn told(reason: LossReason, error: Option<UnavailableReason>) -> String {
        let since = UNIX_EPOCH + Duration::from_secs(20_000 * 86_400 + 14 * 3600 + 2 * 60 + 7);
        let error = error.map(|why| Unavailable { store: "redis://host".into(), why }.into());
        LossReport::new(reason, Some(&RenewalFailures { since, began: Instant::now(), error, awaits_replicas: false }), false)
            .to_string()
    }

    #[test]
    fn loss_report_names_the_error_of_the_renewals_and_its_time() {
        let expired = |why| told(LossReason::Expired, why);
        let refused = UnavailableReason::Unreachable("host:6379: Connection refused".into());
        assert_eq!(expired(Some(refused)), "lease expired: store unreachable since 14:02:07 UTC (host:6379: Connection refused)");
        assert_eq!(expired(None), "lease expired: store has not answered since 14:02:07 UTC");
        assert_eq!(
            expired(Some(UnavailableReason::Refused("WRONGPASS".into()))),
            "lease expired: no renewal has gone through since 14:02:07 UTC (the store refused the credentials: WRONGPASS)"
        );
        assert_eq!(LossReport::new(LossReason::Expired, None, false).to_string(), "lease expired: it was not renewed in time");
        assert_eq!(told(LossReason::Released, None), "it was released", "whatever the renewals ran into");
    }
}
