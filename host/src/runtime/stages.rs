//! The stages of a runtime that are components: how they are loaded, and replaced while caches use them.

use std::sync::{Arc, Mutex, PoisonError};

use super::builder::blocking;
use super::{CodeCache, CompileLimits, Runtime, Wasm};
use crate::account::Account;
use crate::error::{Error, Invalid, StageKind};
use crate::stage::Stages;
use crate::stage::component::{StageComponent, StageEngine, StageEngineOptions};

mod options;
mod tenant;

pub use options::StageOptions;
pub(super) use tenant::TenantStages;

/// A component that is registered as a stage.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) name: String,
    pub(crate) wasm: Wasm,
    pub(crate) options: StageOptions,
}

/// The platform's components, and the engine that they share with those of tenants. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct LoadedStages(Arc<Loaded>);

#[derive(Debug)]
struct Loaded {
    code_cache: CodeCache,
    compile_limits: CompileLimits,
    /// Created for the first component, because it has a thread.
    engine: Mutex<Option<StageEngine>>,
    /// Locked while another build is loaded, so that builds follow each other.
    stages: Mutex<Vec<LoadedStage>>,
}

#[derive(Debug, Clone)]
struct LoadedStage {
    component: StageComponent,
    options: StageOptions,
}

/// The names of the stages for caches that choose none, at most one of each kind.
type Defaults = Vec<(StageKind, String)>;

impl LoadedStages {
    pub(super) fn new(code_cache: CodeCache, compile_limits: CompileLimits) -> Self {
        Self(Arc::new(Loaded { code_cache, compile_limits, engine: Mutex::default(), stages: Mutex::default() }))
    }

    /// Loads the platform's components, and adds them to the other stages.
    pub(super) async fn load(&self, stages: Stages, components: Vec<Stage>) -> Result<(Stages, Defaults), Error> {
        let mut loaded = Vec::new();
        for Stage { name, wasm, options } in components {
            let this = self.clone();
            loaded.push(blocking(move || this.load_one(&name, &wasm, options, None)).await?);
        }
        let registered = register(stages, &loaded);
        *self.0.stages.lock().unwrap_or_else(PoisonError::into_inner) = loaded;
        registered
    }

    fn replace(&self, name: &str, wasm: &Wasm, format: Option<String>) -> Result<(), Error> {
        let mut stages = self.0.stages.lock().unwrap_or_else(PoisonError::into_inner);
        let at = position(&stages, name, "replaced")?;
        let mut options = stages[at].options.clone();
        options.format = format.or(options.format);
        stages[at].replace(self.load_one(name, wasm, options, None)?)
    }

    /// This blocks the thread.
    fn load_one(
        &self,
        name: &str,
        wasm: &Wasm,
        mut options: StageOptions,
        owner: Option<&Arc<Account>>,
    ) -> Result<LoadedStage, Error> {
        let settings = options.settings.load().map_err(|why| Invalid::Component { name: name.to_owned(), why })?;
        // A later build gets the same bytes, even if a file has changed.
        options.settings = settings.clone().into();
        let mut component = self.engine()?.load_for(owner, name, &wasm.read()?, options.limits.clone(), Some(settings))?;
        if let Some(format) = &options.format {
            component = component.format(format);
        }
        Ok(LoadedStage { component, options })
    }

    fn engine(&self) -> Result<StageEngine, Error> {
        let mut engine = self.0.engine.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(engine) = &*engine {
            return Ok(engine.clone());
        }
        let options = StageEngineOptions { code_cache: self.0.code_cache.clone(), ..StageEngineOptions::default() };
        Ok(engine.insert(StageEngine::new(&options)?.with_compile_limits(self.0.compile_limits.clone())).clone())
    }
}

impl LoadedStage {
    fn replace(&mut self, new: Self) -> Result<(), Error> {
        self.component.replace(&new.component)?;
        self.options = new.options;
        Ok(())
    }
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
    /// or lacks a stage that the old one has.
    ///
    /// Each operation of a cache uses one build: those that have begun the old one, and later ones the new one. The old build is dropped with the
    /// last operation that uses it. The stage keeps its limits, its settings and [the name of its format](StageOptions::format), by which the new build
    /// reads the entries of the old one. Without such a name, it reports them as `corrupt`.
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
    pub async fn replace_stage(&self, name: &str, wasm: impl Into<Wasm>) -> Result<(), Error> {
        self.replace_stage_by(name, wasm.into(), None).await
    }

    /// [`Runtime::replace_stage`] by a build that writes another format, with the name of that format. Entries in the old format are reported as
    /// `corrupt` from then on.
    ///
    /// # Errors
    /// As [`Runtime::replace_stage`].
    pub async fn replace_stage_and_format(&self, name: &str, wasm: impl Into<Wasm>, format: &str) -> Result<(), Error> {
        self.replace_stage_by(name, wasm.into(), Some(format.to_owned())).await
    }

    async fn replace_stage_by(&self, name: &str, wasm: Wasm, format: Option<String>) -> Result<(), Error> {
        let (stages, name) = (self.inner.stages.clone(), name.to_owned());
        blocking(move || stages.replace(&name, &wasm, format)).await
    }
}
