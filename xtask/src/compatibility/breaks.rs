//! What worked in a release and does not with the present code, and whether that is deliberate.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use xshell::Cmd;

use crate::steps::Steps;

const EXCEPTIONS: &str = "tests/released/exceptions.toml";

/// The names of deliberate breaks, each with its reason.
type Exceptions = BTreeMap<String, Reason>;

/// The only reasons for which something may break, each with its explanation.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Reason {
    WrongResult(String),
    NeverPromised(String),
}

/// The breaks of the host, or of one language's SDK.
#[derive(Default)]
pub(super) struct Breaks {
    /// Each name begins with its release.
    names: BTreeSet<String>,
    /// What the failed tests have printed.
    output: String,
}

impl Breaks {
    /// Runs tests. `failed` finds the name of a failed test in a line of their output.
    pub(super) fn run_tests(&mut self, release: &str, tests: Cmd<'_>, failed: fn(&str) -> Option<&str>) -> Result<()> {
        self.add_tests(release, &tests.ignore_status().output()?, failed)
    }

    /// The same for tests that have run.
    pub(super) fn add_tests(&mut self, release: &str, ended: &Output, failed: fn(&str) -> Option<&str>) -> Result<()> {
        if ended.status.success() {
            return Ok(());
        }
        let printed = String::from_utf8_lossy(&[&*ended.stdout, &ended.stderr].concat()).into_owned();
        let names: Vec<_> = printed.lines().filter_map(failed).map(|name| format!("{release}: {name}")).collect();
        // An exception must not hide that a signal has ended the remaining tests.
        ensure!(
            !names.is_empty() && ended.status.code().is_some(),
            "the tests of {release} did not run to their end:\n{printed}"
        );
        self.names.extend(names);
        self.output.extend(printed.split_inclusive('\n').filter(|line| !line.ends_with(" ... ok\n")));
        Ok(())
    }

    /// Runs one program with the released and the present SDK. It prints a line for each thing that works.
    pub(super) fn compare_values(&mut self, release: &str, released: Cmd<'_>, present: Cmd<'_>) -> Result<()> {
        let (released, present) = (lines(released)?, lines(present)?);
        self.names.extend(released.difference(&present).map(|line| format!("{release}: {line}")));
        Ok(())
    }

    /// Fails unless the breaks are exactly the exceptions of this table.
    pub(super) fn verdict(&self, steps: &Steps, table: &str) -> Result<()> {
        self.verdict_of(steps, table, |_| true)
    }

    /// The same if only some tests have run.
    pub(super) fn verdict_of(&self, steps: &Steps, table: &str, has_run: impl Fn(&str) -> bool) -> Result<()> {
        let mut listed: BTreeMap<String, Exceptions> =
            toml::from_str(&steps.shell().read_file(EXCEPTIONS)?).with_context(|| format!("cannot read {EXCEPTIONS}"))?;
        self.compare(&listed.remove(table).into_iter().flatten().filter(|(name, _)| has_run(name)).collect())
    }

    fn compare(&self, exceptions: &Exceptions) -> Result<()> {
        for (name, Reason::WrongResult(why) | Reason::NeverPromised(why)) in exceptions {
            ensure!(!why.trim().is_empty(), "{name:?} in {EXCEPTIONS} has no explanation");
        }
        let new: Vec<_> = self.names.iter().filter(|name| !exceptions.contains_key(*name)).collect();
        ensure!(
            new.is_empty(),
            "{}these no longer hold: repair the code, or give the reason in {EXCEPTIONS}: {new:#?}",
            self.output
        );
        let repaired: Vec<_> = exceptions.keys().filter(|name| !self.names.contains(*name)).collect();
        ensure!(repaired.is_empty(), "these hold again: remove them from {EXCEPTIONS}: {repaired:#?}");
        Ok(())
    }
}

/// An SDK warns of each value that it does not store, so the standard error is only shown after a failure.
fn lines(program: Cmd<'_>) -> Result<BTreeSet<String>> {
    let program = program.ignore_status();
    let ended = program.output()?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    ensure!(ended.status.success() && !ended.stdout.is_empty(), "`{program}` failed or printed nothing:\n{errors}");
    Ok(String::from_utf8_lossy(&ended.stdout).lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use xshell::{Shell, cmd};

    use super::*;

    #[test]
    fn breaks_have_to_be_exactly_the_exceptions() -> Result<()> {
        let (shell, mut breaks) = (Shell::new()?, Breaks::default());
        breaks.compare_values("v1", cmd!(shell, "printf '%s\n' kept lost"), cmd!(shell, "printf '%s\n' kept new"))?;
        breaks.run_tests("v1", cmd!(shell, "sh -c 'echo FAILED case; exit 1'"), |line| line.strip_prefix("FAILED "))?;
        let passes = |names: &[&str]| {
            breaks.compare(&names.iter().map(|name| (format!("v1: {name}"), Reason::WrongResult("why".into()))).collect()).is_ok()
        };
        assert!(passes(&["lost", "case"]));
        assert!(!passes(&["lost"]) && !passes(&["case"]) && !passes(&["lost", "case", "kept"]));
        Ok(())
    }

    #[test]
    fn breaks_are_not_hidden_by_programs_that_do_not_run() -> Result<()> {
        let (shell, mut breaks) = (Shell::new()?, Breaks::default());
        assert!(breaks.run_tests("v1", cmd!(shell, "false"), |_| None).is_err());
        assert!(breaks.run_tests("v1", cmd!(shell, "sh -c 'echo case; kill -9 $$'"), |line| Some(line)).is_err());
        assert!(breaks.compare_values("v1", cmd!(shell, "true"), cmd!(shell, "echo kept")).is_err());
        Ok(())
    }
}
