//! Builds the bench, and what its cases need.

use std::path::PathBuf;

use anyhow::Result;
use clap::ValueEnum as _;
use xshell::{Cmd, cmd};

use super::commit::Commit;
use super::{Options, What, guests, sidecar};
use crate::steps::Steps;
use crate::{components, system_packages, templates, toolchain};

/// The library is measured as a user's service builds it, and the program as `cargo install` does. See the workspace's `Cargo.toml`.
const LIBRARY_PROFILE: &str = "service";
const PROGRAM_PROFILE: &str = "release";

const EXTISM_MANIFEST: &str = "tests/bench/peers/extism/Cargo.toml";

/// The published figures come from one build of wasmtime, so there the program has the library's profile. So it has in the group `sdk`.
pub(super) fn program_profile(options: &Options) -> &'static str {
    if options.readme { LIBRARY_PROFILE } else { PROGRAM_PROFILE }
}

/// Builds the bench of a commit or of the work tree, and returns the command that measures. The references have the same profile and
/// allocator as what they are compared with.
pub(super) fn bench<'a>(steps: &'a Steps, options: &Options, what: &[What], commit: Option<&Commit>) -> Result<Cmd<'a>> {
    if what == [What::Sidecar] {
        return sidecar::bench(steps, options);
    }
    let (shell, http, load) = (steps.shell(), what.contains(&What::Http), what.contains(&What::Load));
    if what.contains(&What::Lock) && (options.readme || !options.is_default()) {
        system_packages::ensure_for_stores(steps)?;
    } else {
        system_packages::ensure_redis(steps)?;
    }
    if http {
        system_packages::ensure_wrk(steps)?;
    }

    let components = what.iter().any(|what| options.needs_components(*what));
    let profile = if http { program_profile(options) } else { LIBRARY_PROFILE };
    let cargo = commit
        .map_or_else(|| cmd!(shell, "cargo build"), |commit| commit.cargo_build(shell))
        .args(["--profile", profile, "--package=bellwether-bench", "--features=bellwether-bench/peers"])
        // The program is built together with the bench. On its own, it would give the library other features, and compile it again.
        .args((http || load || what.iter().any(|what| what.is_comparison())).then_some("--package=bellwether-cli"))
        .args(options.readme.then_some("--package=bench-sidecar"))
        .args(http.then_some("--features=bellwether-bench/program-allocator"))
        .args((!components).then_some("--no-default-features"));
    let note = if components { " (the first time this compiles wasmtime, optimised)" } else { "" };
    steps.step(&format!("building {}{note}", commit.map_or("the work tree", Commit::id)), || Ok(cargo.run()?))?;

    let programs = commit.map_or_else(|| steps.target().to_owned(), Commit::target).join(profile);
    let mut command = shell.cmd(programs.join("bellwether-bench"));
    if components {
        let stage = match commit {
            Some(commit) => commit.build_components(steps, options.components(what))?.join("bench_stage.wasm"),
            None => components::build(steps, options.components(what))?.of("bench-stage"),
        };
        command = command.arg("--stage").arg(&stage).arg("--guest").arg(stage.with_file_name("bench_guest.wasm"));
        if what.contains(&What::Extism) {
            command = command.arg("--extism-plugin").arg(extism_plugin(steps)?);
        }
        if what.contains(&What::Extism) || what.contains(&What::Stage) && options.wants("stage-extism") {
            command = command.arg("--extism").arg(extism(steps)?);
        }
        let program = programs.join("bellwether");
        if what.contains(&What::Sdk) {
            command = command.arg("--sdk-guests").arg(guests::build(steps, &program)?).arg("--bellwether").arg(&program);
        }
        if load {
            command = command.arg("--languages").arg(templates::bench_components(steps, &program)?);
        }
        if http {
            command = command.arg("--http").arg(stage.with_file_name("bench_http.wasm")).arg("--bellwether").arg(&program);
        }
        if http && options.wants_some("http-hello") {
            command = command.arg("--wasmtime").arg(wasmtime(steps)?);
        }
        // These have the present SDKs, whose contract another commit may not know.
        if http && options.against.is_none() {
            for (language, component) in templates::bench_handlers(steps, &program)? {
                command = command.arg(format!("--http-{language}")).arg(component);
            }
        }
    }
    let names = what.iter().filter_map(What::to_possible_value);
    Ok(command.args(names.map(|name| name.get_name().to_owned())).args(options.arguments()))
}

/// The program `wasmtime`, below the target directory. Cargo installs it if need be.
fn wasmtime(steps: &Steps) -> Result<PathBuf> {
    const VERSION: &str = "48.0.8";
    let root = steps.target().join("peers").join(format!("wasmtime-{VERSION}"));
    let program = root.join("bin").join("wasmtime");
    if !program.exists() {
        let shell = steps.shell();
        let features = "serve,run,cranelift,parallel-compilation,pooling-allocator,component-model-async";
        let install = cmd!(
            shell,
            "cargo install wasmtime-cli --quiet --locked --version {VERSION} --no-default-features --features {features} --root {root}"
        );
        steps.step("installing wasmtime, for comparison", || Ok(install.run()?))?;
    }
    Ok(program)
}

/// A program that calls a plugin by Extism. It is built below the target directory, with a wasmtime of its own.
fn extism(steps: &Steps) -> Result<PathBuf> {
    let target = steps.target().join("peers").join("extism");
    let shell = steps.shell();
    // That wasmtime declares a newer Rust than this project's, but compiles with it.
    let build = cmd!(shell, "cargo build --release --locked --target-dir {target} --manifest-path {EXTISM_MANIFEST}")
        .arg("--ignore-rust-version");
    steps.step("building Extism, for comparison (the first time this compiles its wasmtime)", || Ok(build.run()?))?;
    Ok(target.join("release").join("bench-extism"))
}

/// The README's plugin for Extism. It is a core module without WASI, which spares each instance the linking of that.
pub(super) fn extism_plugin(steps: &Steps) -> Result<PathBuf> {
    const WASM: &str = "wasm32-unknown-unknown";
    let target = steps.target().join("peers").join("extism");
    toolchain::ensure_target(steps, WASM)?;
    let build =
        cmd!(steps.shell(), "cargo build --profile plugin --locked --target-dir {target} --manifest-path {EXTISM_MANIFEST}")
            .args(["--package", "extism-tickets", "--target", WASM]);
    steps.step("building the plugin for Extism", || Ok(build.run()?))?;
    Ok(target.join(WASM).join("plugin").join("extism_tickets.wasm"))
}
