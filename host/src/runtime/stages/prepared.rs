//! Changes several stages of the platform together: all of them are loaded before any is used.

use std::sync::{Arc, PoisonError};

use tokio::sync::OwnedMutexGuard;

use super::{LoadedStage, Stage, load_settings, register};
use crate::error::Error;
use crate::runtime::{Runtime, RuntimeBuilder};
use crate::stage::Stages;

/// Stages that are loaded, and not in use yet: see [`Runtime::prepare_stages`]. Other changes of the platform's stages wait until
/// this is applied or dropped.
#[derive(Debug)]
#[must_use = "nothing changes until the stages are applied"]
pub struct PreparedStages {
    runtime: Runtime,
    /// With the places of the stages that they replace.
    replacements: Vec<(usize, LoadedStage)>,
    added: Vec<LoadedStage>,
    /// The present stages and the added ones.
    registered: Stages,
    _in_order: OwnedMutexGuard<()>,
}

impl Runtime {
    /// Loads those stages of `builder` that are new, or whose component, limits, settings or format differ from the present ones.
    /// Nothing changes until the result is [applied](PreparedStages::apply).
    ///
    /// Stages that `builder` lacks stay, because caches may use them. A stage keeps its kinds and its
    /// [`shared`](super::StageOptions::shared), and [`by_default`](super::StageOptions::by_default) has no effect here.
    ///
    /// ```no_run
    /// # async fn example(runtime: bellwether::Runtime) -> Result<(), bellwether::Error> {
    /// let edited = bellwether::config::Config::load("bellwether.toml")?.into_builder()?;
    /// runtime.prepare_stages(&edited).await?.apply();
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Runtime::replace_stage`], and as [`RuntimeBuilder::build`] for a new stage.
    pub async fn prepare_stages(&self, builder: &RuntimeBuilder) -> Result<PreparedStages, Error> {
        let (stages, loader) = (&self.inner.stages, &self.inner.loader);
        let (in_order, turns) = (Arc::clone(&stages.0.replacing).lock_owned().await, &stages.0.turns);
        let mut present: Vec<_> = stages.stages().iter().cloned().enumerate().collect();
        let (mut replacements, mut added) = (Vec::new(), Vec::new());
        for Stage { name, source, options } in &builder.stages {
            // Components of different kinds can have the same name, so each is matched only once.
            let former = present.iter().position(|(_, stage)| stage.component.name() == name).map(|at| present.remove(at));
            let (of_stage, given) = (name.clone(), options.settings.clone());
            let options = options.clone().settings(turns.work(move || load_settings(of_stage, &given)).await?.into());
            let fetched = loader.fetch(turns, source.clone()).await?;
            let is_same = |stage: &LoadedStage| stage.component.digest() == Some(fetched.digest) && stage.options == options;
            if former.as_ref().is_some_and(|(_, stage)| is_same(stage)) {
                continue;
            }
            let stage = Stage { name: name.clone(), source: fetched.into(), options };
            let new = Box::pin(stages.load_one(loader, turns, stage, None)).await?;
            match former {
                None => added.push(new),
                Some((at, former)) => {
                    former.check_replacement(&new, turns).await?;
                    replacements.push((at, new));
                }
            }
        }
        let (registered, _) = register(self.caches().stages().clone(), &added)?;
        Ok(PreparedStages { runtime: self.clone(), replacements, added, registered, _in_order: in_order })
    }
}

impl PreparedStages {
    /// The names of the stages that are replaced or added.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.replacements.iter().map(|(_, stage)| stage).chain(&self.added).map(|stage| stage.component.name())
    }

    /// Replaces stages as [`Runtime::replace_stage`] does. Added stages are there for the instances that start from now on, and in
    /// later results of [`Runtime::caches`] and [`Tenant::caches`](crate::Tenant::caches). A tenant whose own stage has the name of
    /// an added one gets none of them.
    pub fn apply(self) {
        let runtime = &self.runtime.inner;
        let mut stages = runtime.stages.stages();
        for (at, new) in self.replacements {
            // It was tried, and no other change has come between.
            stages[at].replace(new);
        }
        if self.added.is_empty() {
            return;
        }
        stages.extend(self.added);
        drop(stages);
        let mut caches = runtime.caches.write().unwrap_or_else(PoisonError::into_inner);
        *caches = caches.with_own_stages(self.registered.clone(), &[]);
        drop(caches);
        for tenant in runtime.tenants.all() {
            tenant.stages.follow_platform(&self.registered);
        }
    }
}
