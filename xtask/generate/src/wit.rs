//! The WIT packages that are made from `wit/`.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::{Files, read_folder};

/// The files of `wit/` that define what guests can import.
const FILES: [&str; 3] = ["cache.wit", "lock.wit", "types.wit"];

const WORLDS: &str = "worlds.wit";

/// A copy of `bellwether:core` for the library. A crate has to contain what it is built from, and not every checkout has links.
pub(crate) fn core_package(root: &Path) -> Result<Files> {
    let mut files = read_folder(&root.join("wit"))?;
    files.retain(|name, _| !name.starts_with("sync"));
    Ok(files)
}

/// `bellwether:sync`: the imports of `bellwether:core` without `async`.
///
/// A guest whose exports are synchronous cannot wait for an asynchronous import, and many tools read no folder in which the word
/// `async` occurs. So the package has a folder of its own. It is generated, so that both packages always offer the same.
pub(crate) fn sync_package(root: &Path) -> Result<Files> {
    let wit = root.join("wit");
    let read = |name: &str| fs::read_to_string(wit.join(name)).with_context(|| format!("cannot read {name}"));
    let mut files = Files::new();
    for name in FILES {
        files.insert(name.into(), without_async(&read(name)?)?);
    }
    let worlds = read(WORLDS)?;
    // The other worlds export something. They need `wasi:cli`, or are synchronous already.
    let end = worlds.find("\n}\n").context("worlds.wit has no world")? + "\n}\n".len();
    files.insert(WORLDS.into(), without_async(&worlds[..end])?);
    Ok(files)
}

fn without_async(text: &str) -> Result<String> {
    let text = text.replacen("package bellwether:core@", "package bellwether:sync@", 1).replace("async func", "func");
    ensure!(text.starts_with("package bellwether:sync@"), "a file does not begin with the package's name");
    ensure!(!text.contains("async"), "a file has the word `async` in another place than before `func`");
    Ok(text)
}
