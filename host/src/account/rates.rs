//! The rules of quotas over time, as functions of what was used and when.

use std::time::Duration;

use tokio::time::Instant;

use super::Budget;
use crate::clock::after;

/// What has been used of a budget in its present period.
#[derive(Debug)]
pub(crate) struct Spending {
    budget: Budget<u64>,
    used: u64,
    began: Option<Instant>,
}

impl Spending {
    pub(crate) fn new(budget: Budget<u64>) -> Self {
        Self { budget, used: 0, began: None }
    }

    pub(crate) fn budget(&self) -> Budget<u64> {
        self.budget
    }

    /// What is used counts against the new budget, whose period has begun with the present one.
    pub(super) fn set_budget(&mut self, budget: Budget<u64>, now: Instant) {
        self.began = self.began.filter(|began| now.saturating_duration_since(*began) < self.budget.period);
        self.budget = budget;
    }

    /// Whether an amount fits. The error is the time until the next period.
    pub(crate) fn check(&mut self, amount: u64, now: Instant) -> Result<(), Duration> {
        let left = self.advance(now);
        if self.used.saturating_add(amount) > self.budget.amount { Err(left) } else { Ok(()) }
    }

    /// Counts an amount, even if it does not fit.
    pub(crate) fn add(&mut self, amount: u64, now: Instant) {
        self.advance(now);
        self.used = self.used.saturating_add(amount);
    }

    pub(super) fn refund(&mut self, amount: u64) {
        self.used = self.used.saturating_sub(amount);
    }

    /// Begins a new period if one is due. Returns the rest of the period.
    fn advance(&mut self, now: Instant) -> Duration {
        let left = self.began.map(|began| self.budget.period.saturating_sub(now.saturating_duration_since(began)));
        left.filter(|left| !left.is_zero()).unwrap_or_else(|| {
            (self.used, self.began) = (0, Some(now));
            self.budget.period
        })
    }
}

/// How much idle time a tenant can save up. Short calls of a quiet tenant therefore never pause.
const SAVED: Duration = Duration::from_millis(100);

/// Keeps processor time within a number of cores, by pauses.
#[derive(Debug)]
pub(super) struct Pace {
    cores: f64,
    /// When these cores would have finished the work so far.
    done_at: Instant,
}

impl Pace {
    pub(super) fn new(cores: f64, now: Instant) -> Self {
        Self { cores, done_at: now }
    }

    /// More cores finish the work so far sooner. With fewer it takes no longer, because it was within the quota of its time.
    pub(super) fn set_cores(&mut self, cores: f64, now: Instant) {
        if cores > self.cores {
            self.done_at = after(now, self.done_at.saturating_duration_since(now).mul_f64(self.cores / cores));
        }
        self.cores = cores;
    }

    pub(super) fn add(&mut self, time: Duration, now: Instant) {
        self.done_at = after(self.done_at.max(now), time.div_f64(self.cores));
    }

    /// Whether the tenant has used more than its cores for longer than a few epochs.
    pub(super) fn is_behind(&self, now: Instant) -> bool {
        self.done_at.saturating_duration_since(now) > SAVED / 8
    }

    /// How long the tenant has to pause, if at all.
    pub(super) fn pause(&self, now: Instant) -> Option<Duration> {
        self.done_at.saturating_duration_since(now).checked_sub(SAVED).filter(|pause| !pause.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn budget_refuses_what_does_not_fit_until_its_next_period() {
        let (mut spending, now) = (Spending::new(Budget { amount: 10, period: 3 * SECOND }), Instant::now());
        spending.add(6, now);
        assert_eq!(spending.check(5, now + SECOND), Err(2 * SECOND));
        assert_eq!(spending.check(4, now + SECOND), Ok(()));
        assert_eq!(spending.check(10, now + 3 * SECOND), Ok(()));
    }

    #[test]
    fn pace_is_behind_only_beyond_its_cores() {
        let (began, slice) = (Instant::now(), Duration::from_millis(5));
        for (cores, is_behind) in [(1.0, false), (0.9, true)] {
            let mut pace = Pace::new(cores, began);
            (1..=100).for_each(|turn| pace.add(slice, began + turn * slice));
            assert_eq!(pace.is_behind(began + 100 * slice), is_behind);
        }
    }

    #[test]
    fn pace_gives_a_busy_tenant_its_cores_however_long_it_was_idle() {
        let (mut pace, slice) = (Pace::new(0.25, Instant::now()), Duration::from_millis(5));
        let began = Instant::now() + 3_600 * SECOND;
        let mut now = began;
        for turn in 0..2_000 {
            now += slice;
            pace.add(slice, now);
            assert!(turn > 3 || pace.pause(now).is_none(), "a short call does not pause");
            now += pace.pause(now).unwrap_or_default();
        }
        assert!((now - began).abs_diff(40 * SECOND) <= SAVED, "{:?}", now - began);
    }
}
