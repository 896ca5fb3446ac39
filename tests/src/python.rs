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
    let (folder, name) = (target()?.join("tmp"), format!("python-{}", packages.join("-").replace("==", "-")));
    let (ready, python) = (folder.join(&name), |environment: &Path| environment.join("bin/python"));
    if !python(&ready).exists() {
        // It is installed elsewhere and then moved, because another test program may install it at the same time.
        let making = folder.join(format!("{name}.{}", std::process::id()));
        run(Command::new("python3").args(["-m", "venv"]).arg(&making))?;
        run(Command::new(python(&making)).args(["-m", "pip", "install", "--quiet"]).args(packages))?;
        if std::fs::rename(&making, &ready).is_err() {
            std::fs::remove_dir_all(&making)?;
        }
    }
    Ok(python(&ready))
}

fn run(command: &mut Command) -> Result<()> {
    let hint = "install Python 3 with venv, as by `apt-get install python3-venv`";
    let status = command.status().with_context(|| format!("{command:?}: {hint}"))?;
    ensure!(status.success(), "{command:?}: {status}: {hint}");
    Ok(())
}
