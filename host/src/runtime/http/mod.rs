//! HTTP handlers: components that export `wasi:http/handler` of WASI 0.3 or `wasi:http/incoming-handler` of WASI 0.2.
//!
//! An [`HttpGuest`] is a `tower` service, for axum or hyper:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use bellwether::guest::Grant;
//! use bellwether::{GuestPolicy, Runtime};
//!
//! let runtime = Runtime::builder().store("redis://localhost").build().await?;
//! let shop = runtime.tenant("shop", GuestPolicy::default().grant(Grant::all()))?.load_http("shop.wasm").await?;
//! let response = shop.handle(http::Request::get("http://example.com/").body(String::new())?).await;
//! # Ok(()) }
//! ```
//!
//! Each request has an instance of its own, which ends with it. So the locks that it still holds are released, and no request can leave
//! anything behind for another client. A client that leaves ends its instance, at once or after
//! [`disconnect_grace`](field@CallLimits::disconnect_grace). With [`GuestPolicy::reuse`], an instance serves several requests, one after
//! the other.

use std::convert::Infallible;
use std::error::Error as StdError;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{Request, Response, StatusCode, Uri, header};
use http_body::Body;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;
use wasmtime::Store;
use wasmtime::component::Linker;
use wasmtime_wasi_http::handler::ProxyPre;
use wasmtime_wasi_http::{WasiBody, p2, p3};

use super::call::Call;
use super::call::ranking::{Origin, RequestLimits};
use super::cpu::route::Route;
use super::dynamic::Target;
use super::error::GuestError;
use super::instance::pool::Pool;
use super::instance::state::Host;
use super::load::builds::{Builds, Exports};
use super::load::unknown_imports::UnknownImports;
use super::load::{accepted, check};
use super::loaded::Loaded;
use super::run::GuestRun;
use super::{CallLimits, ComponentDigest, ComponentSource, Plugins, Tenant};
use crate::account::turns::Turns;
use crate::component_info::ComponentInfo;
use crate::engine::CompiledComponent;
use crate::error::Error;
use crate::spans::{self, ErrorType as _, step_span};

mod body;
mod disconnect;
mod failure;
mod handler;
mod head;
mod instance;
mod outgoing;
mod plugin;

pub use body::ResponseBody;
use body::{LimitedBody, Progress};
use disconnect::{Attended, default_grace};
use failure::Failure;
pub use failure::problem_response;
use handler::Handler;
pub use head::HeadLimits;
use instance::{Exchange, Instance};
pub(super) use outgoing::{Connections, HttpClient, Outgoing, PlatformLayer, TraceHeaders};
pub use outgoing::{OutgoingBody, OutgoingError, OutgoingHttp};
use plugin::PluginApi;
pub use plugin::PluginErr;

/// How long a handler that responded with an error gets to end.
const ENDING: Duration = Duration::from_secs(2);

/// A component that handles HTTP requests, or a [plugin](super::Plugin::http) whose functions they call. Clones share the code and the limits.
#[derive(Clone, derive_more::Debug)]
#[debug("HttpGuest(name: {:?}, limits: {:?})", self.name(), self.limits())]
pub struct HttpGuest(Arc<Shared>);

/// Behind one pointer, because each request needs a clone.
#[derive(Clone)]
struct Shared {
    loaded: Loaded,
    responder: Responder,
    settings: GuestRun,
    turns: Arc<Turns>,
    /// The requests among these turns that are in their grace period.
    departed: TaskTracker,
    is_inline: bool,
    /// Words of the library in the log, and what replaces them.
    wording: &'static [(&'static str, &'static str)],
    has_logged_cancellation: Arc<AtomicBool>,
}

/// The code that answers requests. A replacement never changes its kind.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a guest has only one, behind a pointer")]
enum Responder {
    Handler(Arc<HandlerBuilds>, Arc<Pool<Box<Instance>>>),
    Plugin(PluginApi),
}

type HandlerBuilds = Builds<ProxyPre<Host>>;

impl Responder {
    /// Instances have the tenant and the settings with which they were started, so each combination has its own pool.
    fn of_handler(loaded: &Loaded, builds: &Arc<HandlerBuilds>) -> Self {
        Self::Handler(Arc::clone(builds), Pool::new(loaded, &builds.replacements, 0))
    }
}

/// What a request is for.
enum Callee<'a> {
    Handler(&'a HandlerBuilds, &'a Arc<Pool<Box<Instance>>>),
    Function(&'a PluginApi, Target),
}

impl Tenant {
    /// Loads a component that handles HTTP requests, as [`Tenant::load`] loads a program.
    ///
    /// # Errors
    /// As [`Tenant::load`], and if the component exports no handler.
    pub async fn load_http(&self, wasm: impl Into<ComponentSource>) -> Result<HttpGuest, Error> {
        Builds::load(self, None, wasm.into()).await.map(HttpGuest::new)
    }

    /// [`Tenant::load_http`] for a handler that can import the functions of [`Runtime::platform_functions`](super::Runtime::platform_functions).
    ///
    /// # Errors
    /// As [`Tenant::load_http`].
    pub async fn load_http_with(&self, plugins: &Plugins, wasm: impl Into<ComponentSource>) -> Result<HttpGuest, Error> {
        Builds::load(self, Some(plugins.linker_for(self)?), wasm.into()).await.map(HttpGuest::new)
    }
}

impl Exports for ProxyPre<Host> {
    const KIND: &'static str = "http";

    fn examine(wasm: &[u8], unknown: UnknownImports) -> Result<(), String> {
        accepted::unknown_imports(&ComponentInfo::parse(wasm)?, unknown).map_or(Ok(()), Err)
    }

    /// Finds the handler of a component. An error says why it has none.
    fn link(component: &CompiledComponent, linker: &Linker<Host>, unknown: UnknownImports) -> Result<Self, String> {
        const P3: &str = "wasi:http/handler@0.3.0";
        const P2: &str = "wasi:http/incoming-handler@0.2";
        let ty = component.component_type();
        let exports: Vec<&str> = ty.exports(component.engine()).map(|(name, _)| name).collect();
        let fits = |why: wasmtime::Error| format!("exports an HTTP handler whose type differs from that of `wasi:http`: {why:#}");
        if exports.iter().any(|name| name.starts_with("wasi:http/handler@0.3.")) {
            return p3::bindings::ServicePre::new(check::link(component, linker, unknown)?).map(ProxyPre::P3).map_err(fits);
        }
        if exports.iter().any(|name| name.starts_with(P2)) {
            check::refuse_calls_that_trap(component)?;
            return p2::bindings::ProxyPre::new(check::link(component, linker, unknown)?).map(ProxyPre::P2).map_err(fits);
        }
        let exported = if exports.is_empty() { "nothing at all".to_owned() } else { exports.join(", ") };
        Err(format!("handles no HTTP requests: it exports {exported}, and would have to export `{P3}` or `{P2}`"))
    }

    fn try_start<'a>(&'a self, store: &'a mut Store<Host>) -> BoxFuture<'a, wasmtime::Result<()>> {
        self.instantiate_async(store).map_ok(drop).boxed()
    }
}

impl HttpGuest {
    fn new((loaded, builds): (Loaded, Arc<HandlerBuilds>)) -> Self {
        let responder = Responder::of_handler(&loaded, &builds);
        Self::of(loaded, responder)
    }

    fn of(loaded: Loaded, responder: Responder) -> Self {
        Self(Arc::new(Shared {
            loaded,
            settings: if let Responder::Plugin(api) = &responder { api.plugin.settings.clone() } else { GuestRun::default() },
            responder,
            turns: Turns::new(None),
            departed: TaskTracker::new(),
            is_inline: false,
            wording: &[],
            has_logged_cancellation: Arc::default(),
        }))
    }

    /// The same handler with these arguments, this environment and this output. By default it has none of them.
    #[must_use]
    pub fn with_settings(&self, settings: GuestRun) -> Self {
        let responder = match &self.0.responder {
            Responder::Handler(builds, _) => Responder::of_handler(&self.0.loaded, builds),
            Responder::Plugin(PluginApi { plugin, world }) => {
                Responder::Plugin(PluginApi { plugin: plugin.with_settings(settings.clone()), world: world.clone() })
            }
        };
        Self(Arc::new(Shared { responder, settings, ..Shared::clone(&self.0) }))
    }

    /// The same handler, run by the future of [`HttpGuest::handle`] until its response begins. That saves most requests a task of their
    /// own, and suits servers such as axum and hyper.
    ///
    /// The handler stands still while that future is not polled. It fails if the future is polled inside a host function of a
    /// wasmtime store that is not bellwether's.
    #[must_use]
    pub fn inline(&self) -> Self {
        Self(Arc::new(Shared { is_inline: true, ..Shared::clone(&self.0) }))
    }

    /// The same handler, whose log has the second text of each pair in place of the first. So `serve` names its own options, and not
    /// the library's settings. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn with_wording(&self, wording: &'static [(&'static str, &'static str)]) -> Self {
        Self(Arc::new(Shared { wording, ..Shared::clone(&self.0) }))
    }

    fn worded(&self, text: String) -> String {
        self.0.wording.iter().fold(text, |text, (words, replacement)| text.replace(words, replacement))
    }

    fn limits(&self) -> CallLimits {
        self.0.loaded.tenant.call_limits()
    }

    /// The digest of the build that new requests get.
    #[must_use]
    pub fn digest(&self) -> ComponentDigest {
        match &self.0.responder {
            Responder::Handler(builds, _) => builds.digest(),
            Responder::Plugin(api) => api.plugin.digest(),
        }
    }

    /// The name in errors: the path of its file, or the name that was given with its bytes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.loaded.name
    }

    /// Puts another build in the place of this handler, for all its clones. Requests that have begun end with the old one.
    /// If the future is dropped, the former build stays.
    ///
    /// # Errors
    /// As [`Tenant::load_http`]. The handler is then unchanged.
    #[doc(alias = "hot reload")]
    pub async fn replace_async(&self, wasm: impl Into<ComponentSource>) -> Result<(), Error> {
        match &self.0.responder {
            Responder::Handler(builds, _) => builds.replace(&self.0.loaded, &self.0.settings, wasm.into()).await,
            // Boxed, so that the future of a handler's replacement stays as small as it is.
            Responder::Plugin(api) => Box::pin(api.plugin.replace_async(wasm.into())).await,
        }
    }

    /// Handles a request. Its URI or its `Host` says for which host it is. The scheme is that of an extension of the type [`Scheme`], or else
    /// that of the URI, or else `http`.
    ///
    /// The response is 400 without a host, 408 if its body stalls or trickles, 413 for one over the limit, 503 with `Retry-After` if too many requests are
    /// handled, the handler is overloaded or the machine has no room for an instance, 504 if the
    /// handler takes too long, and 500 if it fails; the log has the reasons. If it fails after its response has begun, the body ends with an
    /// error. Dropping the future or the body ends the handler, at once or after [`disconnect_grace`](field@CallLimits::disconnect_grace).
    ///
    /// A spent quota of the tenant gives 429 with `Retry-After`, and a removed tenant or a shutdown 503.
    ///
    /// In these cases, and if the handler failed, the response has the [`GuestError`] in its extensions.
    pub async fn handle<B>(&self, request: Request<B>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>> + Send + 'static,
    {
        let (tenant, guest) = (self.0.loaded.account().label(), self.name());
        let span = step_span!(DEBUG, "http", tenant, guest, method = request.method().as_str(), status = tracing::field::Empty);
        let step = spans::RunningStep::of(&span);
        let response = match self.answer(request).instrument(span.clone()).await {
            Ok(response) => {
                if response.status().as_u16() >= 500 {
                    spans::fail(&span, response.status().as_str());
                }
                response
            }
            Err(failure) => {
                let mut failure = if self.is_plugin() { failure.for_plugin() } else { failure };
                failure.why = self.worded(failure.why);
                // The client of a plugin learns what is wrong with its call, and no operator could correct it.
                if self.is_plugin() && matches!(failure.status.as_u16(), 400 | 404 | 405 | 415 | 501) {
                    tracing::debug!(tenant, guest, status = failure.status.as_u16(), "{}", failure.why);
                } else {
                    tracing::warn!(tenant, guest, status = failure.status.as_u16(), "{}", failure.why);
                }
                spans::fail(&span, failure.error.as_ref().map_or(failure.status.as_str(), |why| why.error_type()));
                if self.is_plugin() { failure.into_problem() } else { failure.into_text() }
            }
        };
        step.end_unrecorded();
        span.record("status", response.status().as_u16());
        response
    }

    fn is_plugin(&self) -> bool {
        matches!(self.0.responder, Responder::Plugin(_))
    }

    fn late_response(&self, limit: Duration) -> String {
        let guest = if self.is_plugin() { "plugin" } else { "handler" };
        format!("the {guest} did not respond within {limit:?}: to give it longer, raise `http_response`")
    }

    /// Waits until no request is handled any more.
    pub async fn wait_idle(&self) {
        self.0.turns.ended().await;
    }

    async fn answer<B>(&self, request: Request<B>) -> Result<Response<ResponseBody>, Failure>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>> + Send + 'static,
    {
        let (callee, request) = match &self.0.responder {
            Responder::Handler(builds, pool) => (Callee::Handler(builds, pool), with_host(request)?),
            Responder::Plugin(api) => (Callee::Function(api, api.target(&request)?), request),
        };
        let CallLimits { http_body: max, http_response, http_concurrency, http_wait, disconnect_grace, .. } = self.limits();
        if request.body().size_hint().lower() > max {
            return Err(Failure::too_large(max));
        }
        let (progress, is_head) = (Progress::new(http_response), request.method() == http::Method::HEAD);
        let grace = disconnect_grace.unwrap_or_else(|| default_grace(request.method()));
        let request = request.map(|body| LimitedBody::wrap(body, max, &progress));
        let Shared { loaded, turns, departed, .. } = &*self.0;
        let route = if let Callee::Function(_, target) = &callee { target.route() } else { Route::of_request(&request) };
        let limits = RequestLimits { turns, concurrency: http_concurrency, wait: http_wait, response: http_response };
        let mut call =
            loaded.admit(Origin::Request(&limits), route).await.map_err(|why| Failure::refused(why, departed.len()))?;
        let attendance = Arc::clone(call.attendance.insert(Arc::default()));
        call.context.response.get_or_init(|| Arc::<Progress>::clone(&progress));
        let (sender, head) = oneshot::channel();
        let exchange = Exchange { request, head: sender, progress: Arc::clone(&progress), attendance: Arc::clone(&attendance) };
        let handler = self.start(callee, exchange, call, http_response).await.map_err(|why| Failure::before_call(&why))?;
        let mut attended = Attended { handler, awaited: Some(head), progress, attendance, guest: self.clone(), grace };
        // The grace is for a client that leaves, not for a handler that has broken a limit.
        let (head, body) = self.head(&mut attended, max).await.inspect_err(|_| drop(attended.handler.take()))?.into_parts();
        attended.awaited = None;
        let body = ResponseBody::of_guest(&head, body, attended, is_head);
        Ok(Response::from_parts(head, body))
    }

    /// Waits for the beginning of the response. `max` is the limit of the request's body.
    async fn head(&self, attended: &mut Attended, max: u64) -> Result<Response<WasiBody>, Failure> {
        let without_response = || Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "the handler returned without a response");
        let Attended { handler, awaited: Some(head), progress, .. } = attended else {
            return Err(without_response());
        };
        let limit = progress.http_response;
        Err(match progress.in_time(handler.head(head)).await {
            // Whatever the handler made of a part of the body.
            Ok(_) if progress.is_too_large.load(Relaxed) => Failure::too_large(max),
            Ok(_) if progress.is_too_slow.load(Relaxed) => Failure::new(
                StatusCode::REQUEST_TIMEOUT,
                format!(
                    "the client sent less than 1 kB a second for {:?} (`http_response`)",
                    limit.saturating_mul(body::PATIENCE)
                ),
            ),
            Ok(Ok(Ok(response))) => return Ok(response),
            // Wasmtime also sends an error for a handler of WASI 0.2 that is ending. Its own error says more.
            Ok(Ok(Err(why))) => match why.downcast::<Failure>() {
                Ok(of_call) => of_call,
                Err(why) => {
                    let own = timeout(ENDING, handler.end()).await.ok().flatten().and_then(Result::err);
                    Failure::of_guest(&own.unwrap_or_else(|| GuestError::of_trap(self.name(), &why, None, "")))
                }
            },
            // The handler has ended. Its own error says more.
            Ok(Err(oneshot::Canceled)) => {
                handler.end().await.and_then(Result::err).map_or_else(without_response, |why| Failure::of_guest(&why))
            }
            Err(_) if progress.waits_for_client.load(Relaxed) => Failure::new(
                StatusCode::REQUEST_TIMEOUT,
                format!("the client sent no part of its request for {limit:?} (`http_response`)"),
            ),
            Err(_) => Failure::new(StatusCode::GATEWAY_TIMEOUT, self.late_response(limit)),
        })
    }

    /// `rest` is how long the handler can go on after its response.
    async fn start(&self, callee: Callee<'_>, exchange: Exchange, mut call: Call, rest: Duration) -> Result<Handler, GuestError> {
        let mut handler = match callee {
            Callee::Handler(builds, pool) => {
                let (instance, ticket) = match pool.begin_call(&self.0.loaded, call.reuse) {
                    (Some(instance), ticket) => (instance, ticket),
                    (None, ticket) => (Box::pin(self.new_instance(builds, &mut call)).await?, ticket),
                };
                let shared = Arc::clone(&self.0);
                let serving = Box::pin(async move { instance.serve(exchange, ticket, &shared.loaded).await });
                let shared = Arc::clone(&self.0);
                Handler::inline(async move { shared.loaded.run(call, serving).await }, rest)
            }
            // Boxed, so that requests to a handler stay small.
            Callee::Function(api, target) => Handler::inline(Box::pin(api.start(target, exchange, call)).await?, rest),
        };
        if !self.0.is_inline {
            handler.detach();
        }
        Ok(handler)
    }

    async fn new_instance(&self, builds: &HandlerBuilds, call: &mut Call) -> Result<Box<Instance>, GuestError> {
        let Shared { loaded, settings, .. } = &*self.0;
        let (build, sandbox) = builds.prepare(loaded, call, settings.clone(), false).await?;
        Ok(Instance::new(sandbox, build))
    }
}

/// Replaces the functions of `wasi:http` in which wasmtime lacks something.
pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    linker.allow_shadowing(true);
    instance::add_to_linker(linker)?;
    outgoing::add_to_linker(linker)?;
    linker.allow_shadowing(false);
    Ok(())
}

/// Gives the URI the scheme and the host, by which WASI 0.3 tells them to handlers.
fn with_host<B>(mut request: Request<B>) -> Result<Request<B>, Failure> {
    let refuse = |why: &str| Failure::new(StatusCode::BAD_REQUEST, why);
    let scheme = request.extensions().get::<Scheme>();
    if request.uri().authority().is_none() || scheme.is_some() {
        let scheme = scheme.cloned().unwrap_or(Scheme::HTTP);
        let mut uri = take(request.uri_mut()).into_parts();
        if uri.authority.is_none() {
            let host = request.headers().get(header::HOST).ok_or_else(|| refuse("the request has no `Host`"))?;
            uri.authority = Authority::try_from(host.as_bytes()).ok();
        }
        // `OPTIONS *` is about the server as a whole.
        uri.path_and_query.take_if(|path| path.as_str() == "*");
        uri.path_and_query.get_or_insert_with(|| PathAndQuery::from_static("/"));
        uri.scheme = Some(scheme);
        *request.uri_mut() = Uri::from_parts(uri).map_err(|_| refuse("the request has an invalid `Host`"))?;
    }
    Ok(request)
}

impl<B> tower_service::Service<Request<B>> for HttpGuest
where
    B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>> + Send + 'static,
{
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let guest = self.clone();
        Box::pin(async move { Ok(guest.handle(request).await) })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn completed(uri: &str, host: Option<&[u8]>, scheme: Option<Scheme>) -> Result<String, String> {
        let mut request =
            host.iter().fold(Request::get(uri), |request, host| request.header(header::HOST, *host)).body(()).unwrap();
        if let Some(scheme) = scheme {
            request.extensions_mut().insert(scheme);
        }
        with_host(request).map(|request| request.uri().to_string()).map_err(|failure| failure.why)
    }

    #[test]
    fn uri_gets_its_scheme_and_its_host() {
        for (uri, scheme, expected) in [
            ("/a?b=1", None, "http://shop:80/a?b=1"),
            ("/a", Some(Scheme::HTTPS), "https://shop:80/a"),
            ("*", None, "http://shop:80/"),
            ("https://own/a", None, "https://own/a"),
            ("http://own", Some(Scheme::HTTPS), "https://own/"),
            ("http://own?b=1", Some(Scheme::HTTPS), "https://own/?b=1"),
            ("own:443", Some(Scheme::HTTPS), "https://own:443/"),
        ] {
            assert_eq!(completed(uri, Some(b"shop:80"), scheme).unwrap(), expected);
        }
    }

    #[test]
    fn request_without_a_valid_host_is_refused() {
        assert_eq!(completed("/", None, None).unwrap_err(), "the request has no `Host`");
        for host in ["", "a b", "a/b", "a?b", "bücher", "a:1:2"] {
            assert_eq!(completed("/", Some(host.as_bytes()), None).unwrap_err(), "the request has an invalid `Host`", "{host}");
        }
    }
}
