//! The SDKs for Python and TypeScript: each by itself, and both together with that for Rust.

use std::path::PathBuf;

use anyhow::Result;
use xshell::cmd;

use crate::steps::Steps;
use crate::templates::{self, PYTHON, PYTHON_CHECKERS, RUST, TYPESCRIPT};

/// Lets guests of all three SDKs share a server. It uses the projects of the templates, and the packages of [`check_python`].
pub(crate) fn check_together(steps: &Steps, each_has_passed: bool) -> Result<()> {
    let (shell, venv) = (steps.shell(), python_packages(steps));
    let title = "guests in three languages on one Redis";
    if !each_has_passed {
        steps.skip(title, "it needs the templates and SDKs of Rust, Python and TypeScript");
        return Ok(());
    }
    steps.step(title, || {
        let _no_files = shell.push_env(NO_BYTECODE, "1");
        let mut test = cmd!(shell, "{venv}/bin/pytest --quiet -p no:cacheprovider tests/languages/test_languages.py");
        for (language, source, place, prepare) in [
            (&RUST, "lib.rs", "src/lib.rs", RUST_VALUES),
            (&PYTHON, "app.py", "app.py", ""),
            (&TYPESCRIPT, "component.ts", "src/component.ts", ""),
        ] {
            let (name, guest) = (language.name, language.project(steps, "guest"));
            shell.copy_file(format!("tests/languages/{name}/{source}"), guest.join(place))?;
            let _there = shell.push_dir(guest);
            templates::sh(steps, &format!("{prepare}\n{}", language.build))?;
            for (variable, kind) in [("VALUES", "guest"), ("HTTP", "http")] {
                test = test.env(format!("{variable}_{}", name.to_uppercase()), language.component(steps, kind));
            }
        }
        Ok(test.run()?)
    })
}

/// False if the step is skipped.
pub(crate) fn check_python(steps: &Steps) -> Result<bool> {
    let (shell, venv) = (steps.shell(), python_packages(steps));
    PYTHON.step(steps, "the SDK for Python", || {
        let _there = shell.push_dir("guest-sdk/python");
        let _no_files = shell.push_env(NO_BYTECODE, "1");
        cmd!(shell, "python3 -m venv {venv}").run()?;
        let pip = ["--quiet", "--disable-pip-version-check"];
        let tools = "../../cli/templates/python/common/requirements.txt";
        let tools = shell.read_file(tools)?;
        let tools = tools.lines().filter(|line| line.starts_with(char::is_alphabetic));
        cmd!(shell, "{venv}/bin/pip install {pip...} . {tools...} {PYTHON_CHECKERS...} {PYTHON_TEST_TOOLS...}").run()?;
        let sources = [".", "../../tests/languages"];
        cmd!(shell, "{venv}/bin/ruff check --no-cache {sources...}").run()?;
        cmd!(shell, "{venv}/bin/ruff format --no-cache --check --line-length 150 {sources...}").run()?;
        cmd!(shell, "{venv}/bin/mypy --cache-dir {venv}/mypy --python-version 3.10 src").run()?;
        let pytest = cmd!(shell, "{venv}/bin/pytest --quiet -p no:cacheprovider");
        Ok(pytest.env("HYPOTHESIS_STORAGE_DIRECTORY", venv.join("hypothesis")).run()?)
    })
}

/// False if the step is skipped.
pub(crate) fn check_typescript(steps: &Steps) -> Result<bool> {
    TYPESCRIPT.step(steps, "the SDK for TypeScript", || {
        let _there = steps.shell().push_dir("guest-sdk/typescript");
        templates::sh(steps, TYPESCRIPT_SDK)
    })
}

fn python_packages(steps: &Steps) -> PathBuf {
    steps.target().join("sdks-python")
}

/// New files beside the sources would have cargo build the program again.
const NO_BYTECODE: &str = "PYTHONDONTWRITEBYTECODE";

/// The tests generate values, and serve an application of Flask.
const PYTHON_TEST_TOOLS: [&str; 2] = ["hypothesis==6.179.0", "flask>=3.1,<4"];

const TYPESCRIPT_SDK: &str = "npm install --no-audit --no-fund --no-package-lock
    cd test
    npm install --no-audit --no-fund --no-package-lock
    npm run lint
    npm test
    npm run test:host";

/// Adds dependencies as a user would.
const RUST_VALUES: &str = "cargo add --quiet serde_bytes serde --features serde/derive
    cargo fmt --check
    cargo clippy --quiet --target wasm32-wasip2 -- --deny warnings";
