//! Decides which cases a run measures, and what it has to check.

use anyhow::{Result, anyhow};
use clap::ValueEnum as _;

use super::bounds::{self, Bound};
use super::{Options, What, published};
use crate::components;

/// The only cases of the group `cache` that need wasmtime.
const CACHE_CASES_WITH_COMPONENTS: [&str; 2] = ["cache-throughput-64-zlib", "cache-distant-increment-stage"];

/// The times that the default run measures.
const EVERYDAY: [&str; 13] = [
    "plugin-readme-whole",
    "plugin-readme-whole-64",
    "plugin-readme-whole-network",
    "lock-acquire-release",
    "lock-tasks-64",
    "lock-acquire-release-network",
    "cache-compute-hit",
    "cache-compute-hit-64-keys",
    "cache-compute-hit-network",
    "cache-compute-hit-64",
    "cache-compute-miss-first",
    "cache-compute-miss-first-64",
    "cache-compute-miss-first-network",
];

/// The packages of the README's plugin and serializer.
const README_COMPONENTS: [&str; 2] = ["example-tickets", "example-rmp"];

/// Separates the groups of the library from those of the program, each of which has a build of its own.
pub(super) fn by_build(groups: Vec<What>) -> impl Iterator<Item = Vec<What>> {
    let (program, library): (Vec<_>, Vec<_>) = groups.into_iter().partition(|what| matches!(what, What::Http | What::Sidecar));
    [library].into_iter().chain(program.into_iter().map(|what| vec![what])).filter(|what| !what.is_empty())
}

impl What {
    /// Whether it builds guests in Python and TypeScript, or Extism. These groups take too long to build for the default run.
    pub(super) fn is_comparison(self) -> bool {
        matches!(self, Self::Sdk | Self::Extism | Self::Sidecar)
    }
}

impl Options {
    /// Whether no group or case is named, so that the run has the everyday cases.
    pub(super) fn is_default(&self) -> bool {
        !(self.all || self.readme || self.sidecar) && self.what.is_empty() && self.cases.is_empty()
    }

    /// The names and patterns for the bench. Without any, it measures whole groups.
    pub(super) fn selected_cases(&self) -> Vec<String> {
        if !self.is_default() && !self.readme {
            return self.cases.clone();
        }
        let counts = bounds::everyday().filter(|_| self.against.is_none()).map(|bound| bound.case);
        self.required().into_iter().map(str::to_owned).chain(counts).collect()
    }

    /// The cases that must not be skipped. Others can be, for example if Node.js is missing.
    fn required(&self) -> Vec<&'static str> {
        if self.readme { published::cases().collect() } else { EVERYDAY.to_vec() }
    }

    /// The arguments that every program of the bench takes.
    pub(super) fn arguments(&self) -> impl Iterator<Item = String> {
        let cases = self.selected_cases().into_iter().map(|case| format!("--case={case}"));
        cases.chain(self.rounds.map(|rounds| format!("--rounds={rounds}")))
    }

    /// Whether any case that begins so can be selected.
    pub(super) fn wants_some(&self, begin: &str) -> bool {
        self.wants(begin) || self.selected_cases().iter().any(|name| name.starts_with(begin))
    }

    pub(super) fn wants(&self, case: &str) -> bool {
        let is_named = |name: &String| name.strip_suffix('*').map_or(name == case, |begin| case.starts_with(begin));
        let cases = self.selected_cases();
        cases.is_empty() || cases.iter().any(is_named)
    }

    /// Without components, the bench is built without wasmtime, in a fraction of the time.
    pub(super) fn needs_components(&self, what: What) -> bool {
        match what {
            What::Lock | What::Herd => false,
            What::Cache => CACHE_CASES_WITH_COMPONENTS.iter().any(|case| self.wants(case)),
            _ => true,
        }
    }

    pub(super) fn components(&self, groups: &[What]) -> &'static [&'static str] {
        if self.is_default() || groups.iter().all(|what| what.is_comparison()) { &README_COMPONENTS } else { &components::BENCH }
    }

    /// What to measure: everything, or what is named, or else what the cases are of.
    pub(super) fn groups(&self) -> Result<Vec<What>> {
        let named = if self.sidecar {
            vec![What::Sidecar]
        } else if self.what.is_empty() {
            self.selected_cases().iter().map(|case| group_of(case)).collect::<Result<_>>()?
        } else {
            self.what.clone()
        };
        Ok(What::value_variants().iter().copied().filter(|what| self.all || named.contains(what)).collect())
    }

    /// The bounds and the further cases for which this run must have a figure.
    pub(super) fn expected(&self) -> Result<(Vec<Bound>, Vec<&'static str>)> {
        let groups = self.groups()?;
        let is_measured = |case: &str| self.wants(case) && group_of(case).is_ok_and(|what| groups.contains(&what));
        let bounds = bounds::all().filter(|bound| is_measured(&bound.case)).collect();
        Ok((bounds, self.required().into_iter().filter(|case| is_measured(case)).collect()))
    }

    /// What the default run does not measure, in words.
    pub(super) fn left_out(&self) -> Result<String> {
        let groups = self.groups()?;
        let [partly, wholly] = [true, false].map(|has_run| {
            let some = What::value_variants().iter().filter(|what| groups.contains(what) == has_run);
            some.filter_map(What::to_possible_value).map(|name| name.get_name().to_owned()).collect::<Vec<_>>().join(", ")
        });
        Ok(format!("left out: the groups {wholly}, and the other cases of {partly}. Name a group, or give --readme or --all."))
    }
}

fn group_of(case: &str) -> Result<What> {
    let name = match case.split('-').next().unwrap_or_default().trim_end_matches('*') {
        "inspect" => "stage",
        "near" if case == "near-hit-guest" => "guest",
        "neighbour" | "guests" => "tenants",
        "plugin" | "blocking" => "guest",
        "near" | "entry" | "outage" => "cache",
        "herd" if case == "herd-claim" || case == "herd-soft-p99" => "cache",
        name => name,
    };
    What::from_str(name, false).map_err(|_| anyhow!("no figure is called {case}"))
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    fn options(line: &str) -> Result<Options> {
        let command = Options::augment_args(Command::new("bench").no_binary_name(true));
        Ok(Options::from_arg_matches(&command.try_get_matches_from(line.split_whitespace())?)?)
    }

    fn bounded(line: &str) -> Result<Vec<String>> {
        Ok(options(line)?.expected()?.0.into_iter().map(|bound| bound.case).collect())
    }

    #[test]
    fn default_selection_needs_one_build_and_names_the_rest() -> Result<()> {
        let default = options("--json --rounds 1")?;
        assert!(by_build(default.groups()?).eq([[What::Cache, What::Guest, What::Lock]]));
        assert!(default.left_out()?.contains(
            "stage, herd, tenants, overload, http, load, sdk, extism, sidecar, and the other cases of cache, guest, lock"
        ));
        assert!(default.expected()?.1 == EVERYDAY && !default.wants("cache-hit"));
        assert!(EVERYDAY.iter().all(|case| published::cases().any(|published| published == *case)));
        assert!(bounds::everyday().map(|bound| bound.case).eq(bounded("")?));
        assert_eq!(options("--against main")?.selected_cases(), EVERYDAY);
        Ok(())
    }

    #[test]
    fn selection_of_the_readme_has_all_published_cases_and_needs_no_wasmtime_serve() -> Result<()> {
        let whole = options("--readme")?;
        assert!(by_build(whole.groups()?).skip(1).eq([[What::Http], [What::Sidecar]]));
        assert!(published::cases().eq(whole.expected()?.1) && !whole.wants("cache-sweep-p99"));
        let bounds = bounded("--readme")?;
        assert!(bounded("")?.iter().all(|case| bounds.contains(case)));
        assert!(!whole.wants_some("http-hello"));
        for line in ["http", "--case http*", "--case http-hello-0.3"] {
            assert!(options(line)?.wants_some("http-hello"), "{line}");
        }
        Ok(())
    }

    #[test]
    fn selection_of_all_has_every_group_and_bound() -> Result<()> {
        assert_eq!(options("--all")?.groups()?, What::value_variants());
        assert!(options("--all")?.selected_cases().is_empty());
        assert!(bounds::all().map(|bound| bound.case).eq(bounded("--all")?));
        assert!(options("--all lock").is_err() && options("--all --case cache-hit").is_err());
        Ok(())
    }

    #[test]
    fn selection_of_groups_or_cases_has_only_their_bounds() -> Result<()> {
        let of = |call| ["round-trips", "allocations", "stored"].map(|kind| format!("{call}-{kind}"));
        assert!(options("lock")?.wants("lock-renewal"));
        assert_eq!(bounded("lock")?, of("lock-acquire-release"));
        assert_eq!(bounded("--case cache-update*")?, of("cache-update"));
        assert!(bounded("herd")?.is_empty() && bounded("--case cache-update")?.is_empty());
        assert!(bounded("--case nothing").is_err());
        assert!(by_build(options("--sidecar")?.groups()?).eq([[What::Sidecar]]));
        Ok(())
    }
}
