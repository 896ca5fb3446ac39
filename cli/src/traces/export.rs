//! Sends spans to a collector by OTLP. A thread of its own does that, so no request waits for it.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::{KeyValue, Value};
use opentelemetry_otlp::{Protocol, RetryPolicy, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{BatchSpanProcessor, Sampler, SdkTracerProvider, SpanData, SpanExporter, TracerProviderBuilder};
use reqwest::Url;
use tracing::Metadata;
use tracing::subscriber::NoSubscriber;

use super::collector::Collector;
use super::settings;
use super::variables::Variables;
use crate::output;

/// How long the end of the program waits for the collector.
const LAST_EXPORT: Duration = Duration::from_secs(2);

/// The same if the collector has failed the last time.
const LAST_ATTEMPT: Duration = Duration::from_millis(100);

/// Dropping this sends the spans that are left.
pub(super) struct Export {
    provider: SdkTracerProvider,
    collector: Arc<Collector>,
}

impl Export {
    /// `None` if the environment asks for none. A wrong variable only causes a warning: it may be meant for other programs.
    pub(super) fn start(variables: Variables<'_>) -> Option<Self> {
        let started = settings::endpoint(variables).and_then(|url| url.map(|url| Self::connect(variables, &url)).transpose());
        started.unwrap_or_else(|why| {
            (variables.warn)(&format!("traces are not exported: {why}"));
            None
        })
    }

    fn connect(variables: Variables<'_>, endpoint: &Url) -> Result<Self, String> {
        let timeout = settings::timeout(variables);
        let collector = Arc::new(Collector::new(variables, endpoint, timeout)?);
        // The exporter reads the variables for compression itself.
        let otlp = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_shared_http_client(Arc::<Collector>::clone(&collector))
            .with_protocol(Protocol::HttpBinary)
            .with_endpoint(endpoint.as_str())
            .with_timeout(timeout)
            .with_retry_policy(RetryPolicy::recommended());
        let exporter = Exporter {
            otlp: otlp.build().map_err(|why| why.to_string())?,
            collector: Arc::clone(&collector),
            longest_value: settings::attribute_limit(variables, "VALUE_LENGTH"),
        };
        let provider = provider_with(settings::sampler(variables))
            .with_resource(settings::resource(variables))
            .with_max_attributes_per_span(settings::attribute_limit(variables, "COUNT").unwrap_or(128))
            .with_span_processor(BatchSpanProcessor::builder(exporter).with_batch_config(settings::batches(variables)).build());
        Ok(Self { provider: provider.build(), collector })
    }

    pub(super) fn provider(&self) -> &SdkTracerProvider {
        &self.provider
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        self.collector.begin_ending();
        let wait = if self.collector.has_failed() { LAST_ATTEMPT } else { LAST_EXPORT };
        if self.provider.shutdown_with_timeout(wait).is_err() && !self.collector.has_failed() {
            output::warn(&format!("the last spans may be lost: the export timed out, as the collector took over {wait:?}"));
        }
    }
}

/// Hides the warnings of OpenTelemetry about the sampler that it would have chosen.
pub(super) fn provider_with(sampler: Sampler) -> TracerProviderBuilder {
    tracing::subscriber::with_default(NoSubscriber::new(), SdkTracerProvider::builder).with_sampler(sampler)
}

/// Whether this is what a library logs about a failed export, whose cause this program logs once.
pub(super) fn is_repeated_warning(event: &Metadata<'_>) -> bool {
    event.name().starts_with("Export.Failed")
        || event.name() == "BatchSpanProcessor.Shutdown.Timeout"
        || event.target().starts_with("rustls_platform_verifier")
}

/// Applies the rules for attributes that OpenTelemetry leaves out, and keeps it from logging each batch that fails.
#[derive(Debug)]
struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    collector: Arc<Collector>,
    /// In characters.
    longest_value: Option<u32>,
}

impl Exporter {
    fn tidy(&self, attributes: &mut Vec<KeyValue>) {
        // Keys must be unique, and a request can fail twice: by its status, and then in its body.
        let mut has_failed = false;
        attributes.retain(|attribute| attribute.key.as_str() != "error.type" || !std::mem::replace(&mut has_failed, true));
        let Some(longest) = self.longest_value else { return };
        for attribute in attributes {
            if let Value::String(text) = &mut attribute.value {
                *text = text.as_str().chars().take(longest as usize).collect::<String>().into();
            }
        }
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        for span in &mut batch {
            self.tidy(&mut span.attributes);
        }
        // A batch can fail before it is sent, as when it is too large.
        if let Err(why) = self.otlp.export(batch).await
            && !self.collector.has_failed()
        {
            self.collector.report(Some(why.to_string()));
        }
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}
