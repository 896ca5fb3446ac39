//! What the soak and its host processes share.

use rustix::time::{ClockId, clock_gettime};

pub mod protocol;
pub mod value;

/// Nanoseconds of the monotonic clock, which is the same in every process.
#[must_use]
pub fn now() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec.unsigned_abs() * 1_000_000_000 + time.tv_nsec.unsigned_abs()
}
