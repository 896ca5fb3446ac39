//! Receives a short reply before its guest asks for it. Many callers want only the status, and a language with a garbage collector
//! drops their replies late or never. Such a reply then keeps neither a connection nor the memory of one.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Response};
use http_body::{Body, Frame, SizeHint};
use tokio_util::task::AbortOnDropHandle;
use wasmtime_wasi_http::{Error, WasiBody};

use super::frames::Frames;
use super::open_request::{OpenRequest, USUAL_HEADERS};
use super::upload::UploadGuard;
use crate::util::lock;

/// A thousand replies of this size take half of a guest's default memory.
const MAX_AHEAD: usize = 128 << 10;

type Next = Option<Result<Frame<Bytes>, Error>>;

/// The body of a reply from a server.
pub(super) struct ReadAhead {
    reply: Arc<Mutex<Reply>>,
    /// Reads until the guest does.
    _task: Option<AbortOnDropHandle<()>>,
}

struct Reply {
    ahead: BytesMut,
    /// The bytes of its headers beyond the usual size.
    large_head: usize,
    /// The bytes that have arrived, with those of a large head.
    received: usize,
    /// The trailers or the error after the bytes that are `ahead`.
    last: Next,
    /// `None` after its end.
    rest: Option<WasiBody>,
    has_reader: bool,
    /// Those of its connection, if that has HTTP/2.
    frames: Option<Arc<Frames>>,
    upload: Option<UploadGuard>,
    /// The request that counts for it.
    request: Weak<OpenRequest>,
    /// Whether the reply and the upload have both ended.
    is_complete: bool,
}

/// An extension of a response, by which a request that has passed the platform's layer finds its reply.
#[derive(Clone)]
pub(super) struct Arrival(Weak<Mutex<Reply>>);

impl Arrival {
    /// Lets this request count only for the reply's bytes once it is complete.
    pub(super) fn report_to(&self, request: &Arc<OpenRequest>) {
        if let Some(reply) = self.0.upgrade() {
            let mut reply = lock(&reply);
            reply.request = Arc::downgrade(request);
            reply.report();
        }
    }
}

impl ReadAhead {
    /// `upload_timeout` bounds a stall of the upload until the guest reads the reply, which has timeouts of its own.
    pub(super) fn start(
        mut response: Response<WasiBody>,
        frames: Option<Arc<Frames>>,
        mut upload: UploadGuard,
        request: &Arc<OpenRequest>,
        upload_timeout: Option<Duration>,
    ) -> Response<Self> {
        upload.on_head(&mut response);
        let (mut head, body) = response.into_parts();
        let (is_empty, may_fit) = (body.is_end_stream(), body.size_hint().lower() <= MAX_AHEAD as u64);
        let large_head = copy_values(&mut head.headers).saturating_sub(USUAL_HEADERS);
        let reply = Arc::new(Mutex::new(Reply {
            ahead: BytesMut::new(),
            large_head,
            received: large_head,
            last: None,
            rest: Some(body),
            has_reader: false,
            frames,
            upload: None,
            request: Arc::downgrade(request),
            is_complete: false,
        }));
        let shared = Arc::downgrade(&reply);
        let mut state = lock(&reply);
        if let Some(time) = upload_timeout {
            let shared = shared.clone();
            upload.end_at_a_stall(time, move || shared.upgrade().is_none_or(|reply| lock(&reply).time_out_if_unread()));
        }
        state.upload = Some(upload);
        if is_empty {
            state.end();
            state.report();
        }
        drop(state);
        head.extensions.insert(Arrival(shared.clone()));
        let reading = poll_fn(move |cx| shared.upgrade().map_or(Poll::Ready(()), |reply| lock(&reply).read_ahead(cx)));
        let task = (may_fit && !is_empty).then(|| AbortOnDropHandle::new(tokio::spawn(reading)));
        Response::from_parts(head, Self { reply, _task: task })
    }
}

/// Each value is a part of the connection's buffer, and would keep all of that. Returns the size of the headers.
fn copy_values(headers: &mut HeaderMap) -> usize {
    let mut size = 0;
    for (name, value) in headers.iter_mut() {
        if let Ok(mut copy) = HeaderValue::from_bytes(value.as_bytes()) {
            copy.set_sensitive(value.is_sensitive());
            *value = copy;
        }
        size += name.as_str().len() + value.len();
    }
    size
}

impl Reply {
    fn read_ahead(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // The body has room for one waker, which is then the reader's.
        while !self.has_reader && self.ahead.len() <= MAX_AHEAD && self.rest.is_some() {
            match ready!(self.next(cx)).map(|frame| frame.map(Frame::into_data)) {
                // A copy, because a part would keep the connection's whole buffer.
                Some(Ok(Ok(bytes))) => {
                    let rest = self.rest.as_ref().map_or(0, |body| body.size_hint().lower());
                    self.ahead.reserve(bytes.len() + usize::try_from(rest).unwrap_or(0).min(MAX_AHEAD));
                    self.ahead.extend_from_slice(&bytes);
                }
                Some(Ok(Err(trailers))) => self.last = Some(Ok(trailers)),
                Some(Err(why)) => self.last = Some(Err(why)),
                None => {}
            }
        }
        self.report();
        Poll::Ready(())
    }

    fn next(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        let Some(body) = &mut self.rest else { return Poll::Ready(None) };
        let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) else {
            self.frames.iter().for_each(|frames| frames.all_read());
            return Poll::Pending;
        };
        self.frames.iter().for_each(|frames| frames.one_read());
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        self.received = self.received.saturating_add(data.map_or(0, Bytes::len));
        if data.is_none() || body.is_end_stream() {
            self.end();
        }
        Poll::Ready(frame)
    }

    fn time_out_if_unread(&mut self) -> bool {
        if !self.has_reader {
            (self.ahead, self.last, self.rest) = (BytesMut::new(), Some(Err(Error::ConnectionWriteTimeout)), None);
        }
        !self.has_reader
    }

    fn end(&mut self) {
        self.rest = None;
        self.frames.take().inspect(|frames| frames.all_read());
        self.is_complete = self.upload.take().is_some_and(|upload| upload.on_end(self.received));
    }

    fn report(&self) {
        // Trailers are not counted, so they leave the request its whole share.
        if self.is_complete
            && !matches!(self.last, Some(Ok(_)))
            && let Some(request) = self.request.upgrade()
        {
            request.shrink_to_reply((self.ahead.capacity() + self.large_head) as u64);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        // The upload may go on, and needs the frames that open its window.
        self.rest = None;
        self.frames.take().inspect(|frames| frames.discard());
    }
}

impl Body for ReadAhead {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Next> {
        let mut reply = lock(&self.reply);
        reply.has_reader = true;
        if !reply.ahead.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut reply.ahead).freeze()))));
        }
        reply.last.take().map_or_else(|| reply.next(cx), |last| Poll::Ready(Some(last)))
    }

    fn is_end_stream(&self) -> bool {
        let reply = lock(&self.reply);
        reply.ahead.is_empty() && reply.last.is_none() && reply.rest.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let reply = lock(&self.reply);
        let rest = reply.rest.as_ref().map_or_else(|| reply.last.is_none().then_some(0), |body| body.size_hint().exact());
        rest.map_or_default(|rest| SizeHint::with_exact(rest.saturating_add(reply.ahead.len() as u64)))
    }
}
