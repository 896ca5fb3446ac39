//! Keeps pulled manifests and components in the code cache, by their digests.

use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;

use bytes::Bytes;

use super::reference::Reference;
use crate::component_info::ComponentDigest;
use crate::engine::OpenCodeCache;

/// A digest finds only a file of its own kind.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Manifest,
    Component,
}

/// The part of the cache for one repository. All its functions block the thread.
///
/// A digest is no secret. If repositories shared their files, a manifest in one could name a component of any other.
#[derive(Debug, Clone)]
pub(super) struct RepositoryCache {
    cache: OpenCodeCache,
    repository: ComponentDigest,
    size: u64,
}

impl RepositoryCache {
    /// `size` is that of all pulled files together.
    pub(super) fn new(cache: OpenCodeCache, reference: &Reference, size: u64) -> Self {
        let repository = ComponentDigest::of(format!("{}/{}", reference.registry(), reference.repository()).as_bytes());
        Self { cache, repository, size }
    }

    /// `None` also for a file that is damaged, or has more than `max` bytes.
    pub(super) fn get(&self, kind: Kind, digest: ComponentDigest, max: u64) -> Option<Bytes> {
        let (path, mut bytes) = (self.path(kind, digest), Vec::new());
        File::open(&path).ok()?.take(max).read_to_end(&mut bytes).ok()?;
        (ComponentDigest::of(&bytes) == digest).then(|| {
            self.cache.folder().touch(&path);
            bytes.into()
        })
    }

    /// A load works without the cache, so a failure is only logged.
    pub(super) fn put(&self, kind: Kind, digest: ComponentDigest, bytes: &[u8]) {
        match self.cache.folder().write(&self.path(kind, digest), bytes) {
            Ok(()) => self.cache.shrink_to(self.size),
            Err(why) => tracing::warn!("a pulled component is not cached, so its next start needs the registry: {why}"),
        }
    }

    fn path(&self, kind: Kind, digest: ComponentDigest) -> PathBuf {
        let kind = match kind {
            Kind::Manifest => "manifest",
            Kind::Component => "component",
        };
        self.cache.pulled(&format!("{kind}-{}-{digest}", self.repository))
    }
}
