//! The body of a reply as its guest reads it: within the guest's timeouts, and while the host is allowed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use wasmtime_wasi_http::{Error, WasiBody};

use super::open_request::OpenRequest;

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
