//! Ends an attempt to connect at the time limit of the request that began it.
//!
//! A request can get another connection of the pool first. Its attempt then goes on without it, and a server that never answers
//! would keep the socket for ever.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use tokio::time::timeout;
use tower_service::Service;

use super::TIMEOUT;

tokio::task_local! {
    /// The limit of the request that is being polled. The pool tells its connector nothing but the host.
    pub(super) static CONNECT_TIMEOUT: Duration;
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A connector whose attempts end at [`CONNECT_TIMEOUT`].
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
        let attempt = timeout(CONNECT_TIMEOUT.try_with(|limit| *limit).unwrap_or(TIMEOUT), self.0.call(target));
        Box::pin(async move { attempt.await.map_err(io::Error::from)? })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use http::Request;
    use tokio::net::TcpListener;
    use wasmtime_wasi_http::{Error, WasiBody};

    use super::super::{HttpClient, failure};
    use super::*;

    #[tokio::test]
    async fn connect_of_the_pool_ends_at_the_limit_of_its_request() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let request = Request::get(format!("https://{}/", silent.local_addr().unwrap())).body(WasiBody::default()).unwrap();
        let response = CONNECT_TIMEOUT.scope(Duration::from_millis(50), HttpClient::new(false).pool().unwrap().request(request));
        let why = timeout(Duration::from_mins(1), response).await.unwrap().unwrap_err();
        assert!(matches!(failure::code(&why), Error::ConnectionTimeout), "{why:?}");
    }
}
