//! Uploads a component.

use bytes::Bytes;

use super::layout::{Layer, describe};
use super::session::{Direction, Session};
use super::{Reference, Registries};
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::error::{Error, Invalid};
use crate::util::blocking::blocking;

impl Registries {
    /// Uploads a component under the tag of a reference, and returns the reference that names it by digest. `name` appears in errors
    /// about the bytes. Equal bytes get the same digest in the same repository.
    ///
    /// # Errors
    /// [`Invalid::Component`] if the bytes are no component or the reference has a digest, and those of [`Error::registry`].
    pub async fn push(&self, name: &str, wasm: impl Into<Bytes>, reference: &Reference) -> Result<Reference, Error> {
        let (wasm, refuse) = (wasm.into(), |why| Error::from(Invalid::Component { name: name.to_owned(), why }));
        if reference.is_pinned() {
            return Err(refuse(format!("cannot be pushed to {reference}, as the push gives the digest: name a tag instead")));
        }
        let registry = self.find(reference).map_err(|why| reference.error(why))?;
        let bytes = wasm.clone();
        let read = move || {
            let info = ComponentInfo::parse(&bytes)?;
            info.is_no_component().map_or_else(|| Ok((info, ComponentDigest::of(&bytes))), Err)
        };
        let (info, digest) = blocking(read).await.map_err(refuse)?;
        let (config, manifest) = describe(reference.name(), Layer { digest, size: wasm.len() as u64 }, &info);
        let pinned = reference.pinned_to(ComponentDigest::of(&manifest));
        let upload = async |session: &mut Session| {
            let failed = |why| reference.error(why);
            session.put_blob(ComponentDigest::of(&config), config.into()).await.map_err(failed)?;
            session.put_blob(digest, wasm).await.map_err(failed)?;
            session.put_manifest(manifest.into()).await.map_err(failed)
        };
        Session::run(registry, reference, Direction::Push, self.transfer_time, upload).await?;
        Ok(pinned)
    }
}
