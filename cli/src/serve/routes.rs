//! Which guest answers which request. A reload replaces all of this at once, and a request keeps what it began with.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::config::{HttpConfig, HttpRoute, RouteTable, TrustedProxy};
use bellwether::http_cache::HttpCache;
use bellwether::runtime::HttpGuest;
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, Method, Request, Response, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use serde_json::json;
use tower_layer::Layer as _;

use super::Options;
use super::access::Access;
use super::guest::Guest;
use super::listener::Address;
use super::plugin::ServedApi;
use super::request_record::AnyBody;
use crate::failure::Failure;
use crate::metrics::Digests;

/// How long a client can stand still, if nothing else is said.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The routes, and the other settings of the server.
pub(super) struct Routes {
    apps: RouteTable<Arc<App>>,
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
    access: Access,
    /// `None` for a handler.
    api: Option<Arc<ServedApi>>,
}

impl App {
    pub(super) fn is_plugin(&self) -> bool {
        self.api.is_some()
    }

    /// The response to a request that does not reach the guest: a refusal, or a plugin's document. Any other request is readied for
    /// the guest. The response is boxed, because each request would copy its room.
    pub(super) fn own_answer<B>(&self, request: &mut Request<B>) -> Option<Box<Response<AnyBody>>> {
        if let Some(refusal) = self.access.refusal(request) {
            return Some(Box::new(refusal.map(|body| body.map_err(Into::into).boxed_unsync())));
        }
        let api = self.api.as_ref()?;
        // A plugin's functions are at the root of its route.
        *request.uri_mut() = self.route.rest_of(request.uri().path()).parse().unwrap_or_default();
        if !matches!(*request.method(), Method::GET | Method::HEAD) || request.uri().path() != "/openapi.json" {
            return None;
        }
        let security = if matches!(self.access, Access::Token(_)) { json!([{ "token": [] }]) } else { json!([]) };
        let parts = api.present().document(&self.path, &security);
        let length = parts.iter().map(Bytes::len).sum::<usize>();
        let mut response = Response::new(StreamBody::new(stream::iter(parts.map(|part| Ok(Frame::data(part))))).boxed_unsync());
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Some(Box::new(response))
    }
}

impl Routes {
    pub(super) fn new(
        config: &HttpConfig,
        guests: &BTreeMap<String, Guest>,
        runtime: &Runtime,
        listen: &Address,
        options: &Options,
    ) -> Result<Self, Failure> {
        let mut apps = RouteTable::default();
        for route in &config.routes {
            let Some(served) = guests.get(route.guest()) else { continue };
            let (guest, api) = (served.handler(), served.api().cloned());
            let access = Access::of_route(served, route, listen, options.allow_anonymous || config.allow_anonymous)?;
            let open = |name| options.cache.open(&served.tenant().current_policy().route_caches(&runtime.caches()), config, name);
            let cached = route.cache().map(open).transpose()?.map(|cache| cache.layer(HttpGuest::clone(guest)));
            let (name, guest) = (route.guest().into(), Arc::clone(guest));
            apps.insert(route, Arc::new(App { route: route.clone(), path: route.path(), name, guest, cached, access, api }));
        }
        Ok(Self {
            apps,
            trusted_proxies: [&config.trusted_proxies[..], &options.trusted_proxy].concat(),
            idle_timeout: options.idle_timeout.or(config.idle_timeout).unwrap_or(IDLE_TIMEOUT),
            shutdown_delay: options.shutdown_delay.or(config.shutdown_delay).unwrap_or_default(),
        })
    }

    pub(super) fn digests(&self) -> Digests {
        self.apps.values().iter().map(|app| (Arc::clone(&app.name), app.guest.digest())).collect()
    }

    /// The guest that answers this request.
    pub(super) fn find<B>(&self, request: &Request<B>) -> Option<&Arc<App>> {
        self.apps.find(host_of(request), request.uri().path())
    }
}

/// The host that a request is for, with its port if it has one.
pub(super) fn host_of<B>(request: &Request<B>) -> &str {
    let header = || request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    request.uri().authority().map(http::uri::Authority::as_str).or_else(header).unwrap_or_default()
}
