//! Runs those checks of templates and SDKs that a plan has. They share their projects and installed packages.
//!
//! A project of `bellwether new` gets the folder `common` of its language from `cli/templates/`, and then the folder of its kind.
//! Each language that has stubs also gets a plugin for `tests/languages/shop.wit`, which `bellwether dev` calls.
//!
//! The checks `…-components` of Rust, Python and TypeScript make each mistake of `docs/debugging.md` in a new plugin. For Python
//! and TypeScript, they also run a table of calls in a component and outside it, and compare the results. Each difference that
//! an SDK's reference lists has a test there.

use std::path::Path;

use anyhow::Result;
use clap::Args;
use xshell::cmd;

use crate::plan::{Check, Plan};
use crate::steps::{Steps, all};
use crate::templates::{self, C, KINDS, Language, PYTHON, PYTHON_CHECKERS, RUST, TYPESCRIPT};
use crate::{libraries, python_codec, sdks, stages, test_programs, toolchain};

/// Tests, builds and checks the components that `bellwether new` creates, and the SDKs for Python and TypeScript.
///
/// Those in other languages than Rust need its tools, as the page `docs/languages.md` says.
/// A language without them is skipped.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Builds all kinds in all languages. By default all in Rust, and a compressor and a handler in the others, whose other kinds
    /// are only tested.
    #[arg(long)]
    all: bool,
}

/// Runs the chore.
pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    toolchain::ensure_wasm(steps)?;
    check(steps, &Plan::all(), options)
}

/// Runs the plan's checks of languages, with new projects.
pub(crate) fn check(steps: &Steps, plan: &Plan, options: &Options) -> Result<()> {
    with_new_projects(steps, |program| {
        let run = |steps: &Steps, checks: &[Check]| {
            all(checks.iter().filter(|check| plan.has(**check)).map(|check| check_one(steps, *check, program, options)))
        };
        let compiled = run(steps, &[Check::RustComponents, Check::CComponents]);
        // Cargo uses all cores, but the tools of these two languages mostly use one.
        let interpreted = [
            [Check::Python, Check::PythonComponents, Check::PythonPackages],
            [Check::Typescript, Check::TypescriptComponents, Check::TypescriptPackages],
        ];
        let interpreted = all(steps.side_by_side(interpreted, |steps, checks| run(steps, &checks)));
        all([compiled, interpreted, run(steps, &[Check::ThreeLanguages, Check::Requests])])
    })
}

/// Removes earlier projects, and gives `work` the program and the environment for new ones.
pub(crate) fn with_new_projects(steps: &Steps, work: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let (shell, folder) = (steps.shell(), steps.target().join("templates"));
    shell.remove_path(&folder)?;
    shell.create_dir(&folder)?;
    let program = steps.target().join("debug/bellwether");
    // As its tests are built, with the same features.
    steps.step("building the program", || Ok(cmd!(shell, "cargo test --workspace --test cli --no-run").run()?))?;
    let _checkers = shell.push_env("CHECKERS", PYTHON_CHECKERS.join(" "));
    let _target = shell.push_env("CARGO_TARGET_DIR", templates::rust_target(steps));
    let faster = [("CARGO_INCREMENTAL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_PROFILE_RELEASE_LTO", "off")];
    let _faster = faster.map(|(name, value)| shell.push_env(name, value));
    let _program = shell.push_env("BELLWETHER", &program);
    // Other checks compile beside these, and would starve a guest with a low priority until its deadline.
    let _priority = shell.push_env(test_programs::USUAL_PRIORITY, "1");
    // The tests have compiled Python's interpreter already.
    let (variable, code_cache) = test_programs::code_cache(steps);
    let _code_cache = shell.push_env(variable, code_cache);
    work(&program)
}

fn check_one(steps: &Steps, check: Check, program: &Path, options: &Options) -> Result<()> {
    let first = |language: &Language| language.check_first(steps, program);
    // The handler of the first step uses locks and caches, and a compressor has settings.
    let kinds: &[&str] = if options.all || check == Check::RustComponents { &KINDS } else { &["compressor"] };
    let further = |language: &Language| language.check_further(steps, program, kinds);
    let mistakes = |language: &Language| sdks::mistakes(steps, program, language);
    match check {
        Check::RustComponents => all([first(&RUST), further(&RUST), mistakes(&RUST)]),
        Check::CComponents => all([first(&C), further(&C), mistakes(&C)]),
        Check::Python => all([
            first(&PYTHON),
            steps.step("the compiled codec for Python", || python_codec::check(steps)),
            sdks::python_in_memory(steps),
            PYTHON.step(steps, "the stage in Python", || stages::check_python(steps)),
        ]),
        Check::PythonComponents => all([further(&PYTHON), mistakes(&PYTHON), sdks::python_on_host(steps)]),
        Check::Typescript => all([first(&TYPESCRIPT), sdks::typescript_in_memory(steps)]),
        Check::TypescriptComponents => all([further(&TYPESCRIPT), mistakes(&TYPESCRIPT), sdks::typescript_on_host(steps)]),
        Check::ThreeLanguages => sdks::check_together(steps, program),
        Check::Requests => all([RUST, PYTHON, TYPESCRIPT].iter().map(|language| libraries::requests(steps, program, language))),
        Check::PythonPackages => libraries::python_packages(steps, program),
        Check::TypescriptPackages => libraries::typescript_packages(steps, program),
        other => anyhow::bail!("{other} is no check of a language"),
    }
}
