//! `bellwether wit`: the contract between hosts, guests and stages, as files.

use std::fs;
use std::path::{Path, PathBuf};

use bellwether::own_files::{self, FileError, Replace};
use clap::{Args, ValueEnum};

use crate::failure::Failure;
use crate::output;

/// Writes the WIT files of locks, caches and stages.
///
/// They are what the bindings of a component in any language are generated from: the package `bellwether:core` and, under `deps`, what it
/// uses of WASI. The folder `sync` has the package `bellwether:sync`, with the same imports for guests that are not asynchronous. Rust
/// components use the crate `bellwether-guest` and do not need them. Files that differ are not replaced without --force.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bellwether wit wit
  bellwether wit wit --force              after an upgrade
  bellwether wit wit --contract 0.2.1     for a world that names this version")]
pub(crate) struct Options {
    /// The directory for the files. It is created if it does not exist.
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Replaces files that differ.
    #[arg(short, long)]
    force: bool,

    /// The version of the packages. By default DIR keeps its version, or gets 0.2.1 for an earlier one. A new DIR gets 1.3.0.
    #[arg(long, value_name = "VERSION")]
    contract: Option<Contract>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Contract {
    #[value(name = "1.3.0")]
    Present,
    #[value(name = "1.2.0")]
    V1_2,
    #[value(name = "1.1.0")]
    V1_1,
    #[value(name = "1.0.0")]
    V1_0,
    #[value(name = "0.2.1")]
    V0_2,
}

macro_rules! contents {
    // The files of the versions 1.x.
    ($folder:literal) => {
        contents![$folder:
            "cache.wit", "deps/wasi-cli.wit", "lock.wit", "stages.wit", "sync/cache.wit", "sync/lock.wit", "sync/types.wit",
            "sync/worlds.wit", "types.wit", "worlds.wit"
        ]
    };
    ($folder:literal: $($file:literal),*) => { &[$(($file, include_str!(concat!("../wit/", $folder, $file)))),*] };
}

/// The files with their paths within the directory.
pub(crate) const FILES: &[(&str, &str)] = contents![""];
const FILES_1_2: &[(&str, &str)] = contents!["previous/1.2.0/"];
const FILES_1_1: &[(&str, &str)] = contents!["previous/1.1.0/"];
const FILES_1_0: &[(&str, &str)] = contents!["previous/1.0.0/"];

const FILES_0_2: &[(&str, &str)] = contents!["previous/0.2.1/":
    "cache.wit", "deps/wasi-cli.wit", "lock.wit", "multi-lock.wit", "read-write-lock.wit", "semaphore.wit", "stages.wit",
    "sync/cache.wit", "sync/lock.wit", "sync/multi-lock.wit", "sync/read-write-lock.wit", "sync/semaphore.wit", "sync/types.wit",
    "sync/worlds.wit", "types.wit", "worlds.wit"
];

/// The files of each package that this program has. A package comes before those that it uses.
pub(crate) fn packages() -> Vec<Vec<(&'static str, &'static str)>> {
    let folder_of = |path: &'static str| path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let package = |files: &[(&'static str, &'static str)], folder| {
        files.iter().filter(|(path, _)| folder_of(path) == folder).copied().collect()
    };
    ["sync", "", "deps"]
        .into_iter()
        .flat_map(|folder| [FILES, FILES_1_2, FILES_1_1, FILES_1_0, FILES_0_2].map(|files| package(files, folder)))
        .collect()
}

/// Performs [`Options`].
pub(crate) fn write(options: &Options) -> Result<u8, Failure> {
    let contract = match options.contract.unwrap_or_else(|| contract_of(&options.directory)) {
        Contract::Present => FILES,
        Contract::V1_2 => FILES_1_2,
        Contract::V1_1 => FILES_1_1,
        Contract::V1_0 => FILES_1_0,
        Contract::V0_2 => FILES_0_2,
    };
    let replace = if options.force { Replace::Anything } else { Replace::Nothing };
    let files = || contract.iter().map(|(name, text)| (options.directory.join(name), text.as_bytes()));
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
    // Tools refuse a folder whose files name different versions.
    for (name, text) in FILES_0_2.iter().filter(|(name, _)| contract.iter().all(|(other, _)| other != name)) {
        let is_ours = |found: &[u8]| found == text.as_bytes() || found == text.replace("@0.2.1;", "@0.2.0;").as_bytes();
        match own_files::remove(&options.directory.join(name), &is_ours) {
            Err(FileError::Foreign(path)) => {
                output::note(&format!("{} is no part of this version, but has changes: move it away yourself", path.display()));
            }
            removed => removed.map_err(|why| failure(&why))?,
        }
    }
    Ok(0)
}

/// A world names the exact version of a package, so a directory keeps its version.
fn contract_of(directory: &Path) -> Contract {
    let file = directory.join("types.wit");
    let text = if file.is_file() { fs::read_to_string(file).unwrap_or_default() } else { String::new() };
    for (start, version, contract) in [
        ("0.", "0.2.1", Contract::V0_2),
        ("1.0.", "1.0.0", Contract::V1_0),
        ("1.1.", "1.1.0", Contract::V1_1),
        ("1.2.", "1.2.0", Contract::V1_2),
    ] {
        if text.contains(&format!("package bellwether:core@{start}")) {
            output::note(&format!(
                "{} stays at version {version}: give --contract 1.3.0 --force to change that",
                directory.display()
            ));
            return contract;
        }
    }
    Contract::Present
}

fn failure(error: &FileError) -> Failure {
    Failure::of_file(error, "give --force to replace it")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn wit_files_are_all_included() {
        for (version, files) in [
            ("wit", FILES),
            ("wit/previous/1.2.0", FILES_1_2),
            ("wit/previous/1.1.0", FILES_1_1),
            ("wit/previous/1.0.0", FILES_1_0),
            ("wit/previous/0.2.1", FILES_0_2),
        ] {
            let names = |directory: &str| {
                let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(version).join(directory)).unwrap();
                let paths =
                    entries.map(|entry| entry.unwrap().path()).filter(|path| path.extension().is_some_and(|it| it == "wit"));
                paths.map(|path| format!("{directory}{}", path.file_name().unwrap().display())).collect::<Vec<_>>()
            };
            let mut found = [names(""), names("deps/"), names("sync/")].concat();
            found.sort();
            assert_eq!(found, files.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        }
    }
}
