//! How the body of a guest's request is framed, if the guest gives no length.

use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use tokio::time::timeout;
use wasmtime_wasi_http::{Error, WasiBody};

/// How long the head of a request waits to see whether its body is empty. Guests end an empty body right after they have sent it.
const EMPTY_BODY_WAIT: Duration = Duration::from_millis(100);

type Next = Result<Frame<bytes::Bytes>, Error>;

/// Gives a body the framing that servers expect. Some refuse a POST without a length, and a GET or a DELETE in chunks.
pub(super) async fn framed(request: Request<WasiBody>) -> Request<WasiBody> {
    let (mut head, mut body) = request.into_parts();
    match head.method {
        _ if head.headers.contains_key(CONTENT_LENGTH) => {}
        // WASI 0.3 does not tell that a request has no body, because its trailers are still to come.
        Method::POST | Method::PUT | Method::PATCH | Method::DELETE | Method::OPTIONS => {
            if !body.is_end_stream() && body.size_hint().exact().is_none() {
                body = match timeout(EMPTY_BODY_WAIT, body.frame()).await {
                    Ok(None) => WasiBody::default(),
                    Ok(Some(first)) => prepend(first, body),
                    Err(_) => body,
                };
            }
            if body.is_end_stream() && !matches!(head.method, Method::DELETE | Method::OPTIONS) {
                // Fails only for a head with 32,768 headers.
                let _ = head.headers.try_insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
            }
        }
        // A GET does not wait, because many guests end its empty body only after the response.
        _ if may_lose_body(&head, &body) => {
            tokio::task::yield_now().await;
            body = match body.frame().now_or_never() {
                Some(None) => WasiBody::default(),
                Some(Some(first)) => {
                    if has_content(&first) {
                        send_in_chunks(&mut head);
                    }
                    prepend(first, body)
                }
                None => body,
            };
        }
        _ => {}
    }
    Request::from_parts(head, body)
}

/// Whether hyper would send this request over HTTP/1.1 without its body.
pub(super) fn may_lose_body(head: &Parts, body: &WasiBody) -> bool {
    matches!(head.method, Method::GET | Method::HEAD)
        && !(head.headers.contains_key(CONTENT_LENGTH) || head.headers.contains_key(TRANSFER_ENCODING))
        && body.size_hint().exact().is_none()
        && !body.is_end_stream()
}

/// hyper removes the header for HTTP/2.
pub(super) fn send_in_chunks(head: &mut Parts) {
    let _ = head.headers.try_insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
}

pub(super) fn has_content(frame: &Next) -> bool {
    frame.as_ref().is_ok_and(|frame| frame.data_ref().is_some_and(|bytes| !bytes.is_empty()))
}

pub(super) fn prepend(first: Next, rest: WasiBody) -> WasiBody {
    WasiBody::new(StreamBody::new(stream::iter([first]).chain(BodyStream::new(rest))))
}
