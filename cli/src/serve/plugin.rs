//! A plugin that is served: which builds are accepted, and the API that each has.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether::Tenant;
use bellwether::error::{Error, Invalid};
use bellwether::printable::{MAX_TEXT, short_line};
use bellwether::runtime::{AnyWorld, ComponentInfo, ComponentKind, ComponentSource, FetchedComponent, HttpGuest, ReadingTrial};
use parking_lot::RwLock;

use super::plan::PlannedGuest;
use crate::api::Api;
use crate::world::World;
use crate::{check, output, world_source};

/// The API of a guest. It changes with the build, unless the platform has given a world.
pub(super) struct ServedApi {
    world: Option<Arc<World>>,
    trial: ReadingTrial,
    present: RwLock<Arc<Api>>,
}

/// Whether a component of the command line is meant as a plugin. One with an unknown version of `wasi:http` gets the error of a handler.
pub(super) fn is_plugin(component: &FetchedComponent) -> bool {
    let is_plugin =
        |info: ComponentInfo| info.kind() == ComponentKind::Plugin && !info.exports().any(|name| name.starts_with("wasi:"));
    ComponentInfo::read(component.clone()).is_ok_and(is_plugin)
}

impl ServedApi {
    pub(super) async fn new(plan: &PlannedGuest, component: &FetchedComponent, trial: ReadingTrial) -> Result<Arc<Self>, Error> {
        let present = RwLock::new(examine(plan, plan.world.clone(), component, trial.clone()).await?);
        Ok(Arc::new(Self { world: plan.world.clone(), trial, present }))
    }

    pub(super) fn present(&self) -> Arc<Api> {
        Arc::clone(&self.present.read())
    }

    /// Whether a guest that was loaded for `other` can serve this one.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.world.is_some() == other.world.is_some() && self.present() == other.present()
    }

    pub(super) async fn load(&self, tenant: &Tenant, source: ComponentSource) -> Result<HttpGuest, Error> {
        let functions = self.world.as_ref().map(|_| self.present().functions.clone());
        Ok(tenant.load_plugin::<AnyWorld>(source).await?.http_with(functions))
    }

    /// Serves another build, unless it is refused.
    pub(super) async fn replace(&self, plan: &PlannedGuest, guest: &HttpGuest, component: FetchedComponent) -> Result<(), Error> {
        let api = examine(plan, self.world.clone(), &component, self.trial.clone()).await?;
        guest.replace_async(component).await?;
        *self.present.write() = api;
        self.log(plan);
        Ok(())
    }

    /// Tells the operator what clients can call.
    pub(super) fn log(&self, plan: &PlannedGuest) {
        let (api, file) = (self.present(), plan.file.display());
        let names: Vec<_> = api.functions.iter().map(bellwether::runtime::PluginFunction::name).collect();
        output::note(&format!("{file} offers {}", short_line(&names.join(", "), MAX_TEXT)));
        api.left_out.iter().for_each(|why| output::warn(&format!("{file}: {why}")));
    }
}

/// The API of a build, if the build can be served. It is read on a thread that serves no request.
async fn examine(
    plan: &PlannedGuest,
    world: Option<Arc<World>>,
    component: &FetchedComponent,
    trial: ReadingTrial,
) -> Result<Arc<Api>, Error> {
    let (info, component) = (ComponentInfo::read(component.clone())?, component.clone());
    let api = tokio::task::spawn_blocking(move || api_of(&info, &component, world.as_deref(), &trial)).await;
    let api = api.unwrap_or_else(|_| Err("has imports or exports that WIT cannot describe".to_owned()));
    api.map(Arc::new).map_err(|why| Invalid::Component { name: plan.file.display().to_string(), why }.into())
}

/// An error continues a sentence about the component.
fn api_of(
    info: &ComponentInfo,
    component: &FetchedComponent,
    platform: Option<&World>,
    trial: &ReadingTrial,
) -> Result<Api, String> {
    if matches!(info.kind(), ComponentKind::HttpHandler { .. }) && platform.is_none() {
        return Err("handles HTTP requests, and is no plugin: serve it by a route without `plugin = true`".to_owned());
    }
    let (own, of_platform) = (world_source::of_component(component, trial)?, info.platform_imports().collect::<BTreeSet<_>>());
    for (key, item) in own.imports() {
        let name = own.resolve.name_world_key(key);
        let needs_more_than_types = !own.functions([(key, item)]).is_empty() || !own.resources(item).is_empty();
        if needs_more_than_types && of_platform.contains(&*name) {
            return Err(format!(
                "imports `{name}` from its platform, which `serve` does not have: pass that data as an argument, let the plugin fetch \
                 it over HTTP, or load the plugin in a Rust service"
            ));
        }
    }
    let Some(platform) = platform else { return Api::of(&own) };
    let misfits = check::misfits(platform, &own);
    if !misfits.is_empty() {
        let (world, misfits) = (platform.name(), short_line(&misfits.join(", and "), MAX_TEXT));
        return Err(format!("does not fit the world {world}: it {misfits}. `bellwether check --world` shows the differences"));
    }
    Api::of(platform).map_err(|why| format!("has to fit a world that {why}"))
}
