//! The guests of a configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{BearerTokens, ConfiguredStage, ImportsConfig};
use crate::error::{Error, Invalid};
use crate::runtime::{ComponentDigest, ComponentSource, GuestPolicy, Runtime, Tenant};

/// A guest with a table `[guests.NAME]` in the configuration.
#[derive(Debug, Clone)]
pub struct ConfiguredGuest {
    pub(super) name: String,
    pub(super) tenant: String,
    /// The policy of its tenant, if that has further guests.
    pub(super) shared_tenant: Option<Arc<GuestPolicy>>,
    pub(super) stages: Arc<[ConfiguredStage]>,
    pub(super) component: PathBuf,
    pub(super) digest: Option<ComponentDigest>,
    pub(super) policy: GuestPolicy,
    /// Only a server needs them, so other commands work while the secret is missing.
    pub(super) tokens: Option<Result<BearerTokens, String>>,
    pub(super) world: Option<(PathBuf, Option<String>)>,
    pub(super) imports: Option<ImportsConfig>,
    /// Its table, such as `guests.shop`.
    pub(super) table: String,
    /// Whether its table has `encryption`, even as "none".
    pub(super) states_encryption: bool,
}

impl ConfiguredGuest {
    /// Its name in the configuration.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The id of its tenant: the setting `tenant`, or else its own name.
    #[must_use]
    pub fn tenant_id(&self) -> &str {
        &self.tenant
    }

    /// The stages that only its tenant has.
    #[must_use]
    pub fn stages(&self) -> &[ConfiguredStage] {
        &self.stages
    }

    /// The file of its component, or its reference.
    #[must_use]
    pub fn component(&self) -> &Path {
        &self.component
    }

    /// The digest that its component must have.
    #[must_use]
    pub fn sha256(&self) -> Option<ComponentDigest> {
        self.digest
    }

    /// What it may do and use.
    #[must_use]
    pub fn policy(&self) -> &GuestPolicy {
        &self.policy
    }

    /// The bearer tokens of which its HTTP clients need one, if it has any.
    ///
    /// # Errors
    /// [`Invalid::Config`] if their secret could not be read.
    pub fn tokens(&self) -> Result<Option<BearerTokens>, Error> {
        let what = || format!("`guests.{}.token`", self.name);
        self.tokens.clone().transpose().map_err(|why| Invalid::Config { what: what(), why }.into())
    }

    /// The WIT that it has to fit as a served plugin, and the name of the world there.
    #[must_use]
    pub fn world(&self) -> Option<(&Path, Option<&str>)> {
        self.world.as_ref().map(|(path, name)| (path.as_path(), name.as_deref()))
    }

    /// The backend that answers its imports when it is served.
    #[doc(hidden)]
    #[must_use]
    pub fn imports(&self) -> Option<&ImportsConfig> {
        self.imports.as_ref()
    }

    /// The name of its table, for messages.
    #[doc(hidden)]
    #[must_use]
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Its component, pinned to the `sha256` of the configuration. Load it with [`ConfiguredGuest::tenant`].
    #[must_use]
    pub fn source(&self) -> ComponentSource {
        ComponentSource::from(&self.component).pin(self.digest)
    }

    /// Adds its tenant with its policy. [Load](ConfiguredStage::load) its [stages](ConfiguredGuest::stages) with it, and then
    /// [`ConfiguredGuest::source`]. Of several guests with one tenant, the first adds it, and each gets a handle with its own policy.
    ///
    /// The prefix is that of the configuration. It is [shared](GuestPolicy::shared_prefix) if its table says so. It also counts as
    /// shared if it is empty, or overlaps `cache:` or that of a guest without locks and caches.
    ///
    /// # Errors
    /// As [`Runtime::tenant`], which refuses a second call: [`Runtime::find_tenant`] returns the tenant again.
    pub fn tenant(&self, runtime: &Runtime) -> Result<Tenant, Error> {
        let Some(shared) = &self.shared_tenant else { return runtime.tenant(&self.tenant, self.policy.clone()) };
        let tenant = runtime.find_tenant(&self.tenant).or_else(|_| runtime.tenant(&self.tenant, GuestPolicy::clone(shared)))?;
        tenant.with_own_policy(self.policy.clone())
    }
}
