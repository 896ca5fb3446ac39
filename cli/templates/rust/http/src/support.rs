//! Connects axum with the host, and with the futures and errors of locks and caches.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use send_wrapper::SendWrapper;

/// The result of a route.
pub type Reply<T> = Result<T, Refusal>;

pub enum Refusal {
    /// Any error, as the status 503 with its text.
    Unavailable(String),
    /// The status 429, with the seconds to wait.
    RetryAfter(u64),
}

impl<E: std::error::Error> From<E> for Refusal {
    fn from(error: E) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// Answers with a result as JSON. axum wants futures that can move to other threads. Those of locks and caches cannot, and need not,
/// because a component has one thread.
pub fn reply<T: serde::Serialize>(route: impl Future<Output = Reply<T>>) -> impl Future<Output = Response> + Send {
    SendWrapper::new(async {
        match route.await {
            Ok(value) => Json(value).into_response(),
            Err(Refusal::RetryAfter(seconds)) => (StatusCode::TOO_MANY_REQUESTS, [("retry-after", seconds)]).into_response(),
            Err(Refusal::Unavailable(why)) => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
        }
    })
}

#[cfg(target_family = "wasm")]
mod handler {
    use tower_service::Service as _;
    use wasip3::http::types::{ErrorCode, Request, Response};
    use wasip3::http_compat::{http_from_wasi_request, http_into_wasi_response};

    thread_local! {
        /// An instance that is used again keeps its routes.
        static APP: axum::Router = crate::app().with_state(());
    }

    struct Handler;

    wasip3::http::service::export!(Handler);

    impl wasip3::exports::http::handler::Guest for Handler {
        async fn handle(request: Request) -> Result<Response, ErrorCode> {
            let Ok(response) = APP.with(Clone::clone).call(http_from_wasi_request(request)?).await;
            http_into_wasi_response(response)
        }
    }
}
