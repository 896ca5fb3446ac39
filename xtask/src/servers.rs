//! Servers of other versions than the system's, and the tests that run on each.
//!
//! To run one suite on one version, start the built test program `all` from the directory `tests`, with that version's folder
//! of `target/servers` first in `PATH`. Cargo would compile everything again with that `PATH`.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use xshell::cmd;

use crate::background::Job;
use crate::steps::{Steps, all};
use crate::{conda, test_programs};

/// A server that conda-forge has built.
struct Server {
    /// The package, which has the program under the same name.
    package: &'static str,
    version: &'static str,
    /// A test that cannot create its situation on this server, and why.
    left_out: Option<(&'static str, &'static str)>,
}

const FORGETTING: Option<(&str, &str)> = Some((
    "cache_near::failovers::cluster_node_that_does_not_know_its_successor_ends_all_copies",
    "since 7.2 a node that forgets another has all nodes forget it",
));

const LOADING: Option<(&str, &str)> = Some((
    "lock_quorum::ordinary::availability::replica_that_waits_for_its_first_copy_or_loads_it_stops_no_lock",
    "before 7.0 a server cannot be told to answer more often while it loads",
));

/// From the oldest to the newest.
const SERVERS: [Server; 3] = [
    Server { package: "redis-server", version: "6.2.6", left_out: LOADING },
    Server { package: "redis-server", version: "8.8.0", left_out: FORGETTING },
    Server { package: "valkey-server", version: "9.1.0", left_out: FORGETTING },
];

/// The program that has the tests: `tests/tests/all`.
const PROGRAM: [&str; 2] = ["--test", "all"];

/// The modules of it that run on the oldest and the newest version in `release-check`.
const ALWAYS: [&str; 6] =
    ["store_suite::", "lock_scripts::", "lock_redis::", "lock_quorum::ordinary::", "resharding::continuous::", "rights::"];

/// The modules that run on all versions with `--servers`.
const ALL: [&str; 10] = [
    "store_suite::",
    "lock_scripts::",
    "lock_redis::",
    "lock_quorum::ordinary::",
    "resharding::continuous::",
    "cache_tags::",
    "cache_near::",
    "cache_sweeps::",
    "rights::",
    "managed::",
];

/// Runs the tests of stores, locks, tags and near caches on all versions; with a name, only those that contain it in theirs.
pub(crate) fn test_all(steps: &Steps, name: Option<&str>) -> Result<()> {
    let Some(name) = name else { return all(SERVERS.iter().map(|server| server.job(steps, &ALL)?.run(steps))) };
    let mut tests = Vec::new();
    for program in test_programs::build(steps, &PROGRAM)? {
        tests.extend(program.tests(steps, &[name])?);
    }
    tests.retain(|test| ALL.iter().any(|module| test.starts_with(module)));
    ensure!(!tests.is_empty(), "no test that runs on other versions of the server has {name:?} in its name");
    let exactly: Vec<_> = std::iter::once("--exact").chain(tests.iter().map(String::as_str)).collect();
    all(SERVERS.iter().map(|server| server.job(steps, &exactly)?.run(steps)))
}

/// The tests of stores, locks and the ACL rule on the oldest and the newest version, if they can be installed.
pub(crate) fn oldest_and_newest(steps: &Steps) -> Result<Vec<Job>> {
    if conda::installer(steps).is_none() {
        steps.skip("tests on other servers", conda::NO_INSTALLER);
        return Ok(Vec::new());
    }
    let [oldest, .., newest] = &SERVERS;
    [oldest, newest].iter().map(|server| server.job(steps, &ALWAYS)).collect()
}

impl Server {
    fn job(&self, steps: &Steps, tests: &[&str]) -> Result<Job> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(std::iter::once(self.fetch(steps)?).chain(std::env::split_paths(&path)))?;
        let mut job =
            test_programs::job(steps, &format!("tests on {}", self.name()), &test_programs::build(steps, &PROGRAM)?, tests)?;
        let left_out = self.left_out.filter(|(test, _)| tests.iter().any(|wanted| test.starts_with(wanted)));
        if let Some((test, why)) = left_out {
            Steps::note(&format!("{} runs without {test}: {why}", self.name()));
        }
        for command in &mut job.commands {
            command.env("PATH", &path).args(left_out.iter().flat_map(|(test, _)| ["--skip", test]));
        }
        Ok(job)
    }

    /// The directory that has this server as `redis-server`, and nothing else. Installs it if need be.
    fn fetch(&self, steps: &Steps) -> Result<PathBuf> {
        let program = conda::program(steps, self.package, self.version, self.package)?;
        let (shell, directory) = (steps.shell(), steps.target().join("servers").join(self.name()));
        let server = directory.join("redis-server");
        if !server.exists() {
            shell.create_dir(&directory)?;
            cmd!(shell, "ln -sf {program} {server}").quiet().run()?;
        }
        let says = cmd!(shell, "{server} --version").quiet().read()?;
        ensure!(says.contains(&format!("v={} ", self.version)), "{} is another version: {says}", server.display());
        Ok(directory)
    }

    fn name(&self) -> String {
        format!("{}-{}", self.package.trim_end_matches("-server"), self.version)
    }
}
