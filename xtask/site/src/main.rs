//! Arranges the repository's Markdown as a book for mdBook. `cargo xtask docs` calls this program in the repository's root.
//!
//! This is not part of `xtask`, because every other chore would wait for wit-bindgen to compile.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

mod book;
mod contents;
mod links;
mod mentions;
mod questions;
mod wit;

/// Texts by their paths. The separator is `/`, as in Git and in links.
type Files = BTreeMap<String, String>;

fn main() -> Result<()> {
    let to = PathBuf::from(std::env::args_os().nth(1).context("name the folder for the book, or run `cargo xtask docs`")?);
    let (texts, others) = read_repository()?;
    let book = book::arrange(&texts, &others, &wit::reference()?)?;
    for (path, text) in &book.pages {
        write(&to.join("src").join(path), text)?;
    }
    for path in &book.images {
        write(&to.join("src").join(path), fs::read(path)?)?;
    }
    for (path, text) in &texts {
        if let Some(page) = mentions::page(path, text) {
            write(&to.join("mentions").join(format!("{path}.html")), page)?;
        }
    }
    let questions =
        texts.get(questions::FILE).with_context(|| format!("the search needs {}, which Git does not track", questions::FILE))?;
    write(&to.join("questions.js"), questions::script(questions))
}

/// The files of text, and the paths of the others. Only what Git tracks counts, so that no stray file reaches the site.
fn read_repository() -> Result<(Files, Vec<String>)> {
    let listed = Command::new("git").args(["ls-files", "-z"]).output();
    let listed = listed.context("cannot start git, which lists the files of the site")?;
    ensure!(listed.status.success(), "the site needs a checkout of Git: {}", String::from_utf8_lossy(&listed.stderr));
    let (mut texts, mut others) = (Files::new(), Vec::new());
    for path in String::from_utf8_lossy(&listed.stdout).split_terminator('\0').filter(|path| Path::new(path).is_file()) {
        match String::from_utf8(fs::read(path).with_context(|| format!("cannot read {path}"))?) {
            Ok(text) => _ = texts.insert(path.to_owned(), text),
            Err(_) => others.push(path.to_owned()),
        }
    }
    Ok((texts, others))
}

fn write(file: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::create_dir_all(file.parent().unwrap_or(file))?;
    fs::write(file, content).with_context(|| format!("cannot write {}", file.display()))
}
