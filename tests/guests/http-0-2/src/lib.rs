//! An HTTP handler of WASI 0.2, which does what the path says.
#![cfg(target_family = "wasm")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use std::io::{Read, Write};
use std::mem::forget;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use bindings::bellwether::sync::cache::{self, Cache, GetOptions, Herd, Reading, SetOptions, Stage};
use bindings::bellwether::sync::lock::{Expiry, Lock, Options, Target, Wait};
use other_hosts::wasi::{config, logging};
use wasip2::http::types::{
    ErrorCode, Fields, IncomingBody, IncomingRequest, Method, OutgoingBody, OutgoingRequest, OutgoingResponse, RequestOptions,
    ResponseOutparam, Scheme, http_error_code,
};
use wasip2::io::streams::StreamError;

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({ path: "../../../wit/sync", world: "imports", generate_all });
}

mod other_hosts {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({
        inline: "
            package test:other-hosts;

            world other-hosts {
                import wasi:config/store@0.2.0-rc.1;
                import wasi:logging/logging@0.1.0-draft;
            }

            package wasi:config@0.2.0-rc.1 {
                interface store {
                    variant error { upstream(string), io(string) }
                    get: func(key: string) -> result<option<string>, error>;
                    get-all: func() -> result<list<tuple<string, string>>, error>;
                }
            }

            package wasi:logging@0.1.0-draft {
                interface logging {
                    enum level { trace, debug, info, warn, error, critical }
                    log: func(level: level, context: string, message: string);
                }
            }
        ",
        generate_all,
    });
}

mod relay;

struct Handler;

static SERVED: AtomicU32 = AtomicU32::new(0);

wasip2::http::proxy::export!(Handler);

impl wasip2::exports::http::incoming_handler::Guest for Handler {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let path = request.path_with_query().unwrap_or_default();
        match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["hello"] => respond(out, format!("hello from {}", request.authority().unwrap_or_default()).as_bytes()),
            ["big", size] => respond(out, &vec![b'x'; size.parse().unwrap()]),
            ["count", key] => respond(out, count_visit(key).to_string().as_bytes()),
            ["served"] => respond(out, (SERVED.fetch_add(1, Relaxed) + 1).to_string().as_bytes()),
            // As a language with a garbage collector does.
            ["keep-released", name] => {
                let lock = open_lock(name);
                let guard = lock.acquire(Wait::Forever).unwrap().unwrap();
                guard.release().unwrap();
                forget((lock, guard, Cache::open("visits", &cache_options()).unwrap()));
                respond(out, b"kept");
            }
            ["hold-and-wait", held, wanted] => {
                let guards = [held, wanted].map(|name| open_lock(name).acquire(Wait::Forever).unwrap().unwrap());
                for guard in guards {
                    guard.release().unwrap();
                }
                respond(out, b"waited");
            }
            ["compress", stage] => respond(out, if has_compressor(stage) { b"opened" } else { b"unknown" }),
            ["keep-request"] => {
                forget(request);
                respond(out, b"kept");
            }
            ["keep-response"] => forget(begin(out, Fields::new())),
            // Goes on after the last byte that it has announced.
            ["announced"] => {
                let body = begin(out, Fields::from_list(&[("content-length".into(), b"2".into())]).unwrap());
                body.write().unwrap().write_all(b"ok").unwrap();
                sleep(Duration::from_millis(200));
                OutgoingBody::finish(body, None).unwrap();
            }
            ["give-up"] => {
                drop(begin(out, Fields::new()));
                sleep(Duration::from_millis(200));
            }
            ["seen"] => {
                let header = |name| String::from_utf8(request.headers().get(name).join(&b',')).unwrap();
                let seen =
                    format!("{:?} {} {}", request.scheme().unwrap(), header("x-forwarded-for"), header("x-forwarded-proto"));
                respond(out, seen.as_bytes());
            }
            ["upload"] => respond(out, read(&request.consume().unwrap()).unwrap_or_default().len().to_string().as_bytes()),
            ["fetch", scheme, authority, path] => {
                respond(out, fetch(&request, scheme, authority, path).unwrap_or_else(|why| format!("{why:?}")).as_bytes());
            }
            ["relay"] => respond(out, relay::relay(&request.headers()).unwrap_or_else(|why| format!("{why:?}")).as_bytes()),
            ["config", name] => {
                respond(
                    out,
                    format!("{:?} {:?}", config::store::get(name).unwrap(), config::store::get_all().unwrap()).as_bytes(),
                );
            }
            ["log"] => {
                logging::logging::log(logging::logging::Level::Warn, "stock", "it is low");
                respond(out, b"logged");
            }
            ["log-later"] => {
                respond(out, b"answered");
                sleep(Duration::from_millis(50));
                logging::logging::log(logging::logging::Level::Info, "", "afterwards");
            }
            ["nap", millis] => {
                sleep(Duration::from_millis(millis.parse().unwrap()));
                respond(out, b"awake");
            }
            ["compute", millis] => {
                let end = std::time::Instant::now() + Duration::from_millis(millis.parse().unwrap());
                while std::time::Instant::now() < end {}
                respond(out, b"done");
            }
            ["steps", steps] => {
                (0..steps.parse::<u64>().unwrap()).for_each(|step| _ = std::hint::black_box(step));
                respond(out, b"done");
            }
            ["hang-later"] => {
                let _body = begin(out, Fields::new());
                sleep(Duration::from_hours(1));
            }
            // Waits for a lock, and answers until the client leaves.
            ["bill", gate, customer] => {
                let _serving = open_lock(&format!("serving-{customer}")).acquire(Wait::Forever).unwrap();
                open_lock(gate).acquire(Wait::Forever).unwrap().unwrap().release().unwrap();
                let body = begin(out, Fields::new());
                let stream = body.write().unwrap();
                let end = std::iter::repeat_with(|| stream.blocking_write_and_flush(&[b'x'; 4096])).find_map(Result::err);
                assert!(matches!(end, Some(StreamError::Closed)));
                count_visit(customer);
            }
            ["bill-broken-upload", customer] => {
                let _serving = open_lock(&format!("serving-{customer}")).acquire(Wait::Forever).unwrap();
                read(&request.consume().unwrap()).unwrap_err();
                count_visit(customer);
            }
            ["hungry"] => respond(out, &std::hint::black_box(vec![1; 1 << 30])),
            ["nothing"] => {}
            ["trap"] => panic!("on purpose"),
            ["trap-later"] => {
                let body = begin(out, Fields::new());
                body.write().unwrap().write_all(b"the beginning").unwrap();
                panic!("on purpose");
            }
            _ => respond(out, b"?"),
        }
    }
}

/// Sends a request. The headers of `asked` have its timeout for the first byte, how many bytes it posts, and the pause before each of
/// them and before the end of its body. Times are in milliseconds. With `trace`, that is its method.
fn fetch(asked: &IncomingRequest, scheme: &str, authority: &str, path: &str) -> Result<String, ErrorCode> {
    let number = |name| asked.headers().get(name).pop().map(|text| String::from_utf8(text).unwrap().parse::<u64>().unwrap());
    let (request, options) = (OutgoingRequest::new(Fields::new()), RequestOptions::new());
    options.set_first_byte_timeout(number("first-byte").map(|millis| millis * 1_000_000)).unwrap();
    let method = number("post").map(|_| Method::Post).or(number("trace").map(|_| Method::Trace));
    request.set_method(&method.unwrap_or(Method::Get)).unwrap();
    request.set_scheme(Some(&if scheme == "https" { Scheme::Https } else { Scheme::Http })).unwrap();
    request.set_authority(Some(authority)).map_err(|()| ErrorCode::HttpRequestUriInvalid)?;
    request.set_path_with_query(Some(&format!("/{path}"))).unwrap();
    let body = request.body().unwrap();
    let sent = wasip2::http::outgoing_handler::handle(request, Some(options))?;
    let (stream, pause) = (body.write().unwrap(), Duration::from_millis(number("pause").unwrap_or(0)));
    for bytes in (0..number("post").unwrap_or(0)).map(|_| &b"x"[..]).chain([&b""[..]]) {
        sleep(pause);
        // A request that has failed takes no more, and its response has the reason.
        let _ = stream.blocking_write_and_flush(bytes);
    }
    drop(stream);
    let _ = OutgoingBody::finish(body, None);
    sent.subscribe().block();
    Ok(String::from_utf8(read_reply(&sent.get().unwrap().unwrap()?.consume().unwrap())?).unwrap())
}

fn read_reply(body: &IncomingBody) -> Result<Vec<u8>, ErrorCode> {
    let (stream, mut bytes) = (body.stream().unwrap(), Vec::new());
    loop {
        match stream.blocking_read(4096) {
            Ok(more) => bytes.extend(more),
            Err(StreamError::Closed) => return Ok(bytes),
            Err(StreamError::LastOperationFailed(why)) => {
                return Err(http_error_code(&why).unwrap_or_else(|| ErrorCode::InternalError(Some(why.to_debug_string()))));
            }
        }
    }
}

fn read(body: &IncomingBody) -> std::io::Result<String> {
    let mut text = String::new();
    body.stream().unwrap().read_to_string(&mut text).map(|_| text)
}

/// Sends the head of a response, and returns its body.
fn begin(out: ResponseOutparam, headers: Fields) -> OutgoingBody {
    let response = OutgoingResponse::new(headers);
    let body = response.body().unwrap();
    ResponseOutparam::set(out, Ok(response));
    body
}

fn respond(out: ResponseOutparam, text: &[u8]) {
    let body = begin(out, Fields::new());
    let mut stream = body.write().unwrap();
    // The client may have gone.
    let _ = stream.write_all(text).and_then(|()| Write::flush(&mut stream));
    drop(stream);
    OutgoingBody::finish(body, None).unwrap();
}

fn count_visit(key: &str) -> u8 {
    let visits = Cache::open("visits", &cache_options()).unwrap();
    let lock = open_lock(key).acquire(Wait::Forever).unwrap().unwrap();
    let mut found = visits.get(&[key.to_owned()], &GetOptions { content: None, joined: false, extension: None }).unwrap();
    // A count below 24 is one byte in CBOR.
    let count = if let Reading::Hit(cbor) = found.remove(0).unwrap() { cbor[0] + 1 } else { 1 };
    let options = SetOptions { content: None, expire: None, tags: Vec::new(), extension: None };
    visits.set(&[(key.to_owned(), vec![count])], &options).unwrap();
    lock.release().unwrap();
    count
}

fn open_lock(name: &str) -> Lock {
    let (lease, renew, fair, quorum) = (Expiry::After(30_000), Some(true), Some(false), Some(false));
    let options = Options { lease, renew, fair, quorum, retry: Some(1_000), lock_class: None, extension: None };
    Lock::open(&Target::One(name.to_owned()), &options).unwrap()
}

fn cache_options() -> cache::Options<'static> {
    let (identity, serializer, compressor) = (Stage::Default, Stage::Default, Stage::Default);
    let (expire, herd) = (Expiry::Default, Herd::Default);
    cache::Options { version: None, expire, herd, identity, serializer, compressor, extension: None }
}

fn has_compressor(stage: &str) -> bool {
    let compressor = Stage::Named(stage.to_owned());
    let options = cache::Options { herd: Herd::Off, expire: Expiry::Never, compressor, ..cache_options() };
    Cache::open("pages", &options).is_ok()
}
