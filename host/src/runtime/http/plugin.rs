//! Answers requests with the functions of a plugin. Admission, time limits and the grace period are those of a handler.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use percent_encoding::percent_decode_str;
use wasmtime_wasi_http::WasiBody;

use super::failure::Failure;
use super::instance::Exchange;
use super::{HttpGuest, Responder};
use crate::runtime::call::Call;
use crate::runtime::cpu::scheduler::Attendance;
use crate::runtime::dynamic::{AskedPlatform, CountedJson, JsonPlatform, Target};
use crate::runtime::{AnyWorld, DynamicCallError, GuestError, Plugin, PluginFunction};

const JSON: &str = "application/json";

impl Plugin<AnyWorld> {
    /// Offers its [functions](Self::functions) over HTTP, as `bellwether serve` does. The result is a `tower` service, which axum can
    /// mount with `nest_service`. It follows a [replacement](Self::replace_async) of this plugin.
    ///
    /// A call is `POST /NAME` with the JSON of [`call_json`](Self::call_json). A result has the status 200, also if it is the plugin's
    /// own `err`. Failures are problem details (RFC 9457):
    ///
    /// | status | `type` | has the plugin run? |
    /// | --- | --- | --- |
    /// | 429, 503 | `urn:bellwether:refused` | no, so a retry is safe |
    /// | other 4xx | `urn:bellwether:bad-request` | no |
    /// | 504 | `urn:bellwether:timeout` | maybe |
    /// | 500 | `urn:bellwether:trap` | maybe |
    ///
    /// The `http_…` [limits](crate::runtime::CallLimits) and `disconnect_grace` apply. The service does not ask who calls, so put your
    /// authentication in front of it.
    #[must_use]
    #[doc(alias = "sidecar")]
    pub fn http(&self) -> HttpGuest {
        self.http_with(None)
    }

    /// The same with the functions and parameter names of a platform's world. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn http_with(&self, world: Option<Arc<[Arc<PluginFunction>]>>) -> HttpGuest {
        HttpGuest::of(self.loaded.clone(), Responder::Plugin(PluginApi { plugin: self.clone(), world }))
    }
}

/// Marks a response whose result is the plugin's own `err`. This is public for the command line only.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct PluginErr;

/// A plugin, and the functions that it offers.
#[derive(Clone)]
pub(super) struct PluginApi {
    pub(super) plugin: Plugin<AnyWorld>,
    /// `None` for those of its present build.
    pub(super) world: Option<Arc<[Arc<PluginFunction>]>>,
}

impl PluginApi {
    /// The function that a request calls.
    pub(super) fn target<B>(&self, request: &Request<B>) -> Result<Target, Failure> {
        let name = percent_decode_str(request.uri().path().trim_start_matches('/')).decode_utf8_lossy();
        let target = self.plugin.target(&name, self.world.as_deref()).map_err(|why| match why {
            DynamicCallError::Guest(why) => Failure::before_call(&why),
            why => failure(why),
        })?;
        if request.method() != Method::POST {
            return Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "a call is a POST"));
        }
        // No form can send this type, and a script of another site would have to ask first.
        let essence = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
        if !essence.is_some_and(|essence| essence.trim().eq_ignore_ascii_case(JSON)) {
            return Err(Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("a call needs `Content-Type: {JSON}`")));
        }
        let is_encoded = |value: &HeaderValue| !value.is_empty() && !value.as_bytes().eq_ignore_ascii_case(b"identity");
        if request.headers().get_all(header::CONTENT_ENCODING).iter().any(is_encoded) {
            let why = "a call cannot be compressed: send plain JSON, without `Content-Encoding`";
            return Err(Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
        }
        Ok(target)
    }

    /// Gets an admitted call its instance, and returns what then reads the request, calls and responds.
    pub(super) async fn start(
        &self,
        target: Target,
        Exchange { request, head, attendance, .. }: Exchange,
        mut call: Call,
    ) -> Result<BoxFuture<'static, Result<(), GuestError>>, GuestError> {
        let (loaded, can_fail) = (self.plugin.loaded.clone(), target.returns_result());
        if let Some(platform) = request.extensions().get::<Arc<dyn JsonPlatform>>() {
            call.context.platform.get_or_init(|| Box::new(AskedPlatform::new(Arc::clone(platform), loaded.clone())));
        }
        let json = arguments(request.into_body(), CountedJson::for_arguments(&loaded), attendance);
        let work = self.plugin.json_work(&mut call, target, json).await?;
        Ok(Box::pin(async move {
            let response = loaded.run(call, work).await?.map(|json| response(json, can_fail));
            let response = response.map_err(|why| wasmtime::Error::new(failure(why)));
            // The client may have gone.
            let _ = head.send(response);
            Ok(())
        }))
    }
}

async fn arguments(
    mut body: WasiBody,
    mut json: CountedJson,
    attendance: Arc<Attendance>,
) -> Result<CountedJson, DynamicCallError> {
    while let Some(frame) = body.frame().await {
        let broken = |_| DynamicCallError::Argument { path: String::new(), why: "the request broke off".to_owned() };
        json.append(frame.map_err(broken)?.data_ref().map_or(&[], |data| data)).await?;
    }
    if !attendance.begin_handler() {
        // The server is about to cancel this call.
        return std::future::pending().await;
    }
    Ok(json)
}

/// The JSON counts for the tenant until the client has taken it.
fn response(json: CountedJson, can_fail: bool) -> Response<WasiBody> {
    let is_err = can_fail && json.as_ref().starts_with(br#"{"err""#);
    let mut response = Response::new(WasiBody::new(Full::new(Bytes::from_owner(json)).map_err(|never| match never {})));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
    if is_err {
        response.extensions_mut().insert(PluginErr);
    }
    response
}

fn failure(why: DynamicCallError) -> Failure {
    let status = match &why {
        DynamicCallError::Guest(why) => return Failure::of_guest(why),
        DynamicCallError::UnknownFunction(_) => StatusCode::NOT_FOUND,
        DynamicCallError::MissingFunction(_) => StatusCode::NOT_IMPLEMENTED,
        DynamicCallError::Argument { .. } => StatusCode::BAD_REQUEST,
        DynamicCallError::ArgumentsTooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
        DynamicCallError::ResultTooLarge(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let mut failure = Failure::new(status, why.to_string());
    if let DynamicCallError::Argument { path, .. } = why {
        failure.argument = Some(path).filter(|path| !path.is_empty());
    }
    failure
}
