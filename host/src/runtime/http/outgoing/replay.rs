//! Keeps the body of a request over HTTP/2 until its server has begun that request. Otherwise it is sent again (RFC 9113, section 8.7).

use std::mem::take;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use wasmtime_wasi_http::{Error, WasiBody};

use super::framing::prepend;
use crate::util::lock;

/// The largest body that is kept. The request counts for more, and has no reply yet.
const MAX_KEPT: usize = 256 << 10;

/// What was read of a body. `None` once it cannot be sent again.
type Kept = Option<(BytesMut, Option<HeaderMap>)>;

/// A body that is recorded until this is dropped.
pub(super) struct Replay(Recorded);

/// The rest of the body is missing after it was taken back.
#[derive(Clone)]
struct Recorded(Arc<Mutex<(Option<WasiBody>, Kept)>>);

impl Replay {
    pub(super) fn of(body: &mut WasiBody) -> Self {
        let recorded = Recorded(Arc::new(Mutex::new((Some(take(body)), Some(Default::default())))));
        *body = WasiBody::new(recorded.clone());
        Self(recorded)
    }

    /// The whole body again, unless it was too large.
    pub(super) fn rewind(self) -> Option<WasiBody> {
        let (rest, kept) = &mut *lock(&self.0.0);
        let ((bytes, trailers), rest) = (kept.take()?, rest.take()?);
        let frames = [trailers.map(Frame::trailers), (!bytes.is_empty()).then(|| Frame::data(bytes.freeze()))];
        Some(frames.into_iter().flatten().fold(rest, |rest, frame| prepend(Ok(frame), rest)))
    }
}

impl Drop for Replay {
    fn drop(&mut self) {
        lock(&self.0.0).1 = None;
    }
}

impl Body for Recorded {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let (rest, kept) = &mut *lock(&self.0);
        let next = ready!(Pin::new(rest.as_mut().ok_or(Error::ConnectionTerminated)?).poll_frame(cx));
        match (&next, kept.as_mut()) {
            (Some(Ok(frame)), Some((bytes, trailers))) if bytes.len() + frame.data_ref().map_or(0, Bytes::len) <= MAX_KEPT => {
                bytes.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                *trailers = frame.trailers_ref().cloned();
            }
            (Some(_), _) => *kept = None,
            (None, _) => {}
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        lock(&self.0).0.as_ref().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        lock(&self.0).0.as_ref().map_or_default(Body::size_hint)
    }
}
