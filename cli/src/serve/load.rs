//! Loads one guest's build, beside what is served. It changes nothing, and does no work that an earlier load has done.

use std::path::PathBuf;
use std::sync::Arc;

use bellwether::error::{Error, Invalid};
use bellwether::guest::Directory;
use bellwether::runtime::{
    Capture, ComponentDigest, ComponentInfo, ComponentSource, FetchedComponent, GuestPolicy, GuestRun, HttpGuest, Output,
};
use bellwether::{Runtime, Tenant};
use tokio::sync::Semaphore;

use super::file_version::FileVersion;
use super::plan::PlannedGuest;
use super::plugin::{self, ServedApi, ServedWorld};
use super::stages::StageLoad;
use crate::failure::{Failure, status};
use crate::world_source::WorldOptions;
use crate::{json_log, output};

/// A component that is ready for requests.
pub(super) struct Build {
    pub(super) handler: HttpGuest,
    /// `None` unless it is a plugin.
    pub(super) api: Option<ServedApi>,
    /// False for a file that imports neither locks nor caches. It gets them without asking, so its grant says nothing.
    pub(super) may_use_store: bool,
    content: Content,
}

/// What a build is made of.
#[derive(Clone, PartialEq)]
struct Content {
    component: ComponentDigest,
    world: Option<(WorldOptions, ComponentDigest)>,
    has_backend: bool,
}

/// Where a component came from, and what that place had then.
#[derive(Clone, Default)]
pub(super) struct Origin {
    place: (PathBuf, Option<ComponentDigest>),
    pub(super) version: Option<FileVersion>,
    /// `None` if the file could change without a new version.
    settled: Option<FileVersion>,
    pub(super) manifest: Option<ComponentDigest>,
}

/// A component that was read before its load.
pub(super) struct Read {
    origin: Origin,
    pub(super) component: FetchedComponent,
}

/// The end of a load.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) origin: Origin,
    /// `None` if another load of the same could end otherwise.
    trial: Option<Trial>,
    pub(super) result: Result<Arc<Build>, Failure>,
}

/// What decides whether a build is accepted.
#[derive(Clone, PartialEq)]
struct Trial {
    content: Content,
    policy: GuestPolicy,
    /// The number of the runtime in [`Shared::next_start`].
    next_start: Option<u64>,
}

/// What all loads have in common.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) runtime: Runtime,
    /// Each load holds a component and an instance.
    pub(super) permits: Arc<Semaphore>,
    pub(super) platform_stages: StageLoad,
    /// A runtime with edited settings of `[code]`, and a number that no earlier one had. The next start must not be the first to
    /// refuse a build.
    pub(super) next_start: Option<(u64, Runtime)>,
}

pub(super) struct Load {
    pub(super) shared: Shared,
    pub(super) plan: Arc<PlannedGuest>,
    pub(super) tenant: Tenant,
    pub(super) tenant_stages: StageLoad,
    pub(super) present: Option<Arc<Build>>,
    pub(super) last: Option<Attempt>,
}

impl Origin {
    /// Comes before the reading, so that a change in between is noticed.
    pub(super) fn of(plan: &PlannedGuest) -> Self {
        let (version, settled) = (FileVersion::of(&plan.file), FileVersion::settled(&plan.file));
        Self { place: (plan.file.clone(), plan.pin()), version, settled, manifest: None }
    }
}

impl Read {
    pub(super) async fn of(plan: &PlannedGuest, runtime: &Runtime) -> Result<Self, Failure> {
        let origin = Origin::of(plan);
        Ok(Self::new(origin, runtime.fetch(plan.source()?).await?))
    }

    pub(super) fn new(origin: Origin, component: FetchedComponent) -> Self {
        Self { origin: Origin { manifest: component.manifest_digest(), ..origin }, component }
    }
}

impl Build {
    /// Waits until its last request has ended. Nothing else may keep it.
    pub(super) async fn retire(self: Arc<Self>) {
        while Arc::strong_count(&self) > 1 {
            tokio::time::sleep(super::apps::SWEEP).await;
        }
        self.handler.wait_idle().await;
    }
}

impl Attempt {
    pub(super) fn failed(origin: Origin, why: Failure) -> Self {
        Self { origin, trial: None, result: Err(why) }
    }
}

impl Load {
    pub(super) async fn run(self, read: Option<Read>) -> Attempt {
        let origin = read.as_ref().map_or_else(|| Origin::of(&self.plan), |read| read.origin.clone());
        let mut attempt = Attempt::failed(origin, Failure::usage(""));
        attempt.result = Box::pin(self.load(read, &mut attempt)).await;
        attempt
    }

    /// Notes in `attempt` what it has tried.
    async fn load(&self, read: Option<Read>, attempt: &mut Attempt) -> Result<Arc<Build>, Failure> {
        let Self { shared, plan, .. } = self;
        let world = plan.read_world().await?;
        let world_digest = world.as_ref().map(|world| world.digest);
        let trial_of = |component| Trial {
            content: Content {
                component,
                world: plan.world.as_ref().map(|world| world.place.clone()).zip(world_digest),
                has_backend: plan.imports.is_some(),
            },
            policy: plan.policy.clone(),
            next_start: shared.next_start.as_ref().map(|(number, _)| *number),
        };
        let version = attempt.origin.version;
        let mut repeat = |trial: &Trial| {
            // A busy machine can refuse a good build, so `touch` gives it another try.
            let last = self.last.as_ref().filter(|last| last.result.is_ok() || last.origin.version == version);
            let last = last.filter(|last| last.trial.as_ref() == Some(trial))?;
            attempt.trial = Some(trial.clone());
            Some(last.result.clone())
        };
        if let Some(result) = self.unchanged_digest(&attempt.origin).and_then(|digest| repeat(&trial_of(digest))) {
            return result;
        }
        // Before the permit, so that the slow stage of one tenant keeps no other tenant waiting.
        let (of_platform, of_tenant) = (shared.platform_stages.clone().await, self.tenant_stages.clone().await);
        let _permit = shared.permits.acquire().await;
        let component = match read {
            Some(read) => read.component,
            None => shared.runtime.fetch(plan.source()?).await?.renamed(&plan.title),
        };
        attempt.origin.manifest = component.manifest_digest();
        let trial = trial_of(component.digest());
        if let Some(result) = repeat(&trial) {
            return result;
        }
        if self.present.as_ref().is_none_or(|present| present.content.component != component.digest()) {
            plan.hold.clone().map_or(Ok(()), Err)?;
            // A new build may need the new stages. A guest without any build has nothing to lose by the platform's former ones.
            of_tenant.check().and_then(|()| if self.present.is_some() { of_platform.check() } else { Ok(()) })?;
        }
        let result = self.build(component, world, &trial.content).await;
        // Other failures, such as a lack of room, can pass.
        attempt.trial = result.as_ref().err().is_none_or(|why| why.status() == status::UNUSABLE).then_some(trial);
        result
    }

    /// The digest of the component, if its file is certainly the one of the last load.
    fn unchanged_digest(&self, now: &Origin) -> Option<ComponentDigest> {
        let Attempt { origin, trial, .. } = self.last.as_ref()?;
        let is_same = origin.place == now.place && origin.settled.is_some() && origin.settled == now.version;
        Some(trial.as_ref().filter(|_| is_same)?.content.component)
    }

    /// The present build stays if only the policy is new.
    async fn build(
        &self,
        component: FetchedComponent,
        world: Option<Arc<ServedWorld>>,
        content: &Content,
    ) -> Result<Arc<Build>, Failure> {
        let (Self { shared, plan, tenant, .. }, kept) =
            (self, self.present.as_ref().filter(|present| present.content == *content));
        let may_use_store = plan.configured.is_some() || imports_store(&component);
        plan.missing_store.clone().filter(|_| may_use_store).map_or(Ok(()), Err)?;
        let api = match kept {
            None if plan.is_plugin => Some(ServedApi::new(plan, world, &component, shared.runtime.reading_trial()).await?),
            _ => None,
        };
        let tried_api = kept.map_or(api.as_ref(), |kept| kept.api.as_ref());
        let policy =
            without_missing_directories(plan.configured.as_ref().map_or(tenant.id(), |guest| guest.name()), &plan.policy);
        // The build has to start within its new limits, which its own tenant may not have yet. This also keeps its code compiled.
        let _tried = try_start(tenant.id(), policy.clone(), tried_api, component.clone(), &shared.runtime, true)
            .await
            .map_err(|why| with_remedy(why, !plan.is_plugin, &component))?;
        if let Some((_, runtime)) = &shared.next_start {
            let tried = try_start(tenant.id(), policy, tried_api, component.clone(), runtime, false).await.map_err(Failure::from);
            tried.map_err(|why| {
                Failure::new(why.status(), format!("with the edited `[code]`, the next start would fail: {why}"))
            })?;
        }
        if let Some(kept) = kept {
            return Ok(Arc::clone(kept));
        }
        let handler = with_output(&load_untried(&shared.runtime, true, tenant, api.as_ref(), component).await?, plan);
        Ok(Arc::new(Build { handler, api, may_use_store, content: content.clone() }))
    }
}

fn imports_store(component: &FetchedComponent) -> bool {
    let is_of_store = |name: &str| ["bellwether:", "wasi:keyvalue/"].iter().any(|package| name.starts_with(package));
    ComponentInfo::read(component.clone()).is_ok_and(|info| info.imports().any(is_of_store))
}

/// Says how to serve a plugin that was refused as a handler.
fn with_remedy(mut error: Error, is_handler: bool, component: &FetchedComponent) -> Error {
    if let Error::Invalid(Invalid::Component { why, .. }) = &mut error
        && is_handler
        && plugin::is_plugin(component)
    {
        why.push_str(". To offer its functions as JSON, give it a route with `plugin = true`");
    }
    error
}

/// The policy to try a build with. A directory can be mounted later, so a missing one only causes a warning.
pub(super) fn without_missing_directories(guest: &str, policy: &GuestPolicy) -> GuestPolicy {
    let mut policy = policy.clone();
    for missing in policy.grant.directories.extract_if(.., |directory| is_missing(directory)) {
        output::warn(&format!(
            "the calls of the guest {guest} fail while {} is no directory that can be opened: create or mount it",
            missing.host.display()
        ));
    }
    policy
}

pub(super) fn is_missing(directory: &Directory) -> bool {
    directory.host.read_dir().is_err()
}

/// Starts a build once within the planned limits. A load would accept it untried while all instances are in use, and a replacement
/// does not.
async fn try_start(
    name: &str,
    policy: GuestPolicy,
    api: Option<&ServedApi>,
    component: FetchedComponent,
    runtime: &Runtime,
    serves: bool,
) -> Result<HttpGuest, Error> {
    let tenant = runtime.unlisted_tenant(name, policy)?;
    let handler = load_untried(runtime, serves, &tenant, api, component.clone()).await?;
    handler.replace_async(component).await?;
    Ok(handler)
}

async fn load_untried(
    runtime: &Runtime,
    serves: bool,
    tenant: &Tenant,
    api: Option<&ServedApi>,
    component: FetchedComponent,
) -> Result<HttpGuest, Error> {
    let source = ComponentSource::from(component).without_trial_start();
    match api {
        Some(api) => Box::pin(api.load(runtime, serves, tenant, source)).await,
        None => tenant.load_http(source).await,
    }
}

fn with_output(handler: &HttpGuest, plan: &PlannedGuest) -> HttpGuest {
    let run = GuestRun { env: plan.env.clone(), ..GuestRun::default() };
    let run = if output::is_json() {
        run.output_lines(json_log::print_guest_line)
    } else {
        let mark = plan.configured.as_ref().map_or_default(|guest| format!("[{}] ", bellwether::printable::name(guest.name())));
        let stderr = || Output::Capture(Capture::stderr_lines(&mark));
        run.stdout(stderr()).stderr(stderr())
    };
    handler.with_settings(run).with_wording(super::wording::WORDING).inline()
}
