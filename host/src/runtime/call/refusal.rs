//! Why a call was refused before any of it ran: the error, the metric and the line in the log. `docs/reference/refusals.md` has a row
//! for each [`Reason`].

use std::sync::LazyLock;

use strum::{IntoStaticStr, VariantArray};
use tokio::time::Instant;

use super::supervisor::Deadline;
use crate::account::Account;
use crate::error::{NoRoom, SpentQuota, TenantClosed};
use crate::runtime::GuestError;
use crate::runtime::cpu::scheduler::Limit;
use crate::telemetry::long_wait::MentionedNames;
use crate::telemetry::recorders::to_recorders;

const REFUSALS: &str = "bellwether_guest_refusals_total";

/// The limit that has refused a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Reason {
    HttpConcurrency,
    Calls,
    Overload,
    ReserveInstances,
    ProcessBudget,
    ProcessorTime,
    Depth,
    NotPolled,
    Closed,
}

/// Each reason begins at 0, so that a rate shows its first refusal.
pub(crate) fn describe() {
    to_recorders! {
        describe_counter!(REFUSALS, Unit::Count, "calls of guests that were refused before they ran");
        for reason in Reason::VARIANTS {
            counter!(REFUSALS, "reason" => <&str>::from(reason)).increment(0);
        }
    }
}

/// Who learns of a refusal, besides the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reporting {
    /// A start is no call. Its load reports the error.
    Nothing,
    /// A handler logs each request that it does not answer.
    Count,
    CountAndLog,
}

/// A call that does not run. The text of its error names the setting.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) reason: Reason,
    pub(crate) error: GuestError,
}

impl Refusal {
    pub(super) fn http_concurrency(guest: &str, max: usize) -> Self {
        let why = format!("{max} requests are being handled, which is the limit (`http_concurrency`)");
        Self { reason: Reason::HttpConcurrency, error: GuestError::start(guest, why) }
    }

    pub(super) fn calls(guest: &str, account: &Account) -> Self {
        let allowed = format!("{} calls", account.quotas().calls.unwrap_or(0));
        Self {
            reason: Reason::Calls,
            error: GuestError::quota(guest, account.refusal("calls", allowed, None)).with_call_begun(false),
        }
    }

    /// Also reports the refusal, in the admission or in the scheduler's queue. The call would miss `limit`. A guest of an embedder's
    /// own linker has no account.
    pub(super) fn overload(guest: &str, account: Option<&Account>, limit: Limit, reporting: Reporting) -> Self {
        let setting = match limit {
            Limit::Deadline => "deadline",
            Limit::Response | Limit::Patience => "http_response",
        };
        let error = GuestError::Overloaded { guest: guest.to_owned(), setting, clients_give_up: limit == Limit::Patience };
        account.inspect(|account| account.count_refusal(Reason::Overload.into()));
        Self { reason: Reason::Overload, error }.report(account.and_then(Account::label), guest, reporting)
    }

    pub(super) fn reserve_instances(guest: &str) -> Self {
        let why = "all reserved instances are in use: raise `reserve_instances`, or limit the `calls` and `memory` of tenants";
        Self { reason: Reason::ReserveInstances, error: GuestError::start(guest, why) }
    }

    pub(super) fn process_budget(guest: &str, why: NoRoom) -> Self {
        Self { reason: Reason::ProcessBudget, error: GuestError::NoRoom { guest: guest.to_owned(), why } }
    }

    pub(super) fn processor_time(guest: &str, quota: Box<SpentQuota>) -> Self {
        Self { reason: Reason::ProcessorTime, error: GuestError::quota(guest, quota).with_call_begun(false) }
    }

    pub(super) fn depth(guest: &str, max: usize) -> Self {
        Self { reason: Reason::Depth, error: GuestError::TooDeep { guest: guest.to_owned(), max } }
    }

    /// The call got its permit, but its caller did not poll it until the deadline.
    pub(super) fn not_polled(guest: &str, deadline: Deadline) -> Self {
        Self { reason: Reason::NotPolled, error: deadline.error(guest) }
    }

    pub(super) fn closed(guest: &str, why: TenantClosed) -> Self {
        Self { reason: Reason::Closed, error: GuestError::closed(guest, why) }
    }

    pub(super) fn tokio_ended(guest: &str) -> Self {
        Self { reason: Reason::Closed, error: GuestError::start(guest, "the tokio runtime in which it waited has ended") }
    }

    /// Counts and logs it. A flood gets one line in 10 s for each tenant and reason.
    pub(super) fn report(self, tenant: Option<&str>, guest: &str, reporting: Reporting) -> Self {
        static MENTIONED: LazyLock<MentionedNames> = LazyLock::new(MentionedNames::default);
        let reason = <&str>::from(self.reason);
        if reporting != Reporting::Nothing {
            to_recorders!(counter!(REFUSALS, "reason" => reason).increment(1));
        }
        // The platform has closed the tenant itself, so there is nothing to correct.
        if reporting == Reporting::CountAndLog && self.reason != Reason::Closed && MENTIONED.admit(tenant, reason, Instant::now())
        {
            tracing::warn!(tenant, guest, reason, "a call was refused: {}", self.error);
        }
        self
    }
}

impl From<Refusal> for GuestError {
    fn from(refusal: Refusal) -> Self {
        refusal.error
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::test_log::TestLog;
    use crate::telemetry::test_recorder::TestRecorder;

    #[test]
    fn refusals_are_all_counted_and_a_flood_is_logged_once() {
        let (recorder, log) = (TestRecorder::of("bellwether_guest_"), TestLog::install());
        metrics::with_local_recorder(&recorder, || {
            describe();
            for (tenant, reporting) in
                [("loads", Reporting::Nothing), ("serves", Reporting::Count), ("floods", Reporting::CountAndLog)]
            {
                (0..100).for_each(|_| drop(Refusal::reserve_instances("report").report(Some(tenant), "report", reporting)));
            }
        });
        let (counts, lines) = (recorder.all(), log.take("refused"));
        assert_eq!((counts["refusals_total reason=reserve_instances"].0, counts.len()), (200, Reason::VARIANTS.len()));
        assert!(matches!(&lines[..], [line] if line.contains("floods") && line.contains("`reserve_instances`")), "{lines:?}");
    }
}
