//! `bellwether wit`: the contract between hosts, guests and stages, as files.

use std::path::PathBuf;

use bellwether::own_files::{self, FileError, Replace};
use clap::Args;

use crate::failure::Failure;

/// Writes the WIT files of locks, caches and stages.
///
/// They are what the bindings of a component in any language are generated from: the package `bellwether:core` and, under `deps`, what it
/// uses of WASI. The folder `sync` has the package `bellwether:sync`, with the same imports for guests that are not asynchronous. Rust
/// components use the crate `bellwether-guest` and do not need them. Files that differ are not replaced without --force.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bellwether wit wit
  bellwether wit wit --force     after an upgrade")]
pub(crate) struct Options {
    /// The directory for the files. It is created if it does not exist.
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Replaces files that differ.
    #[arg(short, long)]
    force: bool,
}

/// The version of the packages.
pub(crate) const VERSION: &str = "1.4.0";

macro_rules! contents {
    ($($file:literal),*) => { &[$(($file, include_str!(concat!("../wit/", $file)))),*] };
}

/// The files with their paths within the directory.
pub(crate) const FILES: &[(&str, &str)] = contents![
    "cache.wit",
    "deps/wasi-cli.wit",
    "lock.wit",
    "stages.wit",
    "sync/cache.wit",
    "sync/lock.wit",
    "sync/types.wit",
    "sync/worlds.wit",
    "types.wit",
    "worlds.wit"
];

/// The files of each package that this program has. A package comes before those that it uses.
pub(crate) fn packages() -> [Vec<(&'static str, &'static str)>; 3] {
    let folder_of = |path: &'static str| path.rsplit_once('/').map_or("", |(folder, _)| folder);
    ["sync", "", "deps"].map(|folder| FILES.iter().filter(|(path, _)| folder_of(path) == folder).copied().collect())
}

/// Performs [`Options`].
pub(crate) fn write(options: &Options) -> Result<u8, Failure> {
    let replace = if options.force { Replace::Anything } else { Replace::Nothing };
    let files = || FILES.iter().map(|(name, text)| (options.directory.join(name), text.as_bytes()));
    files().try_for_each(|(path, text)| own_files::check(&path, text, replace)).map_err(|error| match error {
        FileError::Foreign(path) => {
            Failure::usage(format!("{} exists and differs, so nothing was written: give --force to replace it", path.display()))
        }
        FileError::Failed(..) => failure(&error),
    })?;
    for (path, text) in files() {
        let folder = path.parent().map_or(Ok(()), own_files::create_folders);
        folder.and_then(|()| own_files::write(&path, text, replace)).map_err(|why| failure(&why))?;
    }
    Ok(0)
}

fn failure(error: &FileError) -> Failure {
    Failure::of_file(error, "give --force to replace it")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn wit_files_are_all_included() {
        let names = |directory: &str| {
            let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("wit").join(directory)).unwrap();
            let paths = entries.map(|entry| entry.unwrap().path()).filter(|path| path.extension().is_some_and(|it| it == "wit"));
            paths.map(|path| format!("{directory}{}", path.file_name().unwrap().display())).collect::<Vec<_>>()
        };
        let mut found = [names(""), names("deps/"), names("sync/")].concat();
        found.sort();
        assert_eq!(found, FILES.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        assert!(FILES[0].1.starts_with(&format!("package bellwether:core@{VERSION};")));
    }
}
