//! Why a request has no response of its guest, and what the client learns of that.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use serde_json::json;

use super::body::ResponseBody;
use crate::runtime::call::refusal::{Reason, Refusal};
use crate::runtime::dynamic::PlatformFailure;
use crate::runtime::error::GuestError;

/// Why a request has no response of its guest.
#[derive(Debug, Default, thiserror::Error)]
#[error("{why}")]
pub(super) struct Failure {
    pub(super) status: StatusCode,
    /// For the log.
    pub(super) why: String,
    pub(super) error: Option<Box<GuestError>>,
    /// The path of a plugin's argument that is wrong.
    pub(super) argument: Option<String>,
    retry_after: Option<Duration>,
    /// The text of a guest's error can contain what the guest has printed.
    is_hidden_from_client: bool,
    is_safe_to_retry: bool,
}

impl Failure {
    pub(super) fn new(status: StatusCode, why: impl Into<String>) -> Self {
        Self { status, why: why.into(), ..Self::default() }
    }

    pub(super) fn too_large(max: u64) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body of the request is over {max} bytes (`http_body`)"))
    }

    pub(super) fn of_guest(why: &GuestError) -> Self {
        let hidden = Self { error: Some(Box::new(why.clone())), is_hidden_from_client: true, ..Self::default() };
        if let Some(failure) = why.platform_error::<PlatformFailure>() {
            return Self { status: StatusCode::BAD_GATEWAY, why: failure.to_string(), ..hidden };
        }
        let (retry_after, is_safe_to_retry) = (why.retry_after(), why.is_safe_to_retry());
        Self { status: why.http_status(), why: why.to_string(), retry_after, is_safe_to_retry, ..hidden }
    }

    /// The same for a call that has certainly not begun.
    pub(super) fn before_call(why: &GuestError) -> Self {
        let failure = Self::of_guest(why);
        Self { is_safe_to_retry: failure.is_safe_to_retry || failure.retry_after.is_some(), ..failure }
    }

    /// `departed` is the number of requests in their grace period.
    pub(super) fn refused(Refusal { reason, error }: Refusal, departed: usize) -> Self {
        if reason != Reason::HttpConcurrency {
            return Self::before_call(&error);
        }
        // This limit is the handler's own, so its response has no error of a guest.
        Self { error: None, why: format!("{error}; {departed} of them have lost their client"), ..Self::before_call(&error) }
    }

    /// The client of a handler learns only the status.
    pub(super) fn into_text(self) -> Response<ResponseBody> {
        let text = format!("{}\n", self.status.canonical_reason().unwrap_or_default());
        self.into_response("text/plain", text)
    }

    /// Many clients repeat a request after 429 and 503, so a plugin's failure has these statuses exactly if that is safe.
    pub(super) fn for_plugin(self) -> Self {
        match (self.is_safe_to_retry, self.retry_after) {
            (true, None) => Self { status: StatusCode::SERVICE_UNAVAILABLE, retry_after: Some(Duration::from_secs(1)), ..self },
            (false, Some(_)) => Self { status: StatusCode::INTERNAL_SERVER_ERROR, retry_after: None, ..self },
            _ => self,
        }
    }

    /// The problem details (RFC 9457) for the client of a plugin.
    pub(super) fn into_problem(self) -> Response<ResponseBody> {
        let (kind, title, general) = match self.status.as_u16() {
            429 => ("refused", "The call was refused", "a quota is spent; the plugin has not run, so try again later"),
            503 => {
                ("refused", "The call was refused", "the server cannot take the call; the plugin has not run, so try again later")
            }
            501 => ("not-implemented", "The plugin lacks this function", ""),
            502 => (
                "platform",
                "The platform failed",
                "the platform has not answered an import of the plugin; the log of the server says why",
            ),
            504 => ("timeout", "The call took too long", "the plugin has exceeded a time limit; the log of the server names it"),
            500.. => ("trap", "The call failed", "the plugin has trapped or was stopped; the log of the server has the cause"),
            _ => ("bad-request", "The request is wrong", ""),
        };
        let detail = if self.is_hidden_from_client { general } else { &self.why };
        let mut problem =
            json!({ "type": format!("urn:bellwether:{kind}"), "title": title, "status": self.status.as_u16(), "detail": detail });
        if let Some(path) = &self.argument {
            problem["argument"] = path.as_str().into();
        }
        let mut response = self.into_response("application/problem+json", problem.to_string());
        if response.status() == StatusCode::METHOD_NOT_ALLOWED {
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
        }
        response
    }

    fn into_response(self, content_type: &'static str, body: String) -> Response<ResponseBody> {
        let mut response = Response::new(ResponseBody::of_host(Full::new(Bytes::from(body))));
        *response.status_mut() = self.status;
        if let Some(time) = self.retry_after {
            response.headers_mut().insert(header::RETRY_AFTER, time.as_secs().into());
        }
        if let Some(error) = self.error {
            response.extensions_mut().insert(*error);
        }
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        response
    }
}

/// The problem details of a request that a server refuses by itself. This is public for the command line only.
#[doc(hidden)]
#[must_use]
pub fn problem_response(status: StatusCode, detail: &str) -> Response<ResponseBody> {
    let retry_after = (status == StatusCode::SERVICE_UNAVAILABLE).then_some(Duration::from_secs(1));
    Failure { retry_after, ..Failure::new(status, detail) }.into_problem()
}
