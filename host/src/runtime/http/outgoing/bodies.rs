//! The bodies of a guest's request and of its response. The request counts as open until both have ended.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use wasmtime_wasi_http::{Error, WasiBody};

use super::OpenRequest;

/// How far the body of a request is sent.
#[derive(Clone, Default)]
pub(super) struct Upload(Arc<Mutex<Sent>>);

#[derive(Default)]
struct Sent {
    /// When the last part or the end was passed on.
    at: Option<Instant>,
    waits_for_guest: bool,
    has_content: bool,
}

impl Upload {
    /// Since when only the server is waited for, if the connection was made at that time.
    pub(super) fn waits_since(&self, connected: Instant) -> Instant {
        let sent = self.sent();
        if sent.waits_for_guest { Instant::now() } else { sent.at.map_or(connected, |at| at.max(connected)) }
    }

    pub(super) fn has_content(&self) -> bool {
        self.sent().has_content
    }

    fn sent(&self) -> MutexGuard<'_, Sent> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct RequestBody {
    body: WasiBody,
    upload: Upload,
    /// `None` after its end.
    open: Option<Arc<OpenRequest>>,
}

impl RequestBody {
    pub(super) fn wrap(body: WasiBody, upload: Upload, open: Arc<OpenRequest>) -> WasiBody {
        WasiBody::new(Self { body, upload, open: Some(open) })
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        self.open.as_deref().map_or(Ok(()), OpenRequest::check)?;
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(None | Some(Err(_))) = frame {
            self.open = None;
        }
        let mut sent = self.upload.sent();
        let has_content = sent.has_content || matches!(frame, Poll::Ready(Some(_)));
        *sent = Sent { at: Some(Instant::now()), waits_for_guest: frame.is_pending(), has_content };
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for RequestBody {
    /// hyper drops a body as soon as it needs no more of it: that of a GET at once, and one with a length after its last byte. The
    /// guest's flush or end would then fail, or not, as the threads happen to run. So the body stays until the guest's next step.
    fn drop(&mut self) {
        self.upload.sent().waits_for_guest = false;
        if self.open.is_some()
            && !self.body.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            let mut body = std::mem::take(&mut self.body);
            runtime.spawn(async move { drop(body.frame().await) });
        }
    }
}

pub(super) struct ResponseBody<B> {
    body: B,
    /// `None` after its end.
    open: Option<Arc<OpenRequest>>,
    between_bytes: Option<Duration>,
    /// Runs until the first frame, and then while the reader waits for one.
    timer: Option<Pin<Box<Sleep>>>,
    /// Ends the wait for a frame if the host is withdrawn.
    withdrawn: Option<BoxFuture<'static, Error>>,
}

impl<B: Body<Data = Bytes, Error = Error> + Unpin + Send + 'static> ResponseBody<B> {
    /// `first_byte` is when its first byte is due. Without that, `between_bytes` applies to the first byte too.
    pub(super) fn wrap(
        body: B,
        open: Arc<OpenRequest>,
        first_byte: Option<Instant>,
        between_bytes: Option<Duration>,
    ) -> WasiBody {
        let timer = first_byte.map(|due| Box::pin(sleep_until(due)));
        WasiBody::new(Self { body, open: Some(open), between_bytes, timer, withdrawn: None })
    }
}

impl<B: Body<Data = Bytes, Error = Error> + Unpin> Body for ResponseBody<B> {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        self.open.as_deref().map_or(Ok(()), OpenRequest::check)?;
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.timer = None;
            if frame.is_none() {
                (self.open, self.withdrawn) = (None, None);
            }
            return Poll::Ready(frame);
        }
        if let Some(open) = self.open.clone() {
            let withdrawn = self.withdrawn.get_or_insert_with(|| Box::pin(async move { open.withdrawn().await }));
            if let Poll::Ready(why) = withdrawn.as_mut().poll(cx) {
                self.withdrawn = None;
                return Poll::Ready(Some(Err(why)));
            }
        }
        if self.timer.is_none() {
            self.timer = self.between_bytes.map(|time| Box::pin(sleep(time)));
        }
        let Some(timer) = &mut self.timer else { return Poll::Pending };
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Some(Err(Error::ConnectionReadTimeout)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
