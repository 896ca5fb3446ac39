//! The table at the end of a run: each step, its time, and whether it was skipped.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};

/// How long something took.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Time {
    pub(crate) elapsed: Duration,
    /// That of the programs which it started, if it is known.
    pub(crate) processor: Option<Duration>,
}

/// A width applies to the elapsed time.
impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&in_words(self.elapsed))?;
        self.processor.map_or(Ok(()), |time| write!(f, " (processor: {})", in_words(time)))
    }
}

/// How a step ended.
#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    Passed(Time),
    Failed(Time),
    /// With the reason and the remedy.
    Skipped(String),
}

/// The steps of a run, in the order in which they ended.
#[derive(Debug, Default)]
pub(crate) struct Report(Vec<(String, Outcome)>);

impl Report {
    pub(crate) fn add(&mut self, title: &str, outcome: Outcome) {
        self.0.push((title.to_owned(), outcome));
    }

    /// The last line of a run. A failed step is an error, and with `strict` also a skipped one.
    pub(crate) fn verdict(&self, strict: bool) -> Result<String> {
        let failed = self.titles(|outcome| matches!(outcome, Outcome::Failed(_)));
        ensure!(failed.is_empty(), "failed: {failed}");
        let skipped = self.titles(|outcome| matches!(outcome, Outcome::Skipped(_)));
        if skipped.is_empty() {
            return Ok("all passed".to_owned());
        }
        ensure!(!strict, "--strict allows no skipped steps: {skipped}");
        Ok(format!("passed, but skipped: {skipped}"))
    }

    fn titles(&self, wanted: fn(&Outcome) -> bool) -> String {
        self.0.iter().filter(|(_, outcome)| wanted(outcome)).map(|(title, _)| title.as_str()).collect::<Vec<_>>().join("; ")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.0.iter().map(|(title, _)| title.len()).max().unwrap_or(0);
        self.0.iter().try_for_each(|(title, outcome)| match outcome {
            Outcome::Passed(time) => writeln!(f, "    {title:width$}  passed   {time:>11}"),
            Outcome::Failed(time) => writeln!(f, "    {title:width$}  FAILED   {time:>11}"),
            Outcome::Skipped(why) => writeln!(f, "    {title:width$}  SKIPPED  {why}"),
        })
    }
}

pub(crate) fn in_words(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{} ms", time.as_millis()),
        seconds @ 1..60 => format!("{seconds} s"),
        seconds => format!("{} min {} s", seconds / 60, seconds % 60),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn report_names_skipped_steps_and_strict_refuses_them() {
        let mut report = Report::default();
        report.add("clippy", Outcome::Passed(Time { elapsed: Duration::from_secs(61), processor: None }));
        assert_eq!(report.verdict(true).unwrap(), "all passed");
        report.add("advisories", Outcome::Skipped("no database".into()));
        assert_eq!(report.to_string(), "    clippy      passed     1 min 1 s\n    advisories  SKIPPED  no database\n");
        assert_eq!(report.verdict(false).unwrap(), "passed, but skipped: advisories");
        assert!(report.verdict(true).unwrap_err().to_string().ends_with("advisories"));
    }

    #[test]
    fn report_shows_processor_time_where_it_is_known() {
        let mut report = Report::default();
        report.add("build", Outcome::Passed(Time { elapsed: Duration::from_secs(40), processor: Some(Duration::from_secs(75)) }));
        assert_eq!(report.to_string(), "    build  passed          40 s (processor: 1 min 15 s)\n");
    }

    #[test]
    fn report_with_a_failed_step_is_an_error() {
        let mut report = Report::default();
        report.add("chaos", Outcome::Failed(Time::default()));
        assert_eq!(report.verdict(false).unwrap_err().to_string(), "failed: chaos");
    }
}
