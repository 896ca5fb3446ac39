//! Reports each request once to the metrics, the access log and its trace, however it ends.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use bellwether::spans;
use bytes::Bytes;
use http::{Response, StatusCode, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use tracing::Span;

use super::access_log::Entry;
use super::activity::Activity;
use super::request_metrics::{self, CLIENT_CLOSED, Culprit};
use super::request_trace;

/// A request, until its response has ended. hyper tells of a client that leaves only by dropping this.
pub(super) struct RequestRecord {
    /// Empty without a route.
    guest: Arc<str>,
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
    pub(super) fn new(guest: Arc<str>, log: Option<Entry>, span: Span, activity: Arc<Activity>) -> Self {
        Self { guest, log, span, activity, began: Instant::now(), phase: Phase::BeforeHead }
    }

    pub(super) fn respond<B>(&mut self, response: &Response<B>) {
        request_trace::end(&self.span, response.status());
        self.count(response.status().as_u16());
        let content_type = response.headers().get(header::CONTENT_TYPE);
        let has_events = content_type.is_some_and(|name| name.as_bytes().starts_with(b"text/event-stream"));
        self.phase = if has_events { Phase::Events } else { Phase::Body { waits_for_handler: false } };
    }

    fn count(&mut self, status: u16) {
        request_metrics::count(&self.guest, status, self.began.elapsed());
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
            request_metrics::count_incomplete(&self.guest, culprit);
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

pub(super) type AnyBody = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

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
