//! The body of a guest's request: how it is framed, how far it is sent, and what becomes of a rest that no server wants.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use hyper_util::client::legacy::connect::CaptureConnection;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use wasmtime_wasi_http::{Error, WasiBody};

use super::open_request::OpenRequest;
use super::socket;
use crate::clock::after;
use crate::util::lock;

/// The largest body that is discarded to its end. That is the most that a guest passes in one call by default. A larger body is
/// streamed from elsewhere, and its writer should learn of the failure at once.
const MAX_DISCARDED: u64 = 128 << 20;

/// How long the head of a DELETE waits to see whether its body is empty. Guests end an empty body right after they have sent it.
const EMPTY_BODY_WAIT: Duration = Duration::from_millis(100);

/// Gives an empty body the framing that servers expect. Some refuse a POST without a length, and a DELETE in chunks.
pub(super) async fn framed(request: Request<WasiBody>) -> Request<WasiBody> {
    let (mut head, mut body) = request.into_parts();
    match head.method {
        _ if head.headers.contains_key(CONTENT_LENGTH) => {}
        Method::POST | Method::PUT | Method::PATCH if body.is_end_stream() => {
            // Fails only for a head with 32,768 headers.
            let _ = head.headers.try_insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        Method::DELETE | Method::OPTIONS if body.size_hint().exact().is_none() => {
            body = match timeout(EMPTY_BODY_WAIT, body.frame()).await {
                Ok(None) => WasiBody::default(),
                Ok(Some(first)) => WasiBody::new(StreamBody::new(stream::iter([first]).chain(BodyStream::new(body)))),
                Err(_) => body,
            };
        }
        _ => {}
    }
    Request::from_parts(head, body)
}

/// Takes the body of a request that is refused before it is sent.
pub(super) fn discard(request: Request<WasiBody>) {
    let is_bounded = is_bounded(request.headers());
    discard_rest(request.into_body(), is_bounded);
}

fn is_bounded(headers: &HeaderMap) -> bool {
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    length.is_some_and(|length| length <= MAX_DISCARDED)
}

/// Lets the guest finish its writes, so that it goes on to the response or its error. The engine for JavaScript traps otherwise.
///
/// A body that may be endless stays only until the guest's next step. hyper drops the body of a GET at once, and the guest's end of that
/// would otherwise fail, or not, as the threads happen to run.
fn discard_rest(mut body: WasiBody, is_bounded: bool) {
    if !body.is_end_stream()
        && let Ok(runtime) = Handle::try_current()
    {
        runtime.spawn(async move { while matches!(body.frame().await, Some(Ok(_))) && is_bounded {} });
    }
}

/// The body of a request, and how far it is sent. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Upload(Arc<Mutex<Sent>>);

#[derive(Default)]
struct Sent {
    /// The request counts as open while this is there.
    rest: Option<(WasiBody, Arc<OpenRequest>)>,
    is_bounded: bool,
    is_abandoned: bool,
    /// When the last part or the end was passed on.
    at: Option<Instant>,
    /// The connection's task, while it waits for the guest.
    waiter: Option<Waker>,
    has_content: bool,
    /// Ends an upload that stalls after the head of its reply.
    watchdog: Option<AbortOnDropHandle<()>>,
}

impl Upload {
    /// Takes the body of a request, and gives it one that reads from here.
    pub(super) fn of(request: Request<WasiBody>, open: Arc<OpenRequest>) -> (Self, Request<WasiBody>) {
        let (head, body) = request.into_parts();
        let sent = Sent { rest: Some((body, open)), is_bounded: is_bounded(&head.headers), ..Sent::default() };
        let upload = Self(Arc::new(Mutex::new(sent)));
        (upload.clone(), Request::from_parts(head, WasiBody::new(RequestBody(upload))))
    }

    /// Since when only the server is waited for, if the connection was made at that time.
    pub(super) fn waits_since(&self, connected: Instant) -> Instant {
        let sent = self.sent();
        if sent.waiter.is_some() { Instant::now() } else { sent.at.map_or(connected, |at| at.max(connected)) }
    }

    /// Ends when only the server has been waited for during this time.
    pub(super) async fn stalled(&self, connected: Instant, time: Duration) {
        loop {
            sleep_until(after(self.waits_since(connected), time)).await;
            if after(self.waits_since(connected), time) <= Instant::now() {
                return;
            }
        }
    }

    pub(super) fn has_content(&self) -> bool {
        self.sent().has_content
    }

    pub(super) fn is_over(&self) -> bool {
        self.sent().rest.is_none()
    }

    /// Sends no more. False if there was nothing left to send.
    fn abandon(&self) -> bool {
        let mut sent = self.sent();
        let (rest, waiter, is_bounded) = (sent.rest.take(), sent.waiter.take(), sent.is_bounded);
        let Some((body, _open)) = rest else { return false };
        (sent.is_abandoned, sent.watchdog) = (true, None);
        drop(sent);
        waiter.into_iter().for_each(Waker::wake);
        discard_rest(body, is_bounded);
        true
    }

    fn sent(&self) -> MutexGuard<'_, Sent> {
        lock(&self.0)
    }
}

struct RequestBody(Upload);

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let mut sent = self.0.sent();
        let Some((body, open)) = &mut sent.rest else {
            // The server must not take a part for the whole.
            return Poll::Ready(sent.is_abandoned.then_some(Err(Error::ConnectionTerminated)));
        };
        open.check()?;
        let frame = Pin::new(body).poll_frame(cx);
        if let Poll::Ready(None | Some(Err(_))) = frame {
            (sent.rest, sent.watchdog) = (None, None);
        }
        sent.has_content |= matches!(frame, Poll::Ready(Some(_)));
        (sent.at, sent.waiter) = (Some(Instant::now()), frame.is_pending().then(|| cx.waker().clone()));
        frame
    }

    fn is_end_stream(&self) -> bool {
        let sent = self.0.sent();
        sent.rest.as_ref().map_or(!sent.is_abandoned, |(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.sent().rest.as_ref().map(|(body, _)| body.size_hint()).unwrap_or_default()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// Abandons an upload and closes its connection when it is dropped, unless the upload may go on.
pub(super) struct UploadGuard {
    upload: Upload,
    connection: CaptureConnection,
    answer: Answer,
}

#[derive(PartialEq)]
enum Answer {
    Missing,
    Refusal,
    Success,
    /// A server can accept an upload before it has all of it.
    KeepsUpload,
}

impl UploadGuard {
    /// It has to be dropped before the request's future, which gives the connection back to the pool.
    pub(super) fn new(upload: Upload, connection: CaptureConnection) -> Self {
        Self { upload, connection, answer: Answer::Missing }
    }

    pub(super) fn on_head<B>(&mut self, response: &Response<B>) {
        self.answer = match (response.status().is_success(), response.version()) {
            (false, _) => Answer::Refusal,
            // There a guest can drop the reply and go on with its upload.
            (true, Version::HTTP_2) => Answer::KeepsUpload,
            (true, _) => Answer::Success,
        };
    }

    /// Ends the upload if the server takes nothing for this time, and `may_end` agrees. A server can answer and then stop reading.
    pub(super) fn end_at_a_stall(&self, time: Duration, may_end: impl FnOnce() -> bool + Send + 'static) {
        let mut sent = self.upload.sent();
        if sent.rest.is_none() {
            return;
        }
        let (upload, connection) = (self.upload.clone(), self.connection.clone());
        sent.watchdog = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            upload.stalled(Instant::now(), time).await;
            if may_end() {
                // The head may have reported a success, so the guest's writes must not succeed too.
                upload.sent().is_bounded = false;
                drop(Self { upload, connection, answer: Answer::Refusal });
            }
        })));
    }

    /// The reply is complete. Returns whether the upload is over too.
    pub(super) fn on_end(mut self) -> bool {
        if self.answer == Answer::Success {
            self.answer = Answer::KeepsUpload;
        }
        self.answer != Answer::KeepsUpload || self.upload.is_over()
    }
}

impl Drop for UploadGuard {
    fn drop(&mut self) {
        // After a whole upload and a head, another request may have the connection already.
        if self.answer != Answer::KeepsUpload
            && (self.upload.abandon() || self.answer == Answer::Missing)
            && let Some(connection) = &*self.connection.connection_metadata()
        {
            socket::close(connection);
        }
    }
}
