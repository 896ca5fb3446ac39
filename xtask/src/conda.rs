//! Programs that conda-forge has built, installed below the target directory.

use std::path::PathBuf;

use anyhow::{Context, Result};
use xshell::cmd;

use crate::steps::Steps;

/// The programs that install packages of conda-forge. They take the same arguments.
const INSTALLERS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// What to do if there is none of them.
pub(crate) const NO_INSTALLER: &str = "install micromamba, mamba or conda, which get it from conda-forge";

/// The first of the installers that is there.
pub(crate) fn installer(steps: &Steps) -> Option<&'static str> {
    INSTALLERS.into_iter().find(|program| steps.works(program, &["--version"]))
}

/// A program from the `PATH`, or else from the package of the same name. `None` if there is neither it nor an installer.
pub(crate) fn tool(steps: &Steps, name: &str, version: &str) -> Result<Option<PathBuf>> {
    if steps.works(name, &["--version"]) {
        return Ok(Some(name.into()));
    }
    installer(steps).map(|_| program(steps, name, version, name)).transpose()
}

/// The path of a program in a package of this version. Installs the package if need be.
pub(crate) fn program(steps: &Steps, package: &str, version: &str, program: &str) -> Result<PathBuf> {
    let packages = steps.target().join("conda");
    let path = packages.join(format!("{package}-{version}"));
    // Written last: without it, an interrupted installation is repeated.
    let done = path.join("installed");
    if !done.exists() {
        let installer = installer(steps).context(NO_INSTALLER)?;
        Steps::note(&format!("{installer} installs {package} {version} into {}", packages.display()));
        let (shell, what) = (steps.shell(), format!("{package}={version}"));
        let options = ["--yes", "--quiet", "--override-channels", "--channel", "conda-forge"];
        let install = cmd!(shell, "{installer} create {options...} --prefix {path} {what}");
        install.run().with_context(|| format!("could not install {package}"))?;
        std::fs::write(&done, "")?;
    }
    Ok(path.join("bin").join(program))
}
