//! How the body of a guest's request is framed, if the guest gives no length.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use tokio::time::timeout;
use wasmtime_wasi_http::{Error, WasiBody};

/// How long the head of a request waits to see whether its body is empty. Guests end an empty body right after they have sent it.
const EMPTY_BODY_WAIT: Duration = Duration::from_millis(100);

type Next = Result<Frame<Bytes>, Error>;

/// Gives a body the framing that servers expect. Some refuse a POST without a length, and a GET or a DELETE in chunks.
pub(super) async fn framed(request: Request<WasiBody>) -> Request<WasiBody> {
    let (mut head, mut body) = request.into_parts();
    let is_read = matches!(head.method, Method::GET | Method::HEAD);
    let needs_length = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    let is_known = is_read || needs_length || matches!(head.method, Method::DELETE | Method::OPTIONS);
    if !is_known || head.headers.contains_key(CONTENT_LENGTH) {
        return Request::from_parts(head, body);
    }
    if !body.is_end_stream() && body.size_hint().exact().is_none() {
        let first = timeout(EMPTY_BODY_WAIT, first_part(&mut body)).await;
        // hyper would send a GET over HTTP/1.1 without its body. It removes the header for HTTP/2.
        if is_read && !matches!(first, Ok(None | Some(Err(_)))) {
            add(&mut head.headers, TRANSFER_ENCODING, "chunked");
        }
        body = match first {
            Ok(None) => WasiBody::default(),
            Ok(Some(first)) => prepend(first, body),
            Err(_) => body,
        };
    }
    if needs_length && body.is_end_stream() {
        add(&mut head.headers, CONTENT_LENGTH, "0");
    }
    Request::from_parts(head, body)
}

/// Skips writes of no bytes.
pub(super) async fn first_part(body: &mut WasiBody) -> Option<Next> {
    loop {
        match body.frame().await {
            Some(Ok(frame)) if frame.data_ref().is_some_and(Bytes::is_empty) => {}
            next => return next,
        }
    }
}

fn add(headers: &mut HeaderMap, name: HeaderName, value: &'static str) {
    // Fails only for a head with 32,768 headers.
    let _ = headers.try_insert(name, HeaderValue::from_static(value));
}

pub(super) fn prepend(first: Next, rest: WasiBody) -> WasiBody {
    WasiBody::new(StreamBody::new(stream::iter([first]).chain(BodyStream::new(rest))))
}
