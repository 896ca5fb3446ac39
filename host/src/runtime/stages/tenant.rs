//! A tenant's own stages, which are added, replaced and removed while it runs.

use std::sync::{Arc, Mutex};

use super::{LoadedStage, Stage, StageOptions, load_settings, position, register};
use crate::account::{Account, Holding};
use crate::cache::Caches;
use crate::component_info::ComponentInfo;
use crate::error::{Error, Invalid};
use crate::names::check_name;
use crate::runtime::instance::pool::Changes;
use crate::runtime::{ComponentDigest, ComponentSource, Tenant};
use crate::stage::Stages;
use crate::util::lock;

/// The most stages of its own that a tenant can have.
const MAX_STAGES: usize = 64;

impl Tenant {
    /// Registers a component for this tenant only, under this name for each kind of stage that it exports. [`Tenant::caches`] and
    /// calls that begin from now on have it, except those of plugins that were [started](crate::runtime::Plugin::start) before. Equal components are compiled once for all tenants.
    ///
    /// A stage can have the name of the built-in `lz4`. It then takes its place for this tenant, except where that is pinned.
    ///
    /// # Errors
    /// [`Invalid::TenantSetting`] if the name is malformed, if the platform or the tenant has a stage with it, or if the tenant has
    /// 64 stages. [`Invalid::Component`] or [`Invalid::Config`] for a component or limits that cannot be used. [`Error::Limit`] if
    /// the tenant's quotas have no room to start it, and [`Error::Denied`] after the tenant's removal.
    pub async fn add_stage(&self, name: &str, wasm: impl Into<ComponentSource>, options: StageOptions) -> Result<(), Error> {
        let stages = &self.state.stages;
        stages.with_own(|own| stages.check_new(own, name))?;
        let new = self.load_stage(name, wasm.into(), options).await?;
        stages.change(|own| {
            stages.check_new(own, name)?;
            *own = Own::new(own.platform.clone(), own.stages.iter().cloned().chain([new]).collect())?;
            Ok(())
        })
    }

    /// Replaces one of its own stages by another build, as [`Runtime::replace_stage`](crate::Runtime::replace_stage) does. The
    /// options replace all former ones, so name the [format](StageOptions::format) again to keep the entries. Caches that are open
    /// get the new build, limits, settings and format, and keep their choice of stages.
    ///
    /// # Errors
    /// [`Invalid::Component`] if it has no such stage, or the new build lacks a kind of stage that the old one has, or would lose
    /// or change entries. Otherwise as [`Tenant::add_stage`]. Nothing changes then.
    pub async fn replace_stage(&self, name: &str, wasm: impl Into<ComponentSource>, options: StageOptions) -> Result<(), Error> {
        let stages = &self.state.stages;
        let _in_order = stages.replacing.lock().await;
        let present = stages.with_own(|own| Ok(own.stages[position(&own.stages, name, "replaced")?].clone()))?;
        let new = self.load_stage(name, wasm.into(), options).await?;
        let check = present.check_replacement(&new, &self.state.loading);
        self.while_loading(check).await.map_err(|error| name_tenant(error, self.id()))?;
        stages.change(|own| {
            let (at, mut all) = (position(&own.stages, name, "replaced")?, own.stages.clone());
            let mut stage = std::mem::replace(&mut all[at], new.clone());
            if !stage.component.is_clone_of(&present.component) {
                let why = "was removed and added again while its new build was loaded: replace it once more".to_owned();
                return Err(Invalid::Component { name: name.to_owned(), why }.into());
            }
            // A further kind of stage can be refused, which has to be known before open caches get the build.
            register(own.platform.stages().clone(), &all)?;
            stage.replace(new);
            all[at] = stage;
            *own = Own::new(own.platform.clone(), all)?;
            Ok(())
        })
    }

    /// Adds a stage, or replaces the one with this name. Returns false if that has this build and these options already.
    ///
    /// `defaults` names the stages that are to be defaults. Two of one kind are refused, because the order of their loads would decide.
    pub(crate) async fn set_stage(
        &self,
        name: &str,
        source: ComponentSource,
        options: StageOptions,
        defaults: &[&str],
    ) -> Result<bool, Error> {
        let (of_stage, given) = (name.to_owned(), options.settings.clone());
        let options = options.settings(self.state.loading.work(move || load_settings(of_stage, &given)).await?.into());
        let fetched = self.fetch(source).await?;
        let kinds = if options.by_default { ComponentInfo::read(fetched.clone())?.stages() } else { Vec::new() };
        for other in lock(&self.state.stages.own).stages.iter().map(|stage| &stage.component) {
            let kind = other.kinds().find(|kind| kinds.contains(kind));
            if let Some(kind) = kind.filter(|_| other.name() != name && defaults.contains(&other.name())) {
                let why = format!("would have {:?} and {name:?} as the default {kind}: give only one `by_default`", other.name());
                return Err(invalid_stages(self.id(), why));
            }
        }
        let is_same = |stage: &LoadedStage| stage.component.digest() == Some(fetched.digest) && stage.options == options;
        let present = lock(&self.state.stages.own).stages.iter().find(|stage| stage.component.name() == name).map(is_same);
        match present {
            Some(true) => return Ok(false),
            Some(false) => self.replace_stage(name, fetched, options).await?,
            None => self.add_stage(name, fetched, options).await?,
        }
        Ok(true)
    }

    /// Removes one of its own stages, and frees its code and instances once the operations that use it have ended. Caches that were
    /// opened with it fail with [`StageFault::Removed`](crate::error::StageFault::Removed) when they next need it.
    ///
    /// # Errors
    /// [`Invalid::Component`] if it has no such stage, and [`Error::Denied`] after the tenant's removal.
    pub fn remove_stage(&self, name: &str) -> Result<(), Error> {
        let stages = &self.state.stages;
        stages.change(|own| {
            let mut rest = own.stages.clone();
            let removed = rest.remove(position(&own.stages, name, "removed")?);
            *own = Own::new(own.platform.clone(), rest)?;
            removed.component.remove();
            Ok(())
        })
    }

    /// The digest of the present build of one of its own stages, or of a component that is a stage of the platform.
    #[must_use]
    pub fn stage_digest(&self, name: &str) -> Option<ComponentDigest> {
        let own = lock(&self.state.stages.own).stages.iter().find(|stage| stage.component.name() == name).cloned();
        own.map_or_else(|| self.runtime.stages.digest(name), |stage| stage.component.digest())
    }

    /// Loads a stage on this tenant's account, without registering it.
    async fn load_stage(&self, name: &str, source: ComponentSource, options: StageOptions) -> Result<LoadedStage, Error> {
        let (stage, owner) = (Stage { name: name.to_owned(), source, options }, Arc::clone(&self.state.account));
        let load = self.runtime.stages.load_one(&self.runtime.loader, &self.state.loading, stage, Some(owner));
        self.while_loading(load).await.map_err(|error| name_tenant(error, self.id()))
    }
}

/// The caches of a tenant, with the stages that it has at the moment.
pub(crate) struct TenantStages {
    account: Arc<Account>,
    own: Arc<Mutex<Own>>,
    changes: Arc<Changes>,
    /// Loads can overtake each other, and replacements must not.
    replacing: tokio::sync::Mutex<()>,
}

struct Own {
    /// With the platform's stages only.
    platform: Caches,
    stages: Vec<LoadedStage>,
    /// `None` without stages.
    caches: Option<Caches>,
}

impl Own {
    fn new(platform: Caches, stages: Vec<LoadedStage>) -> Result<Self, Error> {
        let (all, defaults) = register(platform.stages().clone(), &stages)?;
        let own = stages.iter().flat_map(|stage| stage.component.kinds().map(|kind| (kind, stage.component.name().to_owned())));
        let caches = (!stages.is_empty()).then(|| platform.with_stages_of_tenant(all, &own.collect::<Vec<_>>(), &defaults));
        Ok(Self { platform, stages, caches })
    }
}

impl TenantStages {
    pub(crate) fn new(platform: &Caches, account: &Arc<Account>, changes: &Arc<Changes>) -> Self {
        let platform = platform.with_account(account.id(), account);
        let own = Arc::new(Mutex::new(Own { platform, stages: Vec::new(), caches: None }));
        account.hold(&own);
        Self { account: Arc::clone(account), own, changes: Arc::clone(changes), replacing: tokio::sync::Mutex::default() }
    }

    pub(crate) fn caches(&self) -> Caches {
        let own = lock(&self.own);
        own.caches.as_ref().unwrap_or(&own.platform).clone()
    }

    /// Takes over the platform's stages after some were added. Its instances stay, because they have done without these.
    pub(super) fn follow_platform(&self, stages: &Stages) {
        let stages = stages.clone().for_account(self.account.id(), &self.account);
        let followed = self.with_own(|own| {
            *own = Own::new(own.platform.with_own_stages(stages, &[]), own.stages.clone())?;
            Ok(())
        });
        if let (Err(why), Ok(())) = (followed, self.account.check_open()) {
            tracing::warn!(tenant = self.account.label(), "a tenant does not get the new stages of the platform: {why}");
        }
    }

    /// Instances of guests have the caches with which they were started, so a change makes them out of date.
    fn change(&self, work: impl FnOnce(&mut Own) -> Result<(), Error>) -> Result<(), Error> {
        self.with_own(work).inspect(|()| self.changes.record())
    }

    fn with_own<T>(&self, work: impl FnOnce(&mut Own) -> Result<T, Error>) -> Result<T, Error> {
        let mut own = lock(&self.own);
        // Under the lock, so that no stage is added after `close`.
        self.account.check_open()?;
        work(&mut own).map_err(|error| name_tenant(error, self.account.id()))
    }

    fn check_new(&self, own: &Own, name: &str) -> Result<(), Error> {
        let why = if let Err(why) = check_name("stage name", name) {
            format!("cannot get this name: {why}")
        } else if own.platform.stages().is_taken(name) {
            format!("cannot get {name:?}, which is a stage of the platform: choose another name")
        } else if own.stages.iter().any(|stage| stage.component.name() == name) {
            format!("has {name:?} already: choose another name, or use `replace_stage`")
        } else if own.stages.len() >= MAX_STAGES {
            format!("cannot get {name:?}, because {MAX_STAGES} are the most: remove one first")
        } else {
            return Ok(());
        };
        Err(invalid_stages(self.account.id(), why))
    }
}

impl Holding for Mutex<Own> {
    fn close(&self) {
        // The caches keep the names, so that their errors are about the tenant and not about an unknown stage.
        let stages = std::mem::take(&mut lock(self).stages);
        for stage in stages {
            stage.component.remove();
        }
    }
}

fn name_tenant(error: Error, tenant: &str) -> Error {
    match error {
        Error::Invalid(why @ Invalid::StageName { .. }) => invalid_stages(tenant, format!("cannot get this name: {why}")),
        error => error.of_tenant(tenant),
    }
}

fn invalid_stages(tenant: &str, why: String) -> Error {
    Invalid::TenantSetting { tenant: tenant.to_owned(), setting: "stages", why }.into()
}
