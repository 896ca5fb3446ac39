//! A built program as a wheel and as packages for npm. The files for that are in `packaging/`.

use std::env::consts::{ARCH, OS};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value, json};
use toml::Table;
use xshell::cmd;

use super::{LICENCES, VERSION, ensure_licences, first_start};
use crate::python_tools::PythonTools;
use crate::steps::{Steps, all};
use crate::templates::{PYTHON, TYPESCRIPT};

const NAME: &str = "bellwether-cli";

/// The platforms that the workflow `Release` builds for.
const PLATFORMS: [Platform; 3] = [
    Platform { rust: ("linux", "x86_64"), os: "linux", cpu: "x64", libc: Some("glibc") },
    Platform { rust: ("linux", "aarch64"), os: "linux", cpu: "arm64", libc: Some("glibc") },
    Platform { rust: ("macos", "aarch64"), os: "darwin", cpu: "arm64", libc: None },
];

/// A system and a processor, as Rust and npm name them.
struct Platform {
    rust: (&'static str, &'static str),
    os: &'static str,
    cpu: &'static str,
    /// Outside Linux, npm refuses a package that names a C library.
    libc: Option<&'static str>,
}

impl Platform {
    fn package_name(&self) -> String {
        format!("{NAME}-{}-{}", self.os, self.cpu)
    }

    fn manifest(&self) -> Value {
        let Self { os, cpu, .. } = self;
        let mut manifest = json!({ "description": format!("The program of {NAME} for {os} on {cpu}"), "os": [os], "cpu": [cpu] });
        if let Some(libc) = self.libc {
            manifest["libc"] = json!([libc]);
        }
        manifest
    }
}

/// Packs the program into the folder `to`, and tries the packed files.
pub(super) fn pack_and_try(steps: &Steps, program: &Path, to: &Path) -> Result<()> {
    const TITLE: &str = "packing the program";
    let Some(platform) = PLATFORMS.iter().find(|platform| platform.rust == (OS, ARCH)) else {
        steps.skip(TITLE, "there are no packages for this platform: use Linux on x86-64 or AArch64, or macOS on Apple silicon");
        return Ok(());
    };
    if !PYTHON.has_tools(steps, TITLE) || !TYPESCRIPT.has_tools(steps, TITLE) {
        return Ok(());
    }
    let (tools, wheel, launcher, platform) = steps.step(TITLE, || {
        ensure_version(steps, program)?;
        steps.shell().remove_path(to)?;
        steps.shell().create_dir(to)?;
        let tools = install_tools(steps)?;
        let wheel = pack_wheel(steps, &tools, program, to)?;
        let (launcher, platform) = (pack_launcher(steps, to)?, pack_platform(steps, program, platform, to)?);
        for file in [&wheel, &launcher, &platform] {
            Steps::note(&format!("{}: {} kB", file.display(), file.metadata()?.len() / 1000));
        }
        Ok((tools, wheel, launcher, platform))
    })?;
    all([
        steps.step("the launcher for npm", || test_launcher(steps, &tools, &launcher)),
        first_start::with_pip(steps, program, &wheel),
        first_start::with_npm(steps, &launcher, &platform),
    ])
}

/// A program that runs here also has this machine's processor, after which the packages are named.
fn ensure_version(steps: &Steps, program: &Path) -> Result<()> {
    let (file, remedy) = (program.display(), format!("give --program a build of bellwether {VERSION} for this machine"));
    let printed = cmd!(steps.shell(), "{program} --version").read().with_context(|| format!("cannot run {file}: {remedy}"))?;
    ensure!(printed.split(' ').take(2).eq(["bellwether", VERSION]), "{file} has the version {printed:?}: {remedy}");
    Ok(())
}

fn install_tools(steps: &Steps) -> Result<PythonTools> {
    let project: Table = steps.shell().read_file("packaging/wheel/pyproject.toml")?.parse()?;
    let maturin = project.get("build-system").and_then(|system| system.get("requires")?.get(0)?.as_str());
    PythonTools::install(steps, &steps.target().join("package-tools"), &[maturin.context("pyproject.toml requires no maturin")?])
}

/// A new folder with these files, and with those that every package has.
fn package_folder(steps: &Steps, files: &[PathBuf]) -> Result<xshell::TempDir> {
    let (shell, folder) = (steps.shell(), steps.shell().create_temp_dir()?);
    cmd!(shell, "cp packaging/README.md {LICENCES...} {files...}").arg(folder.path()).quiet().run()?;
    Ok(folder)
}

/// There is no source archive, because pip would compile it on other platforms without asking.
fn pack_wheel(steps: &Steps, tools: &PythonTools, program: &Path, to: &Path) -> Result<PathBuf> {
    let shell = steps.shell();
    let folder = package_folder(steps, &shell.read_dir("packaging/wheel")?)?;
    let (folder, maturin, python) = (folder.path(), tools.program("maturin"), tools.program("python"));
    let manifest = format!("[package]\nname = \"bellwether\"\nversion = \"{VERSION}\"\nedition = \"2024\"\n\n[workspace]\n");
    shell.write_file(folder.join("Cargo.toml"), manifest)?;
    shell.write_file(folder.join("src/main.rs"), "fn main() {}\n")?;
    let _there = shell.push_dir(folder);
    let build = cmd!(shell, "{maturin} build --compatibility pypi --target-dir target --out {to} -- -Clinker={folder}/linker.sh");
    build.env("BUILT_PROGRAM", program).run()?;
    let wheel = shell.read_dir(to)?.into_iter().find(|file| file.extension().is_some_and(|extension| extension == "whl"));
    let wheel = wheel.context("maturin has written no wheel")?;
    ensure_licences("the program's wheel", &cmd!(shell, "{python} -m zipfile --list {wheel}").read()?)?;
    Ok(wheel)
}

fn pack_launcher(steps: &Steps, to: &Path) -> Result<PathBuf> {
    let folder = package_folder(steps, &steps.shell().read_dir("packaging/npm")?)?;
    let platforms = Map::from_iter(PLATFORMS.map(|platform| (platform.package_name(), VERSION.into())));
    let manifest = json!({
        "description": "The program bellwether: distributed locks and caches for WebAssembly components and the shell",
        "bin": { "bellwether": "bellwether.bin" },
        "engines": { "node": ">=26" },
        "optionalDependencies": platforms,
    });
    pack_for_npm(steps, NAME, manifest, folder.path(), to)
}

fn pack_platform(steps: &Steps, program: &Path, platform: &Platform, to: &Path) -> Result<PathBuf> {
    let folder = package_folder(steps, &[])?;
    steps.shell().copy_file(program, folder.path().join("bellwether"))?;
    pack_for_npm(steps, &platform.package_name(), platform.manifest(), folder.path(), to)
}

fn pack_for_npm(steps: &Steps, name: &str, mut manifest: Value, folder: &Path, to: &Path) -> Result<PathBuf> {
    let (shell, archive) = (steps.shell(), to.join(format!("{name}-{VERSION}.tgz")));
    for (key, value) in [("name", name), ("version", VERSION), ("license", env!("CARGO_PKG_LICENSE"))] {
        manifest[key] = value.into();
    }
    // Yarn would otherwise leave the files in an archive, where the system cannot start them.
    manifest["preferUnplugged"] = true.into();
    shell.write_file(folder.join("package.json"), format!("{manifest:#}\n"))?;
    cmd!(shell, "npm pack --loglevel error --pack-destination {to} {folder}").run()?;
    ensure_licences(name, &cmd!(shell, "tar -tzf {archive}").read()?)?;
    Ok(archive)
}

fn test_launcher(steps: &Steps, tools: &PythonTools, launcher: &Path) -> Result<()> {
    let (tests, python) = ("packaging/test_launcher.py", tools.program("python"));
    let pytest = cmd!(steps.shell(), "{python} -B -m pytest --quiet -p no:cacheprovider {tests}");
    pytest.env("LAUNCHER", launcher).run()?;
    tools.lint(steps, tests)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_are_those_of_the_release_and_of_the_launchers_tests() {
        let built = include_str!("../../../.github/workflows/release.yml").matches("- { runner: ").count();
        assert_eq!(built, PLATFORMS.len());
        for platform in PLATFORMS {
            assert!(include_str!("../../../packaging/test_launcher.py").contains(&platform.package_name()));
            assert_eq!(platform.manifest().get("libc").is_some(), platform.os == "linux");
        }
    }
}
