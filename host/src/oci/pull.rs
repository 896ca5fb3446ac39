//! Gets a component from the cache or from its registry.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::OnceCell;

use super::cache::{Kind, RepositoryCache};
use super::layout::{Content, Layer, MAX_MANIFEST};
use super::session::{Direction, Session};
use super::{Reference, Registries, Registry};
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::engine::{CodeCache, CompileLimits, OpenCodeCache};
use crate::error::{Error, Invalid, RegistryFault, WrongDigest};
use crate::util::blocking::blocking;
use crate::util::weak_map::WeakMap;

/// How many indexes and manifests can lead to a component.
const MAX_MANIFESTS: usize = 4;

/// What all pulls of a runtime share. It opens nothing before the first one.
#[derive(Debug)]
pub(crate) struct Puller(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    registries: Arc<Registries>,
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
    registries: Arc<Registries>,
    registry: Registry,
    reference: Reference,
    pin: Option<ComponentDigest>,
}

pub(crate) struct Pulled {
    pub(crate) bytes: Bytes,
    pub(crate) digest: ComponentDigest,
    /// The digest of what the reference has named, if that is known.
    pub(crate) manifest: Option<ComponentDigest>,
}

impl Registries {
    /// The digest of the manifest or the index that a reference names now. Registries do not count this as a pull. So to follow a
    /// tag, compare the result with [`FetchedComponent::manifest_digest`](crate::runtime::FetchedComponent::manifest_digest).
    ///
    /// # Errors
    /// Those of [`Error::registry`].
    pub async fn resolve(&self, reference: &Reference) -> Result<ComponentDigest, Error> {
        let registry = self.find(reference).map_err(|why| reference.error(why))?;
        if let Some(digest) = reference.manifest {
            return Ok(digest);
        }
        let resolve = async |session: &mut Session| session.resolve().await.map_err(|why| reference.error(why));
        Session::run(registry, reference, Direction::Pull, self.transfer_time, resolve).await
    }
}

impl Puller {
    pub(crate) fn new(registries: Registries, code_cache: CodeCache, limits: CompileLimits) -> Self {
        let (open_cache, downloads) = (OnceLock::new(), WeakMap::default());
        Self(Arc::new(Shared { registries: Arc::new(registries), limits, code_cache, open_cache, downloads }))
    }

    /// A registry that is not listed is refused even if the cache has its component.
    pub(crate) fn prepare(
        &self,
        reference: Reference,
        pin: Option<ComponentDigest>,
        registries: Option<Arc<Registries>>,
    ) -> Result<Pull, Error> {
        let registries = registries.unwrap_or_else(|| Arc::clone(&self.0.registries));
        let registry = registries.find(&reference).map_err(|why| reference.error(why))?;
        Ok(Pull { shared: Arc::clone(&self.0), registries, registry, reference, pin })
    }
}

impl Pull {
    /// The component, if a digest names it and the cache has it. A tag alone is never answered here, because it may have moved.
    /// This blocks the thread.
    pub(crate) fn find_in_cache(&self) -> Result<Option<Pulled>, Error> {
        let (Some(cache), manifest) = (self.cache()?, self.reference.manifest) else { return Ok(None) };
        let find =
            |digest| Some(Pulled { bytes: cache.get(Kind::Component, digest, self.shared.limits.size)?, digest, manifest });
        let Some(mut next) = manifest else { return Ok(self.pin.and_then(find)) };
        for _ in 0..MAX_MANIFESTS {
            match cache.get(Kind::Manifest, next, MAX_MANIFEST).map(|found| self.content(&found)).transpose()? {
                Some(Content::Manifest(digest)) => next = digest,
                Some(Content::Component(layer)) => return Ok(find(layer.digest)),
                None => break,
            }
        }
        Ok(None)
    }

    /// Asks the registry.
    pub(crate) async fn download(self) -> Result<Pulled, Error> {
        let transfer = async |session: &mut Session| self.transfer(session).await;
        Session::run(self.registry.clone(), &self.reference, Direction::Pull, self.registries.transfer_time, transfer).await
    }

    async fn transfer(&self, session: &mut Session) -> Result<Pulled, Error> {
        let Self { shared, reference, .. } = self;
        let (mut next, mut manifests) = (reference.manifest, Vec::new());
        let layer = loop {
            let bytes = session.get_manifest(next).await.map_err(|why| reference.error(why))?;
            let (content, manifest) =
                self.on_thread(move |this| Ok((this.content(&bytes)?, (ComponentDigest::of(&bytes), bytes)))).await?;
            manifests.push(manifest);
            match content {
                Content::Component(layer) => break layer,
                Content::Manifest(digest) if manifests.len() < MAX_MANIFESTS => next = Some(digest),
                Content::Manifest(_) => {
                    return Err(reference.error(RegistryFault::NoComponent("it has too many nested indexes".into())));
                }
            }
        };
        let download = shared.downloads.join((reference.registry().to_owned(), reference.repository().to_owned(), layer));
        let bytes = download.get_or_try_init(|| self.component(session, layer)).await?.clone();
        let manifest = manifests.first().map(|(digest, _)| *digest);
        self.on_thread(move |this| manifests.iter().try_for_each(|(digest, bytes)| this.keep(Kind::Manifest, *digest, bytes)))
            .await?;
        Ok(Pulled { bytes, digest: layer.digest, manifest })
    }

    async fn component(&self, session: &mut Session, layer: Layer) -> Result<Bytes, Error> {
        let cached =
            self.on_thread(move |this| Ok(this.cache()?.and_then(|cache| cache.get(Kind::Component, layer.digest, layer.size))));
        if let Some(bytes) = cached.await? {
            return Ok(bytes);
        }
        let progress = self.registries.progress(&self.reference, layer.size);
        let bytes = session.get_blob(layer, progress).await.map_err(|why| self.reference.error(why))?;
        tracing::info!(reference = %self.reference, sha256 = %layer.digest, bytes = bytes.len(), "downloaded a component");
        let accept = move |this: &Self| {
            let refusal = ComponentInfo::parse(&bytes).map_or_else(Some, |info| info.is_no_component());
            refusal.map_or(Ok(()), |why| Err(Invalid::Component { name: this.reference.to_string(), why }))?;
            this.keep(Kind::Component, layer.digest, &bytes).map(|()| bytes)
        };
        self.on_thread(accept).await
    }

    /// What a manifest leads to. A component has to have the pin, and to fit the limit.
    fn content(&self, manifest: &[u8]) -> Result<Content, Error> {
        let (content, max) = (Content::of(manifest).map_err(|why| self.reference.error(why))?, self.shared.limits.size);
        let Content::Component(layer) = content else { return Ok(content) };
        WrongDigest::check(&self.reference.to_string(), self.pin, layer.digest)?;
        if layer.size > max {
            return Err(self.reference.error(RegistryFault::TooLarge { size: layer.size, max }));
        }
        Ok(content)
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
