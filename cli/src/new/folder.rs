//! The folder of a new component, which is whole or not there at all.

use std::fs;
use std::path::Path;

use bellwether::own_files::{FileError, Unfinished};

use crate::failure::Failure;

/// A folder that is being filled. Dropping it removes all that was written, unless it is finished.
pub(super) struct NewFolder<'a> {
    path: &'a Path,
    created: Unfinished,
}

impl<'a> NewFolder<'a> {
    /// Accepts a folder that is missing or empty.
    pub(super) fn begin(path: &'a Path) -> Result<Self, Failure> {
        let mut created = Unfinished::default();
        // Only then is it known which folder a path with `..` names.
        created.create_folders(path).map_err(|why| failure(&why))?;
        let mut entries = fs::read_dir(path).map_err(|why| Failure::system(&format!("cannot read {}", path.display()), &why))?;
        if entries.next().is_some() {
            return Err(Failure::usage(format!("{} exists and is not empty: give another name", path.display())));
        }
        Ok(Self { path, created })
    }

    /// Writes a file at a path that begins in the folder.
    pub(super) fn write(&mut self, file: &str, contents: impl AsRef<[u8]>) -> Result<(), Failure> {
        let file = self.path.join(file);
        let folder = self.created.create_folders(file.parent().unwrap_or(self.path));
        folder.and_then(|()| self.created.write(&file, contents.as_ref())).map_err(|why| failure(&why))
    }

    pub(super) fn finish(self) {
        self.created.finish();
    }
}

fn failure(error: &FileError) -> Failure {
    Failure::of_file(error, "give another name")
}
