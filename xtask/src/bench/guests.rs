//! Builds the guests of the group `sdk`: new projects, with a source of `tests/bench/handlers` in place of their own.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use xshell::cmd;

use crate::steps::Steps;
use crate::templates::{self, Language, PYTHON, TYPESCRIPT, ZOD};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Guest {
    /// The README's plugin.
    Tickets,
    /// An HTTP handler.
    Values,
    /// The same with a warm-up during the build.
    Warm,
    /// The template, unchanged.
    Serializer,
}

const GUESTS: [(&str, &Language, Guest); 7] = [
    ("python-tickets", &PYTHON, Guest::Tickets),
    ("python-values", &PYTHON, Guest::Values),
    ("typescript-tickets", &TYPESCRIPT, Guest::Tickets),
    ("typescript-values", &TYPESCRIPT, Guest::Values),
    ("python-values-warm", &PYTHON, Guest::Warm),
    ("python-serializer", &PYTHON, Guest::Serializer),
    ("typescript-serializer", &TYPESCRIPT, Guest::Serializer),
];

/// Builds the guests whose projects have changed, and returns the folder of all.
pub(super) fn build(steps: &Steps, program: &Path) -> Result<PathBuf> {
    let (shell, folder) = (steps.shell(), steps.target().join("bench-guests"));
    for (name, language, guest) in GUESTS {
        let (project, title) = (folder.join(name), format!("building {name}"));
        let (component, mark) = (project.with_extension("wasm"), project.with_extension("inputs"));
        if !language.has_tools(steps, &title) {
            shell.remove_path(component)?;
            continue;
        }
        shell.remove_path(&project)?;
        create(steps, program, &project, language, guest)?;
        let there = shell.push_dir(&project);
        // A new project has all inputs: the source, the SDK, the world, and the versions of the tools.
        let list = "find . -type f -exec cksum {} + | sort";
        let inputs = cmd!(shell, "sh -c {list}").read()?;
        if !(component.exists() && shell.read_file(&mark).is_ok_and(|built| built == inputs)) {
            shell.remove_path(&mark)?;
            // `build.sh` makes an environment of its own.
            let install = if language.name == PYTHON.name { "" } else { language.install };
            steps.step(&title, || templates::sh(steps, &format!("{install}\n{}", language.build)))?;
            shell.copy_file(format!("{name}.wasm"), component)?;
            shell.write_file(mark, inputs)?;
        }
        drop(there);
        shell.remove_path(project)?;
    }
    Ok(folder)
}

fn create(steps: &Steps, program: &Path, project: &Path, language: &Language, guest: Guest) -> Result<()> {
    let (shell, language) = (steps.shell(), language.name);
    let (kind, source) = match guest {
        Guest::Tickets => ("plugin", Some("tickets")),
        Guest::Values | Guest::Warm => ("http", Some("values")),
        Guest::Serializer => ("serializer", None),
    };
    let (extension, main) = if language == PYTHON.name { ("py", "app.py") } else { ("ts", "src/component.ts") };
    cmd!(shell, "{program} new {kind} {project} --language {language}").quiet().ignore_stdout().run()?;
    if let Some(source) = source {
        shell.copy_file(format!("tests/bench/handlers/{source}.{extension}"), project.join(main))?;
    }
    let replace = |file: &str, old: &str, new: &str| {
        let text = shell.read_file(project.join(file))?;
        ensure!(text.contains(old), "the template's {file} no longer has `{old}`: change {}", file!());
        Ok(shell.write_file(project.join(file), text.replace(old, new))?)
    };
    match guest {
        Guest::Values if language == TYPESCRIPT.name => {
            replace("package.json", r#""hono": "#, &format!(r#""zod": "{ZOD}", "hono": "#))
        }
        Guest::Values | Guest::Serializer => Ok(()),
        Guest::Tickets => {
            replace("wit/plugin.wit", "greet: func(name: string) -> result<string,", "sell: func(show: string) -> result<u32,")
        }
        Guest::Warm => replace("build.sh", " --output ", " --warm-up /read/home --output "),
    }
}
