//! Virtual environments with the tools of a chore.

use std::path::{Path, PathBuf};

use anyhow::Result;
use xshell::cmd;

use crate::steps::Steps;
use crate::templates::PYTHON_CHECKERS;

/// A virtual environment with pytest, the linter and the type checker.
pub(crate) struct PythonTools(PathBuf);

impl PythonTools {
    /// Creates the environment if it is missing, and installs these further requirements.
    pub(crate) fn install(steps: &Steps, venv: &Path, requirements: &[&str]) -> Result<Self> {
        let shell = steps.shell();
        if !venv.join("bin/pip").exists() {
            cmd!(shell, "python3 -m venv {venv}").run()?;
        }
        let install = cmd!(shell, "{venv}/bin/pip install --quiet --disable-pip-version-check --no-compile pytest>=8");
        install.args(PYTHON_CHECKERS).args(requirements).run()?;
        Ok(Self(venv.to_owned()))
    }

    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.0.join("bin").join(name)
    }

    /// Checks the style and the types of a file.
    pub(crate) fn lint(&self, steps: &Steps, file: &str) -> Result<()> {
        let (shell, venv) = (steps.shell(), &self.0);
        cmd!(shell, "{venv}/bin/ruff check --no-cache --target-version py310 --line-length 150 {file}").run()?;
        cmd!(shell, "{venv}/bin/ruff format --no-cache --check --line-length 150 {file}").run()?;
        Ok(cmd!(shell, "{venv}/bin/mypy --strict --cache-dir {venv}/mypy {file}").run()?)
    }
}
