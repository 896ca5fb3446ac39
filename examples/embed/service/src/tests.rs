//! Tests the service without a socket.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use bellwether::Runtime;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::service::router;
use crate::telemetry::Telemetry;

/// A WASI 0.2 command that fails.
const FAILING: &str = r#"(component
    (core module $m (func (export "run") (result i32) i32.const 1))
    (core instance $i (instantiate $m))
    (func $run (result (result)) (canon lift (core func $i "run")))
    (instance $exports (export "run" (func $run)))
    (export "wasi:cli/run@0.2.0" (instance $exports)))"#;

/// A response: status, `x-cache`, body.
struct Answer(StatusCode, String, String);

async fn get(service: &Router, path: &str) -> Answer {
    ask(service, Request::get(path).body(Body::empty()).unwrap()).await
}

async fn post(service: &Router, path: &str, body: &Value) -> Answer {
    let request = Request::post(path).header("content-type", "application/json").body(Body::from(body.to_string()));
    ask(service, request.unwrap()).await
}

async fn ask(service: &Router, request: Request<Body>) -> Answer {
    let response = service.clone().oneshot(request).await.unwrap();
    let cache = response.headers().get("x-cache").map_or("", |value| value.to_str().unwrap()).to_owned();
    let status = response.status();
    let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    Answer(status, cache, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn primes_come_from_the_cache_the_second_time() {
    let runtime = Runtime::builder().build().await.unwrap();
    let service = router(&runtime, None).unwrap();
    let Answer(status, cache, first) = get(&service, "/primes/100").await;
    assert_eq!((status, cache.as_str()), (StatusCode::OK, "miss"), "{first}");
    assert_eq!(serde_json::from_str::<Value>(&first).unwrap()["count"], 25);
    let Answer(_, cache, second) = get(&service, "/primes/100").await;
    assert_eq!((cache.as_str(), second), ("hit", first));
    let lock = runtime.locks().lock("primes:100");
    assert!(!lock.is_locked().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn primes_are_computed_once_for_many_requests() {
    let runtime = Runtime::builder().build().await.unwrap();
    let service = router(&runtime, None).unwrap();
    let asked: Vec<_> = (0..16)
        .map(|_| {
            let service = service.clone();
            tokio::spawn(async move { get(&service, "/primes/2000000").await })
        })
        .collect();
    let mut misses = 0;
    for answer in asked {
        let Answer(status, cache, body) = answer.await.unwrap();
        assert_eq!(status, StatusCode::OK, "{body}");
        misses += usize::from(cache == "miss");
    }
    assert_eq!(misses, 1);
}

#[tokio::test]
async fn failed_requests_have_their_status_codes() {
    let runtime = Runtime::builder().build().await.unwrap();
    let service = router(&runtime, None).unwrap();
    for (path, expected) in [
        ("/primes/many", StatusCode::BAD_REQUEST),
        ("/primes/-1", StatusCode::BAD_REQUEST),
        ("/primes/4000000000", StatusCode::BAD_REQUEST),
        ("/nothing", StatusCode::NOT_FOUND),
    ] {
        let Answer(status, ..) = get(&service, path).await;
        assert_eq!(status, expected, "{path}");
    }
    let Answer(status, _, body) = post(&service, "/run", &json!({})).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    assert!(body.contains("GUEST="), "{body}");
}

#[tokio::test]
async fn guest_runs_for_a_request() {
    let runtime = Runtime::builder().build().await.unwrap();
    let guest = crate::guest::tenant(&runtime).unwrap().load(wat::parse_str(FAILING).unwrap()).await.unwrap();
    let service = router(&runtime, Some(guest)).unwrap();
    let Answer(status, _, body) = post(&service, "/run", &json!({ "args": ["a"], "stdin": "b" })).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), json!({ "status": 1, "stdout": "", "stderr": "" }));
}

#[tokio::test(flavor = "multi_thread")]
async fn collector_gets_metrics_and_spans() {
    let received: Arc<Mutex<BTreeMap<String, Vec<u8>>>> = Arc::default();
    let collector = Router::new().fallback({
        let received = Arc::clone(&received);
        async move |uri: axum::http::Uri, body: axum::body::Bytes| {
            received.lock().unwrap().entry(uri.path().to_owned()).or_default().extend(body);
        }
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, collector).into_future());

    let telemetry = Telemetry::start(&address).unwrap();
    let runtime = Runtime::builder().build().await.unwrap();
    // The id of this trace is "caller's trace 1" in ASCII.
    let request = Request::get("/primes/1000").header("traceparent", "00-63616c6c657227732074726163652031-00f067aa0ba902b7-01");
    let Answer(status, ..) = ask(&router(&runtime, None).unwrap(), request.body(Body::empty()).unwrap()).await;
    assert_eq!(status, StatusCode::OK);
    tokio::task::spawn_blocking(|| telemetry.finish()).await.unwrap().unwrap();

    let received = received.lock().unwrap();
    for (path, text) in [("/v1/metrics", "bellwether_cache_reads_total"), ("/v1/traces", "acquire")] {
        let body = String::from_utf8_lossy(received.get(path).expect(path));
        assert!(body.contains("example-service") && body.contains(text), "{path}: {body}");
    }
    let spans = String::from_utf8_lossy(&received["/v1/traces"]);
    assert!(spans.matches("caller's trace 1").count() > 1, "the library's spans are in that trace too: {spans}");
}
