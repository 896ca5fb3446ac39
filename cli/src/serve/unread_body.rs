//! Receives the rest of a request that was answered early.
//!
//! Many clients send their whole request before they read. If the server closed the connection meanwhile, they would see a broken pipe,
//! and not the problem details that tell whether a retry is safe.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::runtime::Handle;

/// How long the rest is received, and how many bytes of it.
const MAX_TIME: Duration = Duration::from_secs(5);
const MAX_BYTES: usize = 64 << 20;

/// The body of a request.
pub(super) struct RequestBody {
    /// `None` after its end.
    body: Option<Incoming>,
    /// Discards the rest. The body may be dropped on a thread of guests.
    runtime: Option<Handle>,
}

impl RequestBody {
    /// If it `lingers`, dropping it discards its rest.
    pub(super) fn new(body: Incoming, lingers: bool) -> Self {
        Self { body: Some(body), runtime: lingers.then(Handle::current) }
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let Some((mut body, runtime)) = self.body.take().filter(|body| !body.is_end_stream()).zip(self.runtime.take()) else {
            return;
        };
        let discarding = async move {
            let mut bytes = 0;
            while let Some(Ok(frame)) = body.frame().await
                && bytes < MAX_BYTES
            {
                bytes += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        runtime.spawn(async { tokio::time::timeout(MAX_TIME, discarding).await });
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(cx));
        if matches!(frame, Poll::Ready(None)) {
            self.body = None;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}
