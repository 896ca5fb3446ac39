//! Counts requests by guest and status.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_histogram, histogram};

const REQUESTS: &str = "bellwether_http_requests_total";
const SECONDS: &str = "bellwether_http_response_seconds";
const INCOMPLETE: &str = "bellwether_http_incomplete_responses_total";

/// The status of a request whose client has left before the response, as in nginx.
pub(super) const CLIENT_CLOSED: u16 = 499;

/// The side that has ended a response too early.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Culprit {
    Handler,
    /// It has left while it waited for the handler.
    Client,
}

pub(super) fn describe() {
    describe_counter!(REQUESTS, Unit::Count, "requests whose response has begun, or whose client has left before that");
    describe_histogram!(SECONDS, Unit::Seconds, "time until a response begins, or its client leaves");
    describe_counter!(INCOMPLETE, Unit::Count, "responses that have begun, and that their handler did not complete");
}

/// A guest can choose its status, so those outside the standard share a label.
pub(super) fn count(guest: &Arc<str>, status: u16, took: Duration) {
    let status = if status < 600 { status.to_string() } else { "other".to_owned() };
    counter!(REQUESTS, "guest" => Arc::clone(guest), "status" => status).increment(1);
    histogram!(SECONDS, "guest" => Arc::clone(guest)).record(took);
}

pub(super) fn count_incomplete(guest: &Arc<str>, culprit: Culprit) {
    let by = if culprit == Culprit::Handler { "handler" } else { "client" };
    counter!(INCOMPLETE, "guest" => Arc::clone(guest), "ended_by" => by).increment(1);
}

/// hyper answers a malformed head by itself, and reports that only in the error of the connection.
pub(super) fn count_if_malformed(of_connection: &(dyn Error + 'static)) {
    let Some(why) = of_connection.downcast_ref::<hyper::Error>().filter(|why| why.is_parse()) else { return };
    let status = match why.is_parse_too_large() {
        // Only the text tells the two apart.
        true if why.to_string().contains("URI") => 414,
        true => 431,
        false => 400,
    };
    count(&Arc::default(), status, Duration::ZERO);
}
