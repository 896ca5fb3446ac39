//! The packages as a registry would have them: packed, unpacked elsewhere, built there, and used.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use toml::{Table, Value};
use xshell::cmd;

use crate::linked_workspace::{self, MEMBERS, write};
use crate::steps::Steps;
use crate::toolchain::{self, WASM};

/// The packages that are published, with their directories in the workspace.
pub(crate) const PUBLISHED: [(&str, &str); 5] = [
    ("bellwether", "host"),
    ("bellwether-cbor", "host/cbor"),
    ("bellwether-wasi", "host/wasi"),
    ("bellwether-guest", "guest-sdk"),
    ("bellwether-cli", "cli"),
];

/// What each of them has to contain besides its code.
const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// What the packages that users depend on have to contain too.
const MANUAL: [&str; 2] = ["README.md", "wit/worlds.wit"];

/// The guest of the README of `bellwether-guest`.
const GUEST: &str = "readme-guest";

/// Packs the crates, and runs a guest that was built with the packed SDK in the packed program.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    let workspace = steps.target().join("package-test");
    let members = workspace.join(MEMBERS);
    steps.step("packing the crates", || {
        let shell = steps.shell();
        let packages = PUBLISHED.iter().flat_map(|(package, _)| ["--package", package]);
        cmd!(shell, "cargo package --quiet --offline --allow-dirty --no-verify {packages...}").run()?;
        for (package, directory) in PUBLISHED {
            let to = members.join(directory);
            unpack(steps, package, &to)?;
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

/// Unpacks a package, unless the same one is there already: cargo would compile it again.
fn unpack(steps: &Steps, package: &str, to: &Path) -> Result<()> {
    let packed = steps.target().join(format!("package/{package}-{}.crate", env!("CARGO_PKG_VERSION")));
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
    let patches = PUBLISHED.map(|(package, directory)| {
        let path = Table::from_iter([("path".to_owned(), Value::from(format!("{MEMBERS}/{directory}")))]);
        (package.to_owned(), Value::from(path))
    });
    let registry = Table::from_iter([("crates-io".to_owned(), Value::from(Table::from_iter(patches)))]);
    linked_workspace::create(steps, workspace, &[format!("{MEMBERS}/guest")], registry)
}
