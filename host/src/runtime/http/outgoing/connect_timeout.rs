//! Ends an attempt to connect that has outlived its request.
//!
//! A request can get another connection of the pool first. Its attempt then goes on without it, and a server that never answers
//! would keep the socket for ever.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

/// How long an attempt goes on after its request, to give the pool a connection for later ones.
const WITHOUT_REQUEST: Duration = Duration::from_secs(30);

tokio::task_local! {
    /// Reports the end of the request that is being polled. The pool tells its connector nothing but the host.
    static REQUEST_ENDED: CancellationToken;
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Waits for a request to the pool. Its attempts to connect have no limit of their own until it ends.
pub(super) async fn with_attempts<F: Future>(request: F) -> F::Output {
    let ended = CancellationToken::new();
    let _ends = ended.clone().drop_guard();
    REQUEST_ENDED.scope(ended, request).await
}

/// A connector whose attempts end some time after their request.
#[derive(Debug, Clone)]
pub(super) struct TimedConnector<C>(pub(super) C);

impl<C: Service<Uri, Error = BoxError, Future: Send + 'static>> Service<Uri> for TimedConnector<C> {
    type Response = C::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<C::Response, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let (attempt, request) = (self.0.call(target), REQUEST_ENDED.try_get().ok());
        let limit = async move {
            if let Some(request) = request {
                request.cancelled().await;
            }
            sleep(WITHOUT_REQUEST).await;
        };
        Box::pin(async move {
            tokio::select! {
                connected = attempt => connected,
                () = limit => Err(io::Error::from(io::ErrorKind::TimedOut).into()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use http::Request;
    use tokio::net::TcpListener;
    use tokio::time::{Instant, timeout};
    use wasmtime_wasi_http::{Error, RequestOptions, WasiBody};

    use super::*;
    use crate::account::{Account, TenantQuotas};
    use crate::runtime::allowed_host::Reach;
    use crate::runtime::http::outgoing::{Connections, HttpClient, failure, send};

    #[tokio::test(start_paused = true)]
    async fn connect_has_a_limit_of_its_own_only_after_its_request() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let request = || Request::get(format!("https://{}/", silent.local_addr().unwrap())).body(WasiBody::default()).unwrap();
        let connections = Connections::new(&Account::new("a", TenantQuotas::default(), true, None));
        let (pools, began) = (connections.pools(&HttpClient::new(false, None, None), Reach::Anywhere).unwrap(), Instant::now());
        let options = RequestOptions { connect_timeout: Some(10 * WITHOUT_REQUEST), ..RequestOptions::default() };
        let sent = send(pools.clone(), request(), options, Arc::default()).await;
        assert!(matches!(sent, Err(Error::ConnectionTimeout)) && began.elapsed() >= 10 * WITHOUT_REQUEST);

        let mut left_behind = pools.shared(0).request(request());
        with_attempts(timeout(2 * WITHOUT_REQUEST, &mut left_behind)).await.unwrap_err();
        let why = timeout(2 * WITHOUT_REQUEST, left_behind).await.unwrap().unwrap_err();
        assert!(matches!(failure::code(&why), Error::ConnectionTimeout), "{why:?}");
    }
}
