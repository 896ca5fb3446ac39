//! These tests need no store: outside a component, locks and caches are in memory.

use axum::body::{Body, to_bytes};
use axum::http::Request;
use bellwether_guest::testing::block_on;
use tower_service::Service as _;

/// The status and the body of the response.
fn send(method: &str, path: &str, json: &'static str) -> (u16, String) {
    let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
    block_on(async {
        let Ok(response) = crate::app().call(request.body(Body::from(json)).unwrap()).await;
        let status = response.status().as_u16();
        (status, String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap())
    })
}

#[test]
fn report_is_computed_once() {
    for _ in 0..2 {
        assert_eq!(send("GET", "/reports/7", ""), (200, r#"{"computation":1,"id":"7"}"#.to_owned()));
    }
}

#[test]
fn counter_adds_what_the_body_says() {
    assert_eq!(send("POST", "/counters/a", r#"{"by": 2}"#).1, r#"{"count":2}"#);
    assert_eq!(send("POST", "/counters/a", r#"{"by": 3}"#).1, r#"{"count":5}"#);
    assert_eq!(send("POST", "/counters/a", "two").0, 400);
}

#[test]
fn sixth_request_is_refused() {
    assert_eq!([(); 6].map(|()| send("GET", "/limited/a", "").0), [200, 200, 200, 200, 200, 429]);
}
