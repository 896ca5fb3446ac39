//! The bodies of responses. One that is to be stored is read by a task of its own, as fast as the handler gives it, so that a slow client keeps
//! nobody waiting. The client gets each part at once.

use std::error::Error as StdError;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use http_body::{Body, Frame, SizeHint};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout_at};

/// Any error, as axum and hyper take it.
pub type BoxError = Box<dyn StdError + Send + Sync>;

/// The body of a response behind an HTTP cache: stored, or from the handler.
#[derive(derive_more::Debug)]
#[debug("HttpCacheBody")]
pub struct HttpCacheBody<B> {
    source: Source<B>,
}

enum Source<B> {
    Stored(Option<Bytes>),
    Handler(Pin<Box<B>>),
    /// From the task that stores the body. The number of bytes that are left, if that is known.
    Copied(UnboundedReceiver<Piece<B>>, Option<u64>),
}

/// What the task that stores a body gives to the client.
enum Piece<B> {
    Frame(Frame<Bytes>),
    /// The body is not stored after all: the client reads the rest itself.
    Rest(Pin<Box<B>>),
    /// The end of the handler's body, or its error.
    End(Option<BoxError>),
}

/// How the reading of a body ended.
#[derive(Debug)]
pub(super) enum Collected {
    /// The whole body, in parts.
    Whole(Vec<Bytes>),
    /// It is too large, takes too long, or has trailers, which cannot be stored.
    Unsuitable,
    /// The handler failed, or sent less or more than it had announced.
    CutOff,
}

impl<B> HttpCacheBody<B> {
    pub(super) fn stored(body: Bytes) -> Self {
        Self { source: Source::Stored(Some(body).filter(|body| !body.is_empty())) }
    }

    pub(super) fn of_handler(body: B) -> Self {
        Self { source: Source::Handler(Box::pin(body)) }
    }
}

/// Divides a body into one for the client, and the task that reads it. The task ends successfully if the body has at most `max` bytes, as many
/// as `announced`, and ends before the deadline.
pub(super) fn copy<B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static>(
    body: B,
    announced: Option<u64>,
    max: usize,
    deadline: Instant,
) -> (HttpCacheBody<B>, impl Future<Output = Collected> + Send) {
    let (sender, receiver) = unbounded_channel();
    let left = body.size_hint().exact();
    let collected = collect(Box::pin(body), announced.or(left), max, deadline, sender);
    (HttpCacheBody { source: Source::Copied(receiver, left) }, collected)
}

/// The client may be gone: then nothing is sent, and the body is stored all the same.
async fn collect<B: Body<Error: Into<BoxError>>>(
    mut body: Pin<Box<B>>,
    announced: Option<u64>,
    max: usize,
    deadline: Instant,
    client: UnboundedSender<Piece<B>>,
) -> Collected {
    let send = |piece| drop(client.send(piece));
    let (mut parts, mut size, mut has_trailers) = (Vec::new(), 0_usize, false);
    while !body.is_end_stream() {
        let Ok(frame) = timeout_at(deadline, poll_fn(|context| body.as_mut().poll_frame(context))).await else {
            send(Piece::Rest(body));
            return Collected::Unsuitable;
        };
        let frame = match frame {
            None => break,
            Some(Ok(frame)) => as_bytes(frame),
            Some(Err(why)) => {
                send(Piece::End(Some(why.into())));
                return Collected::CutOff;
            }
        };
        has_trailers |= frame.is_trailers();
        let data = frame.data_ref().cloned();
        send(Piece::Frame(frame));
        if let Some(data) = data {
            size = size.saturating_add(data.len());
            parts.push(data);
            if size > max {
                send(Piece::Rest(body));
                return Collected::Unsuitable;
            }
        }
    }
    send(Piece::End(None));
    match announced {
        _ if has_trailers => Collected::Unsuitable,
        Some(announced) if announced != size as u64 => Collected::CutOff,
        _ => Collected::Whole(parts),
    }
}

fn as_bytes(frame: Frame<impl Buf>) -> Frame<Bytes> {
    frame.map_data(|mut data| data.copy_to_bytes(data.remaining()))
}

impl<B: Body<Error: Into<BoxError>>> Body for HttpCacheBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        loop {
            let rest = match &mut self.source {
                Source::Stored(body) => return Poll::Ready(body.take().map(|body| Ok(Frame::data(body)))),
                Source::Handler(body) => {
                    return body.as_mut().poll_frame(context).map_ok(as_bytes).map_err(Into::into);
                }
                Source::Copied(pieces, left) => match ready!(pieces.poll_recv(context)) {
                    Some(Piece::Frame(frame)) => {
                        let size = frame.data_ref().map_or(0, Bytes::len) as u64;
                        *left = left.map(|left| left.saturating_sub(size));
                        return Poll::Ready(Some(Ok(frame)));
                    }
                    Some(Piece::Rest(rest)) => rest,
                    Some(Piece::End(error)) => {
                        self.source = Source::Stored(None);
                        return Poll::Ready(error.map(Err));
                    }
                    // The task has panicked with the handler's body, or its runtime has ended. The client must not take that for the end.
                    None => {
                        self.source = Source::Stored(None);
                        return Poll::Ready(Some(Err("the response was cut off while it was stored".into())));
                    }
                },
            };
            self.source = Source::Handler(rest);
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Stored(body) => body.is_none(),
            Source::Handler(body) => body.is_end_stream(),
            Source::Copied(..) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Stored(body) => SizeHint::with_exact(body.as_ref().map_or(0, Bytes::len) as u64),
            Source::Handler(body) => body.size_hint(),
            Source::Copied(_, left) => left.map_or_else(SizeHint::default, SizeHint::with_exact),
        }
    }
}
