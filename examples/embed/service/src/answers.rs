//! Converts errors to HTTP responses.
//!
//! Each variant of bellwether's error has one status code.

use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether::Error;

/// A request that failed.
#[derive(Debug)]
pub(crate) struct Failure {
    status: StatusCode,
    text: String,
    retry_after: Option<Duration>,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into(), retry_after: None }
    }

    pub(crate) fn retry_after(self, retry_after: Option<Duration>) -> Self {
        Self { retry_after, ..self }
    }

    /// A request that is worth retrying soon.
    pub(crate) fn busy(text: &str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text).retry_after(Some(Duration::from_secs(1)))
    }

    /// An error of this service. The details go to the log, not to the client.
    pub(crate) fn internal(why: impl std::fmt::Display) -> Self {
        eprintln!("internal error: {why}");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "the service failed")
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match &error {
            Error::Invalid(_) => Self::new(StatusCode::BAD_REQUEST, error.to_string()),
            Error::Denied(_) => Self::new(StatusCode::FORBIDDEN, error.to_string()),
            Error::Limit(_) => Self::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()),
            Error::Unavailable(_) => {
                eprintln!("{error}");
                Self::busy("the store is unavailable")
            }
            // The lock was lost during the request, and another request may hold it now.
            Error::NotHeld(_) => Self::busy("interrupted by another request"),
            Error::Stage(_) | Error::Corrupt(_) => Self::internal(error),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = (self.status, format!("{}\n", self.text)).into_response();
        if let Some(time) = self.retry_after {
            response.headers_mut().insert(header::RETRY_AFTER, time.as_secs().into());
        }
        response
    }
}
