//! Sends metrics and spans to an OpenTelemetry collector.

use metrics_exporter_opentelemetry::Recorder;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{MetricExporter, SpanExporter, WithExportConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The name of this service in OpenTelemetry.
const SERVICE: &str = "example-service";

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
        tracing_subscriber::registry().with(EnvFilter::new("bellwether=debug")).with(layer).try_init()?;
        Ok(Self { metrics, spans })
    }

    /// Sends what is left.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        self.metrics.shutdown()?;
        Ok(self.spans.shutdown()?)
    }
}
