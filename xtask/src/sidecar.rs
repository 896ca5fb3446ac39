//! Calls plugins over HTTP, with clients and requests that other people's tools generate from the `OpenAPI` document.

use std::path::Path;

use anyhow::Result;
use xshell::cmd;

use crate::python_tools::PythonTools;
use crate::sdks::pytest;
use crate::steps::{Steps, all};
use crate::templates::{Language, PYTHON, RUST, TYPESCRIPT, sh};
use crate::{components, languages, test_programs};

const EXAMPLE: &str = "examples/sidecar";
const TESTS: &str = "tests/sidecar";

/// The commands of the guide, in a copy of the example. `tsc` and mypy check each client against the generated types. The
/// generated Python itself does not pass `--strict`.
const BUILD_CLIENTS: &str = r#"export PATH="$VENV/bin:$PATH"
    "$BELLWETHER" openapi --world shop.wit > openapi.json
    (cd python && sh generate.sh && mypy --strict --follow-imports silent --cache-dir "$VENV/mypy" sell.py)
    cd typescript
    npm install --prefer-offline --no-audit --no-fund
    npm run build"#;

/// Runs the check `sidecar`.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    if !PYTHON.has_tools(steps, "plugins over HTTP") {
        return Ok(());
    }
    let (shell, venv) = (steps.shell(), steps.target().join("sidecar-python"));
    steps.step("the components and tools for plugins over HTTP", || {
        components::build_for_tests(steps)?;
        cmd!(shell, "cargo build --package bellwether-tests --bin servers").run()?;
        PythonTools::install(steps, &venv, &["--requirement", &format!("{TESTS}/requirements.txt")]).map(drop)
    })?;
    let (variable, built) = components::built_for_tests(steps);
    let _components = shell.push_env(variable, built);
    let _priority = shell.push_env(test_programs::USUAL_PRIORITY, "1");
    languages::with_new_projects(steps, |program| {
        let clients = TYPESCRIPT.step(steps, "generated clients on a cluster", || clients(steps, &venv)).map(drop);
        let document = steps.step("generated requests and values", || test(steps, &venv, "test_document.py"));
        let templates = all([RUST, PYTHON, TYPESCRIPT].iter().map(|language| template(steps, program, &venv, language)));
        all([clients, document, templates])
    })
}

fn clients(steps: &Steps, venv: &Path) -> Result<()> {
    let (shell, copy) = (steps.shell(), steps.target().join("templates/sidecar"));
    cmd!(shell, "cp -R {EXAMPLE} {copy}").quiet().run()?;
    let _variables = [("VENV", venv), ("EXAMPLE", &copy), ("SERVERS", &steps.target().join("debug/servers"))]
        .map(|(name, value)| shell.push_env(name, value));
    sh(steps, &format!("cd \"$EXAMPLE\"\n{BUILD_CLIENTS}"))?;
    test(steps, venv, "test_clients.py")
}

fn template(steps: &Steps, program: &Path, venv: &Path, language: &Language) -> Result<()> {
    let served = language.step(steps, &format!("serving a new plugin in {}", language.name), || {
        language.build_and_check(steps, program, "plugin")?;
        let _plugin = steps.shell().push_env("PLUGIN", language.component(steps, "plugin"));
        let _language = steps.shell().push_env("PLUGIN_LANGUAGE", language.name);
        test(steps, venv, "test_template.py")
    });
    served.map(drop)
}

fn test(steps: &Steps, venv: &Path, file: &str) -> Result<()> {
    pytest(steps, venv, &[&format!("{TESTS}/{file}")])
}
