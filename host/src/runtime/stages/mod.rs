//! The stages of a runtime that are components: how they are loaded, and replaced while caches use them.

use std::sync::{Arc, Mutex, MutexGuard};

use super::load::loader::{CodeKey, Loader, OwnTurns};
use super::{CodeCache, CompileLimits, ComponentDigest, ComponentSource, Runtime};
use crate::account::Account;
use crate::error::{Error, Invalid, StageKind};
use crate::stage::Stages;
use crate::stage::component::{LoadedSettings, StageComponent, StageEngine, StageEngineOptions, StageSettings};
use crate::util::lock;

mod options;
mod prepared;
mod tenant;

pub use options::StageOptions;
pub use prepared::PreparedStages;
pub(super) use tenant::TenantStages;

/// A component that is registered as a stage.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) name: String,
    pub(crate) source: ComponentSource,
    pub(crate) options: StageOptions,
}

/// The platform's components, and the engine that they share with those of tenants. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct LoadedStages(Arc<Loaded>);

#[derive(Debug)]
struct Loaded {
    code_cache: CodeCache,
    compile_limits: CompileLimits,
    /// The size of the largest value that a cache of the runtime allows.
    value_bytes: usize,
    /// Created for the first component, because it has a thread.
    engine: Mutex<Option<StageEngine>>,
    stages: Mutex<Vec<LoadedStage>>,
    /// Locked while another build is loaded, so that builds follow each other.
    replacing: Arc<tokio::sync::Mutex<()>>,
    turns: OwnTurns,
}

#[derive(Debug, Clone)]
struct LoadedStage {
    component: StageComponent,
    options: StageOptions,
}

/// The names of the stages for caches that choose none, at most one of each kind.
type Defaults = Vec<(StageKind, String)>;

impl LoadedStages {
    pub(super) fn new(code_cache: CodeCache, compile_limits: CompileLimits, value_bytes: usize) -> Self {
        let (engine, stages, replacing, turns) = Default::default();
        Self(Arc::new(Loaded { code_cache, compile_limits, value_bytes, engine, stages, replacing, turns }))
    }

    /// Loads the platform's components, and adds them to the other stages.
    pub(super) async fn load(
        &self,
        loader: &Loader,
        stages: Stages,
        components: Vec<Stage>,
    ) -> Result<(Stages, Defaults), Error> {
        let mut all = Vec::new();
        for stage in components {
            all.push(Box::pin(self.load_one(loader, &self.0.turns, stage, None)).await?);
        }
        let registered = register(stages, &all);
        *self.stages() = all;
        registered
    }

    async fn replace(&self, loader: &Loader, name: &str, source: ComponentSource, format: Option<String>) -> Result<(), Error> {
        let _replacing = self.0.replacing.lock().await;
        let at = position(&self.stages(), name, "replaced")?;
        let present = self.stages()[at].clone();
        let mut options = present.options.clone();
        options.format = format.or(options.format);
        let new = Box::pin(self.load_one(loader, &self.0.turns, Stage { name: name.to_owned(), source, options }, None)).await?;
        present.check_replacement(&new, &self.0.turns).await?;
        self.stages()[at].replace(new);
        Ok(())
    }

    fn digest(&self, name: &str) -> Option<ComponentDigest> {
        self.stages().iter().rfind(|stage| stage.component.name() == name)?.component.digest()
    }

    async fn load_one(
        &self,
        loader: &Loader,
        turns: &OwnTurns,
        Stage { name, source, mut options }: Stage,
        owner: Option<Arc<Account>>,
    ) -> Result<LoadedStage, Error> {
        let (this, of_stage, given) = (self.clone(), name.clone(), options.settings);
        let prepare = move || Ok((load_settings(of_stage, &given)?, this.engine()?));
        let (settings, engine) = turns.work(prepare).await?;
        // A later build gets the same bytes, even if a file has changed.
        options.settings = settings.clone().into();
        let limits = options.limits_for_values(self.0.value_bytes);
        let _place = turns.place_for(&source).await;
        let fetched = loader.fetch(turns, source).await?;
        let compile = {
            let (engine, owner, name, limits) = (engine.clone(), owner.clone(), name.clone(), limits.clone());
            let bytes = fetched.bytes.clone();
            move || engine.code_for(owner.as_ref(), &name, &bytes, &limits)
        };
        let in_use = || engine.code_in_use(fetched.digest, &limits);
        let code = loader.compile(turns, CodeKey::Stage(fetched.digest), in_use, compile).await?;
        // The stage's own code decides how long its start takes, so that must not keep a turn of the compiler.
        let start = move || {
            let mut component = engine.start(owner.as_ref(), &name, &fetched.bytes, code, limits, Some(settings))?;
            if let Some(format) = &options.format {
                component = component.format(format);
            }
            Ok(LoadedStage { component, options })
        };
        turns.work(start).await
    }

    fn stages(&self) -> MutexGuard<'_, Vec<LoadedStage>> {
        lock(&self.0.stages)
    }

    fn engine(&self) -> Result<StageEngine, Error> {
        let mut engine = lock(&self.0.engine);
        if let Some(engine) = &*engine {
            return Ok(engine.clone());
        }
        let options = StageEngineOptions { code_cache: self.0.code_cache.clone(), ..StageEngineOptions::default() };
        Ok(engine.insert(StageEngine::new(&options)?.with_compile_limits(self.0.compile_limits.clone())).clone())
    }
}

impl LoadedStage {
    async fn check_replacement(&self, new: &Self, turns: &OwnTurns) -> Result<(), Error> {
        let (present, new) = (self.component.clone(), new.component.clone());
        turns.work(move || present.check_replacement(&new)).await
    }

    /// Takes a build that has passed [`LoadedStage::check_replacement`].
    fn replace(&mut self, new: Self) {
        self.component.replace_checked(&new.component);
        self.options = new.options;
    }
}

/// Reads the files of a stage's settings. This blocks the thread.
fn load_settings(name: String, settings: &StageSettings) -> Result<LoadedSettings, Error> {
    Ok(settings.load().map_err(|why| Invalid::Component { name, why })?)
}

/// Adds components to other stages.
fn register(mut stages: Stages, loaded: &[LoadedStage]) -> Result<(Stages, Defaults), Error> {
    let mut defaults = Defaults::new();
    for LoadedStage { component, options } in loaded {
        let (name, component) = (component.name(), component.clone().shared(options.shared));
        if let Some(identity) = component.identity() {
            stages = stages.with_identity(name, identity)?;
        }
        if let Some(serializer) = component.serializer() {
            stages = stages.with_serializer(name, serializer)?;
        }
        if let Some(compressor) = component.compressor() {
            stages = stages.with_compressor(name, compressor)?;
        }
        for kind in component.kinds().filter(|_| options.by_default) {
            defaults.retain(|(other, _)| *other != kind);
            defaults.push((kind, name.to_owned()));
        }
    }
    Ok((stages, defaults))
}

/// Finds a stage. `changed` says what is to be done with it.
fn position(stages: &[LoadedStage], name: &str, changed: &str) -> Result<usize, Error> {
    stages.iter().rposition(|stage| stage.component.name() == name).ok_or_else(|| {
        let known: Vec<_> = stages.iter().map(|stage| format!("`{}`", stage.component.name())).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let why = format!("is not registered, so it cannot be {changed}: name a stage that is a component; there are {known}");
        Invalid::Component { name: name.to_owned(), why }.into()
    })
}

impl Runtime {
    /// Replaces a stage that is a component by another build, while guests and caches use it. Nothing changes if the new build cannot be loaded,
    /// lacks a stage that the old one has, or [would lose or change entries](StageComponent::replace).
    ///
    /// Each operation of a cache uses one build: those that have begun the old one, and later ones the new one. The old build is dropped with the
    /// last operation that uses it. The stage keeps its limits, its settings and [the name of its format](StageOptions::format), by which the new build
    /// reads the entries of the old one. Without such a name, another build is refused once the stage has entries.
    ///
    /// ```no_run
    /// # async fn example(runtime: bellwether::Runtime) -> Result<(), bellwether::Error> {
    /// runtime.replace_stage("msgpack", "stages/msgpack-2.wasm").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Invalid::Component`] if there is no such stage, and those of [`RuntimeBuilder::build`] for a component that cannot be used.
    ///
    /// [`RuntimeBuilder::build`]: super::RuntimeBuilder::build
    #[doc(alias = "hot reload")]
    pub async fn replace_stage(&self, name: &str, wasm: impl Into<ComponentSource>) -> Result<(), Error> {
        self.inner.stages.replace(&self.inner.loader, name, wasm.into(), None).await
    }

    /// [`Runtime::replace_stage`] by a build that writes another format, with the name of that format. Entries in the old format are reported as
    /// `corrupt` from then on.
    ///
    /// # Errors
    /// As [`Runtime::replace_stage`].
    pub async fn replace_stage_and_format(
        &self,
        name: &str,
        wasm: impl Into<ComponentSource>,
        format: &str,
    ) -> Result<(), Error> {
        self.inner.stages.replace(&self.inner.loader, name, wasm.into(), Some(format.to_owned())).await
    }

    /// The digest of the present build of a stage. `None` if no component has this name.
    #[must_use]
    pub fn stage_digest(&self, name: &str) -> Option<ComponentDigest> {
        self.inner.stages.digest(name)
    }
}
