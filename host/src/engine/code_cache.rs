//! The cache of compiled code on disk.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use wasmtime::{Cache, CacheConfig};

use super::code_eviction;
use crate::error::{Error, Invalid};
use crate::own_files::{self, FileError, OwnFolder, Replace};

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
    wasmtime: Cache,
    /// wasmtime counts each part of a component.
    components_found: Arc<AtomicUsize>,
}

const FOLDER: &str = "bellwether-code";

/// wasmtime's own cleanup deletes all that it does not recognise, and the end of a compiler's process cuts it short. It does not
/// begin while a file with such a name is younger than its interval.
const NO_CLEANUP: &str = ".cleanup.wip-never";
const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

impl CodeCache {
    /// Opens the cache; `None` if there is none.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the given directory cannot be used.
    pub(crate) fn open(&self) -> Result<Option<OpenCodeCache>, Error> {
        let (directory, is_named) = match (self, user_directory()) {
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
        // wasmtime accepts only absolute paths.
        let directory = std::path::absolute(directory).map_err(|why| FileError::Failed(directory.to_owned(), why))?;
        let folder = OwnFolder::open(directory.join(FOLDER))?;
        // If another process was faster, the file is there. If the folder is read-only, wasmtime cannot delete anything either.
        let _ = own_files::write(&folder.path().join(NO_CLEANUP), b"", Replace::Nothing);
        let mut config = CacheConfig::new();
        config
            .with_directory(folder.path())
            .with_cleanup_interval(CENTURY)
            .with_allowed_clock_drift_for_files_from_future(CENTURY);
        // Otherwise the 256th use of an entry compresses it again, which takes over 150 MB in a running service.
        config.with_optimized_compression_level(config.baseline_compression_level());
        let failed = |why| FileError::Failed(folder.path().to_owned(), std::io::Error::other(format!("{why:#}")));
        Ok(Self { wasmtime: Cache::new(config).map_err(failed)?, folder, components_found: Arc::default() })
    }

    /// The same cache, for an engine.
    pub(crate) fn for_engine(&self) -> Cache {
        self.wasmtime.clone()
    }

    /// How often all code of a component was found.
    pub(crate) fn hits(&self) -> usize {
        self.components_found.load(Relaxed)
    }

    /// Runs the compilation of one component, and tells whether this process has added code meanwhile.
    pub(super) fn observe<T>(&self, compile: impl FnOnce() -> T) -> (T, bool) {
        let (hits, misses) = (self.wasmtime.cache_hits(), self.wasmtime.cache_misses());
        let compiled = compile();
        let has_added = self.wasmtime.cache_misses() != misses;
        if !has_added && self.wasmtime.cache_hits() != hits {
            self.components_found.fetch_add(1, Relaxed);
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

fn is_read_only(error: &FileError) -> bool {
    matches!(error, FileError::Failed(_, why) if matches!(why.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem))
}

fn user_directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let in_home = |folder| std::env::home_dir().filter(|home| home.is_absolute()).map(|home| home.join(folder));
    if cfg!(windows) {
        variable("LOCALAPPDATA")
    } else if cfg!(target_os = "macos") {
        in_home("Library/Caches")
    } else {
        variable("XDG_CACHE_HOME").or_else(|| in_home(".cache"))
    }
}
