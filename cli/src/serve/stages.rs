//! Loads the stages of the platform and of each tenant. The loads of one owner follow each other, and the builds of guests wait for them.

use std::sync::Arc;

use bellwether::config::ConfiguredStage;
use bellwether::oci::Registries;
use bellwether::{Runtime, RuntimeBuilder, Tenant};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};

use super::file_version::FileVersion;
use crate::failure::Failure;

/// The last load of one owner's stages.
pub(super) type StageLoad = Shared<BoxFuture<'static, Arc<LoadedStages>>>;

#[derive(Default)]
pub(super) struct LoadedStages {
    /// Those of a tenant, with the versions of their files if those are certain.
    own: Vec<(ConfiguredStage, Option<Vec<FileVersion>>)>,
    /// What this load has done, in the words of the log.
    pub(super) changed: Vec<String>,
    pub(super) removed: Vec<String>,
    pub(super) faults: Vec<(String, Failure)>,
}

impl LoadedStages {
    /// Refuses a build that would start without them.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let Some((what, why)) = self.faults.first() else { return Ok(()) };
        Err(Failure::new(why.status(), format!("its build waits for {what}, which did not load")))
    }
}

pub(super) fn none() -> StageLoad {
    let load = std::future::ready(Arc::default()).boxed().shared();
    // It has ended once it was polled.
    let _ = load.clone().now_or_never();
    load
}

/// Whether a tenant has no stages, and no load of any.
pub(super) fn are_none(load: &StageLoad) -> bool {
    load.peek().is_some_and(|stages| stages.own.is_empty() && stages.faults.is_empty())
}

/// The platform's stages change together, or not at all.
pub(super) fn of_platform(former: StageLoad, runtime: Runtime, builder: RuntimeBuilder) -> StageLoad {
    let load = async move {
        former.await;
        let mut loaded = LoadedStages::default();
        match async { runtime.prepare_stages(&builder.fetch_stages().await?).await }.await {
            Ok(stages) => {
                loaded.changed.extend(stages.names().map(|name| format!("the stage {name}")));
                stages.apply();
            }
            Err(why) => loaded.faults.push(("the stages".to_owned(), why.into())),
        }
        Arc::new(loaded)
    };
    load.boxed().shared()
}

/// A tenant's stage in messages.
pub(super) fn title(stage: &str, tenant: &str) -> String {
    format!("the stage {stage} of {tenant}")
}

/// After a fault, no stage is removed or ceases to be a default. The tenant would otherwise write a format that nobody has chosen.
pub(super) fn of_tenant(
    former: StageLoad,
    tenant: Tenant,
    mut planned: Vec<ConfiguredStage>,
    registries: Registries,
) -> StageLoad {
    let load = async move {
        let (mut former, mut loaded) = (former.await.own.clone(), LoadedStages::default());
        let title = |stage: &ConfiguredStage| title(stage.name(), tenant.id());
        let is_demoted = |stage: &ConfiguredStage, former: &[(ConfiguredStage, _)]| {
            !stage.options().by_default && former.iter().any(|(it, _)| it.name() == stage.name() && it.options().by_default)
        };
        planned.sort_by_key(|stage| is_demoted(stage, &former));
        for stage in &planned {
            let waits = is_demoted(stage, &former).then(|| loaded.check().err()).flatten();
            let present = former.extract_if(.., |(other, _)| other.name() == stage.name()).next();
            let versions = stage.files().map(FileVersion::settled).collect::<Option<Vec<_>>>();
            let is_same =
                versions.is_some() && present.as_ref().is_some_and(|(other, of_other)| other == stage && *of_other == versions);
            let result = match waits {
                Some(why) => Err(why),
                None if is_same => Ok(false),
                None => stage.load_from(&tenant, registries.clone(), &planned).await.map_err(Failure::from),
            };
            match result {
                Ok(is_new) => {
                    loaded.changed.extend(is_new.then(|| title(stage)));
                    loaded.own.push((stage.clone(), versions));
                }
                Err(why) => {
                    loaded.faults.push((title(stage), why));
                    loaded.own.extend(present);
                }
            }
        }
        if loaded.faults.is_empty() {
            loaded
                .removed
                .extend(former.drain(..).filter_map(|(it, _)| tenant.remove_stage(it.name()).ok().map(|()| title(&it))));
        }
        loaded.own.extend(former);
        Arc::new(loaded)
    };
    load.boxed().shared()
}
