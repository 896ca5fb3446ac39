//! Which guest answers which request. A reload replaces all of this at once, and a request keeps what it began with.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::config::{HttpConfig, HttpRoute, TrustedProxy};
use bellwether::http_cache::HttpCache;
use bellwether::runtime::HttpGuest;
use http::{Request, header};
use tower_layer::Layer as _;

use super::Options;
use super::guest::Guest;
use crate::failure::Failure;
use crate::metrics::Digests;

/// How long a client can stand still, if nothing else is said.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The routes, and the other settings of the server.
pub(super) struct Routes {
    apps: Vec<Arc<App>>,
    pub(super) trusted_proxies: Vec<TrustedProxy>,
    pub(super) idle_timeout: Duration,
    pub(super) shutdown_delay: Duration,
}

/// A guest that answers the requests of a route.
pub(super) struct App {
    route: HttpRoute,
    /// The route's path in traces.
    pub(super) path: String,
    /// The guest's name in metrics.
    pub(super) name: Arc<str>,
    pub(super) guest: Arc<HttpGuest>,
    /// The same behind a cache of responses.
    pub(super) cached: Option<HttpCache<HttpGuest>>,
}

impl Routes {
    pub(super) fn new(
        config: &HttpConfig,
        guests: &BTreeMap<String, Guest>,
        runtime: &Runtime,
        options: &Options,
    ) -> Result<Self, Failure> {
        let mut apps = Vec::new();
        for route in &config.routes {
            let Some(guest) = guests.get(route.guest()).map(Guest::handler) else { continue };
            let open = |name| options.cache.open(&guest.policy().route_caches(&runtime.caches()), config, name);
            let cached = route.cache().map(open).transpose()?.map(|cache| cache.layer(HttpGuest::clone(guest)));
            let (name, guest) = (route.guest().into(), Arc::clone(guest));
            apps.push(Arc::new(App { route: route.clone(), path: route.path(), name, guest, cached }));
        }
        Ok(Self {
            apps,
            trusted_proxies: [&config.trusted_proxies[..], &options.trusted_proxy].concat(),
            idle_timeout: options.idle_timeout.or(config.idle_timeout).unwrap_or(IDLE_TIMEOUT),
            shutdown_delay: options.shutdown_delay.or(config.shutdown_delay).unwrap_or_default(),
        })
    }

    pub(super) fn digests(&self) -> Digests {
        self.apps.iter().map(|app| (Arc::clone(&app.name), app.guest.digest())).collect()
    }

    /// The guest that answers this request.
    pub(super) fn find<B>(&self, request: &Request<B>) -> Option<&Arc<App>> {
        let header = || request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let host = request.uri().authority().map(http::uri::Authority::as_str).or_else(header).unwrap_or_default();
        let path = request.uri().path();
        let matching = self.apps.iter().filter_map(|app| Some((app.route.matches(host, path)?, app)));
        matching.max_by_key(|(rank, _)| *rank).map(|(_, app)| app)
    }
}
