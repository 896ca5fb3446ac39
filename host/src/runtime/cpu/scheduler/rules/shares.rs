//! Equal shares of time: for the tenants of the process, and for the guests of a tenant.

use std::time::Duration;

use super::{SLICE, count};

/// Tenants or guests are a *crowd* if more than this many for each thread have deadlines at risk. With equal shares, their calls would
/// take over twice as long as alone, and all miss their deadlines together.
const CROWD: f64 = 2.0;

/// How far one of a crowd can get ahead in order to end a call. Others at risk wait meanwhile, so it is a third of a short deadline.
const LEAD: Duration = Duration::from_secs(1);

/// The state of a tenant's or a guest's calls. In a crowd, it counts before the time that each has had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    /// The next call in rotation needs one slice, which delays nobody.
    Cheap,
    /// Some calls rotate or are urgent, and the tenant or guest keeps its equal share for them.
    Safe,
    /// The line has begun a call. With equal shares that call would fail, and its work would be lost.
    Ending,
    /// The next call of the line cannot wait much longer.
    Due,
    AtRisk,
    Late,
}

/// The cores that a guest gets with equal shares, and those that the first call of its line gets. Both are 0 until its first review.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Share {
    pub(super) cores: f64,
    pub(super) speed: f64,
    pub(super) is_crowded: bool,
}

impl Share {
    /// The share of each guest of a tenant that has these cores. In a crowd, the first call of a line does not share.
    pub(super) fn of(cores: f64, threads: usize, tenants: &Shares, guests: &Shares) -> Self {
        let part = |process: f64, tenant: f64| cores.min(count(threads) / process) / tenant;
        let [process, tenant] = [tenants, guests].map(|it| if it.is_crowded { 1.0 } else { it.others + 1.0 });
        let (speed, is_crowded) = (part(process, tenant).min(1.0), tenants.is_crowded || guests.is_crowded);
        Self { cores: part(tenants.others + 1.0, guests.others + 1.0), speed, is_crowded }
    }
}

#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The time that a tenant or guest with an equal share has had.
    level: Duration,
    /// With how many others each tenant or guest competes.
    others: f64,
    pub(super) is_crowded: bool,
}

impl Shares {
    /// The lowest rank is next. Of two that are ending a call, the one that is ahead goes on, or they would share again.
    pub(super) fn rank(&self, served: Duration, standing: impl FnOnce() -> Standing) -> (Standing, Duration) {
        match if self.is_crowded { standing() } else { Standing::AtRisk } {
            standing if standing < Standing::AtRisk && served > self.level + LEAD => (Standing::AtRisk, served),
            Standing::Safe if served > self.level => (Standing::Due, served),
            Standing::Ending => (Standing::Ending, Duration::MAX.saturating_sub(served)),
            standing => (standing, served),
        }
    }

    /// A tenant or guest gets a turn. A quiet one has saved up one slice, which puts it before the busy ones.
    pub(super) fn begin(&mut self, served: &mut Duration) {
        self.level = self.level.max(served.saturating_sub(LEAD * self.is_crowded.into()));
        *served = (*served).max(self.level.saturating_sub(SLICE));
    }

    pub(super) fn charge(&mut self, served: &mut Duration, time: Duration) {
        *served += time;
        self.level += time.div_f64(self.others + 1.0) * self.is_crowded.into();
    }

    /// Looks at all that compete for these cores.
    pub(super) fn review(&mut self, standings: impl Iterator<Item = Standing>, cores: f64) {
        let (all, at_risk) = standings.fold((0.0, 0.0), |(all, some), it| (all + 1.0, some + f64::from(it > Standing::Safe)));
        (self.others, self.is_crowded) = (f64::max(all - 1.0, 0.0), at_risk > CROWD * cores.ceil());
    }
}
