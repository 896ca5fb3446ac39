//! Bounds the search for variants, so that it takes less time than the rest of a check.
//!
//! Most changed entries are refused. That takes microseconds in Rust, and over a millisecond in Python. The rest of a check makes a
//! schema refuse some 400 values, so a part of that number is affordable in any language.

use std::time::Duration;

use bellwether::error::StageFault;
use bytes::Bytes;

/// The most changed entries that are read, and their most bytes together.
const READS: usize = 1_500;
const BYTES: usize = 2 << 20;

/// How many reads may fail, however long each takes, and the time for further ones.
const FAILURES: usize = 120;
const FURTHER_FAILURES: Duration = Duration::from_millis(50);

/// A trap costs a new instance, which is slow with an interpreter.
const TRAPS: Duration = Duration::from_millis(250);

/// How many reads may exceed a limit. A loop takes the whole deadline.
const OVER_LIMIT: usize = 3;

/// What a search has used. Times count by their median or minimum, so that a busy machine does not end a search.
#[derive(Default)]
pub(super) struct Budget {
    reads: usize,
    bytes: usize,
    /// The times of the first failures, in ascending order.
    failures: Vec<Duration>,
    further_failures: u32,
    traps: u32,
    fastest_trap: Option<Duration>,
    over_limit: usize,
}

impl Budget {
    pub(super) fn count(&mut self, entry_size: usize, read: &Result<Bytes, StageFault>, time: Duration) {
        self.reads += 1;
        self.bytes += entry_size + read.as_ref().map_or(0, Bytes::len);
        match read {
            Ok(_) => return,
            Err(StageFault::Refused(_)) => {}
            Err(StageFault::Trapped(_)) => {
                self.traps += 1;
                self.fastest_trap = Some(self.fastest_trap.map_or(time, |fastest| fastest.min(time)));
            }
            Err(_) => self.over_limit += 1,
        }
        if self.failures.len() < FAILURES {
            self.failures.insert(self.failures.partition_point(|other| *other < time), time);
        } else {
            self.further_failures += 1;
        }
    }

    /// Why the search has to end, if it has.
    pub(super) fn end(&self) -> Option<&'static str> {
        let is_slow = self.failures.get(FAILURES / 2).is_some_and(|usual| *usual * self.further_failures >= FURTHER_FAILURES);
        if self.over_limit >= OVER_LIMIT {
            Some("the serializer exceeds its limits on damaged bytes")
        } else if self.fastest_trap.is_some_and(|time| is_slow || time * self.traps >= TRAPS) {
            Some("the serializer traps on damaged bytes")
        } else if is_slow {
            Some("the serializer is slow to refuse damaged bytes")
        } else {
            (self.reads >= READS || self.bytes >= BYTES).then_some("it has used up its reads")
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn check_search_gets_fewer_reads_of_a_slow_serializer() {
        let (refused, trapped) = (StageFault::Refused(String::new()), StageFault::Trapped(String::new()));
        for (fault, micros, reads, why) in [
            (&refused, 10, READS, "used up"),
            (&refused, 1_000, FAILURES + 50, "is slow"),
            (&trapped, 25_000, 10, "traps"),
            (&StageFault::Deadline(Duration::from_secs(1)), 1_000_000, OVER_LIMIT, "limits"),
        ] {
            let mut budget = Budget::default();
            while budget.end().is_none() {
                // One call that had to wait for a processor changes nothing.
                let time = Duration::from_micros(if budget.reads == 5 { 5_000_000 } else { micros });
                budget.count(20, &Err(fault.clone()), time);
            }
            assert!(budget.reads == reads && budget.end().unwrap().contains(why), "{why}: {}", budget.reads);
        }
    }
}
