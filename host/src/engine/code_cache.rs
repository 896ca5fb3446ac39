//! The cache of compiled code on disk.
//!
//! wasmtime's own cache runs whatever it finds, and does not report a failed write. Here a file has a SHA-256 of its name and its
//! contents, and then the code as one frame of Zstandard.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use sha2::{Digest as _, Sha256};
use wasmtime::Engine;

use super::code_eviction;
use crate::component_info::ComponentDigest;
use crate::error::{Error, Invalid};
use crate::files::own_files::{FileError, OwnFolder};
use crate::system::files::user_cache_directory;

/// Where compiled code is kept between starts, and the components that were pulled from registries.
///
/// The code is in a folder `bellwether-code` within the directory, and nothing else there is touched. Its size is
/// [`CompileLimits::cache_size`](field@super::CompileLimits::cache_size).
///
/// Write access to this directory allows running code in this process. Protect it as you protect the program itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum CodeCache {
    /// In the user's cache directory. If the user has none, nothing is kept.
    #[default]
    User,
    /// In this directory, which is created if necessary. If it exists and is read-only, no new code is kept.
    Directory(PathBuf),
    /// Nowhere: all components are compiled at each start.
    Off,
}

/// A code cache that is in use.
#[derive(Debug, Clone)]
pub(crate) struct OpenCodeCache {
    folder: OwnFolder,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    parts_found: AtomicUsize,
    parts_compiled: AtomicUsize,
    components_found: AtomicUsize,
}

/// The file for the code of one part.
pub(super) struct CodeFile<'a> {
    cache: &'a OpenCodeCache,
    name: String,
}

const FOLDER: &str = "bellwether-code";

impl CodeCache {
    /// Opens the cache; `None` if there is none.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the given directory cannot be used.
    pub(crate) fn open(&self) -> Result<Option<OpenCodeCache>, Error> {
        let (directory, is_named) = match (self, user_cache_directory()) {
            (Self::Off, _) => return Ok(None),
            (Self::Directory(directory), _) => (directory.clone(), true),
            (Self::User, Some(directory)) => (directory, false),
            (Self::User, None) => {
                tracing::warn!("compiled code is not cached, because there is no user cache directory");
                return Ok(None);
            }
        };
        match OpenCodeCache::within(&directory) {
            Ok(cache) => Ok(Some(cache)),
            Err(why) if !is_named || directory.is_dir() && is_read_only(&why) => {
                tracing::warn!("compiled code is not cached: {why}");
                Ok(None)
            }
            Err(why) => {
                let remedy = match why {
                    FileError::Foreign(_) => "move that away, or name another directory",
                    FileError::Failed(..) => "name a directory that can be written, or turn it off",
                };
                let what = format!("code cache {}", directory.display());
                Err(Invalid::Config { what, why: format!("cannot be used ({why}): {remedy}") }.into())
            }
        }
    }
}

impl OpenCodeCache {
    fn within(directory: &Path) -> Result<Self, FileError> {
        // The process may change its directory.
        let directory = std::path::absolute(directory).map_err(|why| FileError::Failed(directory.to_owned(), why))?;
        Ok(Self { folder: OwnFolder::open(directory.join(FOLDER))?, counts: Arc::default() })
    }

    pub(super) fn file_for(&self, engine: &Engine, source: ComponentDigest) -> CodeFile<'_> {
        // It covers the exact version of wasmtime, its settings, and the instructions of the processor.
        let mut settings = DefaultHasher::new();
        engine.precompile_compatibility_hash().hash(&mut settings);
        CodeFile { cache: self, name: format!("code-{:016x}-{source}", settings.finish()) }
    }

    /// How often all code of a component was found.
    pub(crate) fn hits(&self) -> usize {
        self.counts.components_found.load(Relaxed)
    }

    /// Runs the compilation of one component, and tells whether this process has added code meanwhile. Code that another
    /// process has just compiled `is_new`, and is no hit.
    pub(super) fn observe<T>(&self, is_new: bool, compile: impl FnOnce() -> T) -> (T, bool) {
        let (hits, misses) = (self.counts.parts_found.load(Relaxed), self.counts.parts_compiled.load(Relaxed));
        let compiled = compile();
        let has_added = self.counts.parts_compiled.load(Relaxed) != misses;
        if !is_new && !has_added && self.counts.parts_found.load(Relaxed) != hits {
            self.counts.components_found.fetch_add(1, Relaxed);
        }
        (compiled, has_added)
    }

    /// The directory with which another process opens the same cache.
    pub(super) fn directory(&self) -> &Path {
        self.folder.path().parent().unwrap_or(self.folder.path())
    }

    /// The file of a mark with this name.
    pub(super) fn mark(&self, name: &str) -> PathBuf {
        self.folder.path().join(code_eviction::CODE).join(code_eviction::MARKS).join(name)
    }

    /// The file with this name for something that was pulled from a registry.
    #[cfg(feature = "oci")]
    pub(crate) fn pulled(&self, name: &str) -> PathBuf {
        self.folder.path().join(code_eviction::CODE).join(code_eviction::PULLED).join(name)
    }

    #[cfg(feature = "oci")]
    pub(crate) fn folder(&self) -> &OwnFolder {
        &self.folder
    }

    /// Deletes the code that was not used for the longest time, until the rest fits into this many bytes.
    pub(crate) fn shrink_to(&self, size: u64) {
        code_eviction::shrink(&self.folder, size);
    }
}

impl CodeFile<'_> {
    /// Gives `load` exactly the bytes that were written. `None` if the file is missing or damaged.
    pub(super) fn read<T>(&self, load: impl FnOnce(&[u8]) -> wasmtime::Result<T>) -> Option<T> {
        let path = self.path();
        let contents = std::fs::read(&path).ok()?;
        let verified = self.verified(&contents);
        let loaded =
            verified.ok_or_else(|| wasmtime::Error::msg("it is damaged")).and_then(|code| load(&zstd::decode_all(code)?));
        let loaded =
            loaded.inspect_err(|why| tracing::warn!(file = %path.display(), "cached code is compiled again: {why:#}")).ok()?;
        self.cache.folder.touch(&path);
        self.cache.counts.parts_found.fetch_add(1, Relaxed);
        Some(loaded)
    }

    /// A load works without the cache, so a failure is only logged.
    pub(super) fn write(&self, code: wasmtime::Result<Vec<u8>>) {
        self.cache.counts.parts_compiled.fetch_add(1, Relaxed);
        let written = code.and_then(|code| {
            let code = zstd::bulk::compress(&code, zstd::DEFAULT_COMPRESSION_LEVEL)?;
            Ok(self.cache.folder.write(&self.path(), &[&self.checksum(&code), code.as_slice()].concat())?)
        });
        if let Err(why) = written {
            tracing::warn!("compiled code is not cached, so the next start compiles it again: {why:#}");
        }
    }

    pub(super) fn is_intact(&self) -> bool {
        std::fs::read(self.path()).is_ok_and(|contents| self.verified(&contents).is_some())
    }

    fn verified<'a>(&self, contents: &'a [u8]) -> Option<&'a [u8]> {
        contents.split_first_chunk().and_then(|(checksum, code)| (*checksum == self.checksum(code)).then_some(code))
    }

    fn path(&self) -> PathBuf {
        self.cache.folder.path().join(code_eviction::CODE).join(code_eviction::COMPILED).join(&self.name)
    }

    /// With the name, so that a file in the place of another is noticed too.
    fn checksum(&self, code: &[u8]) -> [u8; 32] {
        Sha256::new().chain_update(&self.name).chain_update(code).finalize().into()
    }
}

fn is_read_only(error: &FileError) -> bool {
    matches!(error, FileError::Failed(_, why) if matches!(why.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem))
}
