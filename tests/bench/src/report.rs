//! Selects and prints figures.

use crate::measure::Figure;

/// Prints the figures of the selected cases.
#[derive(Debug)]
pub(crate) struct Report {
    cases: Vec<String>,
    json: bool,
    printed: usize,
}

impl Report {
    /// Selects these cases, or all if none are named. A name that ends in `*` selects all cases with that prefix.
    pub(crate) fn new(cases: Vec<String>, json: bool) -> Self {
        Self { cases, json, printed: 0 }
    }

    /// Whether a case is selected.
    pub(crate) fn wants(&self, case: &str) -> bool {
        let is_named = |wanted: &String| match wanted.strip_suffix('*') {
            Some(begin) => case.starts_with(begin),
            None => case == wanted,
        };
        self.cases.is_empty() || self.cases.iter().any(is_named)
    }

    /// Prints a figure if its case is selected.
    pub(crate) fn print(&mut self, figure: &Figure) -> anyhow::Result<()> {
        if self.wants(&figure.case) {
            self.printed += 1;
            figure.print(self.json)?;
        }
        Ok(())
    }

    /// Runs a process that prints the figures of a case, if that is selected.
    #[cfg(feature = "components")]
    pub(crate) async fn delegate(&mut self, case: &str, command: &mut tokio::process::Command) -> anyhow::Result<()> {
        if self.wants(case) {
            self.printed += 1;
            let status = command.args(self.json.then_some("--json")).kill_on_drop(true).status().await?;
            anyhow::ensure!(status.success(), "the measurement of {case} ended with {status}");
        }
        Ok(())
    }

    /// Prints why a selected case has no figure.
    pub(crate) fn skip(&mut self, case: &str, why: &dyn std::fmt::Display) {
        if self.wants(case) {
            self.printed += 1;
            eprintln!("{case}: not measured: {why}");
        }
    }

    /// Fails if cases were named and none of them exists.
    pub(crate) fn finish(&self) -> anyhow::Result<()> {
        anyhow::ensure!(self.cases.is_empty() || self.printed > 0, "there is no case {}", self.cases.join(" or "));
        Ok(())
    }
}
