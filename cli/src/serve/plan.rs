//! What is to be served: one reading of the configuration, with the options of the command line over it. It reads no component.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether::config::{
    AdminConfig, BearerTokens, Config, ConfiguredGuest, FixedSettings, HttpConfig, HttpRoute, ImportsConfig,
};
use bellwether::oci::Registries;
use bellwether::runtime::{CallLimits, ComponentDigest, ComponentSource, GuestPolicy};
use tokio::sync::OnceCell;

use super::plugin::ServedWorld;
use super::{Options, capacity};
use crate::failure::{Failure, status};
use crate::settings::{self, NamedStores, Settings};
use crate::world_source::WorldOptions;
use crate::{output, registries, run};

pub(super) struct Plan {
    /// With the routes that are served.
    pub(super) http: HttpConfig,
    /// By their names in the routes.
    pub(super) guests: BTreeMap<String, PlannedGuest>,
    pub(super) fixed: FixedSettings,
    pub(super) stores: NamedStores,
    /// The admin API, and each of its plans as a guest without a component.
    pub(super) admin: Option<(AdminConfig, BTreeMap<String, PlannedGuest>)>,
}

#[derive(Clone)]
pub(super) struct PlannedGuest {
    /// `None` for a component of the command line.
    pub(super) configured: Option<ConfiguredGuest>,
    /// The id of its tenant.
    pub(super) tenant: String,
    pub(super) file: PathBuf,
    /// Its component in messages.
    pub(super) title: String,
    /// The digest of the command line.
    sha256: Option<ComponentDigest>,
    pub(super) registries: Registries,
    pub(super) policy: GuestPolicy,
    /// The variables of the command line.
    pub(super) env: Vec<(String, String)>,
    pub(super) is_plugin: bool,
    /// Whether a route of the configuration says its kind.
    has_route: bool,
    /// The world of the platform, which a plugin has to fit.
    pub(super) world: Option<Arc<PlannedWorld>>,
    pub(super) imports: Option<ImportsConfig>,
    /// Those that it had before a reload. They apply while the token of the others cannot be read.
    pub(super) former_imports: Option<ImportsConfig>,
    pub(super) tokens: Result<Option<BearerTokens>, Failure>,
    /// Why no new build may serve.
    pub(super) hold: Option<Failure>,
    /// The same only for a build that imports locks or caches.
    pub(super) missing_store: Option<Failure>,
}

/// A world, which is read once for all guests of a plan.
pub(super) struct PlannedWorld {
    pub(super) place: WorldOptions,
    is_configured: bool,
    read: OnceCell<Result<Arc<ServedWorld>, Failure>>,
}

impl Plan {
    /// Serves the component of the command line, or else the guests of `[http]`. `is_plugin` is for a component whose kind neither a
    /// route nor a world says.
    pub(super) fn new(settings: &Settings, config: Option<&Config>, options: &Options, is_plugin: bool) -> Result<Self, Failure> {
        let mut http = config.map(Config::http).cloned().unwrap_or_default();
        if let Some(component) = &options.component {
            http.routes = vec![HttpRoute::to_guest(component.to_string_lossy()).with_cache(options.http_cache.clone())];
        } else if config.is_none() {
            let why = "there is nothing to serve: name a component, or give `--config` a file with `[[http.route]]`";
            return Err(Failure::usage(why));
        }
        let (concurrency, env) = (concurrency(&http, options), options.rights.env()?);
        let registries = registries::for_user(config.map(Config::registries).cloned().unwrap_or_default());
        let routes = config.iter().flat_map(|config| &config.http().routes);
        let kinds: BTreeMap<_, _> = routes.map(|route| (route.guest(), route.is_plugin())).collect();
        let imports = options.imports.as_deref().map(|url| ImportsConfig::new(url, options.imports_token_file.as_deref()));
        let imports = imports.transpose().map_err(|why| Failure::usage(format!("--imports {why}")))?;
        let mut worlds = BTreeMap::new();
        let mut planned = |name: &str, component: &Path, configured: Option<ConfiguredGuest>| {
            options.rights.warn_of_replaced(configured.as_ref());
            let policy = settings::policy_of(config, configured.as_ref());
            let limits = with_http_limits(policy.get_call_limits(), &http, options).http_concurrency(concurrency);
            let reuse = options.reuse.unwrap_or(policy.reuse);
            let world = options.world.or_of_guest(configured.as_ref()).map(|place| {
                let is_configured = place != options.world;
                let new = || Arc::new(PlannedWorld { place: place.clone(), is_configured, read: OnceCell::new() });
                Arc::clone(worlds.entry(place.clone()).or_insert_with(new))
            });
            let tokens = match (&options.token_file, &configured) {
                (Some(file), _) => BearerTokens::read(file).map(Some),
                (None, guest) => guest.as_ref().map_or(Ok(None), ConfiguredGuest::tokens),
            };
            let file = configured.as_ref().map_or(component, ConfiguredGuest::component).to_owned();
            PlannedGuest {
                imports: imports.as_ref().or(configured.as_ref().and_then(ConfiguredGuest::imports)).cloned(),
                former_imports: None,
                title: file.display().to_string(),
                tenant: configured.as_ref().map_or(name, ConfiguredGuest::tenant_id).to_owned(),
                file,
                configured,
                sha256: options.sha256,
                registries: registries.clone(),
                policy: options.rights.extend(policy).call_limits(limits).reuse(reuse),
                env: env.clone(),
                is_plugin: kinds.get(name).copied().unwrap_or(is_plugin || world.is_some()),
                has_route: kinds.contains_key(name),
                world,
                tokens: tokens.map_err(Failure::from),
                hold: None,
                missing_store: None,
            }
        };
        let mut guests = BTreeMap::new();
        for name in http.routes.iter().map(HttpRoute::guest).collect::<BTreeSet<_>>() {
            let component = options.component.as_deref().unwrap_or(Path::new(name));
            let guest = planned(name, component, settings.guest_in(config, component)?);
            guest.check_kind(options)?;
            guests.insert(name.to_owned(), guest);
        }
        let admin = config.and_then(Config::admin).filter(|_| options.component.is_none()).map(|admin| {
            let plan = |(name, plan): (&String, &ConfiguredGuest)| {
                (name.clone(), PlannedGuest { is_plugin: true, ..planned(name, Path::new(""), Some(plan.clone())) })
            };
            (admin.clone(), admin.plans.iter().map(plan).collect())
        });
        let fixed = config.map(Config::fixed_settings).cloned().unwrap_or_default();
        Ok(Self { http, guests, fixed, stores: settings.named_stores(config), admin })
    }

    /// Serves the component of the command line as a plugin, unless a route says that it is a handler.
    pub(super) fn take_component_for_plugin(&mut self, options: &Options) -> Result<(), Failure> {
        self.guests.values_mut().filter(|guest| !guest.has_route).try_for_each(|guest| {
            guest.is_plugin = true;
            guest.check_kind(options)
        })
    }
}

impl PlannedGuest {
    fn check_kind(&self, options: &Options) -> Result<(), Failure> {
        if !self.is_plugin && self.world.is_some() {
            let why = format!("{} has a world, which is only for a plugin: give its route `plugin = true`", self.file.display());
            return Err(self.blame(Failure::new(status::CONFIG, why)));
        }
        if self.is_plugin && options.http_cache.is_some() {
            return Err(Failure::usage("--http-cache keeps no result of a plugin: leave it out, and cache inside the plugin"));
        }
        Ok(())
    }

    /// A plugin of a tenant that has this plan.
    pub(super) fn for_plugin(&self, tenant: &str, plugin: &str, file: PathBuf, digest: ComponentDigest) -> Self {
        let configured = self.configured.as_ref().map(|plan| plan.for_plugin(tenant, plugin, file.clone(), digest));
        Self { configured, tenant: tenant.to_owned(), file, title: format!("{tenant}/{plugin}"), ..self.clone() }
    }

    /// Refuses a token or a secret that could not be read.
    pub(super) fn check_secrets(&self) -> Result<(), Failure> {
        self.tokens.as_ref().map_err(Failure::clone)?;
        self.policy.check_secrets().map_err(bellwether::Error::from)?;
        let Some(Err(why)) = self.imports.as_ref().map(|imports| &imports.token) else { return Ok(()) };
        let setting = if self.configured.is_some() { self.setting("imports.token") } else { "--imports-token-file".to_owned() };
        Err(Failure::new(status::CONFIG, format!("{setting}: {why}")))
    }

    pub(super) fn usable_imports(&self) -> Option<&ImportsConfig> {
        Some(self.imports.as_ref()?).filter(|imports| imports.token.is_ok()).or(self.former_imports.as_ref())
    }

    pub(super) fn pin(&self) -> Option<ComponentDigest> {
        self.configured.as_ref().and_then(ConfiguredGuest::sha256).or(self.sha256)
    }

    pub(super) fn source(&self) -> Result<ComponentSource, Failure> {
        Ok(run::source(&self.file, self.configured.as_ref(), self.sha256)?.registries(self.registries.clone()))
    }

    /// Whether a load that has begun for `other` is still of use.
    pub(super) fn loads_like(&self, other: &Self) -> bool {
        let world = |plan: &Self| plan.world.as_ref().map(|world| world.place.clone());
        let stages = |plan: &Self| plan.configured.as_ref().map(|guest| guest.stages().to_vec());
        (&self.file, self.pin(), &self.policy, &self.hold) == (&other.file, other.pin(), &other.policy, &other.hold)
            && self.imports.is_some() == other.imports.is_some()
            && (world(self), stages(self)) == (world(other), stages(other))
    }

    /// Names the guest, because several can have the same component.
    pub(super) fn blame(&self, why: Failure) -> Failure {
        of_guest(self.configured.as_ref(), why)
    }

    /// The whole name of one of its settings.
    pub(super) fn setting(&self, field: &str) -> String {
        self.configured.as_ref().map_or_else(|| format!("`guest.{field}`"), |guest| format!("`{}.{field}`", guest.table()))
    }

    pub(super) async fn read_world(&self) -> Result<Option<Arc<ServedWorld>>, Failure> {
        let Some(world) = &self.world else { return Ok(None) };
        let read = world.read.get_or_init(async || {
            let place = world.place.clone();
            let read = tokio::task::spawn_blocking(move || place.read(false)).await;
            let read = read.map_err(|why| Failure::system("cannot read the world", &why))??;
            let (world, files) = read.ok_or_else(|| Failure::usage("no world is named"))?;
            Ok(Arc::new(ServedWorld::new(world, files.digest())))
        });
        read.await.clone().map(Some).map_err(|why| match &self.configured {
            Some(guest) if world.is_configured => WorldOptions::refusal_for(guest, &why),
            _ => why,
        })
    }
}

pub(super) fn of_guest(guest: Option<&ConfiguredGuest>, why: Failure) -> Failure {
    match guest {
        Some(guest) => Failure::new(why.status(), format!("the guest {}: {why}", guest.name())),
        None => why,
    }
}

/// The limits of HTTP are those of the command line, or else those of the configuration.
fn with_http_limits(limits: CallLimits, config: &HttpConfig, options: &Options) -> CallLimits {
    limits
        .http_response(options.timeout.or(config.timeout).unwrap_or(limits.http_response))
        .http_body(options.max_body.or(config.max_body).unwrap_or(limits.http_body))
        .disconnect_grace(options.disconnect_grace.or(limits.disconnect_grace))
}

/// How many requests each guest handles at once.
fn concurrency(config: &HttpConfig, options: &Options) -> usize {
    let given = options.concurrency.map(|requests| usize::try_from(requests).unwrap_or(usize::MAX));
    let wanted = given.or(config.concurrency).unwrap_or(CallLimits::default().http_concurrency);
    if let Some(most) = capacity::instances().filter(|most| *most < wanted) {
        output::warn(&format!(
            "at most {most} requests are handled at once, because each needs 4 GiB of address space: raise `ulimit -v`"
        ));
    }
    wanted
}
