//! Makes the call of a plugin explainable: its answer and its lines in the log have one id, and the answer says what has run.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bellwether::runtime::{CallMeter, GuestError, HttpGuest, PluginErr, ResponseBody};
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Response};
use http_body::Body;
use tracing::Instrument as _;

use super::plugin::ServedApi;
use super::routes::App;
use crate::traces;

const CALL_ID: HeaderName = HeaderName::from_static("bellwether-call-id");
const DIGEST: HeaderName = HeaderName::from_static("bellwether-digest");
const CPU_TIME: HeaderName = HeaderName::from_static("bellwether-cpu-time");

pub(super) struct Call<'a> {
    pub(super) app: &'a App,
    /// Whether its trace has no other request.
    pub(super) begins_trace: bool,
    pub(super) has_metrics: bool,
    pub(super) explains: bool,
}

impl Call<'_> {
    pub(super) async fn make<B>(self, plugin: &HttpGuest, api: &ServedApi, mut request: Request<B>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
    {
        // One search then finds both the trace and the lines.
        let of_trace = self.begins_trace.then(|| traces::ids(None)).flatten();
        let id = of_trace.map_or_else(new_id, |ids| ids.trace_id().to_string());
        if let (Some(backend), Ok(id)) = (&self.app.backend, HeaderValue::try_from(&id)) {
            let platform = backend.for_call((CALL_ID, id), request.headers());
            request.extensions_mut().insert(platform);
        }
        let function = api.function_at(request.uri().path());
        // With this level, each line of the log has the fields of the span.
        let span = tracing::error_span!("plugin_call", call_id = %id, function = function.map(display));
        let (mut response, usage) = CallMeter::default().measure(plugin.handle(request).instrument(span.clone())).await;
        if self.explains {
            span.in_scope(|| log_stack(&response));
        }
        if self.has_metrics {
            self.app.slot.counts.lock().call(function, outcome(&response), usage.processor_time);
        }
        let time = format!("{}.{:06}", usage.processor_time.as_secs(), usage.processor_time.subsec_micros());
        for (name, text) in [(CALL_ID, id), (DIGEST, format!("sha256:{}", plugin.digest())), (CPU_TIME, time)] {
            response.headers_mut().extend(HeaderValue::try_from(text).ok().map(|value| (name, value)));
        }
        response
    }
}

/// For a failure, that is the last word of the type of its problem details.
fn outcome<B>(response: &Response<B>) -> &'static str {
    match response.status().as_u16() {
        200 if response.extensions().get::<PluginErr>().is_some() => "err",
        200 => "ok",
        429 | 503 => "refused",
        501 => "not-implemented",
        502 => "platform",
        504 => "timeout",
        500.. => "trap",
        _ => "bad-request",
    }
}

/// Logs where a guest has trapped. Each frame has a line, because an event of the log is one line.
pub(super) fn log_stack<B>(response: &Response<B>) {
    let stack = response.extensions().get::<GuestError>().map_or_default(GuestError::backtrace);
    for frame in stack.lines().map(str::trim).filter(|line| !line.is_empty()) {
        tracing::warn!("stack: {frame}");
    }
}

/// 32 hexadecimal digits. They do not tell one client how many calls the others make.
fn new_id() -> String {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let number = CALLS.fetch_add(1, Relaxed);
    format!("{:016x}{:016x}", KEY.hash_one((number, false)), KEY.hash_one((number, true)))
}
