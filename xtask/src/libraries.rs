//! The HTTP clients and the common packages of each language: in a component, and outside as the reference.
//!
//! The check `requests` runs one table of HTTP requests that fail or end early. It compares each SDK's client with reqwest,
//! Python's usual interpreter and Node.js.
//!
//! The checks `python-packages` and `typescript-packages` build common packages into a handler, and compare a call of each. They
//! fail if the manual's table disagrees. They also relay an event stream through the openai client, and count the bills of 100
//! clients that leave.

use std::path::Path;

use anyhow::Result;
use xshell::cmd;

use crate::sdks::{install_pytest, pytest};
use crate::steps::Steps;
use crate::templates::{Language, PYTHON, TYPESCRIPT};

/// Runs the table of `tests/requests` with the clients of one language.
pub(crate) fn requests(steps: &Steps, program: &Path, language: &Language) -> Result<()> {
    let (shell, title) = (steps.shell(), format!("the table of requests in {}", language.name));
    if !PYTHON.has_tools(steps, &title) {
        return Ok(());
    }
    language.step(steps, &title, || {
        let _project = shell.push_env("PLUGIN", language.create_for(steps, program, "plugin", "requests")?);
        let _language = shell.push_env("PLUGIN_LANGUAGE", language.name);
        let own = (language.name == PYTHON.name).then_some("tests/requests/python/test_calls.py");
        pytest(
            steps,
            &install_pytest(steps, language)?,
            &["tests/requests/test_requests.py"].into_iter().chain(own).collect::<Vec<_>>(),
        )
    })
}

pub(crate) fn python_packages(steps: &Steps, program: &Path) -> Result<()> {
    PYTHON.step(steps, "common packages for Python", || {
        // The packages must not reach the environment that the other projects share.
        let (shell, project) = (steps.shell(), PYTHON.project(steps, "packages"));
        cmd!(shell, "{program} new http {project} --language python").quiet().ignore_stdout().run()?;
        let _project = shell.push_env("PROJECT", project);
        pytest(steps, &install_pytest(steps, &PYTHON)?, &["tests/packages/python/test_packages.py"])
    })
}

pub(crate) fn typescript_packages(steps: &Steps, program: &Path) -> Result<()> {
    TYPESCRIPT.step(steps, "common packages for TypeScript", || {
        let project = TYPESCRIPT.create_for(steps, program, "http", "packages")?;
        Ok(cmd!(steps.shell(), "sh tests/packages/typescript/check.sh {project}").run()?)
    })
}
