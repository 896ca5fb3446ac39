//! Sends metrics and spans to an OpenTelemetry collector, and keeps a request in the trace of its caller.

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use metrics_exporter_opentelemetry::Recorder;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_http::{HeaderExtractor, HeaderInjector};
use opentelemetry_otlp::{MetricExporter, SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::Instrument as _;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The name of this service in OpenTelemetry.
const SERVICE: &str = "example-service";

/// Answers a request within its caller's trace. The spans of guests, locks and caches follow by themselves.
pub(crate) async fn continue_trace(request: Request, next: Next) -> Response {
    let span = tracing::info_span!("request", otel.kind = "server");
    // This fails if spans are not collected.
    let _ = span.set_parent(TraceContextPropagator::new().extract(&HeaderExtractor(request.headers())));
    next.run(request).instrument(span).await
}

/// Passes the trace on in a request that a guest sends.
pub(crate) fn add_headers(headers: &mut HeaderMap) {
    TraceContextPropagator::new().inject(&mut HeaderInjector(headers));
}

/// What collects metrics and spans, and sends them from time to time.
pub(crate) struct Telemetry {
    metrics: SdkMeterProvider,
    spans: SdkTracerProvider,
}

impl Telemetry {
    /// Sends everything from now on to the collector at this address, by OTLP over HTTP.
    pub(crate) fn start(collector: &str) -> anyhow::Result<Self> {
        // With the feature `oci` of bellwether, the HTTP client of the exporters needs this. It fails if there is a default already.
        #[allow(deprecated, reason = "the other provider compiles C for minutes")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let resource = Resource::builder().with_service_name(SERVICE).build();

        // The library reports its metrics to the recorder of the crate `metrics`.
        let exporter = MetricExporter::builder().with_http().with_endpoint(format!("{collector}/v1/metrics")).build()?;
        let provider = |builder: opentelemetry_sdk::metrics::MeterProviderBuilder| {
            builder.with_resource(resource.clone()).with_periodic_exporter(exporter)
        };
        let (metrics, _recorder) = Recorder::builder(SERVICE).with_meter_provider(provider).install()?;

        // Its spans and events go to the subscriber of `tracing`.
        let exporter = SpanExporter::builder().with_http().with_endpoint(format!("{collector}/v1/traces")).build()?;
        let spans = SdkTracerProvider::builder().with_resource(resource).with_batch_exporter(exporter).build();
        let layer = tracing_opentelemetry::layer().with_tracer(spans.tracer(SERVICE));
        tracing_subscriber::registry().with(EnvFilter::new("bellwether=debug,example_service=info")).with(layer).try_init()?;
        Ok(Self { metrics, spans })
    }

    /// Sends what is left.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        self.metrics.shutdown()?;
        Ok(self.spans.shutdown()?)
    }
}
