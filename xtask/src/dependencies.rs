//! The crates that this workspace depends on: their licences, where they come from, and what is known to be wrong with them.

use anyhow::Result;
use xshell::cmd;

use crate::conda;
use crate::steps::{Steps, all};

/// The version of cargo-deny that is installed if there is none.
const VERSION: &str = "0.19.0";

const LICENCES: &str = "licences and sources";
const ADVISORIES: &str = "advisories";

/// Checks the dependencies by the rules of `deny.toml`.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    let shell = steps.shell();
    let skip = |titles: &[&str], why: &str| {
        for title in titles {
            steps.skip(title, why);
        }
        Ok(())
    };
    let Some(program) = conda::tool(steps, "cargo-deny", VERSION)? else {
        let why = format!("cargo-deny is missing: run `cargo install --locked cargo-deny`, or {}", conda::NO_INSTALLER);
        return skip(&[LICENCES, ADVISORIES], &why);
    };
    // Building fetches only what this system needs, but the check reads the manifests of all.
    if cmd!(shell, "cargo fetch --locked --quiet").quiet().ignore_stderr().run().is_err() {
        return skip(&[LICENCES, ADVISORIES], "the crates that other systems need cannot be fetched: try `cargo fetch --locked`");
    }
    let licences = steps.step(LICENCES, || Ok(cmd!(shell, "{program} --offline check bans licenses sources").run()?));
    // The database is a repository, which has to be reached or known from an earlier run.
    if cmd!(shell, "{program} fetch db").quiet().ignore_stderr().run().is_err() {
        return skip(&[ADVISORIES], "their database cannot be fetched: try `cargo deny fetch db`").and(licences);
    }
    all([licences, steps.step(ADVISORIES, || Ok(cmd!(shell, "{program} check --disable-fetch advisories").run()?))])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::Value;
    use xshell::{Shell, cmd};

    /// Cargo allows one of all compatible versions in a build, so a library's cap binds every program that uses the library.
    #[test]
    fn published_library_caps_no_compatible_version() {
        let (shell, cargo) = (Shell::new().unwrap(), env!("CARGO"));
        let metadata = cmd!(shell, "{cargo} metadata --no-deps --offline --format-version 1").read().unwrap();
        let metadata: Value = serde_json::from_str(&metadata).unwrap();
        let list = |value: &Value| value.as_array().unwrap().clone();
        let is_library = |package: &Value| list(&package["targets"]).iter().any(|it| list(&it["kind"]).contains(&"lib".into()));
        let mut libraries = list(&metadata["packages"]);
        libraries.retain(|package| package["publish"].is_null() && is_library(package));
        assert!(libraries.iter().any(|library| library["name"] == "bellwether"));
        for library in libraries {
            for foreign in list(&library["dependencies"]).iter().filter(|it| it["path"].is_null() && it["kind"] != "dev") {
                let (name, versions) = (&foreign["name"], foreign["req"].as_str().unwrap());
                let is_open = versions.split(", ").all(|bound| bound.starts_with(['^', '>']));
                assert!(is_open, "{} caps {name} with `{versions}`: name only the lowest version", library["name"]);
            }
        }
    }
}
