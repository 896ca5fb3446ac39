//! Writes and deletes files at paths that a user names. What bellwether has not written is never deleted, and is replaced only if the
//! user asks for that.
//!
//! The library and the command line change no file in any other way. This module is public for the command line only.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use crate::system::files::{create_private, is_stream};

/// Why a file or a folder was not written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// Something of the user is in the way. The caller knows the remedy.
    #[error("{} exists, and bellwether has not created it", .0.display())]
    Foreign(PathBuf),
    /// The system refused.
    #[error("cannot write {path}: {why}", path = .0.display(), why = .1)]
    Failed(PathBuf, io::Error),
}

/// Which file may be replaced, besides an empty one.
#[derive(Clone, Copy)]
pub enum Replace<'a> {
    /// None.
    Nothing,
    /// One that this function recognises by its contents.
    Recognised(&'a dyn Fn(&[u8]) -> bool),
    /// Any, because the user has said so.
    Anything,
}

/// No file of ours is larger, so more is not read to recognise one.
const LARGEST: u64 = 16 << 20;

/// What is at a path that may be written.
#[derive(Debug, PartialEq, Eq)]
enum Found {
    Nothing,
    SameContents,
    Replaceable,
}

/// Fails if [`write()`] would refuse. A command with several files checks all of them before it writes one.
///
/// # Errors
/// [`FileError::Foreign`] for a file that may not be replaced.
pub fn check(path: &Path, contents: &[u8], replace: Replace<'_>) -> Result<(), FileError> {
    examine(path, contents, replace).map(drop)
}

/// Writes a file. A link stays, and the rule applies to the file that it leads to.
///
/// # Errors
/// As [`check`], and if the system refuses.
pub fn write(path: &Path, contents: &[u8], replace: Replace<'_>) -> Result<(), FileError> {
    match examine(path, contents, replace)? {
        Found::SameContents => Ok(()),
        Found::Replaceable => fs::write(path, contents).map_err(failed(path)),
        Found::Nothing => {
            let mut new = Unfinished::default();
            new.write(path, contents).map(|()| new.finish())
        }
    }
}

/// Writes a new file that only its owner can read.
///
/// # Errors
/// As [`PrivateDraft::begin`].
pub fn write_private(path: &Path, contents: &[u8]) -> Result<(), FileError> {
    if examine(path, contents, Replace::Nothing)? == Found::SameContents {
        return Ok(());
    }
    PrivateDraft::begin(path, Replace::Nothing)?.finish(contents, Replace::Nothing)
}

/// Deletes a file that `is_ours` recognises by its contents. A missing file is no error.
///
/// # Errors
/// [`FileError::Foreign`] for anything else, also for a link.
pub fn remove(path: &Path, is_ours: &dyn Fn(&[u8]) -> bool) -> Result<(), FileError> {
    let found = match path.symlink_metadata() {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
        found => found.map_err(failed(path))?,
    };
    if found.is_file() && read(path).is_ok_and(|contents| is_ours(&contents)) {
        return fs::remove_file(path).map_err(failed(path));
    }
    Err(FileError::Foreign(path.to_owned()))
}

/// Deletes a Unix socket on which no process listens. Anything else stays.
#[cfg(unix)]
pub fn remove_dead_socket(path: &Path) {
    use std::os::unix::fs::FileTypeExt as _;
    let is_dead = || std::os::unix::net::UnixStream::connect(path).is_err_and(|why| why.kind() == ErrorKind::ConnectionRefused);
    if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket()) && is_dead() {
        // The next attempt to listen there reports the obstacle.
        let _ = fs::remove_file(path);
    }
}

/// Creates a folder and those around it, as far as they are missing.
///
/// # Errors
/// If the system refuses.
pub fn create_folders(path: &Path) -> Result<(), FileError> {
    fs::create_dir_all(path).map_err(failed(path))
}

fn examine(path: &Path, contents: &[u8], replace: Replace<'_>) -> Result<Found, FileError> {
    match path.symlink_metadata() {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(Found::Nothing),
        found => found.map_err(failed(path))?,
    };
    let old = match path.metadata() {
        Ok(found) if found.is_dir() => return Err(failed(path)(ErrorKind::IsADirectory.into())),
        // A terminal or a pipe has no contents to lose.
        Ok(found) if is_stream(&found) => return Ok(Found::Replaceable),
        Ok(found) if found.is_file() && found.len() <= LARGEST => read(path).ok(),
        Ok(_) | Err(_) => None,
    };
    match (old, replace) {
        (Some(old), _) if old == contents => Ok(Found::SameContents),
        (Some(old), _) if old.is_empty() => Ok(Found::Replaceable),
        (Some(old), Replace::Recognised(is_ours)) if is_ours(&old) => Ok(Found::Replaceable),
        (_, Replace::Anything) => Ok(Found::Replaceable),
        _ => Err(FileError::Foreign(path.to_owned())),
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    File::open(path)?.take(LARGEST).read_to_end(&mut contents).map(|_| contents)
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> FileError {
    move |why| FileError::Failed(path.to_owned(), why)
}

/// The files and folders that were created so far. Dropping it removes these and nothing else, unless it is finished.
#[derive(Debug, Default)]
pub struct Unfinished {
    files: Vec<PathBuf>,
    /// The outermost is the first.
    folders: Vec<PathBuf>,
}

impl Unfinished {
    /// Creates a folder and those around it, as far as they are missing.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn create_folders(&mut self, path: &Path) -> Result<(), FileError> {
        let mut folder = PathBuf::new();
        // One at a time: before that, it is not known which folder a path with `..` names.
        for part in path.components() {
            folder.push(part);
            match fs::create_dir(&folder) {
                Ok(()) => self.folders.push(folder.clone()),
                Err(_) if folder.is_dir() => {}
                Err(why) => return Err(failed(path)(why)),
            }
        }
        Ok(())
    }

    /// Writes a file that does not exist yet.
    ///
    /// # Errors
    /// [`FileError::Foreign`] if it exists.
    pub fn write(&mut self, path: &Path, contents: &[u8]) -> Result<(), FileError> {
        let mut file = File::create_new(path).map_err(|why| match why.kind() {
            ErrorKind::AlreadyExists => FileError::Foreign(path.to_owned()),
            _ => failed(path)(why),
        })?;
        self.files.push(path.to_owned());
        file.write_all(contents).map_err(failed(path))
    }

    /// Keeps all that was created.
    pub fn finish(mut self) {
        self.files.clear();
        self.folders.clear();
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // The user gets the error that has led here, which says more than these could.
        for file in &self.files {
            let _ = fs::remove_file(file);
        }
        // A folder stays if somebody else has put something into it.
        for folder in self.folders.iter().rev() {
            let _ = fs::remove_dir(folder);
        }
    }
}

/// A file that only its owner can read. It gets its name when it is whole, so readers never find a part of it.
#[derive(Debug)]
pub struct PrivateDraft {
    path: PathBuf,
    draft: NamedTempFile,
}

impl PrivateDraft {
    /// Prepares the file, so that a command can fail before it does anything else.
    ///
    /// # Errors
    /// As [`write()`]. A link or a device is foreign too: the file would take its place.
    pub fn begin(path: &Path, replace: Replace<'_>) -> Result<Self, FileError> {
        check_place(path, replace)?;
        Ok(Self { path: path.to_owned(), draft: draft_of(path, create_private)? })
    }

    /// Writes the file.
    ///
    /// # Errors
    /// As [`PrivateDraft::begin`], because another file may have appeared since.
    pub fn finish(mut self, contents: &[u8], replace: Replace<'_>) -> Result<(), FileError> {
        self.draft.as_file_mut().write_all(contents).map_err(failed(&self.path))?;
        check_place(&self.path, replace)?;
        self.draft.persist(&self.path).map(drop).map_err(|why| failed(&self.path)(why.error))
    }
}

/// Whether another file may be renamed to this path.
fn check_place(path: &Path, replace: Replace<'_>) -> Result<(), FileError> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file() && !found.is_dir()) {
        return Err(FileError::Foreign(path.to_owned()));
    }
    check(path, b"", replace)
}

/// A new file beside a path, with that name and a random extension. Dropping it removes the file.
fn draft_of(path: &Path, create_new: fn(&Path) -> io::Result<File>) -> Result<NamedTempFile, FileError> {
    let mut prefix = path.file_name().unwrap_or_default().to_owned();
    prefix.push(".");
    tempfile::Builder::new().prefix(&prefix).make_in(path.parent().unwrap_or(path), create_new).map_err(failed(path))
}

/// A folder that bellwether has created, and in which it may delete the files that it recognises.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct OwnFolder(PathBuf);

impl OwnFolder {
    /// The folder inside that marks it as ours.
    const MARK: &str = "created-by-bellwether";

    /// Opens the folder, and creates it if nothing has its name. Processes can do that at the same time.
    ///
    /// # Errors
    /// If the folder is somebody else's, or cannot be created.
    pub fn open(path: PathBuf) -> Result<Self, FileError> {
        if path.symlink_metadata().is_err() {
            let created = Self::create(&path);
            // Otherwise another process was faster.
            if path.symlink_metadata().is_err() {
                created?;
            }
        }
        let is_folder = |path: &Path| path.symlink_metadata().is_ok_and(|found| found.is_dir());
        if is_folder(&path) && is_folder(&path.join(Self::MARK)) { Ok(Self(path)) } else { Err(FileError::Foreign(path)) }
    }

    /// The folder gets its name last, so that nobody finds it without its mark.
    fn create(path: &Path) -> Result<(), FileError> {
        let around = path.parent().unwrap_or(path);
        create_folders(around)?;
        let draft = tempfile::tempdir_in(around).map_err(failed(path))?;
        let mark = draft.path().join(Self::MARK);
        create_folders(&mark)?;
        // Some archives leave empty folders out.
        write(&mark.join("README"), b"bellwether manages the folder around this one.\n", Replace::Nothing)?;
        fs::rename(&draft, path).map_err(failed(path))
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Deletes a file, unless a link leads from this folder to it.
    ///
    /// # Errors
    /// Those of the system.
    pub fn remove(&self, file: &Path) -> io::Result<()> {
        self.check_within(file)?;
        fs::remove_file(file)
    }

    /// Writes or replaces a file under the same rule. It gets its name when it is whole, so readers never find a part of it.
    pub(crate) fn write(&self, file: &Path, contents: &[u8]) -> Result<(), FileError> {
        self.check_within(file).map_err(failed(file))?;
        file.parent().map_or(Ok(()), create_folders)?;
        // Not a private one, because another user may run the code that an image's build has compiled.
        let mut draft = draft_of(file, |draft| File::create_new(draft))?;
        draft.as_file_mut().write_all(contents).map_err(failed(file))?;
        draft.persist(file).map(drop).map_err(|why| failed(file)(why.error))
    }

    /// The same for a file that has to outlast a crash of the machine. Its folder is directly in this one.
    ///
    /// # Errors
    /// Those of the system. The file then has its former or its new contents.
    pub fn write_durably(&self, file: &Path, contents: &[u8]) -> Result<(), FileError> {
        self.check_within(file).map_err(failed(file))?;
        file.parent().map_or(Ok(()), create_folders)?;
        let mut draft = draft_of(file, create_private)?;
        draft.write_all(contents).and_then(|()| draft.as_file().sync_all()).map_err(failed(file))?;
        draft.persist(file).map_err(|why| failed(file)(why.error))?;
        self.sync_folders_of(file).map_err(failed(file))
    }

    /// Deletes a folder in this one. Its file `first` goes before the others, and stays deleted after a crash of the machine.
    ///
    /// # Errors
    /// Those of the system. It is no error if the folder or the file is missing.
    pub fn remove_folder_of(&self, first: &Path) -> io::Result<()> {
        let unless_missing =
            |done: io::Result<()>| done.or_else(|why| if why.kind() == ErrorKind::NotFound { Ok(()) } else { Err(why) });
        unless_missing(self.remove(first).and_then(|()| self.sync_folders_of(first)))?;
        first.parent().filter(|folder| *folder != self.0).map_or(Ok(()), |folder| unless_missing(fs::remove_dir_all(folder)))
    }

    fn sync_folders_of(&self, file: &Path) -> io::Result<()> {
        file.parent().into_iter().chain([self.path()]).try_for_each(|folder| File::open(folder)?.sync_all())
    }

    /// Records that a file was used, unless the folder is read-only.
    pub(crate) fn touch(&self, file: &Path) {
        let _ = self.check_within(file).and_then(|()| crate::system::files::touch(file));
    }

    fn check_within(&self, file: &Path) -> io::Result<()> {
        let mut below = file.ancestors().take_while(|path| *path != self.0);
        if !file.starts_with(&self.0) || below.any(Path::is_symlink) {
            return Err(io::Error::other("it is not in a folder that bellwether has created"));
        }
        Ok(())
    }
}
