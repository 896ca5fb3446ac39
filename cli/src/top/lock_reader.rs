//! Reads the held locks again and again, with a bounded load on the store.
//!
//! Only a scan of all keys finds locks, and its cost grows with the store. So scans have pauses in proportion to their length, and in
//! between the locks on the screen are read by their names.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use bellwether::error::Error;
use bellwether::lock::{HeldLock, LockType, Locks};
use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use crate::settings::PROBE;

/// A pause is this many times as long as the work before it. So the work takes about 5 % of the time at most.
const PAUSE_FACTOR: u32 = 20;

/// The most locks that one update between two scans reads.
const MOST_WATCHED: usize = 100;

/// What identifies a lock.
pub(super) type LockId = (String, LockType);

/// What the store has said.
#[derive(Debug)]
pub(super) enum Reading {
    /// All held locks. The next scan begins after `pause`.
    Scan { held: Result<Vec<HeldLock>, Error>, ended: Instant, pause: Duration },
    /// The watched locks; `None` for one that is free.
    Watched(Vec<(LockId, Result<Option<HeldLock>, Error>)>),
}

/// Sends readings until nobody receives them.
pub(super) async fn run(locks: Locks, interval: Duration, watched: watch::Receiver<Vec<LockId>>, to: mpsc::Sender<Reading>) {
    let (mut scans, mut updates) = (Pace::new(interval), Pace::of_short_work(interval));
    while !to.is_closed() {
        let round = async {
            let (held, pause) = scan(&locks, &mut scans).await;
            let _ = to.send(Reading::Scan { held, ended: Instant::now(), pause }).await;
            sleep(pause).await;
        };
        tokio::select! {
            biased;
            () = round => {}
            never = update_watched(&locks, &mut updates, &watched, &to) => match never {},
        }
    }
}

/// The held locks, and the pause until the next scan.
async fn scan(locks: &Locks, pace: &mut Pace) -> (Result<Vec<HeldLock>, Error>, Duration) {
    // The wait for a store that is down is no load, and must not lengthen the pause.
    if let Err(why @ Error::Unavailable(_)) = locks.inspect_type(PROBE, LockType::Plain).await {
        return (Err(why), pace.interval);
    }
    let began = Instant::now();
    let held = locks.held_locks().await;
    (held, pace.pause_after(began.elapsed()))
}

async fn update_watched(
    locks: &Locks,
    pace: &mut Pace,
    watched: &watch::Receiver<Vec<LockId>>,
    to: &mpsc::Sender<Reading>,
) -> Infallible {
    // Where scans are short, the next one comes before this time is over.
    let mut pause = pace.interval * 3 / 2;
    loop {
        sleep(pause).await;
        let ids: Vec<_> = watched.borrow().iter().take(MOST_WATCHED).cloned().collect();
        let began = Instant::now();
        let found = join_all(ids.iter().map(|(name, lock_type)| locks.inspect_type(name, *lock_type))).await;
        pause = if found.iter().any(Result::is_ok) { pace.pause_after(began.elapsed()) } else { pace.interval };
        let _ = to.send(Reading::Watched(ids.into_iter().zip(found).collect())).await;
    }
}

/// Chooses the pauses of a work that is repeated.
#[derive(Debug)]
struct Pace {
    /// The shortest pause.
    interval: Duration,
    /// How long the work took the last time.
    last: Option<Duration>,
}

impl Pace {
    fn new(interval: Duration) -> Self {
        Self { interval, last: None }
    }

    /// For a work that is known to be short, so that a long first time is a stall too.
    fn of_short_work(interval: Duration) -> Self {
        Self { interval, last: Some(Duration::ZERO) }
    }

    /// The shorter of the last two times counts, so that one stall of the store or of this process does not freeze the view.
    fn pause_after(&mut self, took: Duration) -> Duration {
        let cost = self.last.replace(took).map_or(took, |last| last.min(took));
        cost.saturating_mul(PAUSE_FACTOR).max(self.interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses<const N: usize>(took: [u64; N]) -> [u128; N] {
        let mut pace = Pace::new(Duration::from_secs(1));
        took.map(|millis| pace.pause_after(Duration::from_millis(millis)).as_millis())
    }

    #[test]
    fn pause_grows_with_the_work_and_is_at_least_the_interval() {
        assert_eq!(pauses([0, 3, 50]), [1_000; 3]);
        assert_eq!(pauses([700, 700]), [14_000; 2]);
        assert_eq!(pauses([3, 60_000, 60_000]), [1_000, 1_000, 1_200_000]);
    }

    #[test]
    fn pause_ignores_a_single_stall() {
        assert_eq!(pauses([3, 2_000, 3]), [1_000; 3]);
        let interval = Duration::from_secs(1);
        assert_eq!(Pace::of_short_work(interval).pause_after(Duration::from_secs(3)), interval);
    }
}
