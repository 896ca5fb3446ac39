//! The stages under `stages/`, built for users.

use std::path::PathBuf;

use anyhow::Result;
use xshell::cmd;

use crate::steps::Steps;
use crate::{components, system_packages};

/// The packages of those that are written in Rust.
const PACKAGES: [&str; 2] = ["stage-zstd", "stage-protobuf"];

/// Builds them, and prints their files.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    let (shell, folder) = (steps.shell(), steps.target().join("stages"));
    shell.create_dir(&folder)?;
    let mut files = Vec::new();
    for (package, built) in components::build(steps, &PACKAGES)?.all() {
        let file = folder.join(package.trim_start_matches("stage-")).with_extension("wasm");
        shell.copy_file(built, &file)?;
        files.push(file);
    }
    let (file, packages) = (folder.join("aredis.wasm"), python_packages(steps));
    steps.step("building the identity for aredis", || {
        system_packages::ensure_venv(steps)?;
        Ok(cmd!(shell, "sh stages/aredis/build.sh {file} {packages}").run()?)
    })?;
    for file in files.iter().chain([&file]) {
        println!("{}", file.display());
    }
    Ok(())
}

/// Lints the stage in Python, and checks its types.
pub(crate) fn check_python(steps: &Steps) -> Result<()> {
    let (shell, packages) = (steps.shell(), python_packages(steps));
    let (bin, types, tools) = (packages.join("bin"), packages.join("types"), crate::templates::PYTHON_CHECKERS);
    cmd!(shell, "python3 -m venv {packages}").run()?;
    cmd!(shell, "{bin}/pip install --quiet --disable-pip-version-check --requirement stages/aredis/requirements.txt {tools...}")
        .run()?;
    cmd!(shell, "{bin}/ruff check --no-cache stages/aredis").run()?;
    cmd!(shell, "{bin}/ruff format --no-cache --check --line-length 150 stages/aredis").run()?;
    shell.remove_path(&types)?;
    cmd!(shell, "{bin}/componentize-py --wit-path wit --world identity-stage-with-settings bindings {types}").run()?;
    let mypy = cmd!(shell, "{bin}/mypy --strict --cache-dir {packages}/mypy stages/aredis");
    Ok(mypy.env("MYPYPATH", &types).run()?)
}

fn python_packages(steps: &Steps) -> PathBuf {
    steps.target().join("stages-python")
}
