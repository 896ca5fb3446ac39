//! Components as `bellwether new` creates them: tested, built and checked.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use xshell::cmd;

use crate::steps::Steps;
use crate::toolchain::{self, WASM};

/// Tests, builds and checks the components that `bellwether new` creates.
///
/// Those in other languages than Rust need its tools, as the page `docs/languages.md` says.
/// A language without them is skipped.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Builds all kinds in all languages. By default all in Rust, and a compressor in the others, whose other kinds are only tested.
    #[arg(long)]
    all: bool,
}

/// The linter and the type checker of all Python sources.
pub(crate) const PYTHON_CHECKERS: [&str; 2] = ["mypy==2.5.0", "ruff==0.17.8"];

/// The first is built in all languages: it has settings.
const KINDS: [&str; 6] = ["compressor", "serializer", "identity", "guest", "http", "plugin"];

/// A language other than Rust. The commands are for a shell in a component's folder.
struct Language {
    name: &'static str,
    /// The programs that its components need.
    tools: &'static [&'static str],
    /// The folder with what is installed for a component. The first component shares it with the others.
    installed: &'static str,
    install: &'static str,
    /// Tests a component, and checks its sources.
    test: &'static str,
    build: &'static str,
    /// The benchmark's handler in this language, and the file of a new handler that it replaces.
    bench_handler: Option<(&'static str, &'static str)>,
}

const OTHERS: [Language; 3] = [
    Language {
        name: "python",
        tools: &["python3"],
        installed: ".venv",
        install: "python3 -m venv .venv && .venv/bin/pip install --quiet --requirement requirements.txt $CHECKERS",
        test: "python3 -m unittest
            .venv/bin/ruff check .
            .venv/bin/ruff format --check --line-length 150 .
            world=$(sed -n 's/.*--world \\([a-z-]*\\).*/\\1/p' build.sh)
            rm -rf build/types
            .venv/bin/componentize-py --wit-path wit --world $world bindings build/types
            MYPYPATH=build/types .venv/bin/mypy --strict *.py",
        build: "sh build.sh",
        bench_handler: Some((include_str!("../../tests/bench/handlers/read.py"), "app.py")),
    },
    Language {
        name: "typescript",
        tools: &["node", "npm"],
        installed: "node_modules",
        install: "npm install --no-audit --no-fund",
        test: "npm test
            npm run types",
        build: "npm run build",
        bench_handler: Some((include_str!("../../tests/bench/handlers/read.ts"), "src/component.ts")),
    },
    Language {
        name: "c",
        tools: &["clang", "npm"],
        installed: "node_modules",
        install: "npm install --no-save --no-audit --no-fund @bytecodealliance/jco@1.42.0",
        test: "$(sed -n 's/^cc -Wall/cc -Wall -Werror/; s/ &&.*//p' README.md)
            ./test",
        build: "sh build.sh",
        bench_handler: None,
    },
];

pub(crate) fn run(steps: &Steps, options: &Options) -> Result<()> {
    toolchain::ensure_wasm(steps)?;
    let folder = steps.target().join("templates");
    let shell = steps.shell();
    let _checkers = shell.push_env("CHECKERS", PYTHON_CHECKERS.join(" "));
    shell.remove_path(&folder)?;
    shell.create_dir(&folder)?;
    let program = steps.target().join("debug/bellwether");
    // As its tests are built, with the same features.
    steps.step("building the program", || Ok(cmd!(shell, "cargo test --workspace --test cli --no-run").run()?))?;
    let create = |language: &str, kind: &str| {
        let component = folder.join(format!("{language}-{kind}"));
        cmd!(shell, "{program} new {kind} {component} --language {language}").quiet().ignore_stdout().run()?;
        Ok::<_, anyhow::Error>(component)
    };
    let check = |component: &Path| cmd!(shell, "{program} check {component}").run();

    steps.step("new components in Rust", || {
        // They have the same dependencies.
        let target = steps.target().join("templates-target");
        let _target = shell.push_env("CARGO_TARGET_DIR", &target);
        let faster = [("CARGO_INCREMENTAL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_PROFILE_RELEASE_LTO", "off")];
        let _faster = faster.map(|(name, value)| shell.push_env(name, value));
        for kind in KINDS {
            let _there = shell.push_dir(create("rust", kind)?);
            cmd!(shell, "cargo test --quiet").run()?;
            cmd!(shell, "cargo build --quiet --release --target {WASM}").run()?;
            check(&target.join(WASM).join(format!("release/rust_{kind}.wasm")))?;
        }
        Ok(())
    })?;

    for Language { name: language, tools, installed, install, test, build, bench_handler } in &OTHERS {
        let title = format!("new components in {language}");
        if let Some(missing) = tools.iter().find(|tool| !steps.works(tool, &["--version"])) {
            steps.skip(&title, &format!("{missing} is missing: install it"));
            continue;
        }
        steps.step(&title, || {
            let [first, ..] = KINDS;
            let installed = folder.join(format!("{language}-{first}")).join(installed);
            for kind in KINDS {
                let component = create(language, kind)?;
                let _there = shell.push_dir(&component);
                let run = |command: &str| cmd!(shell, "sh -e -c {command}").quiet().ignore_stdout().run();
                if kind == first {
                    run(install)?;
                } else {
                    cmd!(shell, "ln -s {installed} .").quiet().run()?;
                }
                run(test)?;
                // The engines of Python and JavaScript take some 20 s to compile.
                if kind == first || options.all {
                    run(build)?;
                    check(&component.join(format!("{language}-{kind}.wasm")))?;
                }
                if let Some((source, file)) = bench_handler.filter(|_| kind == "http") {
                    shell.write_file(file, source)?;
                    run(test)?;
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Builds the handlers of `tests/bench/handlers` with this program's templates, unless they are up to date. Returns each with its
/// language.
pub(crate) fn bench_handlers(steps: &Steps, program: &Path) -> Result<Vec<(&'static str, PathBuf)>> {
    let (shell, mut built) = (steps.shell(), Vec::new());
    for Language { name: language, tools, install, build, bench_handler, .. } in &OTHERS {
        let Some((source, file)) = bench_handler else { continue };
        let title = format!("building a handler in {language}");
        if let Some(missing) = tools.iter().find(|tool| !steps.works(tool, &["--version"])) {
            steps.skip(&title, &format!("{missing} is missing: install it"));
            continue;
        }
        let folder = steps.target().join("bench-handlers").join(language);
        let component = folder.join(language).with_extension("wasm");
        if !component.exists() || shell.read_file(folder.join(file)).ok().as_deref() != Some(*source) {
            steps.step(&title, || {
                shell.remove_path(&folder)?;
                cmd!(shell, "{program} new http {folder} --language {language}").quiet().ignore_stdout().run()?;
                let _there = shell.push_dir(&folder);
                shell.write_file(file, source)?;
                let commands = format!("{install}\n{build}");
                Ok(cmd!(shell, "sh -e -c {commands}").quiet().ignore_stdout().run()?)
            })?;
        }
        built.push((*language, component));
    }
    Ok(built)
}
