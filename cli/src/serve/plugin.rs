//! A plugin that is served: which builds are accepted, and the API that each has.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use bellwether::error::{Error, Invalid};
use bellwether::printable::{MAX_TEXT, short_line};
use bellwether::runtime::{
    AnyWorld, ComponentDigest, ComponentInfo, ComponentKind, ComponentSource, FetchedComponent, HttpGuest, PluginFunction,
    Plugins, ReadingTrial,
};
use bellwether::{Runtime, Tenant};
use percent_encoding::percent_decode_str;

use super::plan::PlannedGuest;
use crate::api::{self, Api};
use crate::openapi::Side;
use crate::world::World;
use crate::{check, output, world_source};

/// The world of a platform, with what all its builds share.
pub(super) struct ServedWorld {
    world: World,
    /// That of its files.
    pub(super) digest: ComponentDigest,
    api: OnceLock<Result<Arc<NamedApi>, String>>,
    imports: OnceLock<Vec<(PluginFunction, bool)>>,
    /// Those imports in the runtime that serves.
    linked: OnceLock<Result<Plugins, Error>>,
}

struct NamedApi {
    api: Api,
    names: HashSet<Arc<str>>,
}

/// The API of a build. It is that of the platform's world, if there is one.
pub(super) struct ServedApi {
    named: Arc<NamedApi>,
    world: Option<Arc<ServedWorld>>,
    /// Whether the build asks its platform.
    has_imports: bool,
}

impl ServedWorld {
    pub(super) fn new(world: World, digest: ComponentDigest) -> Self {
        Self { world, digest, api: OnceLock::new(), imports: OnceLock::new(), linked: OnceLock::new() }
    }

    fn link(&self, runtime: &Runtime) -> Result<Plugins, Error> {
        runtime.json_imports(self.imports.get_or_init(|| api::imports(&self.world)).iter().map(|(it, is_async)| (it, *is_async)))
    }
}

impl NamedApi {
    fn new(api: Api) -> Arc<Self> {
        Arc::new(Self { names: api.functions.iter().map(|function| function.name().into()).collect(), api })
    }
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
        world: Option<Arc<ServedWorld>>,
        component: &FetchedComponent,
        trial: ReadingTrial,
    ) -> Result<Self, Error> {
        let (component, has_backend) = (component.clone(), plan.imports.is_some());
        let read =
            move || Ok::<_, Error>(examine(&ComponentInfo::read(component.clone())?, &component, world, has_backend, &trial));
        let api = tokio::task::spawn_blocking(read).await;
        let api = api.unwrap_or_else(|_| Ok(Err("has imports or exports that WIT cannot describe".to_owned())))?;
        Ok(api.map_err(|why| Invalid::Component { name: plan.title.clone(), why })?)
    }

    pub(super) fn api(&self) -> &Api {
        &self.named.api
    }

    /// `runtime` is that of the tenant. The one that `serves` links the imports of a world only once.
    pub(super) async fn load(
        &self,
        runtime: &Runtime,
        serves: bool,
        tenant: &Tenant,
        source: ComponentSource,
    ) -> Result<HttpGuest, Error> {
        let plugin = match self.world.as_ref().filter(|_| self.has_imports) {
            Some(world) => {
                let imports = if serves { world.linked.get_or_init(|| world.link(runtime)).clone() } else { world.link(runtime) };
                tenant.load_plugin_with::<AnyWorld>(&imports?, source).await?
            }
            None => tenant.load_plugin::<AnyWorld>(source).await?,
        };
        Ok(plugin.http_with(self.world.as_ref().map(|_| Arc::clone(&self.api().functions))))
    }

    /// The name of the function at a path below the route.
    pub(super) fn function_at(&self, path: &str) -> Option<&Arc<str>> {
        self.named.names.get(&*percent_decode_str(path.trim_start_matches('/')).decode_utf8_lossy())
    }

    /// Tells the operator what clients can call.
    pub(super) fn log(&self, plan: &PlannedGuest) {
        let (api, title) = (self.api(), &plan.title);
        let names: Vec<_> = api.functions.iter().map(|function| function.name()).collect();
        output::note(&format!("{title} offers {}", short_line(&names.join(", "), MAX_TEXT)));
        api.left_out.iter().for_each(|why| output::warn(&format!("{title}: {why}")));
    }
}

/// An error continues a sentence about the component.
fn examine(
    info: &ComponentInfo,
    component: &FetchedComponent,
    platform: Option<Arc<ServedWorld>>,
    has_backend: bool,
    trial: &ReadingTrial,
) -> Result<ServedApi, String> {
    if let Some(why) = info.refusal().filter(|_| info.kind() == ComponentKind::CoreModule) {
        return Err(why);
    }
    if matches!(info.kind(), ComponentKind::HttpHandler { .. }) && platform.is_none() {
        return Err("handles HTTP requests, and is no plugin: serve it by a route of the configuration without `plugin = true`"
            .to_owned());
    }
    let (own, needed) = (world_source::of_component(component, trial)?, info.platform_imports().collect::<Vec<_>>());
    let (of_platform, mut has_imports) = (needed.iter().copied().collect::<HashSet<_>>(), false);
    for (key, item) in own.imports() {
        let (name, functions) = (own.resolve.name_world_key(key), own.functions([(key, item)]));
        if !of_platform.contains(&*name) || functions.is_empty() && own.resources(item).is_empty() {
            continue;
        }
        if !own.resources(item).is_empty() || functions.iter().flat_map(crate::world::Function::types).any(|ty| !own.is_plain(ty))
        {
            return Err(format!("imports `{name}` with a type that JSON has no form for: load the plugin in a Rust service"));
        }
        if !has_backend {
            return Err(format!(
                "imports `{name}` from its platform, and no backend answers that: give the guest `world` and `imports`, or give \
                 --world and --imports"
            ));
        }
        has_imports = true;
    }
    let Some(served) = platform else { return Ok(ServedApi { named: NamedApi::new(Api::of(&own)?), world: None, has_imports }) };
    let misfits = check::misfits(&served.world, &own, &needed);
    if !misfits.is_empty() {
        let (world, misfits) = (served.world.name(), short_line(&misfits.join(", and "), MAX_TEXT));
        return Err(format!("does not fit the world {world}: it {misfits}. `bellwether check --world` shows the differences"));
    }
    let named = served.api.get_or_init(|| Api::of_platform(&served.world, Side::Exports).map(NamedApi::new)).clone();
    Ok(ServedApi { named: named.map_err(|why| format!("has to fit a world that {why}"))?, world: Some(served), has_imports })
}
