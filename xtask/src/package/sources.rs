//! The crates and the SDKs as a registry would have them: packed, unpacked elsewhere, built there, and used.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use toml::{Table, Value};
use xshell::cmd;

use super::{LICENCES, VERSION, ensure_licences};
use crate::linked_workspace::{self, MEMBERS, write};
use crate::steps::{Steps, all};
use crate::templates::{self, Language, PYTHON, RUST, TYPESCRIPT};
use crate::toolchain::{self, WASM};

/// The crates that are published, with their directories in the workspace. A crate comes before those within its directory.
pub(crate) const PUBLISHED: [(&str, &str); 5] = [
    ("bellwether", "host"),
    ("bellwether-cbor", "host/cbor"),
    ("bellwether-wasi", "host/wasi"),
    ("bellwether-guest", "guest-sdk"),
    ("bellwether-cli", "cli"),
];

/// What the packages that users depend on have to contain besides code and licences.
const MANUAL: [&str; 2] = ["README.md", "wit/worlds.wit"];

/// The guest of the README of `bellwether-guest`.
const GUEST: &str = "readme-guest";

/// Packs them into `target/package`, and tries new guests with the packed files alone.
pub(super) fn pack_and_try(steps: &Steps) -> Result<()> {
    crates(steps)?;
    all([rust_project(steps), python_project(steps), typescript_project(steps)])
}

fn workspace(steps: &Steps) -> PathBuf {
    steps.target().join("package-test")
}

/// Packs the crates, and runs a guest that was built with the packed SDK in the packed program.
fn crates(steps: &Steps) -> Result<()> {
    let workspace = workspace(steps);
    let members = workspace.join(MEMBERS);
    steps.step("packing the crates", || {
        let shell = steps.shell();
        let packages = PUBLISHED.iter().flat_map(|(package, _)| ["--package", package]);
        // The commands below work offline, and this may be the first check on a machine.
        cmd!(shell, "cargo fetch --quiet --locked").run()?;
        cmd!(shell, "cargo package --quiet --offline --allow-dirty --no-verify {packages...}").run()?;
        for (package, directory) in PUBLISHED {
            // Not beside the others as in the repository, so that a path that leaves the package finds nothing.
            let to = workspace.join("alone").join(package).join("crate");
            unpack(steps, package, &to)?;
            link(steps, &members.join(directory), &to)?;
            let manual: &[&str] = if directory.starts_with("host/") { &[] } else { &MANUAL };
            for file in LICENCES.iter().chain(manual) {
                ensure!(to.join(file).is_file(), "the package {package} has no {file}");
            }
        }
        Ok(())
    })?;
    steps.step("building the packed crates", || {
        toolchain::ensure_wasm(steps)?;
        write_guest(&members)?;
        write_workspace(steps, &workspace)?;
        let shell = steps.shell();
        let _there = shell.push_dir(&workspace);
        let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
        // The test has nothing in it. With one, cargo uses the features that `cargo test --workspace` does, and what that has compiled.
        cmd!(shell, "cargo build --offline --workspace --bin bellwether --test features").run()?;
        Ok(cmd!(shell, "cargo build --offline --package {GUEST} --target {WASM}").run()?)
    })?;
    steps.step("running a guest with them", || {
        let shell = steps.shell();
        let program = steps.target().join("debug/bellwether");
        let guest = steps.target().join(WASM).join("debug/readme_guest.wasm");
        let printed = cmd!(shell, "{program} run --store memory: --repeat 2 {guest}").quiet().ignore_stderr().read()?;
        ensure!(printed.lines().eq(["writing the report", "all is well", "all is well"]), "the guest printed {printed:?}");
        Ok(())
    })
}

/// The packed program has no SDKs, so its projects name the published ones. Here they get the packed files in their place.
fn new_guest(steps: &Steps, language: &Language) -> Result<PathBuf> {
    let (shell, name) = (steps.shell(), language.name);
    let (program, project) = (steps.target().join("debug/bellwether"), workspace(steps).join(format!("new/{name}-guest")));
    shell.remove_path(&project)?;
    shell.create_dir(workspace(steps).join("new"))?;
    cmd!(shell, "{program} new guest {project} --language {name}").quiet().ignore_stdout().run()?;
    ensure!(!project.join("vendor").exists(), "the packed program has found an SDK outside its package");
    Ok(project)
}

fn rust_project(steps: &Steps) -> Result<()> {
    steps.step("a new guest with the packed crates", || {
        let (shell, project) = (steps.shell(), new_guest(steps, &RUST)?);
        let patch = Table::from_iter([("patch".to_owned(), patches(&format!("../../{MEMBERS}")).into())]);
        write(&project.join(".cargo/config.toml"), &toml::to_string(&patch)?)?;
        let _there = shell.push_dir(project);
        // The templates have checked the same dependencies with these settings.
        let _target = shell.push_env("CARGO_TARGET_DIR", templates::rust_target(steps));
        let _profile = shell.push_env("CARGO_PROFILE_DEV_DEBUG", "false");
        templates::sh(steps, &format!("cargo check --quiet --target {WASM}"))
    })
}

/// `build` makes the wheel from the source archive, so both are tried. No component is built here: pip installs the copy in
/// `vendor` as a wheel too, and the templates build with that.
fn python_project(steps: &Steps) -> Result<()> {
    PYTHON.step(steps, "a new guest with the packed SDK for Python", || {
        let (shell, project, packed) = (steps.shell(), new_guest(steps, &PYTHON)?, steps.target().join("package"));
        let (venv, wheel) = (project.join(".venv"), packed.join(format!("bellwether_guest-{VERSION}-py3-none-any.whl")));
        let install = ["install", "--quiet", "--disable-pip-version-check"];
        shell.remove_path(&wheel)?;
        cmd!(shell, "python3 -m venv {venv}").run()?;
        cmd!(shell, "{venv}/bin/pip {install...} build").run()?;
        cmd!(shell, "{venv}/bin/python -m build --outdir {packed} guest-sdk/python").ignore_stdout().run()?;
        ensure!(wheel.exists(), "there is no {}: give the SDK the version of the crates", wheel.display());
        ensure_licences("the wheel", &cmd!(shell, "{venv}/bin/python -m zipfile --list {wheel}").quiet().read()?)?;
        cmd!(shell, "{venv}/bin/pip {install...} {wheel}").run()?;
        let _there = shell.push_dir(project);
        cmd!(shell, "{venv}/bin/pip {install...} --requirement requirements.txt").run()?;
        templates::sh(steps, ".venv/bin/pytest")
    })
}

/// npm only links the copy in `vendor`. Within `node_modules`, Node.js and bundlers treat files differently.
fn typescript_project(steps: &Steps) -> Result<()> {
    TYPESCRIPT.step(steps, "a new guest with the packed SDK for TypeScript", || {
        let (shell, project, packed) = (steps.shell(), new_guest(steps, &TYPESCRIPT)?, steps.target().join("package"));
        let archive = packed.join(format!("bellwether-guest-{VERSION}.tgz"));
        shell.remove_path(&archive)?;
        cmd!(shell, "npm pack --silent --pack-destination {packed} ./guest-sdk/typescript").run()?;
        ensure!(archive.exists(), "there is no {}: give the SDK the version of the crates", archive.display());
        ensure_licences("the package for npm", &cmd!(shell, "tar -tzf {archive}").quiet().read()?)?;
        let _there = shell.push_dir(project);
        let source = format!("dependencies.bellwether-guest=file:{}", archive.display());
        cmd!(shell, "npm pkg set {source}").run()?;
        templates::sh(steps, &format!("npm install --prefer-offline --no-audit --no-fund\nnpm test\n{}", TYPESCRIPT.build))
    })
}

/// Makes `place` a link to `target`, whatever was there.
fn link(steps: &Steps, place: &Path, target: &Path) -> Result<()> {
    let shell = steps.shell();
    if !place.is_symlink() {
        shell.remove_path(place)?;
    }
    shell.create_dir(place.parent().unwrap_or(place))?;
    Ok(cmd!(shell, "ln -sfn {target} {place}").quiet().run()?)
}

/// Unpacks a package, unless the same one is there already: cargo would compile it again.
fn unpack(steps: &Steps, package: &str, to: &Path) -> Result<()> {
    let packed = steps.target().join(format!("package/{package}-{VERSION}.crate"));
    let (bytes, last) =
        (fs::read(&packed).with_context(|| format!("cannot read {}", packed.display()))?, to.with_extension("crate"));
    if fs::read(&last).is_ok_and(|last| last == bytes) {
        return Ok(());
    }
    let shell = steps.shell();
    shell.remove_path(to)?;
    shell.create_dir(to)?;
    // All files of a package have the same old date, by which cargo would not notice that one has changed.
    cmd!(shell, "tar -xzmf {packed} -C {to} --strip-components 1").quiet().run()?;
    Ok(fs::write(last, bytes)?)
}

/// Writes the guest whose manifest and code are in the README of `bellwether-guest`.
fn write_guest(members: &Path) -> Result<()> {
    let readme = fs::read_to_string(members.join("guest-sdk/README.md"))?;
    let block = |language: &str| {
        let (_, rest) = readme.split_once(&format!("```{language}\n"))?;
        rest.split_once("```").map(|(block, _)| block)
    };
    let (manifest, code) = block("toml").zip(block("rust")).context("the README of bellwether-guest has no example")?;
    let manifest = format!("[package]\nname = \"{GUEST}\"\nedition = \"2024\"\n\n{manifest}");
    let files = [("Cargo.toml", manifest.as_str()), ("src/lib.rs", code), ("tests/features.rs", "")];
    files.into_iter().try_for_each(|(file, text)| write(&members.join("guest").join(file), text))
}

/// Writes a workspace of the unpacked packages and the guest.
fn write_workspace(steps: &Steps, workspace: &Path) -> Result<()> {
    linked_workspace::create(steps, workspace, &[format!("{MEMBERS}/guest")], patches(MEMBERS))
}

/// The table `[patch]` that puts the unpacked crates in the place of the published ones.
fn patches(members: &str) -> Table {
    let patches = PUBLISHED.map(|(package, directory)| {
        let path = Table::from_iter([("path".to_owned(), Value::from(format!("{members}/{directory}")))]);
        (package.to_owned(), Value::from(path))
    });
    Table::from_iter([("crates-io".to_owned(), Value::from(Table::from_iter(patches)))])
}
