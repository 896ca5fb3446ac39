//! Which guest answers which request. A reload replaces all of this at once, and a request keeps what it began with.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::config::{HttpRoute, TrustedProxy};
use bellwether::http_cache::HttpCacheLayer;
use bellwether::runtime::{ResponseBody, problem_response};
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use serde_json::json;

use super::Options;
use super::access::Access;
use super::backend::Backend;
use super::listener::Address;
use super::plan::{Plan, PlannedGuest};
use super::plugin::ServedApi;
use super::request_record::AnyBody;
use super::route_table::RouteTable;
use super::slot::Slot;
use super::tenants::PlannedTenants;
use crate::failure::Failure;
use crate::metrics::GuestStates;

/// How long a client can stand still, if nothing else is said.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The routes, and the other settings of the server.
pub(super) struct Routes {
    apps: RouteTable<Arc<App>>,
    /// Whether the client of an unknown route may expect problem details.
    has_plugins: bool,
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
    pub(super) slot: Arc<Slot>,
    /// How long a request waits for the guest's first build.
    pub(super) timeout: Duration,
    /// A cache of responses.
    pub(super) cache: Option<HttpCacheLayer>,
    pub(super) backend: Option<Arc<Backend>>,
    access: Access,
    pub(super) is_plugin: bool,
}

impl App {
    pub(super) fn new(
        route: &HttpRoute,
        guest: &PlannedGuest,
        slot: &Arc<Slot>,
        access: Access,
        cache: Option<HttpCacheLayer>,
    ) -> Self {
        Self {
            route: route.clone(),
            path: route.path(),
            name: route.guest().into(),
            slot: Arc::clone(slot),
            timeout: guest.policy.get_call_limits().http_response,
            cache,
            backend: guest.usable_imports().and_then(|imports| Backend::new(imports, &guest.tenant)),
            access,
            is_plugin: guest.is_plugin,
        }
    }

    /// The response to a request that may not reach the guest. Any other request is readied for the guest. The response is boxed,
    /// because each request would copy its room.
    pub(super) fn refusal<B>(&self, request: &mut Request<B>) -> Option<Box<Response<AnyBody>>> {
        let refusal = self.access.refusal(request).map(|refusal| Box::new(boxed(refusal)));
        if self.is_plugin {
            // A plugin's functions are at the root of its route.
            *request.uri_mut() = self.route.rest_of(request.uri().path()).parse().unwrap_or_default();
        }
        refusal
    }

    /// The response while the guest has no build.
    pub(super) fn unavailable(&self) -> Response<AnyBody> {
        if self.is_plugin {
            let why = "no build of this plugin has loaded, so nothing has run; the log of the server has the cause";
            return boxed(problem_response(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        let mut response = plain_response(StatusCode::SERVICE_UNAVAILABLE);
        response.headers_mut().insert(header::RETRY_AFTER, 1.into());
        response
    }

    /// A plugin's document, if the request is for that.
    pub(super) fn document<B>(&self, api: &ServedApi, request: &Request<B>) -> Option<Response<AnyBody>> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) || request.uri().path() != "/openapi.json" {
            return None;
        }
        let security = if matches!(self.access, Access::Token(_)) { json!([{ "token": [] }]) } else { json!([]) };
        let parts = api.api().document(&self.path, &security);
        let length = parts.iter().map(Bytes::len).sum::<usize>();
        let mut response = Response::new(StreamBody::new(stream::iter(parts.map(|part| Ok(Frame::data(part))))).boxed_unsync());
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Some(response)
    }
}

impl Routes {
    /// `slots` has one for each guest of the plan.
    pub(super) fn new(
        plan: &Plan,
        slots: &BTreeMap<String, Arc<Slot>>,
        tenants: &PlannedTenants,
        runtime: &Runtime,
        listen: &Address,
        options: &Options,
    ) -> Result<Self, Failure> {
        let (mut apps, config) = (RouteTable::default(), &plan.http);
        for route in &config.routes {
            let (Some(guest), Some(slot)) = (plan.guests.get(route.guest()), slots.get(route.guest())) else { continue };
            let open = |name| options.cache.open(&guest.policy.route_caches(&runtime.caches()), config, name);
            // A tenant that could not be added may have no keys, and its guests get no build.
            let cache = route.cache().filter(|_| !tenants.faults.contains_key(&guest.tenant)).map(open).transpose()?;
            let access = Access::of_route(guest, route, listen, options.allow_anonymous || config.allow_anonymous)?;
            apps.insert(route, Arc::new(App::new(route, guest, slot, access, cache)));
        }
        Ok(Self {
            apps,
            has_plugins: plan.admin.is_some() || plan.guests.is_empty() || plan.guests.values().any(|guest| guest.is_plugin),
            trusted_proxies: [&config.trusted_proxies[..], &options.trusted_proxy].concat(),
            idle_timeout: options.idle_timeout.or(config.idle_timeout).unwrap_or(IDLE_TIMEOUT),
            shutdown_delay: options.shutdown_delay.or(config.shutdown_delay).unwrap_or_default(),
        })
    }

    /// The same settings of the server.
    pub(super) fn without_guests(&self) -> Self {
        Self { apps: RouteTable::default(), trusted_proxies: Vec::new(), ..*self }
    }

    pub(super) fn for_metrics(&self) -> GuestStates {
        self.apps.values().iter().map(|app| (Arc::clone(&app.name), app.slot.for_metrics())).collect()
    }

    /// The response to a request that has no route.
    pub(super) fn not_found(&self) -> Response<AnyBody> {
        if self.has_plugins {
            return boxed(problem_response(StatusCode::NOT_FOUND, "no guest has a route for this host and path"));
        }
        plain_response(StatusCode::NOT_FOUND)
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

pub(super) fn boxed(response: Response<ResponseBody>) -> Response<AnyBody> {
    response.map(|body| body.map_err(Into::into).boxed_unsync())
}

pub(super) fn plain_response(status: StatusCode) -> Response<AnyBody> {
    let body = Full::from(format!("{}\n", status.canonical_reason().unwrap_or_default()));
    let mut response = Response::new(body.map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    response
}
