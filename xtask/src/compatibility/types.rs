//! Programs that were written for a release still compile.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use toml::{Table, Value};
use xshell::cmd;

use crate::linked_workspace::{self, MEMBERS, extract, section, write};
use crate::steps::Steps;
use crate::toolchain::{self, WASM};

/// What is left out of a release. Without their manifests, no program can find the release's own library and SDK. Without the Python SDK,
/// the program's build script embeds no SDKs.
pub(super) const LEFT_OUT: [&str; 4] = [":!Cargo.toml", ":!host/Cargo.toml", ":!guest-sdk/Cargo.toml", ":!guest-sdk/python"];

/// The packages of a release that may use the library or the SDK, as the starts of their manifests' paths.
const PROGRAMS: [&str; 9] = [
    "cli/Cargo.toml",
    "examples/",
    "stages/",
    "tests/Cargo.toml",
    "tests/bench/Cargo.toml",
    "tests/bench/components/",
    "tests/chaos/",
    "tests/guests/",
    "tests/soak/host/",
];

/// Where a release has the projects that `bellwether new` writes.
pub(super) const TEMPLATES: &str = "cli/templates/rust";

/// Checks the unchanged sources of the releases against the current library and SDK. Their paths lead to the WIT of their own release.
pub(super) fn check(steps: &Steps, releases: &[&str]) -> Result<()> {
    let shell = steps.shell();
    let workspace = steps.target().join("released");
    let (mut members, mut guests) = (Vec::new(), Vec::new());
    for release in releases {
        let root = workspace.join(release);
        extract(steps, release, &LEFT_OUT, &root)?;
        let files = cmd!(shell, "git ls-tree -r --name-only {release}").quiet().read()?;
        let programs = files.lines().filter(|file| PROGRAMS.iter().any(|start| file.starts_with(start)));
        let mut packages: Vec<_> = programs.filter_map(|file| file.strip_suffix("/Cargo.toml")).collect();
        for template in
            files.lines().filter(|file| file.starts_with(TEMPLATES)).filter_map(|file| file.strip_suffix("/src/lib.rs"))
        {
            write_template_manifest(&root, template)?;
            packages.push(template);
        }
        for package in packages {
            let file = root.join(package).join("Cargo.toml");
            let manifest: Table = fs::read_to_string(&file)?.parse()?;
            let is_guest = depends_on(&manifest, "bellwether-guest");
            if !is_guest && !depends_on(&manifest, "bellwether") {
                continue;
            }
            let manifest = adapt_manifest(manifest, release, &root, package)?;
            write(&file, &toml::to_string(&manifest).context("cannot write a manifest")?)?;
            members.push(format!("{release}/{package}"));
            if is_guest && manifest.contains_key("lib") {
                guests.push(format!("--package={}", package_name(release, package)));
            }
        }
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

/// Whether a manifest has this dependency, for any target.
fn depends_on(table: &Table, package: &str) -> bool {
    table.contains_key(package) || table.values().filter_map(Value::as_table).any(|inner| depends_on(inner, package))
}

pub(super) fn package_name(release: &str, package: &str) -> String {
    format!("released-{release}-{}", package.replace(['/', '_'], "-"))
}

/// Writes the manifest that `bellwether new` would, as a member of a workspace.
pub(super) fn write_template_manifest(root: &Path, template: &str) -> Result<()> {
    let [own, common] = [root.join(template), root.join(TEMPLATES).join("common")].map(|folder| folder.join("Cargo.toml.in"));
    let text = fs::read_to_string(if own.exists() { own } else { common })?;
    let crates = root.join(template.replace("/rust/", "/crates/")).with_extension("toml");
    let text = text.replace("{{crates}}", &if crates.exists() { fs::read_to_string(crates)? } else { String::new() });
    let text = text.replace("{{workspace}}", "");
    let mut manifest: Table = text.replace("{{name}}", "project").replace("{{sdk}}", "{ workspace = true }").parse()?;
    manifest.retain(|key, _| key != "workspace" && key != "profile");
    write(&root.join(template).join("Cargo.toml"), &toml::to_string(&manifest)?)
}

/// Gives a package a name of its own, and makes each of its targets a test named `released-…`. One pattern then selects them all.
fn adapt_manifest(mut manifest: Table, release: &str, root: &Path, package: &str) -> Result<Table> {
    let (directory, name) = (root.join(package), package_name(release, package));
    let old_name = section(&mut manifest, "package")?.insert("name".into(), name.as_str().into());
    let mut sources = Vec::new();
    if package == "tests" {
        for entry in fs::read_dir(directory.join("tests"))? {
            let path = entry?.path();
            sources.push(if path.is_dir() { path.join("main.rs") } else { path });
        }
    } else {
        let programs = manifest.get("bin").and_then(Value::as_array).into_iter().flatten();
        let programs = programs.filter_map(|program| program.get("path")?.as_str());
        sources.extend(programs.chain(["src/main.rs", "src/lib.rs"]).map(|source| directory.join(source)));
    }
    sources.retain(|source| source.exists());
    sources.sort();
    sources.dedup();
    let tests = sources.iter().enumerate().map(|(index, source)| {
        let (name, path) = (format!("{name}-{index}"), source.display().to_string());
        toml::toml! { name = name path = path }.into()
    });
    manifest.retain(|key, _| key != "bin" && key != "lib");
    section(&mut manifest, "package")?.remove("default-run");
    manifest.insert("test".into(), Value::Array(tests.collect()));
    // The programs of a package know its library by the old name.
    if let Some(Value::String(old_name)) = old_name.filter(|_| directory.join("src/lib.rs").exists()) {
        let library = old_name.replace('-', "_");
        manifest.insert("lib".into(), toml::toml! { name = library }.into());
    }
    section(&mut manifest, "package")?.extend(toml::toml! { autolib = false autobins = false autotests = false });
    adapt_dependencies(release, root, &mut manifest);
    Ok(manifest)
}

/// Lets a released package use the present library.
pub(super) fn adapt_dependencies(release: &str, root: &Path, manifest: &mut Table) {
    // Old names are deprecated on purpose.
    manifest.insert("lints".into(), toml::toml! { [rust] deprecated = "allow" }.into());
    for kind in ["dependencies", "dev-dependencies"] {
        if let Some(Value::Table(dependencies)) = manifest.get_mut(kind) {
            adapt_table(release, root, dependencies);
        }
    }
}

fn adapt_table(release: &str, root: &Path, dependencies: &mut Table) {
    // Some packages name the library by its path.
    if let Some(path) = dependencies.get_mut("bellwether").and_then(|library| library.get_mut("path")) {
        *path = root.with_file_name(MEMBERS).join("host").display().to_string().into();
    }
    // An older exporter turns on a feature of a crate below wasmtime, which would then be checked again. The lock file decides.
    if let Some(Value::Table(exporter)) = dependencies.get_mut("metrics-exporter-prometheus") {
        exporter.insert("version".into(), "*".into());
    }
    // The test harness makes no promises, so each release uses its own.
    if let Some(harness) = dependencies.get_mut("bellwether-tests") {
        let (package, path) = (package_name(release, "tests"), root.join("tests").display().to_string());
        *harness = toml::toml! { package = package path = path }.into();
    }
}
