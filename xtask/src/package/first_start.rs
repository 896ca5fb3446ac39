//! An author's way from the packed program to a first result, with no Rust on the `PATH` and with empty caches.

use std::env;
use std::ffi::OsString;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Result, ensure};
use xshell::{Shell, TempDir, cmd};

use crate::steps::Steps;

const RUST_TOOLS: [&str; 3] = ["cargo", "rustc", "rustup"];

pub(super) fn with_pip(steps: &Steps, program: &Path, wheel: &Path) -> Result<()> {
    let author = Author::new(steps, "venv/bin")?;
    let shell = &author.shell;
    steps.step("from pip install to a result, without Rust", || {
        timed("pip install", || {
            cmd!(shell, "python3 -m venv venv").run()?;
            cmd!(shell, "pip install --quiet --disable-pip-version-check --no-index {wheel}").run()
        })?;
        // No launcher is in between, so signals and exit statuses are those of the program.
        cmd!(shell, "cmp {program} venv/bin/bellwether").quiet().run()?;
        author.first_result("python", "Oslo: 14 degrees")
    })
}

pub(super) fn with_npm(steps: &Steps, launcher: &Path, platform: &Path) -> Result<()> {
    let author = Author::new(steps, "npm/bin")?;
    steps.step("from npm install to a result, without Rust", || {
        // Offline, so that nothing of a registry takes the place of a packed file.
        timed("npm install", || cmd!(author.shell, "npm install --global --prefix npm --offline {launcher} {platform}").run())?;
        author.first_result("typescript", "Hello Ann")
    })
}

/// A shell in an empty folder outside the repository.
struct Author {
    shell: Shell,
    program: PathBuf,
    _folder: TempDir,
}

impl Author {
    /// `bin` is the path within the folder at which the program will be installed.
    fn new(steps: &Steps, bin: &str) -> Result<Self> {
        let (shell, folder) = (steps.shell().clone(), steps.shell().create_temp_dir()?);
        shell.change_dir(folder.path());
        let bin = folder.path().join(bin);
        shell.set_var("PATH", path_without_rust(&shell, &bin)?);
        for cache in ["XDG_CACHE_HOME", "PIP_CACHE_DIR", "npm_config_cache"] {
            shell.set_var(cache, folder.path().join(cache));
        }
        Ok(Self { shell, program: bin.join("bellwether"), _folder: folder })
    }

    fn first_result(&self, language: &str, expected: &str) -> Result<()> {
        let Self { shell, program, .. } = self;
        timed("new", || cmd!(shell, "{program} new guest hello --language {language}").ignore_stdout().run())?;
        let _there = shell.push_dir("hello");
        // The caller's settings could name a real store.
        let settings = env::vars_os().map(|(name, _)| name).filter(|name| name.as_encoded_bytes().starts_with(b"BELLWETHER_"));
        let dev = settings.fold(cmd!(shell, "{program} dev --once"), xshell::Cmd::env_remove);
        let printed = timed("dev --once", || dev.read())?;
        ensure!(printed == expected, "the new guest printed {printed:?}, and not {expected:?}");
        Ok(())
    }
}

fn timed<T>(title: &str, work: impl FnOnce() -> xshell::Result<T>) -> Result<T> {
    let began = Instant::now();
    let done = work()?;
    Steps::note(&format!("{title}: {:.1} s", began.elapsed().as_secs_f64()));
    Ok(done)
}

/// The shell's `PATH` after `first`. Rust can be in `/usr/bin`, so a folder that has it is replaced by links to its other programs.
fn path_without_rust(shell: &Shell, first: &Path) -> Result<OsString> {
    let mut folders = vec![first.to_owned()];
    for folder in env::split_paths(&shell.var_os("PATH").unwrap_or_default()) {
        if !RUST_TOOLS.iter().any(|tool| folder.join(tool).exists()) {
            folders.push(folder);
            continue;
        }
        let links = shell.create_dir(format!("path/{}", folders.len()))?;
        for entry in folder.read_dir()? {
            let name = entry?.file_name();
            if !RUST_TOOLS.iter().any(|tool| name == *tool) {
                symlink(folder.join(&name), links.join(&name))?;
            }
        }
        folders.push(links);
    }
    Ok(env::join_paths(folders)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn author_has_no_rust_but_the_programs_beside_it() -> Result<()> {
        let steps = Steps::new()?;
        let folder = steps.shell().create_temp_dir()?;
        for name in ["cargo", "rustc", "node"] {
            symlink("/bin/sh", folder.path().join(name))?;
        }
        steps.shell().set_var("PATH", folder.path());
        let author = Author::new(&steps, "bin")?;
        let found = ["cargo", "rustc", "node"].map(|name| cmd!(author.shell, "{name} -c :").quiet().run().is_ok());
        assert_eq!(found, [false, false, true]);
        Ok(())
    }
}
