//! Writes the generated files of this workspace. They are in the repository, so that users do not run generators.
//!
//! This is not part of `xtask`, because every other chore would wait for wit-bindgen to compile.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

mod blocking_api;
mod guest_bindings;
mod wit;

/// The texts of files, by their path in a folder.
type Files = BTreeMap<PathBuf, String>;

/// Makes the files of a folder. It gets the root of the workspace.
type Generator = fn(&Path) -> Result<Files>;

/// The generated folders. Later ones are made from earlier ones.
const FOLDERS: [(&str, Generator); 4] = [
    ("wit/sync", wit::sync_package),
    ("host/wit", wit::core_package),
    ("guest-sdk/src/bindings", guest_bindings::generate),
    ("guest-sdk/src/blocking/generated", blocking_api::generate),
];

fn main() -> Result<()> {
    for (folder, generate) in FOLDERS {
        let (folder, new) = (root().join(folder), generate(&root())?);
        fs::create_dir_all(&folder)?;
        let old = read_folder(&folder)?;
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            fs::remove_file(folder.join(name))?;
        }
        // Cargo would compile a file again that is written without a change.
        for (name, text) in new.iter().filter(|(name, text)| old.get(*name) != Some(text)) {
            let path = folder.join(name);
            fs::create_dir_all(path.parent().unwrap_or(&folder))?;
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
    }
    Ok(())
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Reads the WIT and Rust files of a folder and its subfolders.
fn read_folder(folder: &Path) -> Result<Files> {
    let mut files = Files::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let entry = entry?;
        let (name, path) = (PathBuf::from(entry.file_name()), entry.path());
        if path.is_dir() {
            files.extend(read_folder(&path)?.into_iter().map(|(inner, text)| (name.join(inner), text)));
        } else if path.extension().is_some_and(|extension| extension == "wit" || extension == "rs") {
            files.insert(name, fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_are_up_to_date() -> Result<()> {
        for (folder, generate) in FOLDERS {
            assert!(read_folder(&root().join(folder))? == generate(&root())?, "{folder} differs: run `cargo xtask wit`");
        }
        Ok(())
    }
}
