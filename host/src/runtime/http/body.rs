//! The bodies of requests and responses.

use std::error::Error as StdError;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tokio::task::JoinHandle;
use wasmtime_wasi_http::{Error, WasiBody};

use crate::account::Account;
use crate::runtime::GuestError;

/// What the bodies of one request and its handler tell each other.
#[derive(Default)]
pub(super) struct Progress {
    /// Whether the request has a body that is neither read to its end nor dropped.
    is_unread: AtomicBool,
    /// Whether that body has exceeded its limit.
    pub(super) is_too_large: AtomicBool,
    /// Whether the handler has failed.
    pub(super) has_failed: AtomicBool,
}

impl Progress {
    /// Whether the handler is done with the body of the request.
    pub(super) fn is_request_over(&self) -> bool {
        !self.is_unread.load(Relaxed) && !self.is_too_large.load(Relaxed)
    }
}

/// The body of a request, which ends with an error when it exceeds its limit.
pub(super) struct LimitedBody<B> {
    body: Pin<Box<B>>,
    left: u64,
    max: u64,
    progress: Arc<Progress>,
}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>> + Send + 'static> LimitedBody<B> {
    pub(super) fn wrap(body: B, max: u64, progress: &Arc<Progress>) -> WasiBody {
        if body.is_end_stream() {
            return WasiBody::default();
        }
        progress.is_unread.store(true, Relaxed);
        WasiBody::new(Self { body: Box::pin(body), left: max, max, progress: Arc::clone(progress) })
    }
}

impl<B> Drop for LimitedBody<B> {
    fn drop(&mut self) {
        self.progress.is_unread.store(false, Relaxed);
    }
}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>>> Body for LimitedBody<B> {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let Some(frame) = ready!(self.body.as_mut().poll_frame(cx)) else {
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
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A handler that runs. Dropping this ends it.
pub(super) struct Handler {
    task: Option<JoinHandle<Result<(), GuestError>>>,
    /// How long it can go on after its response.
    rest: Duration,
    pub(super) progress: Arc<Progress>,
    account: Arc<Account>,
}

impl Handler {
    pub(super) fn new(
        task: JoinHandle<Result<(), GuestError>>,
        rest: Duration,
        progress: Arc<Progress>,
        account: Arc<Account>,
    ) -> Self {
        Self { task: Some(task), rest, progress, account }
    }

    /// Waits for its end. `None` if it was ended from outside.
    pub(super) async fn end(&mut self) -> Option<Result<(), GuestError>> {
        self.task.as_mut()?.await.ok()
    }

    /// Lets it finish what it does after its response.
    fn finish(&mut self) {
        let Some(mut task) = self.task.take() else { return };
        let rest = self.rest;
        if task.is_finished() {
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                if tokio::time::timeout(rest, &mut task).await.is_err() {
                    task.abort();
                }
            });
        }
    }
}

impl Drop for Handler {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// The body of a response.
pub struct ResponseBody(Source);

enum Source {
    Host(Full<Bytes>),
    Guest {
        body: WasiBody,
        handler: Handler,
        /// The bytes that are still to come, if the response says how many there are. The server does not ask for the end of such a body.
        left: Option<u64>,
        /// Whether the client gets no body, as after `HEAD`.
        is_head: bool,
    },
}

impl ResponseBody {
    pub(super) fn of_host(text: Full<Bytes>) -> Self {
        Self(Source::Host(text))
    }

    pub(super) fn of_guest(body: WasiBody, handler: Handler, is_head: bool) -> Self {
        let left = body.size_hint().exact();
        Self(Source::Guest { body, handler, left, is_head })
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match &mut self.0 {
            Source::Host(text) => Pin::new(text).poll_frame(cx).map_err(|never| match never {}),
            Source::Guest { body, handler, left, .. } => {
                let frame = match ready!(Pin::new(body).poll_frame(cx)) {
                    None if handler.progress.has_failed.load(Relaxed) => Some(Err(Error::HttpResponseIncomplete)),
                    frame => frame,
                };
                match &frame {
                    None => handler.finish(),
                    Some(Ok(frame)) => {
                        let size = frame.data_ref().map_or(0, |data| data.len() as u64);
                        *left = left.map(|left| left.saturating_sub(size));
                    }
                    Some(Err(why)) => {
                        tracing::warn!(tenant = handler.account.label(), "the response of a guest broke off: {why}");
                    }
                }
                Poll::Ready(frame)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Source::Host(text) => text.is_end_stream(),
            Source::Guest { body, handler, .. } => body.is_end_stream() && !handler.progress.has_failed.load(Relaxed),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Host(text) => text.size_hint(),
            Source::Guest { body, .. } => body.size_hint(),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Source::Guest { body, handler, left, is_head } = &mut self.0
            && (*is_head || *left == Some(0) || body.is_end_stream())
        {
            handler.finish();
        }
    }
}

impl std::fmt::Debug for ResponseBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ResponseBody").finish_non_exhaustive()
    }
}
