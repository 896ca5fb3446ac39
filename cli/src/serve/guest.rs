//! A guest that is served: how it is loaded, what takes its place in a reload, and how `--watch` follows its component.

use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bellwether::config::{BearerTokens, ConfiguredGuest};
use bellwether::error::{Error, Invalid, RegistryFault};
use bellwether::guest::Directory;
use bellwether::oci::Reference;
use bellwether::runtime::{
    Capture, ComponentDigest, ComponentInfo, ComponentSource, FetchedComponent, GuestPolicy, GuestRun, HttpGuest, Output,
};
use bellwether::{Runtime, Tenant};
use futures_util::FutureExt as _;

use super::Options;
use super::plan::PlannedGuest;
use super::plugin::{self, ServedApi};
use crate::failure::{Failure, status};
use crate::{json_log, output, settings};

/// How often `--watch` looks at a file.
const WATCH: Duration = Duration::from_millis(300);

/// How often it asks a registry.
const WATCH_REGISTRY: Duration = Duration::from_secs(5);

/// The longest pause between pulls that fail, unless the registry asks for more.
const MAX_PAUSE: Duration = Duration::from_mins(10);

/// A guest, and where its component came from.
pub(super) struct Guest {
    /// Shared with the builds that have come before and after this one.
    tenant: Arc<Tenant>,
    /// Shared with the routes to it.
    handler: Arc<HttpGuest>,
    /// `None` unless it is a plugin.
    api: Option<Arc<ServedApi>>,
    plan: PlannedGuest,
    /// The file's version when it was last read.
    read: Version,
    /// The same for a tag: the last manifest that was pulled.
    manifest: Option<ComponentDigest>,
    may_use_store: bool,
}

type Version = Option<(SystemTime, u64)>;

impl Guest {
    /// Loads what is to be served, and changes nothing that is served. The result has the handler of `present` if the
    /// component is the same, and its policy applies after [`Guest::apply_policy`].
    pub(super) async fn prepare(
        mut plan: PlannedGuest,
        tenant: Arc<Tenant>,
        present: Option<&Self>,
        is_start: bool,
        runtime: &Runtime,
        options: &Options,
    ) -> Result<Self, Failure> {
        let policy = tenant.current_policy();
        keep_prefix(&mut plan, &policy)?;
        if plan.policy.get_encryption() != policy.get_encryption() {
            return Err(needs_restart(&plan, "encryption", "only the keys in its file can change while it runs"));
        }
        let read = version(&plan.file);
        let component = runtime.fetch(plan.source.clone()).await?;
        let manifest = component.manifest_digest();
        let may_use_store = plan.configured.is_some() || imports_store(&component);
        let known: &[_] = if is_start || present.is_some() { &policy.grant.directories } else { &[] };
        let usable = without_missing_directories(tenant.id(), &plan.policy, known);
        let api = api(&plan, &component, present, runtime, options).await?;
        let has_api = |present: &&Self| match (&present.api, &api) {
            (Some(present), Some(api)) => present.is_like(api),
            (present, api) => present.is_none() && api.is_none(),
        };
        let kept = present.filter(has_api).map(Self::handler).filter(|handler| handler.digest() == component.digest()).cloned();
        if let Some(handler) = kept.clone().filter(|_| plan.policy == *policy) {
            return Ok(Self { tenant, handler, api, plan, read, manifest, may_use_store });
        }
        tenant.check_policy(&usable).map_err(|why| refused_setting(&plan, why))?;
        // The build has to start within its new limits, which its own tenant does not have yet. This also keeps its code compiled.
        let _tried = try_start(tenant.id(), usable, api.as_deref(), component.clone(), runtime)
            .await
            .map_err(|why| of_guest(plan.configured.as_ref(), with_remedy(why, api.is_none(), &component)))?;
        let handler = match kept {
            Some(handler) => handler,
            None => load_handler(&tenant, &plan, api.as_deref(), component, options).await?,
        };
        Ok(Self { tenant, handler, api, plan, read, manifest, may_use_store })
    }

    /// False if its tenant has that policy already. Its idle instances then stay.
    pub(super) fn apply_policy(&self) -> bool {
        let is_new = self.plan.policy != *self.tenant.current_policy();
        // It was checked, so only a directory that was deleted just now can fail.
        if is_new && let Err(why) = self.tenant.set_policy(self.plan.policy.clone()) {
            output::warn(&format!("the former rights and limits go on: {why}"));
        }
        is_new
    }

    pub(super) fn planned_policy(&self) -> &GuestPolicy {
        &self.plan.policy
    }

    /// Whether it has a table in the configuration.
    pub(super) fn is_configured(&self) -> bool {
        self.plan.configured.is_some()
    }

    /// False for a file that imports neither locks nor caches. It gets them without asking, so its grant says nothing.
    pub(super) fn may_use_store(&self) -> bool {
        self.may_use_store
    }

    pub(super) fn tenant(&self) -> &Arc<Tenant> {
        &self.tenant
    }

    pub(super) fn handler(&self) -> &Arc<HttpGuest> {
        &self.handler
    }

    pub(super) fn api(&self) -> Option<&Arc<ServedApi>> {
        self.api.as_ref()
    }

    pub(super) fn log_api(&self) {
        self.api.iter().for_each(|api| api.log(&self.plan));
    }

    pub(super) fn tokens(&self) -> Option<&BearerTokens> {
        self.plan.tokens.as_ref()
    }

    /// Whether its last request has ended, and no route can give it another.
    pub(super) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.handler) == 1 && self.handler.wait_idle().now_or_never().is_some()
    }

    /// Replaces its build whenever its component has changed.
    pub(super) async fn watch(&mut self, runtime: &Runtime) -> Infallible {
        match self.plan.file.to_string_lossy().parse::<Reference>() {
            Ok(reference) if reference.is_pinned() || self.plan.is_pinned => std::future::pending().await,
            Ok(reference) => Box::pin(self.watch_registry(&reference, runtime)).await,
            Err(_) => self.watch_file(runtime).await,
        }
    }

    async fn watch_registry(&mut self, reference: &Reference, runtime: &Runtime) -> Infallible {
        let (mut pause, mut has_failed) = (WATCH_REGISTRY, false);
        loop {
            tokio::time::sleep(pause).await;
            self.wait_for_directories().await;
            let (ended, next_pause) = match self.plan.registries.resolve(reference).await {
                // Each attempt counts as a pull, even if the download then fails.
                Ok(manifest) if Some(manifest) != self.manifest => (self.pull(manifest, runtime).await, MAX_PAUSE.min(pause * 2)),
                resolved => (resolved.map(drop), WATCH_REGISTRY),
            };
            pause = match &ended {
                Ok(()) => WATCH_REGISTRY,
                Err(why) => why.registry().and_then(|error| error.retry_after).unwrap_or_default().max(next_pause),
            };
            // An outage is reported once.
            if !std::mem::replace(&mut has_failed, ended.is_err()) && has_failed {
                self.report(ended);
            }
        }
    }

    /// Serves what a tag has moved to. An error is worth another attempt, and a build that is refused is not.
    async fn pull(&mut self, manifest: ComponentDigest, runtime: &Runtime) -> Result<(), Error> {
        let fetched = runtime.fetch(self.plan.source.clone()).await;
        // The tag may have moved again.
        let manifest = fetched.as_ref().map_or(Some(manifest), FetchedComponent::manifest_digest);
        match fetched {
            Ok(component) if component.digest() == self.handler.digest() => {}
            Ok(component) => self.report(self.replace(component).await),
            Err(why) => match why.registry().map(|error| &error.why) {
                Some(RegistryFault::NoComponent(_) | RegistryFault::TooLarge { .. }) => self.report(Err(why)),
                _ => return Err(why),
            },
        }
        self.manifest = manifest;
        Ok(())
    }

    /// A new build is tried with its directories, and would be refused for good without them.
    async fn wait_for_directories(&self) {
        while self.plan.policy.grant.directories.iter().any(is_missing) {
            tokio::time::sleep(WATCH).await;
        }
    }

    async fn replace(&self, component: FetchedComponent) -> Result<(), Error> {
        match &self.api {
            Some(api) => Box::pin(api.replace(&self.plan, &self.handler, component)).await,
            None => self.handler.replace_async(component).await,
        }
    }

    fn report(&self, replaced: Result<(), Error>) {
        match replaced {
            Ok(()) => output::note(&format!("loaded {} again", self.plan.file.display())),
            Err(why) => output::warn(&format!("the former build goes on: {why}")),
        }
    }

    async fn watch_file(&mut self, runtime: &Runtime) -> Infallible {
        loop {
            tokio::time::sleep(WATCH).await;
            self.wait_for_directories().await;
            let now = version(&self.plan.file);
            // A file that is being written still grows, and is looked at again.
            if now.is_none() || now == self.read {
                continue;
            }
            tokio::time::sleep(WATCH).await;
            if version(&self.plan.file) != now {
                continue;
            }
            self.report(async { self.replace(runtime.fetch(self.plan.source.clone()).await?).await }.await);
            self.read = now;
        }
    }
}

/// The API of a guest that is served as a plugin. Without a route that says so, a guest stays what it was at the start.
async fn api(
    plan: &PlannedGuest,
    component: &FetchedComponent,
    present: Option<&Guest>,
    runtime: &Runtime,
    options: &Options,
) -> Result<Option<Arc<ServedApi>>, Failure> {
    let is_plugin = plan.is_plugin.or(present.map(|it| it.api.is_some())).unwrap_or_else(|| plugin::is_plugin(component));
    if !is_plugin && plan.world.is_some() {
        let why = format!("{} has a world, which is only for a plugin: give its route `plugin = true`", plan.file.display());
        return Err(Failure::new(status::CONFIG, why));
    }
    if is_plugin && options.http_cache.is_some() {
        return Err(Failure::usage("--http-cache keeps no result of a plugin: leave it out, and cache inside the plugin"));
    }
    let api = if is_plugin { Some(ServedApi::new(plan, component, runtime.reading_trial()).await) } else { None };
    api.transpose().map_err(|why| of_guest(plan.configured.as_ref(), why))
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

pub(super) fn add_tenant(plan: &PlannedGuest, runtime: &Runtime) -> Result<Tenant, Error> {
    settings::add_tenant(runtime, &plan.file, plan.configured.as_ref(), plan.policy.clone())
}

/// The policy to try a build with. A directory can be mounted later, so one that is `known` to the tenant only causes a warning.
pub(super) fn without_missing_directories(guest: &str, policy: &GuestPolicy, known: &[Directory]) -> GuestPolicy {
    let mut policy = policy.clone();
    for missing in policy.grant.directories.extract_if(.., |directory| known.contains(directory) && is_missing(directory)) {
        output::warn(&format!(
            "the calls of the guest {guest} fail while {} is no directory that can be opened: create or mount it",
            missing.host.display()
        ));
    }
    policy
}

fn is_missing(directory: &Directory) -> bool {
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
) -> Result<HttpGuest, Error> {
    let tenant = runtime.unlisted_tenant(name, policy)?;
    let handler = load_untried(&tenant, api, component.clone()).await?;
    handler.replace_async(component).await?;
    Ok(handler)
}

/// Names the guest, because several can have the same component.
pub(super) fn of_guest(guest: Option<&ConfiguredGuest>, why: Error) -> Failure {
    let why = Failure::from(why);
    match guest {
        Some(guest) => Failure::new(why.status(), format!("the guest {}: {why}", guest.name())),
        None => why,
    }
}

async fn load_untried(tenant: &Tenant, api: Option<&ServedApi>, component: FetchedComponent) -> Result<HttpGuest, Error> {
    let source = ComponentSource::from(component).without_trial_start();
    match api {
        Some(api) => Box::pin(api.load(tenant, source)).await,
        None => tenant.load_http(source).await,
    }
}

async fn load_handler(
    tenant: &Tenant,
    plan: &PlannedGuest,
    api: Option<&ServedApi>,
    component: FetchedComponent,
    options: &Options,
) -> Result<Arc<HttpGuest>, Failure> {
    let run = GuestRun { env: options.rights.env()?, ..GuestRun::default() };
    let run = if output::is_json() {
        run.output_lines(json_log::print_guest_line)
    } else {
        let mark =
            plan.configured.as_ref().map(|guest| format!("[{}] ", bellwether::printable::name(guest.name()))).unwrap_or_default();
        let stderr = || Output::Capture(Capture::stderr_lines(&mark));
        run.stdout(stderr()).stderr(stderr())
    };
    Ok(Arc::new(load_untried(tenant, api, component).await?.with_settings(run).with_wording(super::wording::WORDING).inline()))
}

/// A tenant keeps its prefix. The rest of the file may rely on the new one, so none of it can be applied.
fn keep_prefix(plan: &mut PlannedGuest, present: &GuestPolicy) -> Result<(), Failure> {
    // A prefix stays shared after the guests that shared it are gone.
    plan.policy.shared_prefix |= present.shared_prefix;
    let why = if plan.policy.prefix != present.prefix {
        "the guest's locks and entries are under the former one"
    } else if plan.policy.shared_prefix != present.shared_prefix {
        "it is now shared, or another guest's prefix is empty or overlaps it: restart, or give that guest a prefix of its own"
    } else {
        return Ok(());
    };
    Err(needs_restart(plan, "prefix", why))
}

/// The failure of a policy that a running tenant, or one beside the running ones, cannot get.
pub(super) fn refused_setting(plan: &PlannedGuest, why: Error) -> Failure {
    match why {
        Error::Invalid(Invalid::TenantSetting { setting: "prefix", why, .. }) => needs_restart(plan, "prefix", &why),
        Error::Invalid(Invalid::TenantSetting { setting: "tenant_quotas", .. }) => {
            needs_restart(plan, "quotas", "the usage of a guest that has started without any is not counted")
        }
        why => why.into(),
    }
}

fn needs_restart(plan: &PlannedGuest, setting: &str, why: &str) -> Failure {
    let table = plan.configured.as_ref().map_or_else(|| "guest".to_owned(), |guest| format!("guests.{}", guest.name()));
    Failure::new(status::CONFIG, format!("`{table}.{setting}` needs a restart: {why}"))
}

fn version(file: &Path) -> Version {
    let file = fs::metadata(file).ok()?;
    Some((file.modified().ok()?, file.len()))
}
