//! Says how far a program is whose output goes to a file.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::report::in_words;
use crate::steps::Steps;

const INTERVAL: Duration = Duration::from_secs(15);

/// Does the work, and meanwhile prints a line about its log at each [`INTERVAL`].
pub(crate) fn show<T>(title: &str, log: &Path, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    std::thread::scope(|scope| {
        let (_working, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let printed = std::fs::read(log).unwrap_or_default();
                let summary = summary(&String::from_utf8_lossy(&printed));
                Steps::note(&format!("{title}, after {}: {summary}", in_words(began.elapsed())));
            }
        });
        work()
    })
}

/// The state of the last test program in a log, and the failures of all.
fn summary(log: &str) -> String {
    let running = log.rsplit_once("\nrunning ").map(|(_, last)| last).filter(|last| !last.contains("\ntest result: "));
    let running = running.unwrap_or_default();
    let total = running.split(' ').next().and_then(|total| total.parse::<usize>().ok());
    let Some(total) = total else { return "still running".to_owned() };
    let outcomes = running.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... "));
    // With one thread, the harness prints the name of a test at its start.
    let ended = outcomes.filter(|(_, outcome)| !outcome.is_empty()).count();
    let failed: Vec<_> = log.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED")).collect();
    let failed = failed.first().map_or_default(|first| format!("; {} failed, first {first}", failed.len()));
    format!("{ended} of {total} tests{failed}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_counts_the_ended_tests_of_the_last_program() {
        let first = "\nrunning 1 test\ntest a ... ok\n\ntest result: ok. 1 passed\ntest with_its_own_harness ... ok\n";
        let second = "\nrunning 4 tests\ntest b has been running for over 60 seconds\ntest c ... ok\ntest d ... ";
        assert_eq!(summary(first), "still running");
        assert_eq!(summary(&format!("{first}{second}")), "1 of 4 tests");
        assert_eq!(summary(&format!("{first}{second}FAILED\n")), "2 of 4 tests; 1 failed, first d");
    }
}
