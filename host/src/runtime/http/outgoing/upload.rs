//! The body of a guest's request: how far it is sent, and what becomes of a rest that no server wants.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Request, Response, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use wasmtime_wasi_http::{Error, WasiBody};

use super::open_request::OpenRequest;
use super::pool::Lent;
use crate::clock::after;
use crate::util::lock;

/// The largest body that is discarded to its end. That is the most that a guest passes in one call by default. A larger body is
/// streamed from elsewhere, and its writer should learn of the failure at once.
const MAX_DISCARDED: u64 = 128 << 20;

/// Takes the body of a request that is refused before it is sent.
pub(super) fn discard(request: Request<WasiBody>) {
    let is_bounded = is_bounded(length(request.headers()));
    discard_rest(request.into_body(), is_bounded);
}

fn length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

fn is_bounded(length: Option<u64>) -> bool {
    length.is_some_and(|length| length <= MAX_DISCARDED)
}

/// Lets the guest finish its writes, so that it goes on to the response or its error. The engine for JavaScript traps otherwise.
///
/// A body that may be endless stays only until the guest's next step. The guest's end of an empty body would otherwise fail, or not, as
/// the threads happen to run.
fn discard_rest(mut body: WasiBody, is_bounded: bool) {
    if !body.is_end_stream()
        && let Ok(runtime) = Handle::try_current()
    {
        runtime.spawn(async move { while matches!(body.frame().await, Some(Ok(_))) && is_bounded {} });
    }
}

/// An extension of a success that has arrived before the end of its upload. It tells whether the rest was sent.
#[derive(Clone)]
pub(super) struct Delivery(watch::Receiver<Option<bool>>);

impl Delivery {
    fn is_lost(&self) -> bool {
        *self.0.borrow() == Some(false)
    }

    /// The result of the request in WASI 0.3.
    pub(super) async fn result(mut self) -> Result<(), Error> {
        // Wasmtime would drop the response for an error in the first poll.
        tokio::task::yield_now().await;
        let is_whole = self.0.wait_for(Option::is_some).await.is_ok_and(|end| *end == Some(true));
        if is_whole { Ok(()) } else { Err(Error::ConnectionTerminated) }
    }
}

/// The body of a request, and how far it is sent. Clones share it.
#[derive(Clone)]
pub(super) struct Upload(Arc<Mutex<Sent>>);

#[derive(Default)]
struct Sent {
    /// The request counts as open while this is there.
    rest: Option<(WasiBody, Arc<OpenRequest>)>,
    /// The bytes that its `Content-Length` still announces.
    left: Option<u64>,
    is_bounded: bool,
    is_abandoned: bool,
    /// Whether all of it was passed on. `None` until its end.
    is_whole: Option<bool>,
    /// A rest that is not sent. It waits for the response, which decides whether the guest's writes have to fail.
    unsent: Option<WasiBody>,
    response: Option<Responded>,
    reports_delivery: Option<watch::Sender<Option<bool>>>,
    /// When the last part or the end was passed on.
    at: Option<Instant>,
    /// The connection's task, while it waits for the guest.
    waiter: Option<Waker>,
    /// Ends an upload that stalls after the head of its reply.
    watchdog: Option<AbortOnDropHandle<()>>,
}

struct Responded {
    /// A response without one tells the guest nothing false about its upload.
    delivery: Option<Delivery>,
}

impl Sent {
    fn end(&mut self, is_whole: bool) {
        let end = *self.is_whole.get_or_insert(is_whole);
        self.reports_delivery.take().inspect(|delivery| _ = delivery.send_replace(Some(end)));
    }
}

/// The request has failed, and its error tells the guest.
impl Drop for Sent {
    fn drop(&mut self) {
        if let Some(body) = self.unsent.take() {
            discard_rest(body, self.is_bounded);
        }
    }
}

impl Upload {
    /// Takes the body of a request, and gives it one that reads from here.
    pub(super) fn of(request: Request<WasiBody>, open: Arc<OpenRequest>) -> (Self, Request<WasiBody>) {
        let (head, body) = request.into_parts();
        let (mut sent, left) = (Sent::default(), length(&head.headers));
        (sent.rest, sent.left, sent.is_bounded) = (Some((body, open)), left, is_bounded(left));
        let upload = Self(Arc::new(Mutex::new(sent)));
        (upload.clone(), Request::from_parts(head, WasiBody::new(RequestBody(upload))))
    }

    /// Notes the response. After a success with a [`Delivery`], the guest learns of a lost rest only from its writes, so these fail.
    pub(super) fn on_response<B>(&self, response: &Response<B>) {
        self.sent().response = Some(Responded { delivery: response.extensions().get().cloned() });
        self.end_unsent();
    }

    /// `None` if nothing of the upload is missing.
    fn delivery(&self) -> Option<Delivery> {
        let mut sent = self.sent();
        let is_empty = sent.rest.as_ref().is_some_and(|(body, _)| body.is_end_stream());
        let is_missing = sent.left != Some(0) && sent.is_whole != Some(true) && !is_empty;
        let (sender, receiver) = is_missing.then(|| watch::channel(sent.is_whole))?;
        sent.reports_delivery = Some(sender);
        Some(Delivery(receiver))
    }

    fn end_unsent(&self) {
        let mut sent = self.sent();
        let Some(Responded { delivery }) = &sent.response else { return };
        let is_lost = delivery.as_ref().is_some_and(Delivery::is_lost);
        let (unsent, is_bounded) = (sent.unsent.take(), sent.is_bounded);
        drop(sent);
        if let Some(body) = unsent.filter(|_| !is_lost) {
            discard_rest(body, is_bounded);
        }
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

    fn is_over(&self) -> bool {
        self.sent().rest.is_none()
    }

    /// Sends no more. False if there was nothing left to send.
    fn abandon(&self) -> bool {
        let mut sent = self.sent();
        let Some((body, _open)) = sent.rest.take() else { return false };
        (sent.is_abandoned, sent.watchdog) = (true, None);
        let waiter = sent.waiter.take();
        sent.end(body.is_end_stream());
        // hyper does not ask for the end of a body that has reached its length.
        if sent.is_whole == Some(true) {
            discard_rest(body, sent.is_bounded);
        } else {
            sent.unsent = Some(body);
        }
        drop(sent);
        waiter.into_iter().for_each(Waker::wake);
        self.end_unsent();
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
        match &frame {
            Poll::Ready(Some(Ok(frame))) => {
                sent.left = sent.left.map(|left| left.saturating_sub(frame.data_ref().map_or(0, Bytes::len) as u64));
                if sent.left == Some(0) || frame.is_trailers() {
                    sent.end(true);
                }
            }
            Poll::Ready(end) => {
                (sent.rest, sent.watchdog) = (None, None);
                sent.end(end.is_none());
            }
            Poll::Pending => {}
        }
        (sent.at, sent.waiter) = (Some(Instant::now()), frame.is_pending().then(|| cx.waker().clone()));
        frame
    }

    fn is_end_stream(&self) -> bool {
        let sent = self.0.sent();
        sent.rest.as_ref().map_or(!sent.is_abandoned, |(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.sent().rest.as_ref().map_or_default(|(body, _)| body.size_hint())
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
    pub(super) connection: Option<Lent>,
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
    pub(super) fn new(upload: Upload) -> Self {
        Self { upload, connection: None, answer: Answer::Missing }
    }

    /// Ends its connection at once.
    pub(super) fn close(&mut self) {
        let Some(lent) = self.connection.take() else { return };
        lent.connection.closing.cancel();
        if self.answer == Answer::Missing {
            lent.end_older();
        }
    }

    pub(super) fn on_head<B>(&mut self, response: &mut Response<B>) {
        if let Some(delivery) = response.status().is_success().then(|| self.upload.delivery()).flatten() {
            response.extensions_mut().insert(delivery);
        }
        self.upload.on_response(response);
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
        let (upload, closing) = (self.upload.clone(), self.connection.as_ref().map(|lent| lent.connection.closing.clone()));
        sent.watchdog = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            upload.stalled(Instant::now(), time).await;
            if may_end() {
                // The head may have reported a success, so the guest's writes must not succeed too.
                upload.sent().is_bounded = false;
                closing.filter(|_| upload.abandon()).inspect(CancellationToken::cancel);
            }
        })));
    }

    /// The reply is complete. Returns whether the upload is over too.
    pub(super) fn on_end(mut self, reply_bytes: usize) -> bool {
        if self.answer == Answer::Success {
            self.answer = Answer::KeepsUpload;
        }
        let is_whole = self.upload.is_over() && self.upload.sent().is_whole == Some(true);
        if let Some(connection) = self.connection.take_if(|_| is_whole) {
            connection.give_back(reply_bytes);
        }
        self.answer != Answer::KeepsUpload || self.upload.is_over()
    }
}

impl Drop for UploadGuard {
    fn drop(&mut self) {
        if self.answer != Answer::KeepsUpload && (self.upload.abandon() || self.answer == Answer::Missing) {
            self.close();
        }
    }
}
