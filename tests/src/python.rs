//! Python with packages from the package index, for tests against programs that others wrote.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, ensure};

use crate::component::target;

/// Returns an interpreter that has these packages, each as `name==version`. They are installed once, below the target directory.
///
/// # Errors
/// If Python or its module venv is missing, or a package cannot be installed.
pub fn python_with(packages: &[&str]) -> Result<PathBuf> {
    static INSTALLING: Mutex<()> = Mutex::new(());
    let _alone = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
    // An empty environment takes seconds to create, and a copy of it does not.
    let empty = environment("empty", |making| run(Command::new("python3").args(["-m", "venv"]).arg(making)))?;
    let ready = environment(&packages.join("-").replace("==", "-"), |making| {
        run(Command::new("cp").arg("-RPp").arg(empty.join(".")).arg(making))?;
        // A test imports few of the modules, so Python compiles them on demand.
        let install = ["-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check"];
        run(Command::new(interpreter(making)).args(install).args(packages))
    })?;
    Ok(interpreter(&ready))
}

/// Returns the folder of an environment, and creates the environment if it is missing.
fn environment(name: &str, create: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let folder = target()?.join("tmp");
    let ready = folder.join(format!("python-{name}"));
    if !interpreter(&ready).exists() {
        // It is created elsewhere and then moved, because another test program may create it at the same time.
        let making = folder.join(format!("python-{name}.{}", std::process::id()));
        create(&making)?;
        if std::fs::rename(&making, &ready).is_err() {
            std::fs::remove_dir_all(&making)?;
        }
    }
    Ok(ready)
}

fn interpreter(environment: &Path) -> PathBuf {
    environment.join("bin/python")
}

fn run(command: &mut Command) -> Result<()> {
    let hint = "install Python 3 with venv, as by `apt-get install python3-venv`";
    let status = command.status().with_context(|| format!("{command:?}: {hint}"))?;
    ensure!(status.success(), "{command:?}: {status}: {hint}");
    Ok(())
}
