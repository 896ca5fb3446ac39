//! When a command gets its signals if renewals fail, so that it has ended before its lease does.

use std::time::Duration;

/// The time that a renewal keeps even under a short lease, at the cost of the grace. A busy machine must not end a healthy command.
const RENEWAL_TIME: Duration = Duration::from_millis(500);

/// The times for one lease. `valid_for` is always how long that lease lasts without another renewal.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timetable {
    lease: Duration,
    /// The time between SIGTERM and SIGKILL.
    pub(super) grace: Duration,
}

impl Timetable {
    /// Shortens the grace if the lease has no room for it. A renewal is due after a third of the lease, and has to succeed before SIGTERM.
    pub(super) fn new(lease: Duration, grace: Duration) -> Self {
        let room = (lease / 3 * 2).saturating_sub(lease / 20 + RENEWAL_TIME);
        Self { lease, grace: grace.min(room.clamp(lease / 10, lease / 3)) }
    }

    pub(super) fn until_term(self, valid_for: Duration) -> Duration {
        self.until_kill(valid_for).saturating_sub(self.grace)
    }

    /// The margin is for a busy machine, on which a signal takes its time.
    pub(super) fn until_kill(self, valid_for: Duration) -> Duration {
        valid_for.saturating_sub(self.lease / 20)
    }

    /// How much later than this program the guardian sends SIGKILL.
    pub(super) fn guardian_delay(self) -> Duration {
        self.lease / 40
    }

    /// How often the guardian learns of renewals.
    pub(super) fn report_interval(self) -> Duration {
        self.lease / 10
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timetable_leaves_time_for_a_renewal_and_ends_within_the_lease() {
        for (lease, grace, expected) in [
            (30_000, 5_000, [23_500, 28_500]),
            (30_000, 600_000, [18_500, 28_500]),
            (3_000, 5_000, [1_850, 2_850]),
            (1_200, 5_000, [900, 1_140]),
            (100, 5_000, [85, 95]),
            (100, 0, [95, 95]),
        ] {
            let lease = Duration::from_millis(lease);
            let times = Timetable::new(lease, Duration::from_millis(grace));
            assert_eq!([times.until_term(lease), times.until_kill(lease)], expected.map(Duration::from_millis));
            assert!(times.until_kill(lease) + times.guardian_delay() < lease);
        }
    }
}
