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
