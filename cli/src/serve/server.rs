//! The connections of clients.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;
use tower_service::Service as _;

use super::GRACE;
use super::access_log::{AccessLog, AnyBody, LoggedBody, trace};
use super::apps::Apps;

/// The server. Clones share the guests.
#[derive(Clone)]
pub(super) struct Server {
    apps: Arc<Apps>,
    access_log: Option<AccessLog>,
}

impl Server {
    pub(super) fn new(apps: Apps, access_log: bool) -> Self {
        Self { apps: Arc::new(apps), access_log: access_log.then(AccessLog::start) }
    }

    pub(super) fn apps(&self) -> &Apps {
        &self.apps
    }

    pub(super) async fn accept(&self, listener: &TcpListener, graceful: &GracefulShutdown) -> Infallible {
        let mut connection = auto::Builder::new(TokioExecutor::new());
        // A client that connects and sends nothing must not keep its connection for ever.
        connection.http1().timer(TokioTimer::new()).header_read_timeout(GRACE);
        connection.http2().timer(TokioTimer::new());
        loop {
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
            let server = self.clone();
            let service = hyper::service::service_fn(move |request| {
                let server = server.clone();
                async move { Ok::<_, Infallible>(server.answer(client, request).await) }
            });
            let serving = connection.serve_connection(TokioIo::new(stream), service).into_owned();
            let serving = graceful.watch(serving);
            tokio::spawn(async move {
                if let Err(why) = serving.await {
                    tracing::debug!(%client, "a connection ended: {why}");
                }
            });
        }
    }

    async fn answer(&self, client: SocketAddr, mut request: Request<Incoming>) -> Response<LoggedBody> {
        let trace = trace(&mut request);
        let mut log = self.access_log.as_ref().map(|log| log.entry(client, &request, trace));
        let response = match self.apps.find(&request) {
            None => no_route(),
            Some(app) => match &app.cached {
                // Boxed, because it is large, and each hit of a cache would copy it too.
                None => Box::pin(app.guest.handle(request)).await.map(|body| body.map_err(Into::into).boxed_unsync()),
                Some(cached) => match cached.clone().call(request).await {
                    Ok(response) => response.map(http_body_util::BodyExt::boxed_unsync),
                    Err(never) => match never {},
                },
            },
        };
        if let Some(log) = &mut log {
            log.status = response.status().as_u16();
        }
        response.map(|body| LoggedBody { body, log })
    }
}

fn no_route() -> Response<AnyBody> {
    let body = Full::from("Not Found\n").map_err(|never| match never {}).boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}
