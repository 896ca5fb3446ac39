//! Programs that follow the manual of the last release still compile.
//!
//! The check takes that release's examples, its templates and the Rust blocks of its pages from the Git history. It checks their types
//! against the present library and SDK. Their sources stay unchanged, and their paths lead to the WIT of their own release.

use std::fs;
use std::path::Path;

use anyhow::Result;
use toml::{Table, Value};
use xshell::cmd;

use crate::linked_workspace::{self, extract, renamed_manifest, section, write};
use crate::steps::Steps;
use crate::toolchain::{self, WASM};

/// The commit of the last release.
const RELEASE: &str = "552c70d1";

/// What is unpacked. The release's own library and SDK are not, so no program can find them.
const UNPACKED: [&str; 7] = ["README.md", "docs", "wit", "examples", "cli/templates", MANUAL, "tests/src"];

/// The projects that `bellwether new` writes.
const TEMPLATES: &str = "cli/templates/rust";

/// The package whose build script collects the blocks of the pages.
const MANUAL: &str = "tests/docs";

/// The root of that package, without its tests of the repository.
const BLOCKS: &str = "#![cfg(test)]\nmod context;\nmod blocks { include!(concat!(env!(\"OUT_DIR\"), \"/blocks.rs\")); }\n";

/// The package that the tests of the examples use. It makes no promises, so the release brings its own.
const HARNESS: &str = "tests";

/// Runs the check.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    let title = "the programs of the last release";
    if !steps.works("git", &["cat-file", "-e", RELEASE]) {
        steps.skip(title, &format!("this checkout lacks the commit {RELEASE}: run `git fetch --unshallow`"));
        return Ok(());
    }
    steps.step(title, || check_types(steps))
}

fn check_types(steps: &Steps) -> Result<()> {
    let (shell, workspace) = (steps.shell(), steps.target().join("last-release"));
    let root = workspace.join(RELEASE);
    extract(steps, RELEASE, &UNPACKED, &root)?;
    write(&root.join(MANUAL).join("src/manual.rs"), BLOCKS)?;
    write_harness(steps, &root)?;
    let (mut members, mut guests) = (vec![format!("{RELEASE}/{HARNESS}")], Vec::new());
    let files = cmd!(shell, "git ls-tree -r --name-only {RELEASE} examples {MANUAL} {TEMPLATES}").quiet().read()?;
    for file in files.lines() {
        let template = file.strip_suffix("/src/lib.rs").filter(|_| file.starts_with(TEMPLATES));
        let Some(package) = template.or(file.strip_suffix("/Cargo.toml")) else { continue };
        let manifest =
            if template.is_some() { template_manifest(&root, package)? } else { shell.read_file(root.join(file))?.parse()? };
        if manifest.get("dependencies").is_some_and(|all| all.get("bellwether-guest").is_some()) {
            guests.push(format!("--package={}", package_name(package)));
        }
        write(&root.join(package).join("Cargo.toml"), &toml::to_string(&adapt_manifest(manifest, &root, package)?)?)?;
        members.push(format!("{RELEASE}/{package}"));
    }
    linked_workspace::create(steps, &workspace, &members, Table::new())?;
    toolchain::ensure_wasm(steps)?;
    let _there = shell.push_dir(&workspace);
    let _target = shell.push_env("CARGO_TARGET_DIR", steps.target());
    // Cargo would otherwise warn of each file that is both a library and a test.
    let _quiet = shell.push_env("CARGO_TERM_QUIET", "true");
    cmd!(shell, "cargo check --keep-going --workspace --test released-*").run()?;
    // Much of a guest's code exists only for WebAssembly.
    Ok(cmd!(shell, "cargo check --keep-going --target {WASM} {guests...}").quiet().run()?)
}

fn package_name(package: &str) -> String {
    format!("released-{}", package.replace(['/', '_'], "-"))
}

/// Writes the manifest of the harness, without the suites that its package also has.
fn write_harness(steps: &Steps, root: &Path) -> Result<()> {
    let file = format!("{HARNESS}/Cargo.toml");
    extract(steps, RELEASE, &[&file], root)?;
    let mut manifest = renamed_manifest(&root.join(&file), &package_name(HARNESS))?;
    manifest.retain(|key, _| ["package", "dependencies"].contains(&key));
    write(&root.join(file), &toml::to_string(&manifest)?)
}

/// The manifest that `bellwether new` would write for a member of a workspace.
fn template_manifest(root: &Path, template: &str) -> Result<Table> {
    let text = fs::read_to_string(root.join(TEMPLATES).join("common/Cargo.toml.in"))?;
    let crates = root.join(template.replace("/rust/", "/crates/")).with_extension("toml");
    let text = text.replace("{{crates}}", &if crates.exists() { fs::read_to_string(crates)? } else { String::new() });
    Ok(text.replace("{{workspace}}", "").replace("{{sdk}}", "{ workspace = true }").parse()?)
}

/// Gives a package a name of its own, and makes its code a test of that name. One pattern then selects the code of all packages.
fn adapt_manifest(mut manifest: Table, root: &Path, package: &str) -> Result<Table> {
    let (name, is_library) = (package_name(package), root.join(package).join("src/lib.rs").exists());
    let path = match package {
        MANUAL => "src/manual.rs",
        _ if is_library => "src/lib.rs",
        _ => "src/main.rs",
    };
    manifest.retain(|key, _| key != "bin" && key != "lib");
    section(&mut manifest, "package")?.extend(toml::toml! { name = (name.as_str()) autobins = false autotests = false });
    manifest.insert("test".into(), vec![toml::toml! { name = name path = path }].into());
    // Nobody can change this code, so its warnings would only hide the errors.
    manifest.insert("lints".into(), toml::toml! { [rust] warnings = "allow" }.into());
    if let Some(harness) = manifest.get_mut("dev-dependencies").and_then(|all| all.get_mut("bellwether-tests")) {
        let (package, path) = (package_name(HARNESS), root.join(HARNESS).display().to_string());
        *harness = Value::Table(toml::toml! { package = package path = path });
    }
    Ok(manifest)
}
