//! Where a component comes from, and the check of its pin.

use std::fs::File;
use std::io::Read as _;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::component_info::ComponentDigest;
use crate::engine::{CompileLimits, too_large};
use crate::error::{Error, Invalid, WrongDigest};
use crate::files::limited_read;
use crate::oci::{Reference, Registries};

/// A component: a file, a [reference](Reference) to one in a registry, or bytes with a name for errors.
#[derive(Clone, derive_more::Debug, derive_more::From)]
pub enum Wasm {
    /// The component in this file, or in a registry if the path begins with `oci://`.
    #[debug("File({})", _0.display())]
    #[from(&Path, PathBuf, &PathBuf, &str, String)]
    File(PathBuf),
    /// A component in memory.
    #[debug("Bytes({name}, {} bytes)", bytes.len())]
    Bytes {
        /// The name in errors.
        name: String,
        /// The component's binary.
        bytes: Bytes,
    },
}

impl Wasm {
    /// A component in memory, with a name for errors.
    pub fn named(name: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        Self::Bytes { name: name.into(), bytes: bytes.into() }
    }

    pub(crate) fn name(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Bytes { name, .. } => name.clone(),
        }
    }

    /// `None` for a file and for bytes.
    pub(crate) fn reference(&self) -> Result<Option<Reference>, Error> {
        match self {
            Self::File(path) if Reference::is_meant_by(path) => path.to_string_lossy().parse().map(Some),
            _ => Ok(None),
        }
    }

    /// A file is refused as soon as it is known to have more than `max` bytes.
    pub(crate) fn read(&self, max: u64) -> Result<Bytes, Error> {
        if self.reference()?.is_some() {
            let why = if cfg!(feature = "oci") {
                "is in a registry, and this call cannot wait for one: give it the result of `fetch`, or load it with a tenant"
            } else {
                "is in a registry: turn on the feature `oci` of bellwether"
            };
            return Err(Invalid::Component { name: self.name(), why: why.to_owned() }.into());
        }
        match self {
            Self::File(path) => Ok(read_file(path, max).map_err(|why| Invalid::Component { name: self.name(), why })?.into()),
            Self::Bytes { bytes, .. } => Ok(bytes.clone()),
        }
    }
}

/// An error continues a sentence about the component.
fn read_file(path: &Path, max: u64) -> Result<Vec<u8>, String> {
    let unreadable = |why| format!("cannot be read: {why}");
    let (file, mut head) = (File::open(path).map_err(unreadable)?, Vec::new());
    (&file).take(4).read_to_end(&mut head).map_err(unreadable)?;
    // A caller that compiles nothing has no limit. A file of another kind is read only to tell the user what it is.
    let most = if head == b"\0asm" { max } else { max.min(CompileLimits::default().size) };
    match limited_read::rest(&file, head, most).map_err(unreadable)? {
        Some(bytes) => Ok(bytes),
        None if most < max => Err("is not WebAssembly: check that this is the right file".to_owned()),
        None => Err(too_large(file.metadata().ok().map(|file| file.len()).filter(|size| *size > max), max)),
    }
}

impl From<&Reference> for Wasm {
    fn from(reference: &Reference) -> Self {
        reference.to_string().into()
    }
}

impl From<Reference> for Wasm {
    fn from(reference: Reference) -> Self {
        Self::from(&reference)
    }
}

impl From<Vec<u8>> for Wasm {
    fn from(bytes: Vec<u8>) -> Self {
        Self::named("component", bytes)
    }
}

impl From<&[u8]> for Wasm {
    fn from(bytes: &[u8]) -> Self {
        Self::named("component", bytes.to_vec())
    }
}

impl From<Bytes> for Wasm {
    fn from(bytes: Bytes) -> Self {
        Self::named("component", bytes)
    }
}

/// What a load takes: a component, and the digest that it must have. All that converts into [`Wasm`] converts into this.
///
/// ```no_run
/// # async fn example(tenant: bellwether::Tenant, reviewed: &str) -> Result<(), bellwether::Error> {
/// use bellwether::runtime::{ComponentDigest, ComponentSource};
///
/// let digest: ComponentDigest = reviewed.parse()?;
/// let guest = tenant.load(ComponentSource::from("report.wasm").pin(digest)).await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct ComponentSource {
    pub(crate) wasm: Wasm,
    pub(crate) pin: Option<ComponentDigest>,
    pub(crate) has_trial_start: bool,
    /// No state of the library is behind the functions in there, which a panic could leave broken.
    #[cfg_attr(not(feature = "oci"), allow(dead_code, reason = "only pulls read it"))]
    pub(crate) registries: Option<Arc<AssertUnwindSafe<Registries>>>,
}

impl ComponentSource {
    /// Accepts only the component with this digest. Another one is refused with [`Invalid::WrongDigest`] before it is compiled.
    #[must_use]
    pub fn pin(self, digest: impl Into<Option<ComponentDigest>>) -> Self {
        Self { pin: digest.into(), ..self }
    }

    /// Loads or replaces a guest without starting it once. This is for a program that is run at once: it starts only once then, and
    /// its run reports a start that fails. A stage is always started.
    #[must_use]
    pub fn without_trial_start(self) -> Self {
        Self { has_trial_start: false, ..self }
    }

    /// Pulls it with these registries and logins instead of the runtime's, such as those of a configuration that was read again.
    #[must_use]
    pub fn registries(self, registries: Registries) -> Self {
        Self { registries: Some(Arc::new(AssertUnwindSafe(registries))), ..self }
    }

    pub(crate) fn is_in_memory(&self) -> bool {
        matches!(self.wasm, Wasm::Bytes { .. })
    }

    /// This blocks the thread.
    pub(crate) fn read(&self, max: u64) -> Result<FetchedComponent, Error> {
        let (name, bytes) = (self.wasm.name(), self.wasm.read(max)?);
        let digest = ComponentDigest::of(&bytes);
        WrongDigest::check(&name, self.pin, digest)?;
        Ok(FetchedComponent { name, bytes, digest, manifest: None })
    }
}

impl<T: Into<Wasm>> From<T> for ComponentSource {
    fn from(wasm: T) -> Self {
        Self { wasm: wasm.into(), pin: None, has_trial_start: true, registries: None }
    }
}

/// A component in memory that has passed the check of its pin. It can be loaded without being read again.
#[derive(Clone, derive_more::Debug)]
#[debug("FetchedComponent(name: {name:?}, digest: {digest:?})")]
pub struct FetchedComponent {
    pub(crate) name: String,
    pub(crate) bytes: Bytes,
    pub(crate) digest: ComponentDigest,
    pub(crate) manifest: Option<ComponentDigest>,
}

impl FetchedComponent {
    /// Its binary.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The same with another name for errors and logs. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn renamed(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// Its digest.
    #[must_use]
    pub fn digest(&self) -> ComponentDigest {
        self.digest
    }

    /// The digest of the manifest or the index that its reference has named. `None` for a file, and if its pin was found in the cache.
    #[must_use]
    pub fn manifest_digest(&self) -> Option<ComponentDigest> {
        self.manifest
    }
}

impl From<FetchedComponent> for Wasm {
    fn from(component: FetchedComponent) -> Self {
        Self::named(component.name, component.bytes)
    }
}
