//! Decides when a lock is overloaded, and how much time its waiters then have to keep. It has no clock.
//!
//! No estimate refuses a call by itself: a burst or one long hold looks like overload until the queue has drained. The rule begins
//! only when calls have got the lock too late, which is the harm that it prevents.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::clock::after;

/// The number of recent calls that the rule considers. Overload ends after this number of consecutive served calls.
const WINDOW: usize = 32;

/// How many calls have to get the lock too late. One can be the mere echo of a long hold.
const MISSES: u8 = 2;

/// A lock is forgotten when it has been without waiters for this many times the usual need.
const IDLE_NEEDS: u32 = 4;

/// Time with waiters takes back this many times as much idle time. So a lock that only now and then has a waiter is forgotten too.
const BUSY_WEIGHT: u32 = 3;

/// How many waiters whose clients have left may stay ahead of those whose clients wait.
const MOST_ABANDONED: usize = 2;

/// What the calls of this process have shown of one lock.
#[derive(Debug, Default)]
pub(super) struct Load {
    waiters: usize,
    /// Those of them that nobody waits for.
    pub(super) abandoned: usize,
    /// Since when there have been waiters, or none.
    since: Option<Instant>,
    idle: Duration,
    needs: VecDeque<Need>,
    /// The time that the last call had that missed its deadline.
    missed_span: Duration,
    misses: u8,
    served_in_a_row: usize,
    /// Set during overload.
    reserve: Option<Reserve>,
}

/// The time from getting the lock to the end of the call. Work after the release counts too.
#[derive(Debug, Clone, Copy)]
enum Need {
    Exactly(Duration),
    /// The call was cut off after this time.
    Over(Duration),
}

/// The time that most calls need, and the time that nearly all need.
#[derive(Debug, Clone, Copy)]
struct Reserve {
    usual: Duration,
    long: Duration,
}

/// A wait of a call that has to end by `deadline`.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimedWait {
    pub(super) began: Instant,
    pub(super) deadline: Instant,
}

impl TimedWait {
    fn span(self) -> Duration {
        self.deadline.saturating_duration_since(self.began)
    }
}

impl Load {
    pub(super) fn begin_wait(&mut self, now: Instant) {
        if self.waiters == 0 {
            if self.idle_end().is_some_and(|end| end < now) {
                *self = Self::default();
            }
            let idle = self.end_period(now);
            self.idle = self.idle.saturating_add(idle);
        }
        self.waiters += 1;
    }

    pub(super) fn end_wait(&mut self, is_refused: bool, now: Instant) {
        self.waiters = self.waiters.saturating_sub(1);
        if self.waiters == 0 {
            let busy = self.end_period(now);
            self.idle = self.idle.saturating_sub(busy.saturating_mul(BUSY_WEIGHT));
        }
        if is_refused {
            self.served_in_a_row = 0;
        }
    }

    /// Whether a waiter that nobody waits for is to give up. Such calls go on for long, so after a burst they would keep the lock from all
    /// new clients until these have left too.
    pub(super) fn refuses_abandoned(&self) -> bool {
        self.abandoned > MOST_ABANDONED && self.waiters > self.abandoned
    }

    /// When a waiter is to give up; `None` without overload.
    pub(super) fn refusal_time(&self, wait: TimedWait) -> Option<Instant> {
        let (Reserve { usual, long }, span) = (self.reserve?, wait.span());
        // Without waiters the lock would idle between its holders, and no call would correct the needs. So rare long needs get at
        // most half of the time, and some time to wait is always left.
        let kept = usual.max(long.min(span / 2)).min(span / 8 * 7);
        Some(after(wait.began, span.saturating_sub(kept)))
    }

    /// Records a call that got the lock at `granted`, and has ended in time. Returns whether waiters have to give up sooner.
    pub(super) fn record_served(&mut self, granted: Instant, now: Instant) -> bool {
        self.served_in_a_row = self.served_in_a_row.saturating_add(1);
        if self.served_in_a_row >= WINDOW {
            self.misses = 0;
        }
        self.record_need(Need::Exactly(now.saturating_duration_since(granted)))
    }

    /// The same for a call that was cut off at its deadline.
    pub(super) fn record_miss(&mut self, wait: TimedWait, granted: Instant) -> bool {
        // A call that had most of its time hangs, or is slow for reasons of its own.
        if granted.saturating_duration_since(wait.began) < wait.span() / 4 {
            return false;
        }
        (self.misses, self.served_in_a_row) = (self.misses.saturating_add(1), 0);
        (self.idle, self.missed_span) = (Duration::ZERO, wait.span());
        self.record_need(Need::Over(wait.deadline.saturating_duration_since(granted)))
    }

    /// Until when this is worth keeping at least, also without any call; `None` if that time is over.
    pub(super) fn kept_until(&self, now: Instant) -> Option<Instant> {
        let end = if self.waiters > 0 { Some(after(now, self.missed_span)) } else { self.idle_end() };
        end.filter(|end| self.misses > 0 && *end > now)
    }

    fn idle_end(&self) -> Option<Instant> {
        let usual = self.measure().usual;
        let memory = match quantile(self.served().rev().take(WINDOW / 4), 8) {
            // If the work has become shorter, the needs of the overload must not keep it going.
            Some(latest) => usual.min(latest).saturating_mul(IDLE_NEEDS),
            // The need can be far above its guess.
            None => usual.saturating_mul(IDLE_NEEDS).max(self.missed_span.saturating_mul(2)),
        };
        Some(after(self.since?, memory.saturating_sub(self.idle)))
    }

    fn end_period(&mut self, now: Instant) -> Duration {
        self.since.replace(now).map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    fn record_need(&mut self, need: Need) -> bool {
        if self.needs.len() == WINDOW {
            self.needs.pop_front();
        }
        self.needs.push_back(need);
        if self.misses < MISSES {
            self.reserve = None;
            return false;
        }
        let Reserve { usual, long } = self.measure();
        let with_margin = |need: Duration| need.saturating_add(need / 8);
        let new = Reserve { usual: with_margin(usual), long: with_margin(long) };
        // Each rise wakes all waiters, so small changes are left out.
        let exceeds = |one: Reserve, other: Reserve| one.usual / 17 > other.usual / 16 || one.long / 17 > other.long / 16;
        let has_risen = self.reserve.is_none_or(|old| exceeds(new, old));
        if has_risen || self.reserve.is_some_and(|old| exceeds(old, new)) {
            self.reserve = Some(new);
        }
        has_risen
    }

    fn served(&self) -> impl DoubleEndedIterator<Item = Duration> {
        self.needs.iter().filter_map(|need| if let Need::Exactly(time) = need { Some(*time) } else { None })
    }

    /// Quantiles, so that one long hold changes nothing. A call that was cut off counts for more than it had, and at least as a
    /// usual one. So the reserve grows until calls finish.
    fn measure(&self) -> Reserve {
        let guess = |need: &Need| match *need {
            Need::Exactly(time) => time,
            Need::Over(time) => time.saturating_add(time / 2),
        };
        let least = quantile(self.served(), 8).or_else(|| self.needs.iter().map(guess).max()).unwrap_or_default();
        let needs = self.needs.iter().map(|need| if let Need::Exactly(time) = need { *time } else { guess(need).max(least) });
        Reserve { usual: quantile(needs.clone(), 8).unwrap_or_default(), long: quantile(needs, 15).unwrap_or_default() }
    }
}

fn quantile(times: impl Iterator<Item = Duration>, sixteenths: usize) -> Option<Duration> {
    let mut times: Vec<_> = times.collect();
    times.sort_unstable();
    times.get(times.len().checked_sub(1)? * sixteenths / 16).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A lock whose calls have 2 s and need 200 ms, and a wait that begins now.
    fn measured() -> (Load, TimedWait) {
        let (mut load, began) = (Load::default(), Instant::now());
        for _ in 0..10 {
            load.record_served(began, began + 200 * MS);
        }
        (load, TimedWait { began, deadline: began + 2000 * MS })
    }

    fn overloaded() -> (Load, TimedWait) {
        let (mut load, wait) = measured();
        assert!(!load.record_miss(wait, wait.deadline - 100 * MS) && load.refusal_time(wait).is_none());
        assert!(load.record_miss(wait, wait.deadline - 100 * MS));
        (load, wait)
    }

    #[test]
    fn overload_keeps_the_usual_need_also_after_one_long_one() {
        let (mut load, wait) = overloaded();
        load.record_served(wait.began, wait.began + 1900 * MS);
        assert_eq!(load.refusal_time(wait), Some(wait.deadline - 225 * MS));
    }

    #[test]
    fn overload_does_not_begin_with_calls_that_hang() {
        let (mut load, wait) = measured();
        assert!((0..10).all(|_| !load.record_miss(wait, wait.began + 300 * MS)));
        assert_eq!(load.refusal_time(wait), None);
    }

    #[test]
    fn overload_ends_when_nobody_waits_or_all_are_served() {
        let (mut load, wait) = overloaded();
        for (now, is_overloaded) in [(0, true), (500, true), (800, true), (801, false)] {
            load.begin_wait(wait.began + now * MS);
            assert_eq!(load.refusal_time(wait).is_some(), is_overloaded);
            load.end_wait(false, wait.began + now * MS);
        }
        let (mut load, wait) = overloaded();
        for _ in 0..WINDOW {
            assert!(load.refusal_time(wait).is_some());
            load.record_served(wait.began, wait.began + 200 * MS);
        }
        assert_eq!((load.refusal_time(wait), load.kept_until(wait.began)), (None, None));
    }
}
