//! The connections of clients.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bellwether::runtime::HeadLimits;
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tower_layer::Layer as _;
use tower_service::Service as _;
use tracing::Instrument as _;

use super::access_log::AccessLog;
use super::activity::{Activity, Watched, WatchedStream};
use super::admin::{self, Admin};
use super::call::{self, Call};
use super::forwarded::Peer;
use super::listener::{Accepted, Listener};
use super::request_record::{self, AnyBody, RecordedBody, RequestRecord};
use super::routes::{App, Routes, boxed, plain_response};
use super::unread_body::RequestBody;
use super::{Options, capacity, request_trace};
use crate::metrics::{GuestStates, Readiness};

/// The most requests at once on a connection of HTTP/2.
const STREAMS: u32 = 200;

/// The most unread bytes of such a request.
const STREAM_WINDOW: u32 = 64 << 10;

/// Those of all its requests. The crate h2 also counts 256 bytes for each unread frame, and ends the connection at half of this
/// window. So unread uploads cannot use it up, and one upload cannot end the connection, even with a frame for each byte.
const CONNECTION_WINDOW: u32 = 2 * 256 * STREAM_WINDOW + STREAMS * STREAM_WINDOW;

pub(super) struct Server {
    routes: RwLock<Arc<Routes>>,
    access_log: Option<AccessLog>,
    has_metrics: bool,
    /// Whether the log gets the stacks of traps.
    explains: bool,
    /// Its tenants have routes too.
    admin: Option<Arc<Admin>>,
    /// Whether this is the server of the admin API, which reaches no guest.
    is_for_admin: bool,
    /// A permit for each further connection.
    places: Arc<Semaphore>,
    readiness: Readiness,
    http: auto::Builder<TokioExecutor>,
    /// Gets the argument of [`Server::drain`]. The listener and each connection have a receiver.
    draining: watch::Sender<Option<Duration>>,
}

/// What the requests of one connection share.
struct Connection {
    server: Arc<Server>,
    peer: Peer,
    activity: Arc<Activity>,
}

impl Server {
    /// Turns ready, and has at most this many connections at once. Further clients wait in the system's queue.
    pub(super) fn start(
        listener: Listener,
        connections: usize,
        routes: Routes,
        readiness: Readiness,
        options: &Options,
        admin: Option<Arc<Admin>>,
    ) -> Arc<Self> {
        let mut http = auto::Builder::new(TokioExecutor::new());
        // The activity of a connection also ends a head that does not arrive, and costs no timer for each request.
        http.http1().header_read_timeout(None).max_headers(HeadLimits::FIELDS).max_buf_size(HeadLimits::ON_THE_WIRE as usize);
        http.http2().timer(TokioTimer::new()).max_header_list_size(HeadLimits::ON_THE_WIRE).max_concurrent_streams(STREAMS);
        http.http2().initial_stream_window_size(STREAM_WINDOW).initial_connection_window_size(CONNECTION_WINDOW);
        let (draining, of_listener) = watch::channel(None);
        readiness.set(true);
        let server = Arc::new(Self {
            routes: RwLock::new(Arc::new(routes)),
            access_log: options.access_log.then(AccessLog::start),
            has_metrics: options.metrics.is_served(),
            explains: options.explain,
            admin,
            is_for_admin: false,
            places: Arc::new(Semaphore::new(connections)),
            readiness,
            http,
            draining,
        });
        // Weak, because the access log writes its last lines when the server is dropped.
        let shown = Arc::downgrade(&server);
        server.readiness.show_guests(move || shown.upgrade().map_or_default(|server| server.for_metrics()));
        tokio::spawn(Arc::clone(&server).accept(listener, of_listener));
        server
    }

    /// Starts a second server for the admin API. Its requests are neither counted nor logged among those of guests.
    pub(super) fn start_admin(&self, listener: Listener) -> Arc<Self> {
        let (draining, of_listener) = watch::channel(None);
        let server = Arc::new(Self {
            routes: RwLock::new(Arc::new(self.routes().without_guests())),
            access_log: None,
            has_metrics: false,
            explains: false,
            admin: self.admin.clone(),
            is_for_admin: true,
            places: Arc::new(Semaphore::new(capacity::admin_connections())),
            readiness: self.readiness.clone(),
            http: self.http.clone(),
            draining,
        });
        tokio::spawn(Arc::clone(&server).accept(listener, of_listener));
        server
    }

    /// Idle connections must not get all places of the admin API.
    fn keeps_connections(&self) -> bool {
        self.readiness.is_ready() && (!self.is_for_admin || self.places.available_permits() >= capacity::admin_connections() / 2)
    }

    fn for_metrics(&self) -> GuestStates {
        self.routes().for_metrics().into_iter().chain(self.admin.iter().flat_map(|admin| admin.for_metrics())).collect()
    }

    fn find<B>(&self, routes: &Routes, request: &Request<B>) -> Option<Arc<App>> {
        match (&self.admin, admin::plugin_at(request.uri().path())) {
            (Some(_), _) if self.is_for_admin => None,
            (Some(admin), Some((tenant, plugin))) => admin.app(tenant, plugin),
            _ => routes.find(request).cloned(),
        }
    }

    pub(super) fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Gives these to all requests that begin from now on.
    pub(super) fn set_routes(&self, routes: Routes) {
        let former = std::mem::replace(&mut *self.routes.write().unwrap_or_else(PoisonError::into_inner), Arc::new(routes));
        // Without the lock, for which requests would wait.
        drop(former);
    }

    /// Turns unready. Requests are answered as before, and each response closes its connection.
    pub(super) fn leave(&self) {
        self.readiness.set(false);
    }

    /// Stops listening, and waits until all connections have ended. An idle one stays open for `linger`, because its client may be
    /// sending a request just now.
    pub(super) async fn drain(&self, linger: Duration) {
        self.draining.send_replace(Some(linger));
        self.draining.closed().await;
    }

    /// Gives a request to its guest.
    async fn ask(&self, app: &App, request: Request<Watched<RequestBody>>, begins_trace: bool) -> Response<AnyBody> {
        let build = match app.slot.build() {
            Some(build) => Some(build),
            None => Box::pin(app.slot.first_build(app.timeout)).await,
        };
        let Some(build) = build else { return app.unavailable() };
        // Boxed, because they are large, and each hit of a cache would copy them too.
        match (&build.api, &app.cache) {
            (Some(api), _) => {
                if let Some(document) = app.document(api, &request) {
                    document
                } else {
                    let call = Call { app, begins_trace, has_metrics: self.has_metrics, explains: self.explains };
                    boxed(Box::pin(call.make(&build.handler, api, request)).await)
                }
            }
            (None, None) => {
                let response = Box::pin(build.handler.handle(request)).await;
                if self.explains {
                    call::log_stack(&response);
                }
                boxed(response)
            }
            (None, Some(cache)) => {
                let Ok(response) = cache.layer(build.handler.clone()).call(request).await;
                response.map(http_body_util::BodyExt::boxed_unsync)
            }
        }
    }

    async fn accept(self: Arc<Self>, listener: Listener, mut draining: watch::Receiver<Option<Duration>>) {
        loop {
            let next = async { (Arc::clone(&self.places).acquire_owned().await.ok(), listener.next().await) };
            tokio::select! {
                biased;
                _ = linger(&mut draining) => break,
                (place, accepted) = next => self.serve(accepted, place),
            }
        }
        let queued = listener.close();
        // Not sooner: clients whose connections are closed would open new ones just while the listener closes.
        self.leave();
        for accepted in queued {
            self.serve(accepted, None);
        }
    }

    fn serve(self: &Arc<Self>, (stream, client): Accepted, place: Option<OwnedSemaphorePermit>) {
        let (activity, idle_timeout) = (Arc::<Activity>::default(), self.routes().idle_timeout);
        let connection =
            Arc::new(Connection { server: Arc::clone(self), peer: Peer::new(client), activity: Arc::clone(&activity) });
        let service = hyper::service::service_fn(move |request| Arc::clone(&connection).answer(request));
        let stream = TokioIo::new(WatchedStream::new(stream, Arc::clone(&activity)));
        let (serving, mut draining) = (self.http.serve_connection(stream, service).into_owned(), self.draining.subscribe());
        tokio::spawn(async move {
            let serving = async {
                let mut serving = pin!(serving);
                tokio::select! {
                    biased;
                    served = &mut serving => return served,
                    () = async { activity.rested(linger(&mut draining).await).await } => serving.as_mut().graceful_shutdown(),
                }
                serving.await
            };
            tokio::select! {
                biased;
                served = serving => if let Err(why) = served {
                    request_record::count_if_malformed(&*why);
                    tracing::debug!(%client, "a connection ended: {why}");
                },
                () = activity.stalled(idle_timeout) => tracing::debug!(%client, "a client stood still for {idle_timeout:?}"),
            }
            drop(place);
        });
    }
}

/// Waits until the server drains, and returns how long idle connections stay open then.
async fn linger(draining: &mut watch::Receiver<Option<Duration>>) -> Duration {
    draining.wait_for(Option::is_some).await.ok().and_then(|linger| *linger).unwrap_or_default()
}

type Answer = Response<Watched<RecordedBody>>;

impl Connection {
    /// The record begins before the future, which hyper drops unpolled if the client has left already.
    fn answer(self: Arc<Self>, mut request: Request<Incoming>) -> impl Future<Output = Result<Answer, Infallible>> {
        let (Server { access_log, has_metrics, .. }, routes) = (&*self.server, self.server.routes());
        let (is_http1, fits) = (request.version() != Version::HTTP_2, HeadLimits::admit(request.headers()));
        let client = self.peer.mark(&mut request, &routes.trusted_proxies);
        let app = self.server.find(&routes, &request);
        let begins_trace = app.as_ref().is_some_and(|app| app.is_plugin) && !request.headers().contains_key("traceparent");
        let (span, trace) = request_trace::begin(&mut request, client, app.as_ref().map(|app| app.path.as_str()));
        let log = access_log.as_ref().map(|log| log.entry(client, &request, trace));
        let mut record = (*has_metrics || log.is_some() || !span.is_disabled()).then(|| {
            Box::new(RequestRecord::new(app.as_ref().map(|app| &app.slot.counts), log, span.clone(), Arc::clone(&self.activity)))
        });
        let is_plugin = app.as_ref().is_some_and(|app| app.is_plugin);
        let app = match app {
            _ if !fits => Err(Box::new(plain_response(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE))),
            None => Err(Box::new(routes.not_found())),
            Some(app) => app.refusal(&mut request).map_or(Ok(app), Err),
        };
        let (request, watch) =
            self.activity.begin(request.map(|body| RequestBody::new(body, is_plugin || self.server.is_for_admin)));
        async move {
            let mut response = match app {
                _ if let Some(admin) = self.server.admin.as_ref().filter(|_| self.server.is_for_admin && fits) => {
                    Box::pin(admin.answer(request)).await
                }
                Ok(app) => self.server.ask(&app, request, begins_trace).instrument(span).await,
                Err(refusal) => *refusal,
            };
            if is_http1 && !self.server.keeps_connections() {
                // This fails only for a head with 32,768 headers.
                let _ = response.headers_mut().try_insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            if let Some(record) = &mut record {
                record.respond(&response);
            }
            Ok(response.map(|body| watch.over(RecordedBody { body, record })))
        }
    }
}
