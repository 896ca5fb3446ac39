//! What is to be served: one reading of the configuration, with the options of the command line over it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether::config::{BearerTokens, Config, ConfiguredGuest, FixedSettings, HttpConfig, HttpRoute};
use bellwether::oci::Registries;
use bellwether::runtime::{CallLimits, ComponentSource, GuestPolicy};

use super::{Options, capacity};
use crate::failure::Failure;
use crate::settings::{self, NamedStores, Settings};
use crate::world::World;
use crate::{output, registries, run};

pub(super) struct Plan {
    /// With the routes that are served.
    pub(super) http: HttpConfig,
    /// By their names in the routes.
    pub(super) guests: BTreeMap<String, PlannedGuest>,
    pub(super) fixed: FixedSettings,
    pub(super) stores: NamedStores,
}

#[derive(Clone)]
pub(super) struct PlannedGuest {
    /// `None` for a component of the command line.
    pub(super) configured: Option<ConfiguredGuest>,
    pub(super) file: PathBuf,
    pub(super) source: ComponentSource,
    pub(super) is_pinned: bool,
    pub(super) registries: Registries,
    pub(super) policy: GuestPolicy,
    /// `None` if no route says it. The component of the start then decides.
    pub(super) is_plugin: Option<bool>,
    /// The world of the platform, which a plugin has to fit.
    pub(super) world: Option<Arc<World>>,
    pub(super) tokens: Option<BearerTokens>,
}

impl Plan {
    /// Serves the component of the command line, or else the guests of `[http]`.
    pub(super) fn new(settings: &Settings, config: Option<&Config>, options: &Options) -> Result<Self, Failure> {
        let mut http = config.map(Config::http).cloned().unwrap_or_default();
        if let Some(component) = &options.component {
            http.routes = vec![HttpRoute::to_guest(component.to_string_lossy()).with_cache(options.http_cache.clone())];
        }
        let names: BTreeSet<_> = http.routes.iter().map(HttpRoute::guest).collect();
        if names.is_empty() {
            let why = "there is nothing to serve: name a component, or give `--config` a file with `[[http.route]]`";
            return Err(Failure::usage(why));
        }
        let concurrency = concurrency(&http, options);
        let registries = registries::for_user(config.map(Config::registries).cloned().unwrap_or_default());
        let routes = config.iter().flat_map(|config| &config.http().routes);
        let kinds: BTreeMap<_, _> = routes.map(|route| (route.guest(), route.is_plugin())).collect();
        let (mut guests, mut worlds) = (BTreeMap::new(), BTreeMap::new());
        for name in names {
            let component = options.component.as_deref().unwrap_or(Path::new(name));
            let configured = settings.guest_in(config, component)?;
            let file = configured.as_ref().map_or(component, ConfiguredGuest::component).to_owned();
            let source = run::source(&file, configured.as_ref(), options.sha256)?.registries(registries.clone());
            let is_pinned = options.sha256.or(configured.as_ref().and_then(ConfiguredGuest::sha256)).is_some();
            options.rights.warn_of_replaced(configured.as_ref());
            let policy = settings::policy_of(config, configured.as_ref());
            let limits = with_http_limits(policy.get_call_limits(), &http, options).http_concurrency(concurrency);
            let reuse = options.reuse.unwrap_or(policy.reuse);
            let policy = options.rights.extend(policy).call_limits(limits).reuse(reuse);
            // Many guests have one world.
            let world = match worlds.entry(config.and_then(|config| config.guest(name)?.world())) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(options.world.or_of(configured.as_ref())?.map(Arc::new)),
            };
            let (is_plugin, world) = (kinds.get(name).copied().or(world.as_ref().map(|_| true)), world.clone());
            let tokens = match (&options.token_file, &configured) {
                (Some(file), _) => Some(BearerTokens::read(file)?),
                (None, guest) => guest.as_ref().map(ConfiguredGuest::tokens).transpose()?.flatten(),
            };
            let registries = registries.clone();
            guests.insert(
                name.to_owned(),
                PlannedGuest { configured, file, source, is_pinned, registries, policy, is_plugin, world, tokens },
            );
        }
        let fixed = config.map(Config::fixed_settings).cloned().unwrap_or_default();
        Ok(Self { http, guests, fixed, stores: settings.named_stores(config) })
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
