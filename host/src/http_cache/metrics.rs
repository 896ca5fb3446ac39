//! Counts how the cache has answered requests. `docs/reference/metrics.md` describes the labels.

use http::StatusCode;

use super::status::{CacheStatus, ForwardReason};
use crate::telemetry::recorders::{Metric, to_recorders};

const REQUESTS: &str = "bellwether_http_cache_requests_total";

/// The counters of one cache, one for each outcome.
#[derive(Debug)]
pub(super) struct Metrics([Metric; 6]);

impl Metrics {
    /// `cache` is the value of that label.
    pub(super) fn new(cache: &str) -> Self {
        to_recorders!(describe_counter!(REQUESTS, Unit::Count, "requests that an HTTP cache has answered or passed on"));
        let of = |outcome| Metric::new(REQUESTS, &[("cache", cache), ("outcome", outcome)]);
        Self(["hit", "stale", "confirmed", "miss", "pass", "bypass"].map(of))
    }

    pub(super) fn count(&self, status: CacheStatus) {
        let [hit, stale, confirmed, miss, pass, bypass] = &self.0;
        let counter = match status {
            CacheStatus::Hit { ttl: 1.. } => hit,
            CacheStatus::Forwarded { status: Some(status), .. } if status == StatusCode::NOT_MODIFIED => confirmed,
            CacheStatus::Hit { .. } | CacheStatus::Forwarded { detail: Some("stale-if-error"), .. } => stale,
            CacheStatus::Forwarded { stored: true, .. } | CacheStatus::Missing => miss,
            CacheStatus::Forwarded { why: ForwardReason::Bypass | ForwardReason::Method, .. } => bypass,
            CacheStatus::Forwarded { .. } => pass,
        };
        counter.count(1);
    }
}
