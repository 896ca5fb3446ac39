//! Counts how the cache has answered requests. `docs/reference/metrics.md` describes the labels.

use http::StatusCode;

use super::status::{CacheStatus, ForwardReason};
use crate::telemetry::recorders::{Metric, to_recorders};

const REQUESTS: &str = "bellwether_http_cache_requests_total";

/// The counters of one cache.
#[derive(Debug)]
pub(super) struct Metrics {
    hit: Metric,
    stale: Metric,
    confirmed: Metric,
    miss: Metric,
    pass: Metric,
    bypass: Metric,
}

impl Metrics {
    /// `cache` is the value of that label.
    pub(super) fn new(cache: &str) -> Self {
        to_recorders!(describe_counter!(REQUESTS, Unit::Count, "requests that an HTTP cache has answered or passed on"));
        let of = |outcome| Metric::new(REQUESTS, &[("cache", cache), ("outcome", outcome)]);
        Self {
            hit: of("hit"),
            stale: of("stale"),
            confirmed: of("confirmed"),
            miss: of("miss"),
            pass: of("pass"),
            bypass: of("bypass"),
        }
    }

    pub(super) fn count(&self, status: CacheStatus) {
        let counter = match status {
            CacheStatus::Hit { ttl: 1.. } => &self.hit,
            CacheStatus::Forwarded { status: Some(status), .. } if status == StatusCode::NOT_MODIFIED => &self.confirmed,
            CacheStatus::Hit { .. } | CacheStatus::Forwarded { detail: Some("stale-if-error"), .. } => &self.stale,
            CacheStatus::Forwarded { stored: true, .. } | CacheStatus::Missing => &self.miss,
            CacheStatus::Forwarded { why: ForwardReason::Bypass | ForwardReason::Method, .. } => &self.bypass,
            CacheStatus::Forwarded { .. } => &self.pass,
        };
        counter.count(1);
    }
}
