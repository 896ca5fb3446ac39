//! The site: the manual with a search, and the API references.
//!
//! The check `site` follows every link and anchor, and each path of a page that an error, a help text, an alert or a comment
//! names. rustdoc checks its own pages. The check needs no network, so it leaves out links to other sites.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use xshell::cmd;

use crate::conda;
use crate::steps::{Steps, all};
use crate::templates::{PYTHON, TYPESCRIPT};

const MDBOOK: (&str, &str) = ("mdbook", "0.5.2");
const LYCHEE: (&str, &str) = ("lychee", "0.23.0");
/// pdoc evaluates the imports that the SDK has only for type checkers.
const PDOC: [&str; 2] = ["pdoc==16.0.0", "typing_extensions"];
/// `TypeDoc` does not accept TypeScript 7.
const NPM_PACKAGES: [&str; 4] = ["@mermaid-js/tiny@12.4.0", "minisearch@7.3.1", "typedoc@0.28.20", "typescript@6.0.3"];

/// The settings of the site, and the program that arranges its pages.
const SOURCES: &str = "xtask/site";

/// Builds the site, and says where it is.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    steps.finish(build(steps), true)?;
    steps.say(&format!("open {}", site(steps).join("index.html").display()));
    Ok(())
}

/// Builds the site, follows its links, and asks its search.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    const TITLE: &str = "the links and the search of the site";
    if ![PYTHON, TYPESCRIPT].iter().all(|language| language.has_tools(steps, TITLE)) {
        return Ok(());
    }
    build(steps)?;
    let (shell, site, mentions) = (steps.shell(), site(steps), work(steps).join("book/mentions"));
    let links = || {
        let lychee = tool(steps, LYCHEE)?;
        let command = cmd!(shell, "{lychee} --config {SOURCES}/lychee.toml --root-dir {site} {site} {mentions}");
        command.run().context("a page in mentions/ stands for the file of the repository that has its path")
    };
    let search = cmd!(shell, "node --test {SOURCES}/search.test.mjs").env("SITE", &site);
    all([steps.step("the links of the site", links), steps.step("the search of the site", || Ok(search.run()?))])
}

fn site(steps: &Steps) -> PathBuf {
    steps.target().join("site")
}

/// The folder of the tools, and of what is not published.
fn work(steps: &Steps) -> PathBuf {
    steps.target().join("site-build")
}

fn build(steps: &Steps) -> Result<()> {
    let (shell, work, api) = (steps.shell(), work(steps), site(steps).join("api"));
    let install = cmd!(shell, "npm install --loglevel error --no-audit --no-fund --prefix {work} {NPM_PACKAGES...}");
    steps.step("installing Mermaid, MiniSearch and TypeDoc", || {
        install.run().context("the site needs Node.js 26 or later, with npm")
    })?;
    // mdBook empties the site, so it comes first.
    steps.step("the manual", || manual(steps))?;
    let typedoc = cmd!(shell, "{work}/node_modules/.bin/typedoc --options {SOURCES}/typedoc.json --out {api}/typescript");
    all([
        steps.step("the API of Python", || python(steps, &api.join("python"))),
        steps.step("the API of TypeScript", || Ok(typedoc.run()?)),
        steps.step("the API of Rust", || rust(steps, &api.join("rust"))),
    ])
}

fn tool(steps: &Steps, (name, version): (&str, &str)) -> Result<PathBuf> {
    conda::tool(steps, name, version)?
        .with_context(|| format!("{name} is missing: run `cargo install --locked {name}@{version}`, or {}", conda::NO_INSTALLER))
}

fn manual(steps: &Steps) -> Result<()> {
    let (shell, book, site, mdbook) = (steps.shell(), work(steps).join("book"), site(steps), tool(steps, MDBOOK)?);
    shell.remove_path(&book)?;
    cmd!(shell, "cargo run --quiet --package xtask-site -- {book}").run()?;
    for file in ["book.toml", "diagrams.js", "site.css"] {
        shell.copy_file(Path::new(SOURCES).join(file), &book)?;
    }
    shell.copy_file(work(steps).join("node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js"), book.join("src/mermaid.js"))?;
    cmd!(shell, "{mdbook} build {book} --dest-dir {site}").run()?;
    adapt_search(steps, &book)
}

/// Joins `search.js` to the scripts of mdBook's search, which has no setting for that.
fn adapt_search(steps: &Steps, book: &Path) -> Result<()> {
    /// The words that mdBook highlights. The "a" of a question would mark that letter all over the page.
    const ALL_WORDS: &str = "searchterm.split(' ')";
    let (shell, files) = (steps.shell(), steps.shell().read_dir(site(steps))?);
    let script = |start: &str| {
        let found = files.iter().find(|file| file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(start)));
        found.with_context(|| format!("mdBook has written no {start}….js: use version {}", MDBOOK.1))
    };
    let (index, searcher) = (script("searchindex-")?, script("searcher-")?);
    let library = work(steps).join("node_modules/minisearch");
    let parts = [
        shell.read_file(index)?,
        format!("/* MiniSearch\n{}*/", shell.read_file(library.join("LICENSE.txt"))?),
        shell.read_file(library.join("dist/umd/index.js"))?,
        shell.read_file(book.join("questions.js"))?,
        shell.read_file(Path::new(SOURCES).join("search.js"))?,
    ];
    shell.write_file(index, parts.join("\n"))?;

    let code = shell.read_file(searcher)?;
    ensure!(code.contains(ALL_WORDS), "{} lacks `{ALL_WORDS}`: use mdBook {}", searcher.display(), MDBOOK.1);
    Ok(shell.write_file(searcher, code.replace(ALL_WORDS, "searchindex.keywords(searchterm)"))?)
}

fn python(steps: &Steps, to: &Path) -> Result<()> {
    let (shell, venv) = (steps.shell(), work(steps).join("python"));
    let _no_files = shell.push_env("PYTHONDONTWRITEBYTECODE", "1");
    cmd!(shell, "python3 -m venv {venv}").run().context("the site needs Python 3.10 or later, with venv")?;
    cmd!(shell, "{venv}/bin/pip install --quiet --disable-pip-version-check {PDOC...} ./guest-sdk/python").run()?;
    let modules = ["", ".exports", ".http", ".testing", ".wsgi"].map(|module| format!("bellwether_guest{module}"));
    Ok(cmd!(shell, "{venv}/bin/pdoc --no-show-source --output-directory {to} {modules...}").run()?)
}

/// `target/doc` can have other crates too, so the pages get a folder of their own. The compiled dependencies are shared.
fn rust(steps: &Steps, to: &Path) -> Result<()> {
    let (shell, target) = (steps.shell(), work(steps).join("rust"));
    cmd!(shell, "cargo doc --no-deps --all-features --package bellwether --package bellwether-guest --target-dir {target}")
        .env("CARGO_BUILD_BUILD_DIR", steps.target())
        .env("RUSTDOCFLAGS", "--deny warnings")
        .run()?;
    Ok(cmd!(shell, "cp -R {target}/doc {to}").run()?)
}
