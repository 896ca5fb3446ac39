//! Describes the machine of a run, as a line among its figures.

use anyhow::{Context as _, Result};
use xshell::cmd;

use crate::steps::Steps;

pub(super) const CASE: &str = "machine";

/// A line of JSON. Only Linux has these files, and only there can all published cases be measured.
pub(super) fn figure(steps: &Steps) -> Result<String> {
    let shell = steps.shell();
    let (cpus, system) = (shell.read_file("/proc/cpuinfo")?, shell.read_file("/etc/os-release")?);
    let cpu = field(&cpus, "model name", ':').unwrap_or(std::env::consts::ARCH);
    let system = field(&system, "PRETTY_NAME", '=').unwrap_or(std::env::consts::OS);
    let server = cmd!(shell, "redis-server --version").read()?.replace(' ', "\n");
    let (name, version) = server.lines().next().zip(field(&server, "v", '=')).context("redis-server names no version")?;
    let cores = std::thread::available_parallelism()?;
    let detail = format!("{cores} cores ({cpu}), {system} and {name} {version}");
    Ok(serde_json::json!({ "case": CASE, "unit": "cores", "value": cores, "detail": detail }).to_string())
}

/// The value in the first line that has this name.
fn field<'a>(lines: &'a str, name: &str, separator: char) -> Option<&'a str> {
    let (_, value) = lines.lines().filter_map(|line| line.split_once(separator)).find(|(found, _)| found.trim() == name)?;
    Some(value.trim().trim_matches('"'))
}
