//! Reports each request once to the metrics, the access log and its trace, however it ends.

use std::error::Error;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bellwether::spans;
use bytes::Bytes;
use http::{Response, StatusCode, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use parking_lot::Mutex;
use tracing::Span;

use super::access_log::Entry;
use super::activity::Activity;
use super::request_trace;
use crate::metrics::{GuestCounts, WITHOUT_ROUTE};

/// The status of a request whose client has left before the response, as in nginx.
const CLIENT_CLOSED: u16 = 499;

/// The side that has ended a response too early.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Culprit {
    Handler,
    /// It has left while it waited for the handler.
    Client,
}

/// A request, until its response has ended. hyper tells of a client that leaves only by dropping this.
pub(super) struct RequestRecord {
    counts: Arc<Mutex<GuestCounts>>,
    log: Option<Entry>,
    span: Span,
    activity: Arc<Activity>,
    began: Instant,
    phase: Phase,
}

#[derive(Clone, Copy)]
enum Phase {
    BeforeHead,
    Body {
        waits_for_handler: bool,
    },
    /// Server-sent events, whose ordinary end is that the client leaves.
    Events,
    Ended,
}

impl RequestRecord {
    pub(super) fn new(counts: Option<&Arc<Mutex<GuestCounts>>>, log: Option<Entry>, span: Span, activity: Arc<Activity>) -> Self {
        Self {
            counts: Arc::clone(counts.unwrap_or(&WITHOUT_ROUTE)),
            log,
            span,
            activity,
            began: Instant::now(),
            phase: Phase::BeforeHead,
        }
    }

    pub(super) fn respond<B>(&mut self, response: &Response<B>) {
        request_trace::end(&self.span, response.status());
        self.count(response.status().as_u16());
        let content_type = response.headers().get(header::CONTENT_TYPE);
        let has_events = content_type.is_some_and(|name| name.as_bytes().starts_with(b"text/event-stream"));
        self.phase = if has_events { Phase::Events } else { Phase::Body { waits_for_handler: false } };
    }

    fn count(&mut self, status: u16) {
        self.counts.lock().request(status, self.began.elapsed());
        if let Some(log) = &mut self.log {
            log.status = status;
        }
    }

    fn note<E>(&mut self, polled: &Poll<Option<Result<Frame<Bytes>, E>>>) {
        if let Phase::Body { waits_for_handler } = &mut self.phase {
            *waits_for_handler = polled.is_pending();
        }
        match (polled, &mut self.log) {
            (Poll::Ready(Some(Ok(frame))), Some(log)) => log.bytes += frame.data_ref().map_or(0, |data| data.len() as u64),
            (Poll::Ready(Some(Err(_))), _) => self.break_off(Culprit::Handler),
            _ => {}
        }
    }

    fn break_off(&mut self, culprit: Culprit) {
        if !matches!(std::mem::replace(&mut self.phase, Phase::Ended), Phase::Ended) {
            spans::fail(&self.span, if culprit == Culprit::Handler { "body_broken" } else { "client_closed" });
            self.counts.lock().incomplete_response(if culprit == Culprit::Handler { "handler" } else { "client" });
        }
    }
}

impl Drop for RequestRecord {
    fn drop(&mut self) {
        match self.phase {
            Phase::BeforeHead if self.activity.has_stalled() => {
                spans::fail(&self.span, "client_stalled");
                self.count(StatusCode::REQUEST_TIMEOUT.as_u16());
            }
            Phase::BeforeHead => {
                spans::fail(&self.span, "client_closed");
                self.count(CLIENT_CLOSED);
            }
            Phase::Body { waits_for_handler: true } => self.break_off(Culprit::Client),
            Phase::Body { waits_for_handler: false } | Phase::Events | Phase::Ended => {}
        }
    }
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
    WITHOUT_ROUTE.lock().request(status, Duration::ZERO);
}

pub(super) type AnyBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// A response's body, whose end completes the record.
pub(super) struct RecordedBody {
    pub(super) body: AnyBody,
    /// `None` without metrics, an access log and traces.
    pub(super) record: Option<Box<RequestRecord>>,
}

impl Body for RecordedBody {
    type Data = <AnyBody as Body>::Data;
    type Error = <AnyBody as Body>::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let Self { body, record } = &mut *self;
        let Some(record) = record else { return pin!(body).poll_frame(cx) };
        // In the span, so that the warning about a body that breaks off is in its trace.
        let polled = record.span.in_scope(|| pin!(body).poll_frame(cx));
        record.note(&polled);
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
