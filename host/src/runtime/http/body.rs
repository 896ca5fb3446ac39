//! The bodies of requests and responses.

use std::collections::VecDeque;
use std::error::Error as StdError;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http::header::CONTENT_LENGTH;
use http::response::Parts;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use wasmtime_wasi_http::{Error, WasiBody};

use super::disconnect::Attended;
use super::handler::Handler;
use crate::clock::after;
use crate::lock::overload::call::TimedCall as _;
use crate::printable;
use crate::runtime::call::context::{CallContext, ResponseLimit};
use crate::runtime::cpu::threads::at_home;
use crate::util::lock;

/// What the bodies of one request and its handler tell each other.
#[derive(Default)]
pub(super) struct Progress {
    /// Whether the request has a body that is neither read to its end nor dropped.
    is_unread: AtomicBool,
    /// Whether that body has exceeded its limit.
    pub(super) is_too_large: AtomicBool,
    /// Whether it has arrived too slowly.
    pub(super) is_too_slow: AtomicBool,
    /// Whether the handler has failed.
    pub(super) has_failed: AtomicBool,
    /// Whether the handler waits for the next part of the request.
    pub(super) waits_for_client: AtomicBool,
    /// When it got the last one.
    read_at: Mutex<Option<Instant>>,
    /// Since when the response is awaited.
    awaited_since: OnceLock<Instant>,
    pub(super) http_response: Duration,
    has_responded: AtomicBool,
    /// Whether the handler goes on without its client.
    pub(super) has_client_left: AtomicBool,
}

impl ResponseLimit for Progress {
    fn due(&self) -> Option<Instant> {
        let &since = self.awaited_since.get().filter(|_| !self.has_responded.load(Relaxed))?;
        Some(after(self.read_at().map_or(since, |read| read.max(since)), self.http_response))
    }

    fn has_client_left(&self) -> bool {
        self.has_client_left.load(Relaxed)
    }
}

impl Progress {
    pub(super) fn new(http_response: Duration) -> Arc<Self> {
        Arc::new(Self { http_response, ..Self::default() })
    }

    /// Waits for the beginning of a response, until the handler has neither given it nor read a part of its request for `http_response`.
    pub(super) async fn in_time<T>(&self, head: impl Future<Output = T>) -> Result<T, Elapsed> {
        let (mut head, mut since) = (pin!(head), *self.awaited_since.get_or_init(Instant::now));
        loop {
            match (timeout_at(after(since, self.http_response), &mut head).await, self.read_at()) {
                (Err(_), Some(read)) if read > since => since = read,
                (head, _) => return head,
            }
        }
    }

    /// Notes that the response begins. Call it while the handler is polled.
    pub(super) fn begin_response(&self) {
        // If this was the limit that its locks have seen, the call has met it. Its response can take any time.
        if let Some(call) = CallContext::current().filter(|call| call.waits().has_waited() && call.deadline() == self.due()) {
            call.report_end(true);
        }
        self.has_responded.store(true, Relaxed);
    }

    fn read_at(&self) -> Option<Instant> {
        *lock(&self.read_at)
    }

    /// Whether the handler is done with the body of the request.
    pub(super) fn is_request_over(&self) -> bool {
        !self.is_unread.load(Relaxed) && !self.is_too_large.load(Relaxed) && !self.is_too_slow.load(Relaxed)
    }
}

/// An upload can fall behind [`TIME_FOR_A_BYTE`] by this many times `http_response`.
pub(super) const PATIENCE: u32 = 4;

/// A slower upload would keep its permit for hours.
const TIME_FOR_A_BYTE: Duration = Duration::from_millis(1);

/// The body of a request, which ends with an error when it exceeds its limit or arrives too slowly.
pub(super) struct LimitedBody<B> {
    body: Pin<Box<B>>,
    left: u64,
    max: u64,
    /// How much longer the client can be waited for, and the most of that.
    patience: (Duration, Duration),
    /// Runs while the client is waited for.
    timer: Option<Pin<Box<Sleep>>>,
    progress: Arc<Progress>,
}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>> + Send + 'static> LimitedBody<B> {
    pub(super) fn wrap(body: B, max: u64, progress: &Arc<Progress>) -> WasiBody {
        if body.is_end_stream() {
            return WasiBody::default();
        }
        progress.is_unread.store(true, Relaxed);
        let (body, most, progress) = (Box::pin(body), progress.http_response.saturating_mul(PATIENCE), Arc::clone(progress));
        WasiBody::new(Self { body, left: max, max, patience: (most, most), timer: None, progress })
    }
}

impl<B> Drop for LimitedBody<B> {
    fn drop(&mut self) {
        self.progress.is_unread.store(false, Relaxed);
        self.progress.waits_for_client.store(false, Relaxed);
    }
}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>>> Body for LimitedBody<B> {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let polled = self.body.as_mut().poll_frame(cx);
        self.progress.waits_for_client.store(polled.is_pending(), Relaxed);
        let (now, (mut patience, most)) = (Instant::now(), self.patience);
        let Poll::Ready(frame) = polled else {
            ready!(self.timer.get_or_insert_with(|| Box::pin(at_home(|| sleep_until(after(now, patience))))).as_mut().poll(cx));
            self.progress.is_too_slow.store(true, Relaxed);
            return Poll::Ready(Some(Err(Error::ConnectionReadTimeout)));
        };
        if let Some(timer) = self.timer.take() {
            // A handler that was busy meanwhile has not waited. It finds more than a trickle then.
            patience = timer.deadline().saturating_duration_since(now);
        }
        *lock(&self.progress.read_at) = Some(now);
        let Some(frame) = frame else {
            self.progress.is_unread.store(false, Relaxed);
            return Poll::Ready(None);
        };
        let frame = frame.map_err(|why| Error::InternalError(Some(why.into().to_string())))?;
        let size = frame.data_ref().map_or(0, |data| data.len() as u64);
        if size > self.left {
            self.progress.is_too_large.store(true, Relaxed);
            return Poll::Ready(Some(Err(Error::HttpRequestBodySize(Some(self.max)))));
        }
        self.left -= size;
        self.patience.0 = patience.saturating_add(TIME_FOR_A_BYTE * size.try_into().unwrap_or(u32::MAX)).min(most);
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response.
#[derive(derive_more::Debug)]
#[debug("ResponseBody")]
pub struct ResponseBody(Source);

#[allow(clippy::large_enum_variant, reason = "most bodies are those of guests, and a box would cost each an allocation")]
enum Source {
    Host(Full<Bytes>),
    Guest(GuestBody),
}

/// The body that a handler writes.
struct GuestBody {
    /// What was read ahead, which comes first.
    ahead: VecDeque<Result<Frame<Bytes>, Error>>,
    /// The rest; `None` after its end.
    body: Option<WasiBody>,
    attended: Attended,
    /// The bytes that are still to come, if the response says how many there are. The server does not ask for the end of such a body.
    left: Option<u64>,
    /// Whether the client gets no body, as after `HEAD` or with 304.
    is_bodiless: bool,
}

/// After how many frames or bytes a body is no longer read ahead.
const AHEAD_FRAMES: usize = 4;
const AHEAD_BYTES: usize = 16 * 1024;

/// Reads what a handler writes at once, and returns it with the rest of the body. A handler waits until its bytes are read, so even
/// one with a short response could not end otherwise.
fn read_ahead(mut body: WasiBody, handler: &mut Handler) -> (VecDeque<Result<Frame<Bytes>, Error>>, Option<WasiBody>) {
    let (mut ahead, mut bytes) = (VecDeque::new(), 0);
    while ahead.len() < AHEAD_FRAMES && bytes < AHEAD_BYTES {
        // No waker is needed here: the reader of the rest registers its own.
        match Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => break,
            Poll::Ready(None) => return (ahead, None),
            Poll::Ready(Some(Err(why))) => {
                ahead.push_back(Err(why));
                break;
            }
            Poll::Ready(Some(Ok(frame))) => {
                bytes += frame.data_ref().map_or(0, Bytes::len);
                ahead.push_back(Ok(frame));
                handler.advance();
            }
        }
    }
    (ahead, Some(body))
}

impl ResponseBody {
    pub(super) fn of_host(text: Full<Bytes>) -> Self {
        Self(Source::Host(text))
    }

    pub(super) fn of_guest(head: &Parts, body: WasiBody, mut attended: Attended, is_head: bool) -> Self {
        let is_bodiless = is_head || matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
        // The body of a handler of WASI 0.2 does not know its length.
        let announced = || head.headers.get(CONTENT_LENGTH).filter(|_| !is_bodiless)?.to_str().ok()?.parse().ok();
        let left = body.size_hint().exact().or_else(announced);
        let (ahead, body) = read_ahead(body, &mut attended.handler);
        attended.handler.detach();
        // A length spares the server and the client the chunks. The response to `HEAD` would have that of another body.
        let is_whole = body.is_none() && !ahead.is_empty() && !is_bodiless && !attended.progress.has_failed.load(Relaxed);
        let size = |frame: &Result<Frame<Bytes>, Error>| Some(frame.as_ref().ok()?.data_ref()?.len() as u64);
        let left = left.or_else(|| is_whole.then(|| ahead.iter().map(size).sum()).flatten());
        Self(Source::Guest(GuestBody { ahead, body, attended, left, is_bodiless }))
    }
}

impl GuestBody {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let frame = match (self.ahead.pop_front(), &mut self.body) {
            (None, Some(body)) => ready!(Pin::new(body).poll_frame(cx)),
            (ahead, _) => ahead,
        };
        let frame =
            frame.or_else(|| self.attended.progress.has_failed.load(Relaxed).then_some(Err(Error::HttpResponseIncomplete)));
        match &frame {
            None => self.attended.handler.finish(),
            Some(Ok(frame)) => {
                let size = frame.data_ref().map_or(0, |data| data.len() as u64);
                self.left = self.left.map(|left| left.saturating_sub(size));
            }
            Some(Err(why)) => {
                tracing::warn!(
                    tenant = self.attended.guest.0.loaded.account().label(),
                    "the response of a guest broke off: {}",
                    printable::short_line(&why.to_string(), printable::MAX_TEXT)
                );
                // The handler has given the response up, not the client. It may still have to log the reason and clean up.
                self.attended.handler.finish();
            }
        }
        Poll::Ready(frame)
    }

    fn is_read(&self) -> bool {
        self.ahead.is_empty() && self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}

impl Drop for GuestBody {
    fn drop(&mut self) {
        if self.is_bodiless || self.left == Some(0) || self.is_read() {
            self.attended.handler.finish();
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match &mut self.0 {
            Source::Host(text) => Pin::new(text).poll_frame(cx).map_err(|never| match never {}),
            Source::Guest(body) => body.poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Source::Host(text) => text.is_end_stream(),
            Source::Guest(body) => body.is_read() && !body.attended.progress.has_failed.load(Relaxed),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Host(text) => text.size_hint(),
            Source::Guest(body) => body.left.map_or_default(SizeHint::with_exact),
        }
    }
}
