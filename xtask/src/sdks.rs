//! The SDKs for Python and TypeScript: each by itself, and both together with that for Rust.

use std::path::{Path, PathBuf};

use anyhow::Result;
use xshell::cmd;

use crate::python_codec;
use crate::steps::Steps;
use crate::templates::{self, Language, PYTHON, PYTHON_CHECKERS, RUST, TYPESCRIPT};

/// Lets guests of all three SDKs share a server.
pub(crate) fn check_together(steps: &Steps, program: &Path) -> Result<()> {
    let (shell, title) = (steps.shell(), "guests in three languages on one Redis");
    if ![RUST, PYTHON, TYPESCRIPT].iter().all(|language| language.has_tools(steps, title)) {
        return Ok(());
    }
    steps.step(title, || {
        let venv = install_python(steps)?;
        let _no_files = shell.push_env(NO_BYTECODE, "1");
        let mut test = cmd!(shell, "{venv}/bin/pytest --quiet -p no:cacheprovider tests/languages/test_languages.py");
        RUST.build_and_check(steps, program, "serializer")?;
        test = test.env("SERIALIZER", RUST.component(steps, "serializer"));
        for (language, source, place, prepare) in [
            (&RUST, "lib.rs", "src/lib.rs", RUST_VALUES),
            (&PYTHON, "app.py", "app.py", ""),
            (&TYPESCRIPT, "component.ts", "src/component.ts", ""),
        ] {
            language.build_and_check(steps, program, "http")?;
            let (name, guest) = (language.name, language.create(steps, program, "guest")?);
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

/// Makes the mistakes of `docs/debugging.md` in a new plugin.
pub(crate) fn mistakes(steps: &Steps, program: &Path, language: &Language) -> Result<()> {
    let (shell, name) = (steps.shell(), language.name);
    let title = format!("mistakes of an author in {name}");
    if !PYTHON.has_tools(steps, &title) {
        return Ok(());
    }
    language.step(steps, &title, || {
        let venv = install_pytest(steps, language)?;
        let _project = shell.push_env("PLUGIN", language.create(steps, program, "plugin")?);
        let _language = shell.push_env("PLUGIN_LANGUAGE", name);
        let table = (name != templates::C.name).then_some("tests/languages/test_mistakes.py");
        let own = (name == RUST.name).then_some("tests/languages/test_rust_plugin.py");
        pytest(steps, &venv, &table.into_iter().chain(["tests/languages/test_templates.py"]).chain(own).collect::<Vec<_>>())
    })
}

/// Lints the SDK for Python, checks its types, and runs the tests that need no component.
pub(crate) fn python_in_memory(steps: &Steps) -> Result<()> {
    PYTHON.step(steps, "the SDK for Python in memory", || {
        let (shell, venv) = (steps.shell(), install_python(steps)?);
        // The tests have the codec of a component. `test_codec.py` compares it with that in Python, which the tests of authors have.
        let _codec = shell.push_env("PYTHONPATH", python_codec::for_this_machine(steps)?);
        let _there = shell.push_dir(PYTHON_SDK);
        let sources = [
            ".",
            "../../tests/bench/sidecar",
            "../../tests/languages",
            "../../tests/packages",
            "../../tests/requests",
            "../../tests/sidecar",
            "../../examples/platform",
            "../../tests/tests/all/cache_encryption",
        ];
        cmd!(shell, "{venv}/bin/ruff check --no-cache {sources...}").run()?;
        cmd!(shell, "{venv}/bin/ruff format --no-cache --check --line-length 150 {sources...}").run()?;
        cmd!(shell, "{venv}/bin/mypy --cache-dir {venv}/mypy --python-version 3.10 src").run()?;
        pytest(steps, &venv, &["--ignore", PYTHON_HOST_TESTS])
    })
}

/// Runs the other tests of the SDK for Python.
pub(crate) fn python_on_host(steps: &Steps) -> Result<()> {
    PYTHON.step(steps, "the SDK for Python on Redis", || {
        let venv = install_python(steps)?;
        let _there = steps.shell().push_dir(PYTHON_SDK);
        pytest(steps, &venv, &[PYTHON_HOST_TESTS])
    })
}

/// Lints all TypeScript, checks the SDK's types, and runs the tests that need no component.
pub(crate) fn typescript_in_memory(steps: &Steps) -> Result<()> {
    typescript_step(steps, "the SDK for TypeScript in memory", "npm run lint\nnpm test")
}

/// Runs the other tests of the SDK for TypeScript.
pub(crate) fn typescript_on_host(steps: &Steps) -> Result<()> {
    typescript_step(steps, "the SDK for TypeScript on Redis", "npm run test:host")
}

fn typescript_step(steps: &Steps, title: &str, commands: &str) -> Result<()> {
    TYPESCRIPT.step(steps, title, || templates::sh(steps, &format!("{INSTALL_TYPESCRIPT}\n{commands}")))
}

/// Installs the SDK and the tools of its tests, and returns their virtual environment.
fn install_python(steps: &Steps) -> Result<PathBuf> {
    let (shell, venv) = (steps.shell(), steps.target().join("sdks-python"));
    let _no_files = shell.push_env(NO_BYTECODE, "1");
    cmd!(shell, "python3 -m venv {venv}").run()?;
    let pip = ["--quiet", "--disable-pip-version-check"];
    let tools = shell.read_file("cli/templates/python/common/requirements.txt")?;
    let tools = tools.lines().filter(|line| line.starts_with(char::is_alphabetic));
    cmd!(shell, "{venv}/bin/pip install {pip...} ./{PYTHON_SDK} {tools...} {PYTHON_CHECKERS...} {PYTHON_TEST_TOOLS...}").run()?;
    Ok(venv)
}

/// Returns a virtual environment with pytest. The languages are checked side by side, so each has its own.
pub(crate) fn install_pytest(steps: &Steps, language: &Language) -> Result<PathBuf> {
    let (shell, venv) = (steps.shell(), steps.target().join(format!("pytest-{}", language.name)));
    cmd!(shell, "python3 -m venv {venv}").run()?;
    cmd!(shell, "{venv}/bin/pip install --quiet --disable-pip-version-check pytest").run()?;
    Ok(venv)
}

pub(crate) fn pytest(steps: &Steps, venv: &Path, args: &[&str]) -> Result<()> {
    let pytest = cmd!(steps.shell(), "{venv}/bin/pytest --quiet -p no:cacheprovider {args...}");
    Ok(pytest.env(NO_BYTECODE, "1").env("HYPOTHESIS_STORAGE_DIRECTORY", venv.join("hypothesis")).run()?)
}

const PYTHON_SDK: &str = "guest-sdk/python";
const PYTHON_HOST_TESTS: &str = "tests/test_host.py";

/// New files beside the sources would have cargo build the program again.
const NO_BYTECODE: &str = "PYTHONDONTWRITEBYTECODE";

/// The tests generate values, serve an application of Flask, send requests with the usual clients, and store openai's models.
const PYTHON_TEST_TOOLS: [&str; 6] =
    ["hypothesis==6.179.0", "flask>=3.1,<4", "requests==2.34.2", "httpx==0.29.0", "openai==3.77.0", "pydantic==2.14.4"];

const INSTALL_TYPESCRIPT: &str = "cd guest-sdk/typescript
    npm install --no-audit --no-fund --no-package-lock
    cd test
    npm install --no-audit --no-fund --no-package-lock";

/// Adds dependencies as a user would.
const RUST_VALUES: &str = "cargo add --quiet serde_bytes serde chrono uuid --features serde/derive,chrono/serde,uuid/serde
    cargo fmt --check
    cargo clippy --quiet --target wasm32-wasip2 -- --deny warnings";
