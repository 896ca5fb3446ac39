//! The folder of a new component, which is whole or not there at all.

use std::fs;
use std::path::{Path, PathBuf};

use crate::failure::Failure;

/// A folder that is being filled. Dropping it removes all that was written, unless it is finished.
pub(super) struct NewFolder<'a> {
    path: &'a Path,
    /// The folder and those around it, as far as they were missing. The innermost is the first.
    missing: Vec<PathBuf>,
    /// Whether all that is in the folder is unfinished work of this program.
    owns_contents: bool,
}

impl<'a> NewFolder<'a> {
    /// Accepts a folder that is missing or empty.
    pub(super) fn begin(path: &'a Path) -> Result<Self, Failure> {
        let missing = path.ancestors().take_while(|folder| folder.symlink_metadata().is_err());
        let mut new = Self { path, missing: missing.map(Path::to_owned).collect(), owns_contents: false };
        // Only then is it known which folder a path with `..` names.
        let mut entries = fs::create_dir_all(path).and_then(|()| fs::read_dir(path)).map_err(|why| cannot_write(path, &why))?;
        if entries.next().is_some() {
            return Err(Failure::usage(format!("{} exists and is not empty: give another name", path.display())));
        }
        new.owns_contents = true;
        Ok(new)
    }

    /// Writes a file at a path within the folder.
    pub(super) fn write(&self, file: &str, contents: impl AsRef<[u8]>) -> Result<(), Failure> {
        let file = self.path.join(file);
        let written = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&file, contents));
        written.map_err(|why| cannot_write(&file, &why))
    }

    pub(super) fn finish(mut self) {
        self.owns_contents = false;
        self.missing.clear();
    }
}

impl Drop for NewFolder<'_> {
    fn drop(&mut self) {
        // The user gets the error that has led here, which says more than these could.
        for entry in fs::read_dir(self.path).into_iter().filter(|_| self.owns_contents).flatten().flatten() {
            let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
        }
        for folder in &self.missing {
            let _ = fs::remove_dir(folder);
        }
    }
}

fn cannot_write(path: &Path, why: &std::io::Error) -> Failure {
    Failure::system(&format!("cannot write {}", path.display()), why)
}
