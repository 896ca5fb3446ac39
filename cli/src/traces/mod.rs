//! Traces: gives the spans of this program and of the library their ids, and continues the traces of callers.
//!
//! Without an export and without a log in JSON, none of this is installed, and spans cost one comparison each.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bellwether::spans;
use opentelemetry::trace::{SpanContext, TraceContextExt as _, TracerProvider as _};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use tracing::field::Empty;
use tracing::level_filters::LevelFilter;
use tracing::span::Id;
use tracing::{Metadata, Span};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry};

pub(crate) use self::context::{add_headers, continue_request, traceparent};
use self::export::Export;
use self::variables::Variables;
use crate::output;

mod collector;
mod context;
mod export;
mod settings;
mod variables;

static ARE_EXPORTED: AtomicBool = AtomicBool::new(false);

/// The source of ids. Dropping it sends the spans that are left.
pub(crate) struct Traces {
    provider: SdkTracerProvider,
    export: Option<Export>,
}

impl Traces {
    /// `None` if the environment asks for no export, and the log needs no ids.
    pub(crate) fn start(log_needs_ids: bool) -> Option<Self> {
        let read = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        let variables = Variables { read: &read, warn: &output::warn };
        if let Some(export) = Export::start(variables) {
            context::IS_PROPAGATED.store(settings::propagates(variables), Relaxed);
            ARE_EXPORTED.store(true, Relaxed);
            return Some(Self { provider: export.provider().clone(), export: Some(export) });
        }
        let only_ids = || export::provider_with(Sampler::AlwaysOff).build();
        log_needs_ids.then(|| Self { provider: only_ids(), export: None })
    }

    /// Sets the subscriber of the process. The filter of the log has no effect on traces.
    pub(crate) fn install(&self, log: impl Layer<Registry> + Send + Sync, of_log: EnvFilter) {
        let spans = tracing_opentelemetry::layer().with_tracer(self.provider.tracer("bellwether"));
        let spans = spans.with_location(false).with_threads(false).with_target(false).with_tracked_inactivity(false);
        let is_traced = if self.export.is_some() { is_exported } else { is_root };
        // What neither layer can want is refused for both at once. That is faster, and a library that only asks whether a level is
        // on would otherwise leave its answer behind for the next span.
        let logged = of_log.max_level_hint().unwrap_or(LevelFilter::TRACE);
        let of_both = filter_fn(move |it| is_traced(it) || (*it.level() <= logged && !export::is_repeated_warning(it)));
        let of_both = of_both.with_max_level_hint(logged.max(LevelFilter::DEBUG));
        let spans = spans.with_filter(filter_fn(is_traced).with_max_level_hint(LevelFilter::DEBUG));
        tracing_subscriber::registry().with(log.with_filter(of_log)).with(spans).with(of_both).init();
    }
}

/// Events stay in the log, because they can quote values and what guests print. A renewal belongs to no request.
fn is_exported(it: &Metadata<'_>) -> bool {
    it.is_span() && it.target().starts_with("bellwether") && it.name() != "renew"
}

/// One span of each trace is enough for its id.
fn is_root(it: &Metadata<'_>) -> bool {
    is_exported(it) && matches!(it.name(), "request" | "command")
}

/// Whether a collector gets the spans.
pub(crate) fn are_exported() -> bool {
    ARE_EXPORTED.load(Relaxed)
}

/// The span around a command that runs guests. A server has one for each request instead.
pub(crate) fn command_span() -> Span {
    let span = tracing::debug_span!("command", process.exit.code = Empty, "error.type" = Empty, otel.status_code = Empty);
    context::continue_process(&span);
    span
}

/// Completes [`command_span`].
pub(crate) fn record_exit(span: &Span, status: u8) {
    span.record("process.exit.code", i64::from(status));
    if status != 0 {
        spans::fail(span, &status.to_string());
    }
}

/// The ids of this span, or else those of the current one. A span that only the log has gets those of its nearest ancestor.
pub(crate) fn ids(span: Option<&Id>) -> Option<SpanContext> {
    let context = tracing::dispatcher::get_default(|dispatch| {
        let current = dispatch.current_span();
        let span = dispatch.downcast_ref::<Registry>()?.span(span.or(current.id())?)?;
        span.scope().find_map(|span| tracing_opentelemetry::get_otel_context(&span.id(), dispatch))
    })?;
    Some(context.span().span_context().clone()).filter(SpanContext::is_valid)
}
