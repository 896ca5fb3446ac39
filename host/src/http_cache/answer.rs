//! Answers a request from a stored response: whole, in part, without its body, or by the news that it has not changed.

use bytes::Bytes;
use http::header::{AGE, CONTENT_LENGTH, CONTENT_RANGE, HeaderValue, RANGE};
use http::{HeaderMap, HeaderName, Method, Response, StatusCode};

use super::conditional::{continues, is_unmodified, without_body};
use super::entry::StoredResponse;
use super::range::Part;

/// The answer to a GET or HEAD with these headers, at this time.
pub(super) fn answer(method: &Method, request: &HeaderMap, stored: StoredResponse, now: u64) -> Response<Bytes> {
    let StoredResponse { head, mut body } = stored;
    let age = head.age(now) / 1000;
    let (mut status, mut headers) = (head.status, head.headers);
    set(&mut headers, AGE, age);
    if status == StatusCode::OK && is_unmodified(request, &headers) {
        without_body(&mut headers);
        return response(StatusCode::NOT_MODIFIED, headers, Bytes::new());
    }
    if status == StatusCode::OK && method == Method::GET && request.contains_key(RANGE) && continues(request, &headers) {
        let size = body.len();
        match Part::of(request, size) {
            Part::Whole => {}
            Part::Bytes(begin, end) => {
                status = StatusCode::PARTIAL_CONTENT;
                set(&mut headers, CONTENT_RANGE, format!("bytes {begin}-{}/{size}", end.saturating_sub(1)));
                body = body.slice(begin..end);
            }
            Part::Nothing => {
                status = StatusCode::RANGE_NOT_SATISFIABLE;
                without_body(&mut headers);
                set(&mut headers, CONTENT_RANGE, format!("bytes */{size}"));
                body = Bytes::new();
            }
        }
    }
    if status != StatusCode::NO_CONTENT {
        set(&mut headers, CONTENT_LENGTH, body.len());
    }
    response(status, headers, if method == Method::HEAD { Bytes::new() } else { body })
}

fn response(status: StatusCode, headers: HeaderMap, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: impl TryInto<HeaderValue>) {
    if let Ok(value) = value.try_into() {
        // Fails only for a head with 32,768 headers.
        let _ = headers.try_insert(name, value);
    }
}
