//! Runs released applications in Python with the present SDK.

use std::collections::BTreeSet;

use anyhow::Result;
use xshell::cmd;

use super::applications::{RELEASES, folder};
use super::breaks::Breaks;
use crate::linked_workspace::extract;
use crate::python_tools::PythonTools;
use crate::steps::{Steps, all};
use crate::templates::KINDS;

const SDK: &str = "./guest-sdk/python";
const TEMPLATES: &str = "cli/templates/python";
const VALUES: &str = "tests/released/values.py";

pub(super) fn run(steps: &Steps) -> Result<()> {
    let (shell, folder) = (steps.shell(), folder(steps, "python"));
    let tools = install(steps)?;
    let (python, mut breaks) = (tools.program("python"), Breaks::default());
    for release in RELEASES {
        let root = folder.join(release);
        extract(steps, release, &[TEMPLATES, SDK, "tests/languages"], &root)?;
        let templates = KINDS.map(|kind| (format!("{TEMPLATES}/{kind}"), "."));
        // The other tests of a released SDK use its private modules, or need a host.
        for (project, tests) in templates.into_iter().chain([(SDK.to_owned(), "tests/test_memory.py")]) {
            let _there = shell.push_dir(root.join(project));
            let pytest = cmd!(shell, "{python} -m pytest --quiet --color=no --tb=short -rfE -p no:hypothesispytest {tests}");
            breaks.run_tests(release, pytest, failed_test)?;
        }
        let values = || cmd!(shell, "{python} {VALUES}");
        breaks.compare_values(release, values().env("PYTHONPATH", root.join(SDK).join("src")), values())?;
    }
    all([breaks.verdict(steps, "python"), tools.lint(steps, VALUES)])
}

/// Installs the present SDK, and what the released projects require. No component is built.
fn install(steps: &Steps) -> Result<PythonTools> {
    let listed =
        cmd!(steps.shell(), "git grep -h --no-line-number ^[a-z] {RELEASES...} -- {TEMPLATES}/*/requirements.txt").read()?;
    let listed: BTreeSet<_> = listed.lines().filter(|line| !line.starts_with("componentize-py")).collect();
    // The `conftest.py` of a released SDK imports hypothesis.
    let requirements: Vec<_> = listed.into_iter().chain([SDK, "hypothesis==6.179.0"]).collect();
    PythonTools::install(steps, &folder(steps, "python").join("venv"), &requirements)
}

fn failed_test(line: &str) -> Option<&str> {
    line.strip_prefix("FAILED ").or_else(|| line.strip_prefix("ERROR "))?.split(" - ").next()
}
