//! Runs the benches of another commit and of the work tree in turns.

use anyhow::{Result, ensure};
use xshell::Cmd;

use super::commit::Commit;
use super::comparison::{Verdict, compare};
use super::figure::{self, Figure};
use super::{Options, What, build, by_build};
use crate::steps::Steps;

/// Prints each case, and fails if one became slower.
pub(super) fn run(steps: &Steps, options: &Options, commit: &str) -> Result<()> {
    let commit = Commit::copy(steps, commit, steps.target())?;
    let (id, mut groups) = (commit.id(), options.groups()?);
    if groups.contains(&What::Load) {
        steps.skip("the group load", "components in Python and TypeScript are not built for other commits");
        groups.retain(|what| *what != What::Load);
    }
    if groups.iter().any(|what| what.is_comparison()) {
        steps.skip("the groups sdk, extism and sidecar", "they are built only for the work tree");
        groups.retain(|what| !what.is_comparison());
    }
    if groups.contains(&What::Overload) {
        steps.skip("the group overload", "its goals judge it, and five turns would take half an hour");
        groups.retain(|what| *what != What::Overload);
    }
    let (mut before, mut now) = (Vec::new(), Vec::new());
    for what in by_build(groups) {
        let bench = |commit| anyhow::Ok(build::bench(steps, options, &what, commit)?.arg("--json").ignore_status());
        let mut sides = [("the work tree", bench(None)?, &mut now), (id, bench(Some(&commit))?, &mut before)];
        for turn in 1..=options.turns {
            for (name, command, figures) in &mut sides {
                figures.extend(steps.step(&format!("measuring {name}, turn {turn} of {}", options.turns), || measure(command))?);
            }
            // A machine that becomes slower or faster must favour neither side.
            sides.reverse();
        }
    }
    let changes = compare(&before, &now);
    ensure!(!changes.is_empty(), "neither side has measured a time or a rate: check the names of the cases");
    steps.say(&format!("from {id} to the work tree: medians, and their ratios to the reference"));
    for change in &changes {
        println!("{}", if options.json { serde_json::to_string(change)? } else { change.to_string() });
    }
    let slower: Vec<_> = changes.iter().filter(|change| change.verdict == Verdict::Slower).map(|change| change.case).collect();
    ensure!(slower.is_empty(), "slower than {id}: {}", slower.join(", "));
    Ok(())
}

fn measure(bench: &Cmd<'_>) -> Result<Vec<Figure>> {
    let output = bench.output()?;
    let remarks = String::from_utf8_lossy(&output.stderr);
    // The other side may have the chosen cases.
    if remarks.contains("Error: there is no case ") {
        return Ok(Vec::new());
    }
    eprint!("{remarks}");
    ensure!(output.status.success(), "the bench ended with {}", output.status);
    figure::parse(str::from_utf8(&output.stdout)?)
}
