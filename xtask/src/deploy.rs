//! The files that other tools read: those in `deploy/`, and the workflows. Each is checked by the tool of its kind.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use xshell::cmd;

use crate::background::Job;
use crate::steps::{Steps, all};
use crate::system_packages::{PROMETHEUS, PROMTOOL, Unpacked};
use crate::systems::types::RUSTC_WRAPPER;
use crate::{conda, test_programs};

/// The versions that are installed if a tool is missing.
const ACTIONLINT: &str = "1.7.12";
const SHELLCHECK: &str = "0.11.0";
const DOCKERFILE_UTILS: &str = "0.16.3";

/// Runs the checks that need no build.
pub(crate) fn check_files(steps: &Steps) -> Result<()> {
    all([alerts(steps), systemd_unit(steps), dockerfile(steps), workflows(steps)])
}

/// The test in which a real Prometheus answers the queries of the dashboard.
pub(crate) fn dashboard(steps: &Steps) -> Result<Option<Job>> {
    const TITLE: &str = "the dashboard on Prometheus";
    let Some(prometheus) = unpacked_or_skip(steps, TITLE, &PROMETHEUS)? else { return Ok(None) };
    let mut commands: Vec<_> = test_programs::build(steps, &["--test", "cli"])?.iter().map(|it| it.command(steps)).collect();
    for command in &mut commands {
        command.env("BELLWETHER_TEST_PROMETHEUS", &prometheus).args(["--ignored", "deploy::prometheus_"]);
    }
    Ok(Some(Job { title: TITLE.to_owned(), commands }))
}

fn alerts(steps: &Steps) -> Result<()> {
    const TITLE: &str = "the alert rules";
    let Some(promtool) = unpacked_or_skip(steps, TITLE, &PROMTOOL)? else { return Ok(()) };
    steps.step(TITLE, || {
        let shell = steps.shell();
        let _there = shell.push_dir("deploy/prometheus");
        let (rules, tests) = (shell.read_file("alerts.yml")?, shell.read_file("alerts.test.yml")?);
        for alert in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
            ensure!(tests.contains(&format!("alertname: {alert}\n")), "alerts.test.yml has no test in which {alert} fires");
        }
        cmd!(shell, "{promtool} check rules --lint-fatal alerts.yml").run()?;
        Ok(cmd!(shell, "{promtool} test rules alerts.test.yml").run()?)
    })
}

fn systemd_unit(steps: &Steps) -> Result<()> {
    const TITLE: &str = "the systemd unit";
    if !steps.works("systemd-analyze", &["--version"]) {
        steps.skip(TITLE, "systemd-analyze is missing: install systemd");
        return Ok(());
    }
    steps.step(TITLE, || {
        let (shell, copy) = (steps.shell(), steps.target().join("deploy/bellwether.service"));
        // The program has to exist. A test of the command line runs these lines with the real one.
        let unit = shell.read_file("deploy/systemd/bellwether.service")?.replace("/usr/local/bin/bellwether", "/bin/true");
        shell.write_file(&copy, unit)?;
        let verified = cmd!(shell, "systemd-analyze verify {copy}").ignore_status().output()?;
        let printed = String::from_utf8_lossy(&verified.stderr);
        // An unknown setting is only a warning, and there can be others about the system's own units.
        ensure!(verified.status.success() && !printed.contains("bellwether.service"), "{printed}");
        Ok(())
    })
}

fn dockerfile(steps: &Steps) -> Result<()> {
    const TITLE: &str = "the syntax of the Dockerfile";
    if !steps.works("npx", &["--version"]) {
        steps.skip(TITLE, "npx is missing: install Node.js 26 with npm");
        return Ok(());
    }
    let lint = cmd!(steps.shell(), "npx --yes dockerfile-utils@{DOCKERFILE_UTILS} lint deploy/Dockerfile");
    steps.step(TITLE, || Ok(lint.run()?))
}

fn workflows(steps: &Steps) -> Result<()> {
    const TITLE: &str = "the workflows and their scripts";
    let tools = conda::tool(steps, "actionlint", ACTIONLINT)?.zip(conda::tool(steps, "shellcheck", SHELLCHECK)?);
    let Some((actionlint, shellcheck)) = tools else {
        steps.skip(TITLE, &format!("actionlint or shellcheck is missing: {}", conda::NO_INSTALLER));
        return Ok(());
    };
    steps.step(TITLE, || {
        let shell = steps.shell();
        let (workflows, scripts) = (shell.read_dir(".github/workflows")?, shell.read_dir(".ci")?);
        cmd!(shell, "{actionlint} -shellcheck {shellcheck} {workflows...}").run()?;
        Ok(cmd!(shell, "{shellcheck} {scripts...} packaging/npm/bellwether.bin packaging/wheel/linker.sh {RUSTC_WRAPPER}")
            .run()?)
    })
}

fn unpacked_or_skip(steps: &Steps, title: &str, program: &Unpacked) -> Result<Option<PathBuf>> {
    let found = program.get(steps)?;
    if found.is_none() {
        steps.skip(title, &format!("{} is missing: put it on the PATH", program.name));
    }
    Ok(found)
}
