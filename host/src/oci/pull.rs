//! Gets a component from the cache or from its registry.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::OnceCell;

use super::cache::{Kind, RepositoryCache};
use super::layout::{Layer, MAX_MANIFEST};
use super::session::{Direction, Session};
use super::{Reference, Registries, Registry};
use crate::blocking::blocking;
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::engine::{CodeCache, CompileLimits, OpenCodeCache};
use crate::error::{Error, Invalid, RegistryFault, WrongDigest};
use crate::weak_map::WeakMap;

/// What all pulls of a runtime share. It opens nothing before the first one.
#[derive(Debug)]
pub(crate) struct Puller(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    registries: Registries,
    limits: CompileLimits,
    code_cache: CodeCache,
    open_cache: OnceLock<Result<Option<OpenCodeCache>, Error>>,
    /// By registry, repository and layer. The pulls of a roll-out share one download.
    downloads: WeakMap<(String, String, Layer), OnceCell<Bytes>>,
}

/// One pull from a registry that may be contacted.
#[derive(Clone)]
pub(crate) struct Pull {
    shared: Arc<Shared>,
    registry: Registry,
    reference: Reference,
    pin: Option<ComponentDigest>,
}

impl Puller {
    pub(crate) fn new(registries: Registries, code_cache: CodeCache, limits: CompileLimits) -> Self {
        let (open_cache, downloads) = (OnceLock::new(), WeakMap::default());
        Self(Arc::new(Shared { registries, limits, code_cache, open_cache, downloads }))
    }

    /// A registry that is not listed is refused even if the cache has its component.
    pub(crate) fn prepare(&self, reference: Reference, pin: Option<ComponentDigest>) -> Result<Pull, Error> {
        let registry = self.0.registries.find(&reference).map_err(|why| reference.error(why))?;
        Ok(Pull { shared: Arc::clone(&self.0), registry, reference, pin })
    }
}

impl Pull {
    /// The component, if a digest names it and the cache has it. A tag alone is never answered here, because it may have moved.
    /// This blocks the thread.
    pub(crate) fn find_in_cache(&self) -> Result<Option<(Bytes, ComponentDigest)>, Error> {
        let Some(cache) = self.cache()? else { return Ok(None) };
        let digest = match self.reference.manifest {
            Some(manifest) => {
                cache.get(Kind::Manifest, manifest, MAX_MANIFEST).map(|found| self.layer(&found)).transpose()?.map(|it| it.digest)
            }
            None => self.pin,
        };
        Ok(digest.and_then(|digest| Some((cache.get(Kind::Component, digest, self.shared.limits.size)?, digest))))
    }

    /// Asks the registry.
    pub(crate) async fn download(self) -> Result<(Bytes, ComponentDigest), Error> {
        let time = self.shared.registries.transfer_time;
        let ended = tokio::time::timeout(time, Box::pin(self.transfer())).await;
        ended.unwrap_or_else(|_| Err(self.reference.error(RegistryFault::TimedOut(time))))
    }

    async fn transfer(&self) -> Result<(Bytes, ComponentDigest), Error> {
        let Self { shared, registry, reference, .. } = self;
        let opened = Session::open(registry.clone(), reference, Direction::Pull, shared.registries.transfer_time).await;
        let mut session = opened.map_err(|why| reference.error(why))?;
        let manifest = session.get_manifest().await.map_err(|why| reference.error(why))?;
        let parsed = manifest.clone();
        let layer = self.on_thread(move |this| this.layer(&parsed)).await?;
        let download = shared.downloads.join((reference.registry().to_owned(), reference.repository().to_owned(), layer));
        let bytes = download.get_or_try_init(|| self.component(&mut session, layer)).await?;
        self.on_thread(move |this| this.keep(Kind::Manifest, ComponentDigest::of(&manifest), &manifest)).await?;
        Ok((bytes.clone(), layer.digest))
    }

    async fn component(&self, session: &mut Session, layer: Layer) -> Result<Bytes, Error> {
        let cached =
            self.on_thread(move |this| Ok(this.cache()?.and_then(|cache| cache.get(Kind::Component, layer.digest, layer.size))));
        if let Some(bytes) = cached.await? {
            return Ok(bytes);
        }
        let progress = self.shared.registries.progress(&self.reference, layer.size);
        let bytes = session.get_blob(layer, progress).await.map_err(|why| self.reference.error(why))?;
        tracing::info!(reference = %self.reference, sha256 = %layer.digest, bytes = bytes.len(), "downloaded a component");
        let accept = move |this: &Self| {
            let refusal = ComponentInfo::parse(&bytes).map_or_else(Some, |info| info.is_no_component());
            refusal.map_or(Ok(()), |why| Err(Invalid::Component { name: this.reference.to_string(), why }))?;
            this.keep(Kind::Component, layer.digest, &bytes).map(|()| bytes)
        };
        self.on_thread(accept).await
    }

    /// The component of a manifest, if it has the pin and fits the limit.
    fn layer(&self, manifest: &[u8]) -> Result<Layer, Error> {
        let (layer, max) = (Layer::of(manifest).map_err(|why| self.reference.error(why))?, self.shared.limits.size);
        WrongDigest::check(&self.reference.to_string(), self.pin, layer.digest)?;
        if layer.size > max {
            return Err(self.reference.error(RegistryFault::TooLarge { size: layer.size, max }));
        }
        Ok(layer)
    }

    fn keep(&self, kind: Kind, digest: ComponentDigest, bytes: &[u8]) -> Result<(), Error> {
        if let Some(cache) = self.cache()?.filter(|cache| cache.get(kind, digest, bytes.len() as u64).is_none()) {
            cache.put(kind, digest, bytes);
        }
        Ok(())
    }

    fn cache(&self) -> Result<Option<RepositoryCache>, Error> {
        let Shared { open_cache, code_cache, limits, .. } = &*self.shared;
        let cache = open_cache.get_or_init(|| code_cache.open()).clone()?;
        Ok(cache.map(|cache| RepositoryCache::new(cache, &self.reference, limits.cache_size)))
    }

    /// For digests and files, which take too long for a worker.
    fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> impl Future<Output = Result<T, Error>> {
        let this = self.clone();
        blocking(move || work(&this))
    }
}
