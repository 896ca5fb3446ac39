//! Components as `bellwether new` creates them: tested, built and checked.

use std::path::{Path, PathBuf};

use anyhow::Result;
use xshell::cmd;

use crate::steps::Steps;
use crate::toolchain::WASM;

/// The linter and the type checker of all Python sources.
pub(crate) const PYTHON_CHECKERS: [&str; 2] = ["mypy==2.5.0", "ruff==0.17.8"];

pub(crate) const KINDS: [&str; 6] = ["compressor", "serializer", "identity", "guest", "http", "plugin"];

/// Calls of the world in `tests/languages/shop.wit`, and what its stubs return.
const STUB_RESULTS: [(&str, &str); 7] = [
    ("sell(\"Hamlet\")", "ok(0)"),
    ("repeat-order({customer: \"a\", total: 1, kind: non-food}, some(none))", "{customer: \"\", total: 0, kind: food}"),
    ("nested([1, 2])", "[]"),
    ("pair()", "(ok(\"\"), none, [])"),
    ("delete(1, -1)", "()"),
    ("pricing.price([], {express})", "ok({total: 0, pay: cash(0), with-extras: {}, parts: (0, ' '), sizes: []})"),
    ("hooks.on-start()", "false"),
];

/// The same for `tests/languages/resources.wit`.
const RESOURCE_RESULTS: [(&str, &str); 4] = [
    ("handle({body: \"text\"}, guest, none)", "0"),
    ("lookup(\"a\")", "none"),
    ("carts.count(none)", "0"),
    ("carts.fail()", "ok(0)"),
];

/// The commands are for a shell in a component's folder.
pub(crate) struct Language {
    pub(crate) name: &'static str,
    /// The programs that its components need.
    tools: &'static [&'static str],
    pub(crate) install: &'static str,
    /// Tests a component, and checks its sources.
    pub(crate) test: &'static str,
    /// Only runs the tests. Stubs have lines as long as their world makes them, which a formatter would wrap.
    test_stubs: &'static str,
    pub(crate) build: &'static str,
    bench_handler: Option<BenchHandler>,
}

/// The usual `parse` of a cache in TypeScript. A guest of the benchmark has it.
pub(crate) const ZOD: &str = "4.7.4";

/// The benchmark's handler in a language.
struct BenchHandler {
    source: &'static str,
    /// The file of a new handler that it replaces.
    file: &'static str,
    check: &'static str,
    /// The benchmark's guests that use the SDK. They are checked in the same place.
    with_sdk: [&'static str; 2],
}

pub(crate) const RUST: Language = Language {
    name: "rust",
    tools: &["cargo"],
    install: "",
    test: "cargo fmt --all --check
        cargo test --quiet
        cargo clippy --quiet --target wasm32-wasip2 -- --deny warnings",
    test_stubs: "cargo test --quiet",
    build: "cargo build --quiet --release --target wasm32-wasip2",
    bench_handler: None,
};

pub(crate) const PYTHON: Language = Language {
    name: "python",
    tools: &["python3"],
    install: "mkdir -p ../venv && ln -s ../venv .venv
        [ -f .venv/pyvenv.cfg ] || python3 -m venv ../venv
        .venv/bin/pip install --quiet --disable-pip-version-check --requirement requirements.txt $CHECKERS",
    test: ".venv/bin/pytest
        .venv/bin/ruff check .
        .venv/bin/ruff format --check .
        .venv/bin/mypy --strict --cache-dir ../mypy app.py",
    test_stubs: ".venv/bin/pytest",
    build: "sh build.sh",
    bench_handler: Some(BenchHandler {
        source: include_str!("../../tests/bench/handlers/read.py"),
        with_sdk: [include_str!("../../tests/bench/handlers/tickets.py"), include_str!("../../tests/bench/handlers/values.py")],
        file: "app.py",
        check: ".venv/bin/ruff check app.py
            .venv/bin/ruff format --check app.py
            [ -d build/types ] || .venv/bin/componentize-py --wit-path wit --world handler bindings build/types
            MYPYPATH=build/types .venv/bin/mypy --strict app.py",
    }),
};

pub(crate) const TYPESCRIPT: Language = Language {
    name: "typescript",
    tools: &["node", "npm"],
    install: "npm install --prefer-offline --no-audit --no-fund",
    test: "npm test
        npm run types",
    test_stubs: "npm test",
    build: "npm run build",
    bench_handler: Some(BenchHandler {
        source: include_str!("../../tests/bench/handlers/read.ts"),
        with_sdk: [include_str!("../../tests/bench/handlers/tickets.ts"), include_str!("../../tests/bench/handlers/values.ts")],
        file: "src/component.ts",
        check: "npm run types",
    }),
};

pub(crate) const C: Language = Language {
    name: "c",
    tools: &["clang", "npm"],
    install: "[ -d ../jco ] || npm install --prefix ../jco --prefer-offline --no-audit --no-fund @bytecodealliance/jco@1.43.0
        ln -s ../jco/node_modules .",
    test: "$(sed -n 's/^cc -Wall/cc -Wall -Werror/; s/ &&.*//p' README.md)
        ./test",
    test_stubs: "",
    build: "sh build.sh",
    bench_handler: None,
};

impl Language {
    /// The folder of a new component.
    pub(crate) fn project(&self, steps: &Steps, kind: &str) -> PathBuf {
        steps.target().join(format!("templates/{}-{kind}", self.name))
    }

    /// The file that its build makes.
    pub(crate) fn component(&self, steps: &Steps, kind: &str) -> PathBuf {
        match self.name {
            "rust" => rust_target(steps).join(WASM).join(format!("release/rust_{kind}.wasm")),
            name => self.project(steps, kind).join(format!("{name}-{kind}.wasm")),
        }
    }

    /// Whether its tools are installed. If not, the step with this title is skipped.
    pub(crate) fn has_tools(&self, steps: &Steps, title: &str) -> bool {
        let Some(missing) = self.tools.iter().find(|tool| !steps.works(tool, &["--version"])) else { return true };
        steps.skip(title, &format!("{missing} is missing: install it"));
        false
    }

    /// Runs a step that needs its tools, or skips it.
    pub(crate) fn step(&self, steps: &Steps, title: &str, step: impl FnOnce() -> Result<()>) -> Result<()> {
        if self.has_tools(steps, title) { steps.step(title, step) } else { Ok(()) }
    }

    /// Creates a project and installs its packages, unless an earlier step of this run has done so. Returns its folder.
    pub(crate) fn create(&self, steps: &Steps, program: &Path, kind: &str) -> Result<PathBuf> {
        self.create_for(steps, program, kind, kind)
    }

    /// The same for a check that changes the project, and so shares it with no other.
    pub(crate) fn create_for(&self, steps: &Steps, program: &Path, kind: &str, check: &str) -> Result<PathBuf> {
        let (Self { name, install, .. }, shell, project) = (self, steps.shell(), self.project(steps, check));
        if !project.exists() {
            cmd!(shell, "{program} new {kind} {project} --language {name}").quiet().ignore_stdout().run()?;
            let _there = shell.push_dir(&project);
            self.date_sdk(steps, program)?;
            sh(steps, install)?;
        }
        Ok(project)
    }

    /// Creates a plugin for a platform's world, and returns its folder.
    pub(crate) fn create_for_world(&self, steps: &Steps, program: &Path, kind: &str, world: &Path) -> Result<PathBuf> {
        let (Self { name, .. }, shell, project) = (self, steps.shell(), self.project(steps, kind));
        cmd!(shell, "{program} new plugin {project} --language {name} --world {world}").quiet().ignore_stdout().run()?;
        let _there = shell.push_dir(&project);
        self.date_sdk(steps, program)?;
        Ok(project)
    }

    /// All projects in Rust have the program's copy of the SDK. With the program's date, cargo compiles it for the first only.
    fn date_sdk(&self, steps: &Steps, program: &Path) -> Result<()> {
        if self.name == RUST.name {
            cmd!(steps.shell(), "find vendor -exec touch -r {program} '{}' +").quiet().run()?;
        }
        Ok(())
    }

    /// Builds a project and runs `bellwether check` on it, unless an earlier step of this run has done so.
    pub(crate) fn build_and_check(&self, steps: &Steps, program: &Path, kind: &str) -> Result<()> {
        let (shell, project) = (steps.shell(), self.create(steps, program, kind)?);
        let mark = project.with_extension("checked");
        if mark.exists() {
            return Ok(());
        }
        let _there = shell.push_dir(project);
        sh(steps, self.build)?;
        let (component, path) = (self.component(steps, kind), (kind == "http").then_some("--path=/reports/1"));
        let checked = cmd!(shell, "{program} check {component} {path...}").ignore_status().output()?;
        let said = String::from_utf8_lossy(&[checked.stdout, checked.stderr].concat()).into_owned();
        anyhow::ensure!(
            checked.status.success() && !said.contains("random numbers"),
            "`check` finds fault with the template:\n{said}"
        );
        Ok(shell.write_file(mark, "")?)
    }

    /// Tests a new project of each kind, and builds the handler.
    pub(crate) fn check_first(&self, steps: &Steps, program: &Path) -> Result<()> {
        let shell = steps.shell();
        self.step(steps, &format!("new projects and a handler in {}", self.name), || {
            for kind in KINDS {
                let _there = shell.push_dir(self.create(steps, program, kind)?);
                sh(steps, self.test)?;
            }
            self.build_and_check(steps, program, "http")?;
            let Some(BenchHandler { source, file, check, with_sdk }) = &self.bench_handler else { return Ok(()) };
            let _there = shell.push_dir(self.project(steps, "http"));
            if self.name == TYPESCRIPT.name {
                sh(steps, &format!("{} --no-save zod@{ZOD}", self.install))?;
            }
            with_sdk.iter().chain([source]).try_for_each(|source| {
                shell.write_file(file, source)?;
                sh(steps, check)
            })
        })
    }

    /// Builds components of these kinds, and a plugin for a platform's own world.
    pub(crate) fn check_further(&self, steps: &Steps, program: &Path, kinds: &[&str]) -> Result<()> {
        self.step(steps, &format!("further components in {}", self.name), || {
            kinds.iter().try_for_each(|kind| self.build_and_check(steps, program, kind))?;
            if self.name == C.name {
                return Ok(());
            }
            self.try_own_world(steps, program, "shop", &STUB_RESULTS)?;
            self.try_own_world(steps, program, "resources", &RESOURCE_RESULTS)
        })
    }

    /// Creates a plugin for a world in `tests/languages`, gets results from its stubs with `dev` alone, and runs its test.
    fn try_own_world(&self, steps: &Steps, program: &Path, kind: &str, calls: &[(&str, &str)]) -> Result<()> {
        let (Self { name, .. }, shell) = (self, steps.shell());
        let world = shell.current_dir().join(format!("tests/languages/{kind}.wit"));
        let _there = shell.push_dir(self.create_for_world(steps, program, kind, &world)?);
        let (calls, expected): (Vec<_>, Vec<_>) = calls.iter().copied().unzip();
        let results = cmd!(shell, "{program} dev --once {calls...}").read()?;
        anyhow::ensure!(results.lines().eq(expected), "the stubs in {name} have other results than expected:\n{results}");
        sh(steps, self.test_stubs)?;
        let component = match *name {
            "rust" => rust_target(steps).join(WASM).join(format!("debug/rust_{kind}.wasm")),
            _ => self.component(steps, kind),
        };
        Ok(cmd!(shell, "{program} check {component} --world {world} --exact").run()?)
    }

    /// Builds a new project in which one file may have another source, unless it is up to date. `None` if that is skipped.
    fn build_for_bench(
        &self,
        steps: &Steps,
        program: &Path,
        project: &str,
        kind: &str,
        replaced: Option<(&str, &str)>,
    ) -> Result<Option<PathBuf>> {
        let (Self { name, install, build, .. }, shell) = (self, steps.shell());
        let folder = bench_folder(steps).join(project);
        let component = folder.join(project).with_extension("wasm");
        let has_source = |(file, source)| shell.read_file(folder.join(file)).is_ok_and(|found| found == source);
        let create = || {
            shell.remove_path(&folder)?;
            cmd!(shell, "{program} new {kind} {folder} --language {name}").quiet().ignore_stdout().run()?;
            let _there = shell.push_dir(&folder);
            replaced.map_or(Ok(()), |(file, source)| shell.write_file(file, source))?;
            sh(steps, &format!("{install}\n{build}"))
        };
        if component.exists() && replaced.is_none_or(has_source) {
            return Ok(Some(component));
        }
        let title = format!("building {project}");
        self.has_tools(steps, &title).then(|| steps.step(&title, create).map(|()| component)).transpose()
    }
}

/// The components in Rust have the same dependencies, so they share a target directory.
pub(crate) fn rust_target(steps: &Steps) -> PathBuf {
    steps.target().join("templates-target")
}

/// Runs lines in a shell, up to the first that fails.
pub(crate) fn sh(steps: &Steps, lines: &str) -> Result<()> {
    let ended = cmd!(steps.shell(), "sh -e -c {lines}").quiet().ignore_status().output()?;
    let printed = [ended.stdout, ended.stderr].concat();
    anyhow::ensure!(ended.status.success(), "these commands failed:\n{lines}\n{}", String::from_utf8_lossy(&printed));
    Ok(())
}

/// Builds the handlers of `tests/bench/handlers` with this program's templates, unless they are up to date. Returns each with its
/// language.
pub(crate) fn bench_handlers(steps: &Steps, program: &Path) -> Result<Vec<(&'static str, PathBuf)>> {
    let mut built = Vec::new();
    for language in [PYTHON, TYPESCRIPT] {
        let Some(handler) = &language.bench_handler else { continue };
        let component = language.build_for_bench(steps, program, language.name, "http", Some((handler.file, handler.source)))?;
        built.extend(component.map(|component| (language.name, component)));
    }
    Ok(built)
}

/// Builds those handlers, an edit of each, and a program in each language. Returns the folder of their projects.
pub(crate) fn bench_components(steps: &Steps, program: &Path) -> Result<PathBuf> {
    bench_handlers(steps, program)?;
    for language in [PYTHON, TYPESCRIPT] {
        let Language { name, bench_handler: Some(handler), .. } = &language else { continue };
        let edited = handler.source.replace("/read/", "/look/");
        language.build_for_bench(steps, program, &format!("{name}-edited"), "http", Some((handler.file, &edited)))?;
        language.build_for_bench(steps, program, &format!("{name}-program"), "guest", None)?;
    }
    Ok(bench_folder(steps))
}

fn bench_folder(steps: &Steps) -> PathBuf {
    steps.target().join("bench-handlers")
}
