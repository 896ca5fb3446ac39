//! The connections of clients.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bellwether::config::{HttpConfig, TrustedProxy};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tower_service::Service as _;

use super::access_log::{AccessLog, AnyBody, LoggedBody, trace};
use super::activity::{Activity, Watched, WatchedStream};
use super::apps::Apps;
use super::forwarded::Peer;
use super::{Options, request_metrics};

/// How long a client can stand still, if nothing else is said.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Server {
    apps: Apps,
    access_log: Option<AccessLog>,
    trusted_proxies: Vec<TrustedProxy>,
    idle_timeout: Duration,
    has_metrics: bool,
}

/// What the requests of one connection share.
struct Connection {
    server: Arc<Server>,
    peer: Peer,
    activity: Arc<Activity>,
}

impl Server {
    pub(super) fn new(apps: Apps, config: &HttpConfig, options: &Options) -> Arc<Self> {
        request_metrics::describe();
        Arc::new(Self {
            apps,
            access_log: options.access_log.then(AccessLog::start),
            trusted_proxies: [&config.trusted_proxies[..], &options.trusted_proxy].concat(),
            idle_timeout: options.idle_timeout.or(config.idle_timeout).unwrap_or(IDLE_TIMEOUT),
            has_metrics: options.metrics.is_served(),
        })
    }

    pub(super) fn apps(&self) -> &Apps {
        &self.apps
    }

    /// Has at most this many connections at once. Further clients wait in the system's queue.
    pub(super) async fn accept(
        self: &Arc<Self>,
        listener: &TcpListener,
        connections: usize,
        graceful: &GracefulShutdown,
    ) -> Infallible {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        // The activity of a connection also ends a head that does not arrive, and costs no timer for each request.
        builder.http1().header_read_timeout(None);
        builder.http2().timer(TokioTimer::new());
        let places = Arc::new(Semaphore::new(connections));
        loop {
            let place = Arc::clone(&places).acquire_owned().await;
            let (stream, client) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(why) => {
                    tracing::warn!("cannot accept a connection: {why}");
                    // The system has no files left. Some are closed in time.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            // Responses are written whole, so there is nothing to wait for.
            let _ = stream.set_nodelay(true);
            let (activity, idle_timeout) = (Arc::<Activity>::default(), self.idle_timeout);
            let peer = Peer::new(client, &self.trusted_proxies);
            let connection = Arc::new(Connection { server: Arc::clone(self), peer, activity: Arc::clone(&activity) });
            let service = hyper::service::service_fn(move |request| Arc::clone(&connection).answer(request));
            let stream = TokioIo::new(WatchedStream::new(stream, Arc::clone(&activity)));
            let serving = graceful.watch(builder.serve_connection(stream, service).into_owned());
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    served = serving => drop(served.inspect_err(|why| tracing::debug!(%client, "a connection ended: {why}"))),
                    () = activity.stalled(idle_timeout) => tracing::debug!(%client, "a client stood still for {idle_timeout:?}"),
                }
                drop(place);
            });
        }
    }
}

impl Connection {
    async fn answer(self: Arc<Self>, mut request: Request<Incoming>) -> Result<Response<Watched<LoggedBody>>, Infallible> {
        let Server { apps, access_log, trusted_proxies, has_metrics, .. } = &*self.server;
        let began = has_metrics.then(Instant::now);
        let (client, trace) = (self.peer.mark(&mut request, trusted_proxies), trace(&mut request));
        let mut log = access_log.as_ref().map(|log| log.entry(client, &request, trace));
        let (request, watch) = self.activity.begin(request);
        let app = apps.find(&request);
        let response = match app {
            None => no_route(),
            Some(app) => match &app.cached {
                // Boxed, because it is large, and each hit of a cache would copy it too.
                None => Box::pin(app.guest.handle(request)).await.map(|body| body.map_err(Into::into).boxed_unsync()),
                Some(cached) => cached.clone().call(request).await?.map(http_body_util::BodyExt::boxed_unsync),
            },
        };
        if let Some(log) = &mut log {
            log.status = response.status().as_u16();
        }
        if let Some(began) = began {
            request_metrics::count(app.map(|app| &app.name), response.status(), began.elapsed());
        }
        Ok(response.map(|body| watch.over(LoggedBody { body, log })))
    }
}

fn no_route() -> Response<AnyBody> {
    let body = Full::from("Not Found\n").map_err(|never| match never {}).boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}
