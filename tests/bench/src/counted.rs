//! `…-round-trips`, `…-allocations`, `…-stored` and the like: the counts of a call. `counter/mod.rs` counts batches of calls.
//!
//! A call is counted in a process and on a server of its own, with one caller. The stored bytes are all keys and values that a first
//! call leaves on the server, such as the fence of a released lock.
//!
//! Load only adds allocations, as when a guest's time slice ends, so their figure is the least batch. Round trips can also merge, so
//! theirs is the median.

use anyhow::{Context as _, Result, ensure};
use bellwether_tests::Server;
use serde::de::DeserializeOwned;
use tokio::process::Command;

use crate::counts::Counts;
use crate::measure::Figure;
use crate::report::Report;

struct Kind {
    suffix: &'static str,
    unit: &'static str,
    of: fn(&Counts) -> f64,
    /// Which of the sorted batches is the figure.
    percentile: usize,
}

const KINDS: [Kind; 5] = [
    Kind { suffix: "round-trips", unit: "trips", of: |counts| counts.round_trips, percentile: 50 },
    Kind { suffix: "allocations", unit: "blocks", of: |counts| counts.allocations, percentile: 0 },
    Kind { suffix: "allocated", unit: "bytes", of: |counts| counts.allocated, percentile: 0 },
    Kind { suffix: "large-allocations", unit: "blocks", of: |counts| counts.large_allocations, percentile: 0 },
    Kind { suffix: "stored", unit: "bytes", of: |counts| counts.stored, percentile: 0 },
];

/// Counts the selected ones of these cases of the program `native-counts`.
pub(crate) async fn native(cases: &[&str], report: &mut Report) -> Result<()> {
    for case in cases {
        if is_wanted(case, report) {
            let server = Server::start()?;
            let [ours, raw]: [Vec<Counts>; 2] = output(program("native-counts")?.arg(server.url()).arg(case)).await?;
            print(case, &ours, &raw, "raw commands", report)?;
        }
    }
    Ok(())
}

/// Whether any count of a case is selected.
pub(crate) fn is_wanted(case: &str, report: &Report) -> bool {
    KINDS.iter().any(|kind| report.wants(&kind.case(case)))
}

/// Prints the selected counts of a case, from the batches of both sides.
pub(crate) fn print(case: &str, ours: &[Counts], theirs: &[Counts], against: &'static str, report: &mut Report) -> Result<()> {
    KINDS.iter().try_for_each(|kind| report.print(&kind.figure(case, ours, theirs)?.against(against).goal("none")))
}

/// Another program of this package.
pub(crate) fn program(name: &str) -> Result<Command> {
    Ok(Command::new(std::env::current_exe()?.with_file_name(name)))
}

/// Runs a program that prints JSON.
pub(crate) async fn output<T: DeserializeOwned>(command: &mut Command) -> Result<T> {
    let name = command.as_std().get_program().display().to_string();
    let output = command.output().await.with_context(|| format!("cannot start {name}: `cargo xtask bench` builds it"))?;
    ensure!(output.status.success(), "{name} has failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

impl Kind {
    fn case(&self, call: &str) -> String {
        format!("{call}-{}", self.suffix)
    }

    fn figure(&self, call: &str, ours: &[Counts], theirs: &[Counts]) -> Result<Figure> {
        Ok(Figure::new(self.case(call), self.unit, (self.count(ours)?, self.count(theirs)?), ours.len()))
    }

    fn count(&self, batches: &[Counts]) -> Result<f64> {
        ensure!(!batches.is_empty(), "no batch of calls was counted");
        let mut sorted: Vec<_> = batches.iter().map(self.of).collect();
        sorted.sort_by(f64::total_cmp);
        Ok(sorted[sorted.len() * self.percentile / 100])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_ignores_disturbed_batches_and_needs_one() -> Result<()> {
        let batches =
            [9.0, 2.0, 2.5, 1.5, 2.0].map(|count| Counts { round_trips: count, allocations: count, ..Counts::default() });
        let figure = KINDS[0].figure("call", &batches, &batches[..1])?;
        assert_eq!((&*figure.case, figure.value, figure.reference), ("call-round-trips", 2.0, 9.0));
        let figure = KINDS[1].figure("call", &batches, &batches)?;
        assert_eq!((&*figure.case, figure.value), ("call-allocations", 1.5));
        assert!(KINDS[0].figure("call", &[], &batches).is_err());
        Ok(())
    }
}
