//! Counts the requests that the server has answered, by guest and status.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use metrics::{Unit, counter, describe_counter, describe_histogram, histogram};

const REQUESTS: &str = "bellwether_http_requests_total";
const SECONDS: &str = "bellwether_http_response_seconds";

pub(super) fn describe() {
    describe_counter!(REQUESTS, Unit::Count, "requests that the server has answered");
    describe_histogram!(SECONDS, Unit::Seconds, "time until a response begins");
}

/// `guest` is `None` for a request without a route. A guest can choose its status, so those outside the standard share a label.
pub(super) fn count(guest: Option<&Arc<str>>, status: StatusCode, took: Duration) {
    let guest = guest.cloned().unwrap_or_default();
    let status = if status.as_u16() < 600 { status.as_str() } else { "other" };
    counter!(REQUESTS, "guest" => Arc::clone(&guest), "status" => status.to_owned()).increment(1);
    histogram!(SECONDS, "guest" => guest).record(took);
}
