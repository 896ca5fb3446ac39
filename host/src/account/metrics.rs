//! The metrics that have a tenant as their label.

use crate::telemetry::recorders::{Metric, to_recorders};

const CALLS: &str = "bellwether_tenant_calls_total";
const PROCESSOR: &str = "bellwether_tenant_processor_microseconds_total";
const REQUESTS: &str = "bellwether_tenant_requests_total";
const READ: &str = "bellwether_tenant_read_bytes_total";
const WRITTEN: &str = "bellwether_tenant_written_bytes_total";
const REFUSALS: &str = "bellwether_tenant_refusals_total";

pub(crate) fn describe() {
    to_recorders! {
        describe_counter!(CALLS, Unit::Count, "runs, plugin calls and HTTP requests of a tenant");
        describe_counter!(PROCESSOR, Unit::Microseconds, "processor time of a tenant");
        describe_counter!(REQUESTS, Unit::Count, "requests of a tenant to the store");
        describe_counter!(READ, Unit::Bytes, "bytes that a tenant read from the store");
        describe_counter!(WRITTEN, Unit::Bytes, "bytes that a tenant wrote to caches");
        describe_counter!(REFUSALS, Unit::Count, "refusals by a quota of a tenant, or for overload");
    }
}

/// The metrics with one label.
#[derive(Debug)]
pub(crate) struct TenantMetrics {
    label: String,
    pub(super) calls: Metric,
    pub(super) processor: Metric,
    pub(super) requests: Metric,
    pub(super) read: Metric,
    pub(super) written: Metric,
}

impl TenantMetrics {
    pub(crate) fn new(label: &str) -> Self {
        let [calls, processor, requests, read, written] =
            [CALLS, PROCESSOR, REQUESTS, READ, WRITTEN].map(|name| Metric::new(name, &[("tenant", label)]));
        Self { label: label.to_owned(), calls, processor, requests, read, written }
    }

    pub(super) fn refused(&self, quota: &'static str) {
        Metric::new(REFUSALS, &[("tenant", &self.label), ("quota", quota)]).count(1);
    }
}
