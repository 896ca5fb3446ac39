//! An HTTP handler of WASI 0.2, which does what the path says.
#![cfg(target_family = "wasm")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use std::io::Write;
use std::mem::forget;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bindings::bellwether::sync::cache::Cache;
use bindings::bellwether::sync::lock::{Kind, Lock, Options, Wait};
use wasip2::http::types::{Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam};

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({ path: "../../../wit/sync", world: "imports", generate_all });
}

struct Handler;

static SERVED: AtomicU32 = AtomicU32::new(0);

wasip2::http::proxy::export!(Handler);

impl wasip2::exports::http::incoming_handler::Guest for Handler {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let path = request.path_with_query().unwrap_or_default();
        match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["hello"] => respond(out, format!("hello from {}", request.authority().unwrap_or_default()).as_bytes()),
            ["big", size] => respond(out, &vec![b'x'; size.parse().unwrap()]),
            ["count", key] => {
                let visits = Cache::open("visits", None).unwrap();
                let options = Options { kind: Kind::Simple, lease: Some(30_000), renew: true, fair: false, retry: 1_000 };
                let lock = Lock::open(key, options).unwrap().acquire(Wait::Forever).unwrap().unwrap();
                // A count below 24 is one byte in CBOR.
                let count = visits.get(key, None).unwrap().map_or(0, |cbor| cbor[0]) + 1;
                visits.set(key, &[count], None, None).unwrap();
                lock.release().unwrap();
                respond(out, count.to_string().as_bytes());
            }
            ["served"] => respond(out, (SERVED.fetch_add(1, Relaxed) + 1).to_string().as_bytes()),
            // As a language with a garbage collector does.
            ["keep-released", name] => {
                let options = Options { kind: Kind::Simple, lease: Some(30_000), renew: true, fair: false, retry: 1_000 };
                let lock = Lock::open(name, options).unwrap();
                let guard = lock.acquire(Wait::Forever).unwrap().unwrap();
                guard.release().unwrap();
                forget((lock, guard, Cache::open("visits", None).unwrap()));
                respond(out, b"kept");
            }
            ["keep-request"] => {
                forget(request);
                respond(out, b"kept");
            }
            ["keep-response"] => {
                let response = OutgoingResponse::new(Fields::new());
                forget(response.body().unwrap());
                ResponseOutparam::set(out, Ok(response));
            }
            ["nothing"] => {}
            ["trap"] => panic!("on purpose"),
            ["trap-later"] => {
                let response = OutgoingResponse::new(Fields::new());
                let body = response.body().unwrap();
                ResponseOutparam::set(out, Ok(response));
                body.write().unwrap().write_all(b"the beginning").unwrap();
                panic!("on purpose");
            }
            _ => respond(out, b"?"),
        }
    }
}

fn respond(out: ResponseOutparam, text: &[u8]) {
    let response = OutgoingResponse::new(Fields::new());
    let body = response.body().unwrap();
    ResponseOutparam::set(out, Ok(response));
    let mut stream = body.write().unwrap();
    // The client may have gone.
    let _ = stream.write_all(text).and_then(|()| Write::flush(&mut stream));
    drop(stream);
    OutgoingBody::finish(body, None).unwrap();
}
