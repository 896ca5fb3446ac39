//! What the variables `OTEL_…` ask for.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{BatchConfig, BatchConfigBuilder, Sampler};
use reqwest::Url;

use super::variables::{LARGEST, Variables, of_otlp, pairs};

/// The queue takes all its memory at the start.
const LONGEST_QUEUE: u32 = 1 << 20;

const SAMPLERS: [&str; 6] =
    ["always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio"];

/// Where spans go. `None` if no export is wanted. An error says what this program cannot do of that which is wanted.
pub(super) fn endpoint(variables: Variables<'_>) -> Result<Option<Url>, String> {
    if variables.word("OTEL_SDK_DISABLED", &["true", "false"]) == Some("true") {
        return Ok(None);
    }
    for name in ["OTEL_CONFIG_FILE", "OTEL_EXPERIMENTAL_CONFIG_FILE"] {
        unsupported(variables, name, "OTEL_EXPORTER_OTLP_ENDPOINT and the other variables");
    }
    let exporters = variables.words("OTEL_TRACES_EXPORTER", &["otlp", "none"]);
    let has = |name: &str| exporters.iter().any(|exporter| exporter == name);
    let given = of_otlp("ENDPOINT", |name| Some((variables.text(name)?, name.to_owned())));
    if !has("otlp") && ["zipkin", "jaeger", "console", "logging", "otlp/stdout"].into_iter().any(has) {
        return Err("OTEL_TRACES_EXPORTER does not have `otlp`".to_owned());
    }
    if !has("otlp") && (has("none") || given.is_none()) {
        return Ok(None);
    }
    check_protocol(variables)?;
    let (url, name) = given.unwrap_or_else(|| ("http://localhost:4318".to_owned(), String::new()));
    let url = Url::parse(&url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    // Its value can have a password.
    let mut url = url.ok_or_else(|| format!("{name} is no URL: write http://HOST:4318"))?;
    if name != "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" {
        url.set_path(&format!("{}/v1/traces", url.path().strip_suffix('/').unwrap_or(url.path())));
    }
    unsupported(variables, "OTEL_LOG_LEVEL", "BELLWETHER_LOG");
    unsupported(variables, "OTEL_ENTITIES", "OTEL_RESOURCE_ATTRIBUTES");
    for name in ["OTEL_METRICS_EXPORTER", "OTEL_LOGS_EXPORTER"] {
        variables.words(name, &["none"]);
    }
    Ok(Some(url))
}

fn unsupported(variables: Variables<'_>, name: &str, instead: &str) {
    if variables.text(name).is_some() {
        (variables.warn)(&format!("{name} is not supported: use {instead}"));
    }
}

fn check_protocol(variables: Variables<'_>) -> Result<(), String> {
    let check = |name: &str| {
        variables.parsed(name, "http/protobuf", |protocol| match &*protocol.to_ascii_lowercase() {
            "http/protobuf" => Some(Ok(())),
            "grpc" | "http/json" => Some(Err(format!(
                "{name} is {protocol:?}: set it to `http/protobuf`, for which a collector usually has the port 4318"
            ))),
            _ => None,
        })
    };
    of_otlp("PROTOCOL", check).unwrap_or(Ok(()))
}

/// Whether W3C Trace Context is among the propagators.
pub(super) fn propagates(variables: Variables<'_>) -> bool {
    let propagators = variables.words("OTEL_PROPAGATORS", &["tracecontext", "none"]);
    let has = |name: &str| propagators.iter().any(|propagator| propagator == name);
    has("tracecontext") || !(has("none") || has("baggage"))
}

/// The headers for the collector.
pub(super) fn headers(variables: Variables<'_>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let (list, name) = of_otlp("HEADERS", |name| Some((variables.text(name)?, name.to_owned()))).unwrap_or_default();
    for (number, pair) in (1_usize..).zip(pairs(&list)) {
        let header = pair.and_then(|(key, value)| HeaderName::try_from(key).ok().zip(HeaderValue::try_from(value).ok()));
        if header.is_none_or(|(key, value)| headers.try_insert(key, value).is_err()) {
            (variables.warn)(&format!("{name} has a malformed member, number {number}, which is ignored: write NAME=VALUE"));
        }
    }
    headers
}

/// The time for one batch.
pub(super) fn timeout(variables: Variables<'_>) -> Duration {
    // Zero means no limit.
    let millis = |name: &str| variables.number(name, 0..=LARGEST).map(|millis| if millis == 0 { LARGEST } else { millis });
    let of_exporter = of_otlp("TIMEOUT", millis).unwrap_or(10_000);
    Duration::from_millis(of_exporter.min(millis("OTEL_BSP_EXPORT_TIMEOUT").unwrap_or(LARGEST)).into())
}

pub(super) fn batches(variables: Variables<'_>) -> BatchConfig {
    let size = |name, default| variables.number(name, 1..=LONGEST_QUEUE).unwrap_or(default) as usize;
    // Without any delay, the thread would never sleep.
    let delay = variables.number("OTEL_BSP_SCHEDULE_DELAY", 0..=LARGEST).unwrap_or(5000).max(1);
    BatchConfigBuilder::default()
        .with_max_queue_size(size("OTEL_BSP_MAX_QUEUE_SIZE", 2048))
        .with_max_export_batch_size(size("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512))
        .with_scheduled_delay(Duration::from_millis(delay.into()))
        .build()
}

pub(super) fn sampler(variables: Variables<'_>) -> Sampler {
    let name = variables.word("OTEL_TRACES_SAMPLER", &SAMPLERS).unwrap_or("parentbased_always_on");
    let of_roots = name.strip_prefix("parentbased_");
    let sampler = match of_roots.unwrap_or(name) {
        "always_on" => Sampler::AlwaysOn,
        "always_off" => Sampler::AlwaysOff,
        _ => {
            let ratio = |text: &str| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
            Sampler::TraceIdRatioBased(variables.parsed("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1", ratio).unwrap_or(1.0))
        }
    };
    if of_roots.is_some() { Sampler::ParentBased(Box::new(sampler)) } else { sampler }
}

/// The limit on the `COUNT` or the `VALUE_LENGTH` of a span's attributes.
pub(super) fn attribute_limit(variables: Variables<'_>, what: &str) -> Option<u32> {
    ["OTEL_SPAN", "OTEL"].iter().find_map(|scope| variables.number(&format!("{scope}_ATTRIBUTE_{what}_LIMIT"), 0..=LARGEST))
}

/// Describes this process. The environment takes precedence.
pub(super) fn resource(variables: Variables<'_>) -> Resource {
    let own = [KeyValue::new("service.name", "bellwether"), KeyValue::new("service.version", env!("CARGO_PKG_VERSION"))];
    let given: Option<Vec<_>> = variables.parsed("OTEL_RESOURCE_ATTRIBUTES", "KEY=VALUE,KEY=VALUE", |list| pairs(list).collect());
    Resource::builder_empty()
        .with_attributes(own)
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(given.into_iter().flatten().map(|(key, value)| KeyValue::new(key, value)))
        .with_attributes(variables.text("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)))
        .build()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// A setting, and the warnings about it.
    fn read<T>(variables: &str, setting: impl Fn(Variables<'_>) -> T) -> (T, String) {
        let warnings = RefCell::new(String::new());
        let read = |name: &str| variables.split(' ').find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.to_owned()));
        (setting(Variables { read: &read, warn: &|text| warnings.borrow_mut().push_str(text) }), warnings.take())
    }

    fn all(variables: Variables<'_>) -> String {
        let exporter = (endpoint(variables), headers(variables), timeout(variables), batches(variables));
        let spans = (propagates(variables), sampler(variables), attribute_limit(variables, "COUNT"), resource(variables).len());
        format!("{exporter:?} {spans:?}")
    }

    #[test]
    fn export_needs_an_endpoint_or_its_name() {
        let (given, url) = ("OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318", Some("http://127.0.0.1:4318/v1/traces"));
        for (variables, expected) in [
            ("OTEL_SERVICE_NAME=shop OTEL_EXPORTER_OTLP_PROTOCOL=grpc", None),
            (given, url),
            (&format!("{given}/Shop/ OTEL_EXPORTER_OTLP_TRACES_ENDPOINT="), Some("http://127.0.0.1:4318/Shop/v1/traces")),
            (&format!("{given} OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=HTTPS://127.0.0.1"), Some("https://127.0.0.1/")),
            ("OTEL_TRACES_EXPORTER=console,OTLP", Some("http://localhost:4318/v1/traces")),
            (&format!("{given} OTEL_SDK_DISABLED=TRUE"), None),
            (&format!("{given} OTEL_TRACES_EXPORTER=none"), None),
            (&format!("{given} OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf"), url),
        ] {
            assert_eq!(
                read(variables, endpoint).0.map(|url| url.map(String::from)),
                Ok(expected.map(String::from)),
                "{variables}"
            );
        }
    }

    #[test]
    fn export_that_is_not_supported_names_its_variable() {
        for (variables, named) in [
            ("OTEL_TRACES_EXPORTER=zipkin", "OTEL_TRACES_EXPORTER"),
            ("OTEL_TRACES_EXPORTER=otlp OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "OTEL_EXPORTER_OTLP_PROTOCOL"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=ann:secret@127.0.0.1:4318", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"),
        ] {
            assert!(
                read(variables, endpoint).0.is_err_and(|why| why.starts_with(named) && !why.contains("secret")),
                "{variables}"
            );
        }
    }

    #[test]
    fn variable_that_is_empty_or_wrong_is_unset_and_a_wrong_one_is_named() {
        for (name, wrong, beside) in [
            ("OTEL_SDK_DISABLED", "1", ""),
            ("OTEL_CONFIG_FILE", "otel.yaml", ""),
            ("OTEL_TRACES_EXPORTER", "oltp", ""),
            ("OTEL_METRICS_EXPORTER", "otlp", ""),
            ("OTEL_PROPAGATORS", "b3", ""),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http", ""),
            ("OTEL_EXPORTER_OTLP_HEADERS", "key:secret", ""),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "5s", "OTEL_EXPORTER_OTLP_TIMEOUT=7"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "2000000000", ""),
            ("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "0", ""),
            ("OTEL_BSP_SCHEDULE_DELAY", "-1", ""),
            ("OTEL_TRACES_SAMPLER", "xray", ""),
            ("OTEL_TRACES_SAMPLER_ARG", "-0.5", "OTEL_TRACES_SAMPLER=TraceIdRatio"),
            ("OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", "many", "OTEL_ATTRIBUTE_COUNT_LIMIT=3"),
            ("OTEL_RESOURCE_ATTRIBUTES", "a=1,b", ""),
        ] {
            let with = |more: &str| read(&format!("OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1 {beside} {more}"), all);
            let (unset, (settings, warning)) = (with("").0, with(&format!("{name}={wrong}")));
            assert!(settings == unset && warning.starts_with(name) && !warning.contains("secret"), "{name}: {warning}");
            assert_eq!(with(&format!("{name}=")), (unset, String::new()), "{name}");
        }
    }
}
