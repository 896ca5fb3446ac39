//! The checks of `release-check`, and which of them a change needs.

use std::collections::BTreeSet;
use std::fmt;

use clap::ValueEnum;

/// A check that `lint` and `test` leave out. Each can run alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Check {
    /// The programs, examples and templates of the last release's manual still compile.
    LastRelease,
    /// Two minutes of faults, with a fixed seed.
    Chaos,
    /// A part of the search for late requests.
    Search,
    /// The library with the feature `redis` and without wasmtime.
    RedisAlone,
    /// Lints and types of all Python, the tests in memory, and one real component.
    Python,
    /// The same for TypeScript.
    Typescript,
    /// Further new projects in Python, and the SDK's tests in a component on Redis.
    PythonComponents,
    /// The same for TypeScript.
    TypescriptComponents,
    /// New projects of each kind in Rust.
    RustComponents,
    /// The same for C.
    CComponents,
    /// Guests in Rust, Python and TypeScript share one Redis.
    ThreeLanguages,
    /// One table of HTTP requests that fail or end early, with each SDK and its reference.
    Requests,
    /// Common packages for Python in a component, against the usual interpreter. The first run compiles their extensions.
    PythonPackages,
    /// Common packages for TypeScript in a component, against Node.js.
    TypescriptPackages,
    /// The connector example in each language, with two processes on a cluster.
    Connector,
    /// Plugins over HTTP: generated clients in four languages, two processes on a cluster, Schemathesis, and the plugin of each template.
    Sidecar,
    /// The example of a platform in Python, with two processes under steady calls, and Schemathesis against the admin API.
    Platform,
    /// All single faults of the search, and more pairs.
    FullSearch,
    /// The scheduler's simulation with further seeds, against round robin.
    Scheduler,
    /// A service on each topology, for long enough to show a leak.
    Soak,
    /// Stores and locks on the oldest and the newest server.
    OtherServers,
    /// The tests of components again, with every component taken apart.
    SplitComponents,
    /// An exchange of components with oras.
    Oras,
    /// The queries of the dashboard on a real Prometheus.
    Dashboard,
    /// The alert rules, the systemd unit, the Dockerfile and the workflows.
    DeployFiles,
    /// Licences, sources and advisories of the dependencies.
    Dependencies,
    /// The documentation of all crates has no warnings.
    Rustdoc,
    /// The site builds, its links and those in errors and help texts lead somewhere, and its search answers common questions.
    Site,
    /// Each published package alone, and the library with each set of features.
    PackagesAlone,
    /// Guests from the packed crates, SDKs and program.
    PackedPackages,
    /// The lints of the bench with its peers.
    BenchPeers,
    /// Types and lints of the workspace for macOS, and of the library for Windows.
    OtherSystems,
    /// The program for Linux on 64-bit Arm runs the README's plugin on Redis, under qemu-user.
    Aarch64,
}

/// The checks that every change gets.
const QUICK: [Check; 6] = [Check::LastRelease, Check::Chaos, Check::Search, Check::RedisAlone, Check::Python, Check::Typescript];

/// Changed paths by their starts, and the further checks that they need. All rows that match count.
///
/// A path without a row needs all checks, and so does a manifest of Cargo.
const BY_PATH: &[(&[&str], &[Check])] = {
    #[allow(clippy::enum_glob_use, reason = "the table names nearly all")]
    use Check::*;
    &[
        (&["docs/", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "RELEASING.md", "SECURITY.md"], &[Site]),
        (&["host/", "cli/", "guest-sdk/", "deploy/", "examples/", "stages/", "tests/"], &[Site]),
        (&["host/", "guest-sdk/src/"], &[Rustdoc, PackagesAlone, PackedPackages, OtherSystems]),
        (&["host/"], &[Soak, Dashboard, BenchPeers]),
        (&["cli/"], &[PackagesAlone, PackedPackages, Dashboard]),
        (&["examples/", "stages/", "tests/"], &[Rustdoc]),
        (&["host/src/store/", "host/src/lock/", "host/src/names", "host/src/envelope", "tests/tests/all/"], &[OtherServers]),
        (&["host/src/engine/", "host/src/stage/component/", "host/src/component_info/", "host/src/runtime/"], &[SplitComponents]),
        (&["tests/tests/components/", "tests/guests/", "tests/stages/", "examples/", "stages/"], &[SplitComponents]),
        (&["tests/soak/", "tests/chaos/", "tests/guests/soak/", "examples/stages/msgpack/"], &[Soak]),
        (&["tests/src/"], &[Soak, OtherServers, SplitComponents, Oras, Dashboard, BenchPeers]),
        (&["host/src/store/", "host/src/lock/", "host/src/cache/", "tests/chaos/"], &[FullSearch]),
        (&["cli/src/", "cli/tests/", "cli/build.rs", "examples/", "stages/", "tests/"], &[OtherSystems]),
        (&["host/src/engine/", "host/src/runtime/", "cli/src/call/", "examples/plugins/tickets/"], &[Aarch64]),
        (&["host/src/runtime/cpu/scheduler/"], &[Scheduler]),
        (&["tests/bench/"], &[BenchPeers]),
        (&["host/src/oci/", "host/src/runtime/load/source.rs", "cli/src/", "cli/tests/"], &[Oras]),
        (&["deploy/"], &[DeployFiles, Dashboard]),
        (&[".github/"], &[DeployFiles]),
        (&["packaging/"], &[DeployFiles, PackedPackages]),
        (&["deny.toml"], &[Dependencies]),
        (&["guest-sdk/src/", "cli/templates/rust/", "cli/templates/crates/"], &[RustComponents, ThreeLanguages]),
        (&["guest-sdk/python/", "cli/templates/python/"], &[PythonComponents, ThreeLanguages, PackedPackages]),
        (&["guest-sdk/typescript/", "cli/templates/typescript/"], &[TypescriptComponents, ThreeLanguages, PackedPackages]),
        (&["examples/connector/", "guest-sdk/", "cli/templates/", "cli/src/new/", "host/src/runtime/http/"], &[Connector]),
        (
            &["tests/sidecar/", "examples/plugins/tickets/", "tests/guests/json/", "tests/guests/extremes/", "tests/src/"],
            &[Sidecar],
        ),
        (&["examples/platform/", "examples/plugins/margin/", "tests/sidecar/", "cli/src/", "host/src/runtime/"], &[Platform]),
        (&["host/src/config/"], &[Platform]),
        (&["host/src/runtime/", "host/src/config/", "cli/src/", "cli/templates/", "guest-sdk/"], &[Sidecar]),
        (&["cli/templates/c/"], &[CComponents]),
        (&["tests/requests/", "guest-sdk/", "host/src/runtime/http/"], &[Requests]),
        (&["tests/packages/python/", "guest-sdk/python/", "cli/templates/python/", "host/src/runtime/http/"], &[PythonPackages]),
        (&["tests/packages/typescript/", "guest-sdk/typescript/", "cli/templates/typescript/"], &[TypescriptPackages]),
        (&["host/src/runtime/http/", "docs/reference/typescript-packages.md"], &[TypescriptPackages]),
        (&["docs/reference/python-packages.md"], &[PythonPackages]),
        // New projects in Rust have a copy of the library for their tests.
        (&["host/"], &[RustComponents]),
        (
            &[
                "host/cbor/",
                "host/wasi/",
                "host/src/cbor/",
                "host/src/component_info/",
                "host/src/guest/",
                "host/src/runtime/",
                "host/src/engine/",
                "host/src/stage/",
                "cli/build.rs",
                "cli/templates/wit/",
                "cli/src/",
                "tests/languages/",
            ],
            &[RustComponents, CComponents, PythonComponents, TypescriptComponents, ThreeLanguages],
        ),
    ]
};

/// The checks of one run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan(BTreeSet<Check>);

impl Plan {
    pub(crate) fn of(checks: &[Check]) -> Self {
        Self(checks.iter().copied().collect())
    }

    pub(crate) fn all() -> Self {
        Self::of(Check::value_variants())
    }

    pub(crate) fn quick() -> Self {
        Self::of(&QUICK)
    }

    /// The quick checks, and those that changes of these files need. The paths begin at the repository's root.
    pub(crate) fn for_changes<'a>(paths: impl IntoIterator<Item = &'a str>) -> Self {
        let mut plan = Self::quick();
        for path in paths {
            let rows: Vec<_> = BY_PATH.iter().filter(|(starts, _)| starts.iter().any(|start| path.starts_with(start))).collect();
            if rows.is_empty() || path.ends_with("Cargo.toml") {
                return Self::all();
            }
            plan.0.extend(rows.into_iter().flat_map(|(_, checks)| *checks));
        }
        plan
    }

    pub(crate) fn has(&self, check: Check) -> bool {
        self.0.contains(&check)
    }

    pub(crate) fn checks(&self) -> impl Iterator<Item = Check> {
        self.0.iter().copied()
    }

    pub(crate) fn left_out(&self) -> impl Iterator<Item = Check> {
        Check::value_variants().iter().copied().filter(|check| !self.has(*check))
    }
}

/// The name on the command line.
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn plan_for_a_change_of_the_manual_has_only_the_quick_checks_and_the_site() {
        assert_eq!(Plan::for_changes(["README.md", "docs/locks.md"]), Plan::of(&[&QUICK[..], &[Check::Site]].concat()));
        assert_eq!(Plan::for_changes([]), Plan::quick());
    }

    #[test]
    fn plan_joins_all_rows_of_all_paths() {
        let plan = Plan::for_changes(["host/src/store/redis/scripts/renew.lua", "deny.toml"]);
        assert!([Check::Chaos, Check::Soak, Check::OtherServers, Check::Dependencies].iter().all(|check| plan.has(*check)));
        assert!(plan.left_out().any(|check| check == Check::PythonComponents));
    }

    #[test]
    fn plan_for_a_manifest_or_an_unknown_path_leaves_nothing_out() {
        for path in ["Cargo.lock", "tests/chaos/Cargo.toml", "wit/worlds.wit", "xtask/src/plan.rs", "new/file"] {
            assert_eq!(Plan::for_changes(["README.md", path]).left_out().next(), None, "{path}");
        }
    }

    #[test]
    fn table_reaches_each_check_by_paths_that_exist() {
        let starts = || BY_PATH.iter().flat_map(|(starts, _)| starts.iter().copied());
        assert_eq!(Plan::for_changes(starts()), Plan::all());
        for start in starts() {
            assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(start).exists(), "{start} has moved");
        }
    }

    #[test]
    fn manual_names_each_check() {
        for check in Plan::all().checks() {
            assert!(include_str!("../../docs/testing.md").contains(&format!("`{check}`")), "docs/testing.md lacks {check}");
        }
    }
}
