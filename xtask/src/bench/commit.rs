//! A copy of another commit below the target directory, which is built like the work tree.
//!
//! Both use the same directory for intermediate files, and so share the dependencies in which they agree. Cargo tells a workspace's
//! own crates apart only by name, version and relative path, so the copy's version ends in the commit's id.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use toml::Table;
use xshell::{Cmd, Shell, cmd};

use crate::linked_workspace::{extract, section, write};
use crate::steps::Steps;
use crate::toolchain::WASM;

#[derive(Debug)]
pub(super) struct Commit {
    id: String,
    root: PathBuf,
    /// The target directory of the work tree.
    shared: PathBuf,
}

impl Commit {
    /// Writes the copy. Files that an earlier call has written keep their dates, so cargo compiles them once.
    pub(super) fn copy(steps: &Steps, name: &str, target: &Path) -> Result<Self> {
        let (shell, id) = (steps.shell(), steps.commit_id("--against", name)?);
        let too_old = || format!("{name} has no bench that can be built like the present one: give --against a later commit");
        let original = cmd!(shell, "git show {id}:Cargo.toml").ignore_stderr().read().with_context(too_old)?;

        let root = target.join("bench-against").join(&id);
        if !root.exists() {
            let partial = root.with_extension("partial");
            extract(steps, &id, &["."], &partial)?;
            std::fs::rename(partial, &root)?;
        }
        let (mut manifest, mut present): (Table, Table) = (original.parse()?, shell.read_file("Cargo.toml")?.parse()?);
        manifest.insert("profile".into(), section(&mut present, "profile")?.clone().into());
        let version = section(section(&mut manifest, "workspace")?, "package")?.get_mut("version").with_context(too_old)?;
        *version = format!("{}+{id}", version.as_str().with_context(too_old)?).into();
        write(&root.join("Cargo.toml"), &toml::to_string(&manifest)?)?;

        let commit = Self { id, root, shared: target.to_owned() };
        for Package { name, version } in commit.packages(shell)? {
            ensure!(
                version.ends_with(&commit.id),
                "cargo would mix up both builds of {name}: it needs `version.workspace = true`"
            );
        }
        Ok(commit)
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Where the finished programs are. They do not replace those of the work tree.
    pub(super) fn target(&self) -> PathBuf {
        self.root.join("target")
    }

    /// The command runs in the work tree, so it has the present toolchain and configuration of cargo.
    pub(super) fn cargo_build<'a>(&self, shell: &'a Shell) -> Cmd<'a> {
        let (manifest, target) = (self.root.join("Cargo.toml"), self.target());
        cmd!(shell, "cargo build --manifest-path {manifest} --target-dir {target}").env("CARGO_BUILD_BUILD_DIR", &self.shared)
    }

    /// Builds those of these components that the commit has, and returns their directory.
    pub(super) fn build_components(&self, steps: &Steps, wanted: &[&str]) -> Result<PathBuf> {
        let packages = self.packages(steps.shell())?.into_iter().filter(|package| wanted.contains(&&*package.name));
        let cargo = self
            .cargo_build(steps.shell())
            // The intermediate file of a component has no hash in its name, and would replace that of the work tree.
            .env("CARGO_BUILD_BUILD_DIR", self.target())
            .args(["--profile=component", "--target", WASM])
            .args(packages.map(|package| format!("--package={}", package.name)));
        steps.step(&format!("building the components of {}", self.id), || Ok(cargo.run()?))?;
        Ok(self.target().join(WASM).join("component"))
    }

    fn packages(&self, shell: &Shell) -> Result<Vec<Package>> {
        let manifest = self.root.join("Cargo.toml");
        let metadata = cmd!(shell, "cargo metadata --no-deps --format-version 1 --manifest-path {manifest}").read()?;
        Ok(serde_json::from_value(serde_json::from_str::<serde_json::Value>(&metadata)?["packages"].take())?)
    }
}

#[derive(serde::Deserialize)]
struct Package {
    name: String,
    version: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKSPACE: &str = "[workspace]\nresolver = '3'\nmembers = ['tests/bench']\npackage.version = '0.1.0'\n";
    const BENCH: &str = "[package]\nname = 'tiny'\nedition = '2024'\nversion.workspace = true\n\
        [dependencies]\npart = { path = '../../part', version = '=0.1.0' }";
    const MAIN: &str = r#"fn main() { println!("{}", part::SIDE) }"#;

    #[test]
    fn commit_gets_the_present_profile_and_keeps_its_own_crates() -> Result<()> {
        let steps = Steps::new()?;
        let (shell, folder) = (steps.shell(), steps.shell().create_temp_dir()?);
        let (_there, target) = (shell.push_dir(folder.path()), folder.path().join("target"));
        shell.write_file("Cargo.toml", WORKSPACE)?;
        shell.write_file("part/Cargo.toml", "[package]\nname = 'part'\nedition = '2024'\nversion.workspace = true")?;
        shell.write_file("part/src/lib.rs", "pub const SIDE: u8 = 1;")?;
        shell.write_file("tests/bench/Cargo.toml", BENCH)?;
        shell.write_file("tests/bench/src/main.rs", MAIN)?;
        cmd!(shell, "git init --quiet").run()?;
        cmd!(shell, "git add .").run()?;
        cmd!(shell, "git -c user.name=test -c user.email=test@example.com commit --quiet --no-gpg-sign -m first").run()?;
        shell.write_file("Cargo.toml", format!("{WORKSPACE}[profile.new]\ninherits = 'dev'"))?;
        shell.write_file("part/src/lib.rs", "pub const SIDE: u8 = 2;")?;

        for is_first in [true, false] {
            let commit = Commit::copy(&steps, "HEAD", &target)?;
            for cargo in [cmd!(shell, "cargo build --target-dir {target}"), commit.cargo_build(shell)] {
                assert_eq!(cargo.arg("--profile=new").read_stderr()?.contains("Compiling"), is_first);
            }
            assert_eq!(shell.cmd(commit.target().join("new/tiny")).read()?, "1");
            assert_eq!(shell.cmd(target.join("new/tiny")).read()?, "2");
            assert!(target.join("new/build/part").exists() && !commit.target().join("new/build/part").exists());
        }
        assert!(Commit::copy(&steps, "--all", &target).is_err_and(|why| why.to_string().contains("is not a commit")));
        Ok(())
    }
}
