//! Pauses between retries. The caller passes random numbers, so the rules can be tested.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// The pause after this many failures in a row. It doubles from 50 ms up to 2 s, and half of it is random, so that clients that lost their
/// connections together do not return together.
pub(crate) fn back_off(failures: u32, random: u64) -> Duration {
    const FIRST: Duration = Duration::from_millis(50);
    const LONGEST_PAUSE: Duration = Duration::from_secs(2);
    let doublings = failures.saturating_sub(1).min(6);
    jittered((FIRST * (1 << doublings)).min(LONGEST_PAUSE), random)
}

/// The pause of an update after this many conflicts, of which the last attempt `took` this long. It stops growing early, because a
/// caller that has lost often would otherwise lose to every new one.
pub(crate) fn conflict_pause(conflicts: u32, took: Duration, random: u64) -> Duration {
    const LONGEST_PAUSE: Duration = Duration::from_millis(250);
    jittered(took.max(Duration::from_millis(1)).saturating_mul(1 << conflicts.min(4)).min(LONGEST_PAUSE), random)
}

/// A random duration between half of `most` and `most`.
pub(crate) fn jittered(most: Duration, random: u64) -> Duration {
    let half = most / 2;
    // The upper 32 bits as a fraction of 1.
    let fraction = f64::from(u32::try_from(random >> 32).unwrap_or(u32::MAX)) / f64::from(u32::MAX);
    half + half.mul_f64(fraction)
}

/// A random number for pauses. Not suitable for secrets.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_off_grows_and_stays_bounded() {
        assert_eq!(back_off(1, 0), Duration::from_millis(25));
        assert_eq!(back_off(1, u64::MAX), Duration::from_millis(50));
        assert_eq!(back_off(3, u64::MAX), Duration::from_millis(200));
        assert_eq!(back_off(u32::MAX, u64::MAX), Duration::from_secs(2));
        assert_ne!(random(), random());
    }
}
