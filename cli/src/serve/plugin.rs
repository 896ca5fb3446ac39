//! A plugin that is served: which builds are accepted, and the API that each has.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use bellwether::Tenant;
use bellwether::error::{Error, Invalid};
use bellwether::printable::{MAX_TEXT, short_line};
use bellwether::runtime::{AnyWorld, ComponentInfo, ComponentKind, ComponentSource, FetchedComponent, HttpGuest, ReadingTrial};
use percent_encoding::percent_decode_str;

use super::plan::PlannedGuest;
use crate::api::Api;
use crate::world::World;
use crate::{check, output, world_source};

/// The API of a build. It is that of the platform's world, if there is one.
pub(super) struct ServedApi {
    pub(super) api: Api,
    has_world: bool,
    names: HashSet<Arc<str>>,
}

/// Whether a component of the command line is meant as a plugin. One with an unknown version of `wasi:http` gets the error of a handler.
pub(super) fn is_plugin(component: &FetchedComponent) -> bool {
    let is_plugin =
        |info: ComponentInfo| info.kind() == ComponentKind::Plugin && !info.exports().any(|name| name.starts_with("wasi:"));
    ComponentInfo::read(component.clone()).is_ok_and(is_plugin)
}

impl ServedApi {
    /// Refuses a build that cannot be served. It is read on a thread that serves no request.
    pub(super) async fn new(
        plan: &PlannedGuest,
        world: Option<Arc<World>>,
        component: &FetchedComponent,
        trial: ReadingTrial,
    ) -> Result<Self, Error> {
        let (component, has_world) = (component.clone(), world.is_some());
        let read = move || Ok::<_, Error>(api_of(&ComponentInfo::read(component.clone())?, &component, world.as_deref(), &trial));
        let api = tokio::task::spawn_blocking(read).await;
        let api = api.unwrap_or_else(|_| Ok(Err("has imports or exports that WIT cannot describe".to_owned())))?;
        let api = api.map_err(|why| Invalid::Component { name: plan.file.display().to_string(), why })?;
        Ok(Self { names: api.functions.iter().map(|function| function.name().into()).collect(), api, has_world })
    }

    pub(super) async fn load(&self, tenant: &Tenant, source: ComponentSource) -> Result<HttpGuest, Error> {
        let functions = self.has_world.then(|| self.api.functions.clone());
        Ok(tenant.load_plugin::<AnyWorld>(source).await?.http_with(functions))
    }

    /// The name of the function at a path below the route.
    pub(super) fn function_at(&self, path: &str) -> Option<&Arc<str>> {
        self.names.get(&*percent_decode_str(path.trim_start_matches('/')).decode_utf8_lossy())
    }

    /// Tells the operator what clients can call.
    pub(super) fn log(&self, plan: &PlannedGuest) {
        let (api, file) = (&self.api, plan.file.display());
        let names: Vec<_> = api.functions.iter().map(bellwether::runtime::PluginFunction::name).collect();
        output::note(&format!("{file} offers {}", short_line(&names.join(", "), MAX_TEXT)));
        api.left_out.iter().for_each(|why| output::warn(&format!("{file}: {why}")));
    }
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
