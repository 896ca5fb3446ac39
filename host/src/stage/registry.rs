//! The stages that caches can choose from, by name.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::builtin::{CborStage, DefaultIdentity, JsonStage, Lz4Stage, PostcardStage, ZlibStage};
use super::{Compressor, Identity, MaybeReady, Serializer, binding};
use crate::account::Account;
use crate::envelope::StageId;
use crate::error::{Error, Invalid, StageKind};
use crate::names::check_name;

/// The stages that caches can choose from: the built-in ones, and registered ones.
///
/// Clones are cheap. Registering a stage does not change other clones.
#[derive(Clone, educe::Educe)]
#[educe(Default(expression = Self::builtin()))]
pub struct Stages(Arc<StageTables>);

impl Stages {
    /// The built-in stages: identity `default`; serializers `cbor`, `json` and `postcard`; compressors `zlib` and `lz4`.
    ///
    /// The name `lz4` can also be registered, and then means the registered stage. `builtin:lz4` always means the built-in one.
    #[must_use]
    pub fn builtin() -> Self {
        let mut tables = StageTables::default();
        tables.identities.insert(DEFAULT_IDENTITY, StageId(1), Arc::new(DefaultIdentity));
        tables.serializers.insert(DEFAULT_SERIALIZER, StageId::CBOR, Arc::new(CborStage));
        tables.serializers.insert("json", StageId::JSON, Arc::new(JsonStage));
        tables.serializers.insert("postcard", StageId::POSTCARD, Arc::new(PostcardStage));
        tables.compressors.insert(DEFAULT_COMPRESSOR, StageId::ZLIB, Arc::new(ZlibStage));
        tables.compressors.insert(LZ4, StageId::LZ4, Arc::new(Lz4Stage));
        Self(Arc::new(tables))
    }

    /// Adds an identity.
    ///
    /// # Errors
    /// [`crate::error::Invalid::StageName`] if the name is built in or taken, and the errors for malformed names.
    pub fn with_identity(mut self, name: &str, stage: Arc<dyn Identity>) -> Result<Self, Error> {
        self.tables_for(name).identities.register(StageKind::Identity, name, stage)?;
        Ok(self)
    }

    /// Adds a serializer.
    ///
    /// # Errors
    /// As for [`Stages::with_identity`].
    pub fn with_serializer(mut self, name: &str, stage: Arc<dyn Serializer>) -> Result<Self, Error> {
        self.tables_for(name).serializers.register(StageKind::Serializer, name, stage)?;
        Ok(self)
    }

    /// Adds a compressor.
    ///
    /// # Errors
    /// As for [`Stages::with_identity`].
    pub fn with_compressor(mut self, name: &str, stage: Arc<dyn Compressor>) -> Result<Self, Error> {
        self.tables_for(name).compressors.register(StageKind::Compressor, name, stage)?;
        Ok(self)
    }

    /// The tables in which a stage is about to be registered. The built-in `lz4` leaves its short name to a stage of any kind, so
    /// that a component which lacks a compressor is not taken for one.
    fn tables_for(&mut self, name: &str) -> &mut StageTables {
        let takes_short_name = name == LZ4 && self.has_short_lz4();
        let tables = Arc::make_mut(&mut self.0);
        if takes_short_name && let Some(built_in) = tables.compressors.0.remove(LZ4) {
            tables.compressors.insert(BUILT_IN_LZ4, built_in.id, built_in.stage);
        }
        tables
    }

    /// Whether `lz4` means the built-in compressor.
    fn has_short_lz4(&self) -> bool {
        self.0.compressors.name_of(StageId::LZ4) == Some(LZ4)
    }

    /// Changes the choice of a compressor among these stages, so that it means the same one among `more`, which were added to them.
    pub(crate) fn keep_compressor(&self, choice: &mut StageChoice, more: &Self) {
        if matches!(choice, StageChoice::Named(name) if name == LZ4) && self.has_short_lz4() && !more.has_short_lz4() {
            *choice = BUILT_IN_LZ4.into();
        }
    }

    /// Whether a stage of any kind has this name, and keeps it.
    #[cfg(feature = "component")]
    pub(crate) fn is_taken(&self, name: &str) -> bool {
        let kinds = [StageKind::Identity, StageKind::Serializer, StageKind::Compressor];
        !(name == LZ4 && self.has_short_lz4()) && kinds.into_iter().any(|kind| self.names(kind).contains(&name))
    }

    /// The chosen identity; `None` for none.
    ///
    /// # Errors
    /// [`crate::error::Invalid::UnknownStage`].
    pub fn identity(&self, choice: &StageChoice) -> Result<Option<Registered<dyn Identity>>, Error> {
        self.0.identities.choose(StageKind::Identity, choice)
    }

    /// The chosen serializer; `None` for none.
    ///
    /// # Errors
    /// [`crate::error::Invalid::UnknownStage`].
    pub fn serializer(&self, choice: &StageChoice) -> Result<Option<Registered<dyn Serializer>>, Error> {
        self.0.serializers.choose(StageKind::Serializer, choice)
    }

    /// The chosen compressor; `None` for none.
    ///
    /// # Errors
    /// [`crate::error::Invalid::UnknownStage`].
    pub fn compressor(&self, choice: &StageChoice) -> Result<Option<Registered<dyn Compressor>>, Error> {
        match choice {
            StageChoice::Named(name) if name == BUILT_IN_LZ4 && self.has_short_lz4() => self.compressor(&LZ4.into()),
            choice => self.0.compressors.choose(StageKind::Compressor, choice),
        }
    }

    /// The names of all stages of a kind, sorted.
    #[must_use]
    pub fn names(&self, kind: StageKind) -> Vec<&str> {
        match kind {
            StageKind::Identity => self.0.identities.names().collect(),
            StageKind::Serializer => self.0.serializers.names().collect(),
            StageKind::Compressor => self.0.compressors.names().collect(),
        }
    }

    /// The same stages, as the tenant with this account uses them. Native stages see only the name.
    #[cfg_attr(not(feature = "component"), allow(dead_code, reason = "only a runtime has accounts"))]
    pub(crate) fn for_account(mut self, name: &str, account: &Arc<Account>) -> Self {
        Arc::make_mut(&mut self.0).account = Some(Arc::clone(account));
        self.for_tenant(name)
    }

    /// The same stages, as the tenant with this name uses them. They stay within their account.
    pub(crate) fn for_tenant(mut self, tenant: &str) -> Self {
        let tables = Arc::make_mut(&mut self.0);
        binding::within(tables.account.clone(), || {
            tables.identities.replace(|stage| stage.for_tenant(tenant));
            tables.serializers.replace(|stage| stage.for_tenant(tenant));
            tables.compressors.replace(|stage| stage.for_tenant(tenant));
        });
        self
    }

    /// Lets the account of these stages pay for the large jobs of a call.
    pub(crate) fn charged<'a, T: 'a>(&self, call: MaybeReady<'a, T>) -> MaybeReady<'a, T> {
        match call {
            MaybeReady::Later(work) => MaybeReady::Later(self.charged_work(work)),
            done @ MaybeReady::Done(_) => done,
        }
    }

    /// The same for any other work.
    pub(crate) fn charged_work<'a, T: 'a>(&self, work: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
        match &self.0.account {
            Some(account) => Box::pin(binding::working_for(account, work)),
            None => work,
        }
    }

    /// The name of the stage with this id: `none` for no stage, and `None` for a stage that is not registered here.
    pub(crate) fn name_of(&self, kind: StageKind, id: StageId) -> Option<&str> {
        match kind {
            _ if id == StageId::NONE => Some("none"),
            StageKind::Identity => self.0.identities.name_of(id),
            StageKind::Serializer => self.0.serializers.name_of(id),
            StageKind::Compressor => self.0.compressors.name_of(id),
        }
    }

    /// Describes the stage with this id in an error.
    pub(crate) fn describe(&self, kind: StageKind, id: StageId) -> String {
        match self.name_of(kind, id) {
            Some(name) => format!("`{name}`"),
            None if id == StageId::named(LZ4) => format!("`{LZ4}`, which was registered and is not the built-in one"),
            None => format!("{:#010x}, which is not registered here", id.0),
        }
    }
}

impl fmt::Debug for Stages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stages")
            .field("identities", &self.names(StageKind::Identity))
            .field("serializers", &self.names(StageKind::Serializer))
            .field("compressors", &self.names(StageKind::Compressor))
            .finish()
    }
}

/// The choice of a stage for a cache.
#[derive(Debug, Clone, PartialEq, Eq, Default, derive_more::Display)]
pub enum StageChoice {
    /// The platform's default: identity `default`, serializer `cbor` and compressor `zlib`, unless it is configured differently.
    #[default]
    #[display("`default`")]
    Default,
    /// No stage. Without an identity, the key is used as it is, and content is invalid. Without a serializer, values are CBOR byte strings,
    /// of which the bare bytes are stored. Without a compressor, nothing is compressed.
    #[display("`none`")]
    None,
    /// The stage that is registered under this name.
    #[display("`{_0}`")]
    Named(String),
}

impl StageChoice {
    /// The choice, with the name of the default in place of [`StageChoice::Default`].
    pub(crate) fn named(&self, kind: StageKind) -> Self {
        match self {
            Self::Default => Self::Named(default_of(kind).to_owned()),
            other => other.clone(),
        }
    }
}

impl From<&str> for StageChoice {
    /// Parses `default`, `none` or a name, as used on the command line and in the configuration.
    fn from(text: &str) -> Self {
        match text {
            "default" => Self::Default,
            "none" => Self::None,
            name => Self::Named(name.to_owned()),
        }
    }
}

const DEFAULT_IDENTITY: &str = "default";
const DEFAULT_SERIALIZER: &str = "cbor";
const DEFAULT_COMPRESSOR: &str = "zlib";

/// Programs register stages under this name, and their entries have the id of that name. So it cannot be reserved.
const LZ4: &str = "lz4";

/// The name of the built-in `lz4` that no registered stage can have.
const BUILT_IN_LZ4: &str = "builtin:lz4";

/// The name of the default stage, unless the platform is configured differently.
fn default_of(kind: StageKind) -> &'static str {
    match kind {
        StageKind::Identity => DEFAULT_IDENTITY,
        StageKind::Serializer => DEFAULT_SERIALIZER,
        StageKind::Compressor => DEFAULT_COMPRESSOR,
    }
}

/// A stage with its name.
#[derive(derive_more::Debug, educe::Educe)]
#[debug("Registered(name: {name:?}, id: {id:?})")]
#[educe(Clone(bound(false)))]
pub struct Registered<T: ?Sized> {
    name: Arc<str>,
    id: StageId,
    stage: Arc<T>,
}

impl<T: ?Sized> Registered<T> {
    /// The name under which it is registered.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its id in envelopes.
    #[must_use]
    pub fn id(&self) -> StageId {
        self.id
    }

    /// The stage.
    #[must_use]
    pub fn stage(&self) -> &T {
        &self.stage
    }
}

#[derive(Clone, Default)]
struct StageTables {
    account: Option<Arc<Account>>,
    identities: StageTable<dyn Identity>,
    serializers: StageTable<dyn Serializer>,
    compressors: StageTable<dyn Compressor>,
}

/// Names that cannot be registered for any kind, so that each of them means the same stage everywhere.
const RESERVED: [&str; 7] = ["default", "none", "cbor", "json", "postcard", "zlib", BUILT_IN_LZ4];

/// The stages of one kind, by name.
#[derive(educe::Educe)]
#[educe(Clone(bound(false)), Default(bound(false)))]
struct StageTable<T: ?Sized>(BTreeMap<Arc<str>, Registered<T>>);

impl<T: ?Sized> StageTable<T> {
    fn insert(&mut self, name: &str, id: StageId, stage: Arc<T>) {
        let name: Arc<str> = name.into();
        self.0.insert(name.clone(), Registered { name, id, stage });
    }

    fn register(&mut self, kind: StageKind, name: &str, stage: Arc<T>) -> Result<(), Error> {
        check_name("stage name", name)?;
        let refused = |why: String| Err(Invalid::StageName { kind, name: name.to_owned(), why }.into());
        if RESERVED.contains(&name) {
            return refused("is built in".to_owned());
        }
        if self.0.contains_key(name) {
            return refused("is registered already".to_owned());
        }
        let id = StageId::named(name);
        if let Some(other) = self.name_of(id) {
            return refused(format!("has the same id in stored entries as {other:?}"));
        }
        self.insert(name, id, stage);
        Ok(())
    }

    /// Replaces the implementations of those stages for which there is another.
    fn replace(&mut self, other: impl Fn(&T) -> Option<Arc<T>>) {
        for registered in self.0.values_mut() {
            if let Some(stage) = other(&registered.stage) {
                registered.stage = stage;
            }
        }
    }

    fn choose(&self, kind: StageKind, choice: &StageChoice) -> Result<Option<Registered<T>>, Error> {
        let name = match choice {
            StageChoice::None => return Ok(None),
            StageChoice::Default => default_of(kind),
            StageChoice::Named(name) => name,
        };
        let unknown = || {
            let known = self.names().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
            Invalid::UnknownStage { kind, name: name.to_owned(), known }
        };
        Ok(Some(self.0.get(name).ok_or_else(unknown)?.clone()))
    }

    fn name_of(&self, id: StageId) -> Option<&str> {
        self.0.values().find(|stage| stage.id == id).map(Registered::name)
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|name| &**name)
    }
}

#[cfg(test)]
mod tests;
