//! Which version of HTTP a guest's request gets, and what becomes of one that a server of HTTP/2 has not begun.

use std::sync::atomic::AtomicU32;

use super::four_ways::{relay, serving};
use super::*;

const GRPC: &str = "header=content-type:application/grpc+proto";

async fn answer(request: http::Request<Incoming>) -> Result<http::Response<String>, h2::Error> {
    static REFUSED: AtomicU32 = AtomicU32::new(0);
    let (head, body) = request.into_parts();
    // The refusal comes after the whole body, so that the client has to have kept it.
    let bytes = body.collect().await.unwrap().to_bytes();
    match head.uri.path() {
        "/every-other" if REFUSED.fetch_add(1, Relaxed).is_multiple_of(2) => Err(h2::Reason::REFUSED_STREAM.into()),
        "/refused" => Err(h2::Reason::REFUSED_STREAM.into()),
        "/old" if head.version == http::Version::HTTP_2 => Err(h2::Reason::HTTP_1_1_REQUIRED.into()),
        _ => Ok(http::Response::new(format!("{:?} {}", head.version, bytes.len()))),
    }
}

#[test]
fn request_uses_http_1_unless_it_or_its_server_needs_http_2() {
    let web = "header=content-type:application/grpc-web";
    for (protocols, orders) in [
        (
            &["h2", "http/1.1"][..],
            &[("size=0", "1.1"), (web, "1.1"), (GRPC, "2.0"), ("header=te:trailers", "2.0"), ("header=trailer:sum", "2.0")][..],
        ),
        (&["h2", "http/1.1"], &[("header=te:deflate,trailers", "2.0")]),
        (&["h2"], &[("size=0", "2.0"), (GRPC, "2.0")]),
        (&["http/1.1"], &[("size=0", "1.1"), (GRPC, "1.1")]),
        (&[], &[("size=0", "1.1"), (GRPC, "1.1")]),
    ] {
        let backend = Backend::offering(protocols, answer);
        let serving = serving(&backend, "test-http");
        for (setting, version) in orders.iter().chain(orders) {
            let outcome = relay(&serving, ("https", &backend.secure), &format!("POST / {setting} parts=1 size=7"));
            assert_eq!(outcome, format!("200 HTTP/{version} 7"), "{protocols:?}, {setting}");
        }
        assert_eq!(relay(&serving, ("http", &backend.plain), &format!("POST / {GRPC}")), "200 HTTP/2.0 0");
        assert_eq!(relay(&serving, ("http", &backend.plain), "POST / header=te:trailers"), "200 HTTP/1.1 0");
    }
}

#[test]
fn request_that_is_not_begun_is_sent_again_with_its_body() {
    let backend = Backend::offering(&["h2", "http/1.1"], answer);
    let serving = serving(&backend, "test-http");
    for (order, outcome) in [
        ("/every-other parts=4 size=65536", "200 HTTP/2.0 262144"),
        ("/every-other parts=4 size=100 length=400", "200 HTTP/2.0 400"),
        ("/old parts=4 size=100", "200 HTTP/1.1 400"),
        ("/refused parts=1 size=1", "ErrorCode::ConnectionTerminated"),
        ("/every-other parts=400 size=65536", "ErrorCode::ConnectionTerminated"),
    ] {
        assert_eq!(relay(&serving, ("https", &backend.secure), &format!("POST {order} {GRPC}")), outcome, "{order}");
    }
}
