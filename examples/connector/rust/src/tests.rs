//! These tests need no store and no network.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use bellwether_guest::blocking::{Cache, Ttl};
use bellwether_guest::system::RequestError;
use bellwether_guest::system::http::{Request, Response};
use bellwether_guest::testing::{Host, advance, answer_requests, set_outage, set_setting};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::json;

use crate::platform::bindings::{Guest, Outcome};
use crate::{Plugin, platform};

fn event(id: &str) -> Vec<u8> {
    json!({ "id": id }).to_string().into()
}

fn sign(body: &[u8]) -> String {
    hex::encode(Hmac::<sha2::Sha256>::new_from_slice(b"secret").unwrap().chain_update(body).finalize().into_bytes())
}

fn deliver(id: &str) -> Result<Outcome, String> {
    Plugin::deliver(event(id), sign(&event(id)))
}

#[derive(Default)]
struct Seen {
    tokens: u32,
    requests: Vec<Request<Vec<u8>>>,
    usage: Vec<String>,
    /// What /events answers next, before it answers 200 again.
    statuses: VecDeque<u16>,
}

/// The API and the platform.
#[derive(Clone, Default)]
struct Outside(Arc<Mutex<Seen>>);

impl Outside {
    fn answering(statuses: &[u16]) -> Self {
        let outside = Self::default();
        outside.seen().statuses.extend(statuses);
        set_setting("webhook-secret", "secret");
        set_setting("upstream", "http://api.test");
        let (api, platform) = (outside.clone(), outside.clone());
        answer_requests(move |request| Ok(api.answer(request)));
        platform::record_usage::answer(move |id| platform.seen().usage.push(id.to_owned()));
        outside
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap()
    }

    fn answer(&self, request: Request<Vec<u8>>) -> Response<Vec<u8>> {
        let mut seen = self.seen();
        if request.uri() == "http://api.test/token" {
            seen.tokens += 1;
            return Response::new(json!({ "access_token": format!("t{}", seen.tokens), "expires_in": 100 }).to_string().into());
        }
        seen.requests.push(request);
        Response::builder().status(seen.statuses.pop_front().unwrap_or(200)).body(Vec::new()).unwrap()
    }

    fn sent_tokens(&self) -> Vec<String> {
        self.seen().requests.iter().map(|request| request.headers()["authorization"].to_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn event_is_forwarded_and_the_platform_is_told() {
    let outside = Outside::answering(&[]);
    assert_eq!(deliver("a"), Ok(Outcome::Forwarded));
    let seen = outside.seen();
    let request = &seen.requests[0];
    assert_eq!(format!("{} {}", request.method(), request.uri()), "POST http://api.test/events");
    assert_eq!(request.headers()["idempotency-key"], "a");
    assert_eq!(*request.body(), event("a"));
    assert_eq!(seen.usage, ["a"]);
}

#[test]
fn wrong_signature_is_rejected() {
    let outside = Outside::answering(&[]);
    for signature in [sign(&event("b")), sign(&event("a")) + "x", sign(&event("a"))[..2].into(), "é".into(), String::new()] {
        assert_eq!(Plugin::deliver(event("a"), signature), Ok(Outcome::Rejected));
    }
    assert_eq!(outside.seen().tokens, 0);
}

#[test]
fn event_without_an_id_is_an_error() {
    Outside::answering(&[]);
    for body in ["{}", r#"{"id": 1}"#, "[]", "null"] {
        assert!(Plugin::deliver(body.into(), sign(body.as_bytes())).unwrap_err().contains("has no id"));
    }
}

#[test]
fn duplicate_is_not_forwarded() {
    let (outside, host) = (Outside::answering(&[]), Host::current());
    let mut outcomes = thread::scope(|scope| {
        [(); 2].map(|()| scope.spawn(|| host.enter(|| deliver("a").unwrap()))).map(|thread| thread.join().unwrap())
    });
    outcomes.sort();
    assert_eq!(outcomes, [Outcome::Forwarded, Outcome::Duplicate]);
    assert_eq!(outside.sent_tokens(), ["Bearer t1"]);
    assert_eq!(outside.seen().usage, ["a"]);
}

#[test]
fn token_serves_until_it_expires() {
    let outside = Outside::answering(&[]);
    for (id, seconds) in [("a", 80), ("b", 10), ("c", 0)] {
        deliver(id).unwrap();
        advance(Duration::from_secs(seconds));
    }
    assert_eq!(outside.sent_tokens(), ["Bearer t1", "Bearer t1", "Bearer t2"]);
}

#[test]
fn status_401_replaces_the_token_once_for_each_delivery() {
    let outside = Outside::answering(&[401, 200, 401, 401]);
    assert_eq!(deliver("a"), Ok(Outcome::Forwarded));
    assert!(deliver("b").unwrap_err().contains("401"));
    assert_eq!(outside.sent_tokens(), ["Bearer t1", "Bearer t2", "Bearer t2", "Bearer t3"]);
}

#[test]
fn status_401_keeps_the_newer_token_of_another_caller() {
    let outside = Outside::answering(&[401]);
    let api = outside.clone();
    answer_requests(move |request| {
        if request.uri().path() == "/events" {
            Cache::open("tokens").unwrap().set("api", "newer").unwrap();
        }
        Ok(api.answer(request))
    });
    deliver("a").unwrap();
    assert_eq!(outside.sent_tokens(), ["Bearer t1", "Bearer newer"]);
}

#[test]
fn status_429_is_an_error_and_the_next_delivery_succeeds() {
    let outside = Outside::answering(&[429]);
    assert!(deliver("a").unwrap_err().contains("429"));
    assert_eq!(deliver("a"), Ok(Outcome::Forwarded));
    assert_eq!(outside.seen().usage, ["a"]);
}

#[test]
fn failure_of_the_network_is_an_error() {
    let outside = Outside::answering(&[]);
    answer_requests(|_| Err(RequestError::TimedOut { host: "api.test".into() }));
    assert!(deliver("a").unwrap_err().contains("api.test has not answered"));
    assert!(outside.seen().usage.is_empty());
}

#[test]
fn events_beyond_the_first_five_wait_20_ms_each() {
    Outside::answering(&[]);
    for id in 0..55 {
        deliver(&id.to_string()).unwrap();
    }
    let left = Cache::open("tokens").unwrap().ttl("api").unwrap();
    assert!(matches!(left, Ttl::Remaining(left) if left < Duration::from_millis(89_010)), "{left:?}");
}

#[test]
fn outage_of_the_store_is_an_error_and_nothing_is_sent() {
    let outside = Outside::answering(&[]);
    set_outage(true);
    assert!(deliver("a").unwrap_err().contains("unavailable"));
    assert_eq!(outside.seen().tokens, 0);
}
