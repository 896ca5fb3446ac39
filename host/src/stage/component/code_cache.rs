//! The cache of compiled code on disk.

use std::path::PathBuf;

use wasmtime::{Cache, CacheConfig};

use crate::error::{Error, Invalid};

/// Where compiled code is kept between starts.
///
/// Write access to this directory allows running code in this process. Protect it as you protect the program itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum CodeCache {
    /// In the user's cache directory, in the same place as wasmtime's own cache. If the user has none, nothing is kept.
    #[default]
    User,
    /// In this directory, which is created if necessary.
    Directory(PathBuf),
    /// Nowhere: all components are compiled at each start.
    Off,
}

impl CodeCache {
    /// Opens the cache; `None` if there is none.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the given directory cannot be used.
    pub(crate) fn open(&self) -> Result<Option<Cache>, Error> {
        let mut config = CacheConfig::new();
        // Otherwise the 256th use of an entry compresses it again, which takes over 150 MB in a running service.
        config.with_optimized_compression_level(config.baseline_compression_level());
        match self {
            Self::Off => return Ok(None),
            Self::User => {
                return Ok(match Cache::new(config) {
                    Ok(cache) => Some(cache),
                    Err(error) => {
                        tracing::warn!("compiled code is not cached, because there is no user cache directory: {error:#}");
                        None
                    }
                });
            }
            Self::Directory(directory) => {
                // wasmtime accepts only absolute paths.
                let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
                config.with_directory(absolute);
            }
        }
        Cache::new(config).map(Some).map_err(|error| {
            let what = match self {
                Self::Directory(directory) => format!("code cache {}", directory.display()),
                Self::User | Self::Off => "code cache".to_owned(),
            };
            Invalid::Config {
                what,
                why: format!("cannot be used ({error:#}): name a directory that can be written, or turn it off"),
            }
            .into()
        })
    }
}
