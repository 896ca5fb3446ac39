//! Sends spans to a collector by OTLP, as the variables `OTEL_…` say. A thread of its own does that, so no request waits for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::{OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Protocol, RetryPolicy, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use tracing::Metadata;

use crate::{http_client, output};

/// How long the end of the program waits for the collector.
const LAST_EXPORT: Duration = Duration::from_secs(2);

/// The same if the collector has failed the last time.
const LAST_ATTEMPT: Duration = Duration::from_millis(100);

/// Dropping this sends the spans that are left.
pub(super) struct Export {
    provider: SdkTracerProvider,
    has_failed: Arc<AtomicBool>,
}

impl Export {
    /// `None` if the environment asks for none. A wrong variable only causes a warning: it may be meant for other programs.
    pub(super) fn start() -> Option<Self> {
        let started = is_wanted(variable).and_then(|is_wanted| is_wanted.then(Self::connect).transpose());
        started.unwrap_or_else(|why| {
            output::warn(&format!("traces are not exported: {why}"));
            None
        })
    }

    fn connect() -> Result<Self, String> {
        let needs_tls = otlp_setting(variable, "ENDPOINT").is_some_and(|(url, _)| url.starts_with("https:"));
        let timeout = otlp_setting(variable, "TIMEOUT").and_then(|(millis, _)| millis.parse().ok()).map(Duration::from_millis);
        let client = reqwest::blocking::ClientBuilder::from(http_client::builder(needs_tls));
        let client = client.timeout(timeout.unwrap_or(OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT)).build();
        let client = client.map_err(|why| http_client::cause(&why))?;
        // Retries would keep the end of every run waiting for a collector that is not there.
        let otlp = opentelemetry_otlp::SpanExporter::builder().with_http().with_retry_policy(RetryPolicy::disabled());
        let otlp = otlp.with_http_client(client).with_protocol(Protocol::HttpBinary).build().map_err(|why| why.to_string())?;
        let has_failed = Arc::<AtomicBool>::default();
        let exporter = Exporter { otlp, has_failed: Arc::clone(&has_failed) };
        let provider = SdkTracerProvider::builder().with_resource(resource()).with_batch_exporter(exporter).build();
        Ok(Self { provider, has_failed })
    }

    pub(super) fn provider(&self) -> &SdkTracerProvider {
        &self.provider
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        // OpenTelemetry logs a time-out itself.
        let _ = self.provider.shutdown_with_timeout(if self.has_failed.load(Relaxed) { LAST_ATTEMPT } else { LAST_EXPORT });
    }
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// A setting of the exporter in lower case, and the name of its variable. The variable for traces takes precedence over that for
/// all signals.
fn otlp_setting(variable: impl Fn(&str) -> Option<String>, setting: &str) -> Option<(String, String)> {
    let names = [format!("OTEL_EXPORTER_OTLP_TRACES_{setting}"), format!("OTEL_EXPORTER_OTLP_{setting}")];
    names.into_iter().find_map(|name| Some((variable(&name)?.to_ascii_lowercase(), name)))
}

/// Whether these variables ask for an export. An error says what this program cannot do of that.
fn is_wanted(variable: impl Fn(&str) -> Option<String>) -> Result<bool, String> {
    let word = |name: &str| variable(name).map(|value| value.to_ascii_lowercase());
    let of_otlp = |setting| otlp_setting(&variable, setting);
    let (exporters, endpoint) = (word("OTEL_TRACES_EXPORTER"), of_otlp("ENDPOINT"));
    let is_off = word("OTEL_SDK_DISABLED").as_deref() == Some("true") || exporters.as_deref() == Some("none");
    if is_off || (exporters.is_none() && endpoint.is_none()) {
        return Ok(false);
    }
    if let Some(exporters) = exporters.filter(|names| names.split(',').all(|name| name.trim() != "otlp")) {
        return Err(format!("OTEL_TRACES_EXPORTER is {exporters:?}, and this program has only `otlp`"));
    }
    if let Some((protocol, name)) = of_otlp("PROTOCOL").filter(|(protocol, _)| protocol != "http/protobuf") {
        return Err(format!(
            "{name} is {protocol:?}: set it to `http/protobuf`, for which a collector usually has the port 4318"
        ));
    }
    let is_url = |url: &str| url.parse::<http::Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")));
    match endpoint {
        // Its value can have a password.
        Some((url, name)) if !is_url(&url) => Err(format!("{name} is no URL: write http://HOST:4318")),
        _ => Ok(true),
    }
}

/// Describes this process. The environment takes precedence.
fn resource() -> Resource {
    let own = [KeyValue::new("service.name", "bellwether"), KeyValue::new("service.version", env!("CARGO_PKG_VERSION"))];
    Resource::builder_empty()
        .with_attributes(own)
        .with_detectors(&[Box::new(TelemetryResourceDetector), Box::new(EnvResourceDetector::new())])
        .with_attributes(variable("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)))
        .build()
}

/// Whether this is what OpenTelemetry logs for each batch that fails.
pub(super) fn is_repeated_warning(event: &Metadata<'_>) -> bool {
    event.name().starts_with("Export.Failed")
}

/// Reports an outage of the collector once, and not for each batch.
#[derive(Debug)]
struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    has_failed: Arc<AtomicBool>,
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let sent = self.otlp.export(batch).await;
        match (self.has_failed.swap(sent.is_err(), Relaxed), sent) {
            (false, Err(why)) => {
                output::warn(&format!("spans are lost until the collector at the OTLP endpoint takes them: {why}"));
            }
            (true, Ok(())) => output::note("the collector takes spans again"),
            _ => {}
        }
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(variables: &str) -> Result<bool, String> {
        is_wanted(|name| variables.split(' ').find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.to_owned())))
    }

    #[test]
    fn export_needs_an_endpoint_or_its_name() {
        let endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318";
        for (variables, expected) in [
            ("OTEL_SERVICE_NAME=shop OTEL_EXPORTER_OTLP_PROTOCOL=grpc", false),
            (endpoint, true),
            ("OTEL_TRACES_EXPORTER=console,otlp", true),
            (&format!("{endpoint} OTEL_SDK_DISABLED=TRUE"), false),
            (&format!("{endpoint} OTEL_TRACES_EXPORTER=none"), false),
            (&format!("{endpoint} OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf"), true),
        ] {
            assert_eq!(wanted(variables), Ok(expected), "{variables}");
        }
    }

    #[test]
    fn export_that_is_not_supported_names_its_variable() {
        for (variables, named) in [
            ("OTEL_TRACES_EXPORTER=zipkin", "OTEL_TRACES_EXPORTER"),
            ("OTEL_TRACES_EXPORTER=otlp OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "OTEL_EXPORTER_OTLP_PROTOCOL"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=ann:secret@127.0.0.1:4318", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"),
        ] {
            assert!(wanted(variables).is_err_and(|why| why.starts_with(named) && !why.contains("secret")), "{variables}");
        }
    }
}
