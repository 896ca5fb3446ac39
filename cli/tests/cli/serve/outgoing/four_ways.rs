//! One table of requests, from WASI 0.2 and 0.3, over HTTP/1.1 and HTTP/2. The server reports the bytes and the framing that it got.

use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body::{Body as _, Frame};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{Full, StreamBody};

use super::*;

type Reply = UnsyncBoxBody<Bytes, std::io::Error>;

/// The most bytes of a reply that the host receives before its guest asks.
const AHEAD: usize = 128 << 10;

const LARGE_HEAD: &str = "ErrorCode::HttpResponseHeaderSectionSize(Some(131072))";

/// Several times the streams that the server allows for a connection.
const AT_ONCE: usize = 9 * STREAMS as usize + 3;

async fn answer(request: http::Request<Incoming>) -> Result<http::Response<Reply>, h2::Error> {
    static TOGETHER: LazyLock<tokio::sync::Barrier> = LazyLock::new(|| tokio::sync::Barrier::new(AT_ONCE));
    static IS_UP: AtomicBool = AtomicBool::new(false);
    let whole = |bytes: Vec<u8>| Full::from(bytes).map_err(|never| match never {}).boxed_unsync();
    let (head, mut body) = request.into_parts();
    let (mut reply, path) = (http::Response::builder(), head.uri.path().split('/').skip(1).collect::<Vec<_>>());
    let body = match path[..] {
        ["echo"] => {
            let framing = match head.headers.get("content-length") {
                // hyper adds that length for HTTP/2.
                Some(length) if length == "0" && head.method == "OPTIONS" => "without a body".to_owned(),
                Some(length) => format!("with the length {}", length.to_str().unwrap()),
                None if body.is_end_stream() => "without a body".to_owned(),
                None => "in a stream".to_owned(),
            };
            let bytes = body.collect().await.map_err(|_| h2::Reason::CANCEL)?.to_bytes();
            assert!(bytes.iter().all(|byte| *byte == 0xFF));
            whole(format!("{} of {} bytes {framing}", head.method, bytes.len()).into())
        }
        // Answers at once, and reads this many bytes afterwards.
        ["early", status, most] => {
            let mut left: usize = most.parse().unwrap();
            tokio::spawn(async move {
                while let Some(Ok(frame)) = body.frame().await
                    && let Some(rest) = left.checked_sub(frame.data_ref().map_or(0, Bytes::len))
                {
                    left = rest;
                }
            });
            reply = reply.status(status);
            whole("early".into())
        }
        ["bytes", size] => whole(vec![b'x'; size.parse().unwrap()]),
        ["head", size] => {
            reply = reply.header("large", "x".repeat(size.parse().unwrap()));
            whole("large".into())
        }
        ["fields", count] => {
            reply = (0..count.parse().unwrap()).fold(reply, |reply, at: u32| reply.header("set-cookie", at));
            whole("many".into())
        }
        ["cut"] => {
            let later = stream::once(tokio::time::sleep(Duration::from_millis(200))).map(|()| Err(std::io::Error::other("cut")));
            StreamBody::new(stream::iter([Ok(Frame::data("half".into()))]).chain(later)).boxed_unsync()
        }
        ["stall"] => StreamBody::new(stream::iter([Ok(Frame::data("half".into()))]).chain(stream::pending())).boxed_unsync(),
        // Ends every second request without an answer.
        ["flaky"] if IS_UP.fetch_not(Relaxed) => whole("up".into()),
        ["together"] => {
            TOGETHER.wait().await;
            whole("together".into())
        }
        ["never"] => std::future::pending().await,
        _ => return Err(h2::Reason::INTERNAL_ERROR.into()),
    };
    Ok(reply.body(body).unwrap())
}

pub(super) fn serving(backend: &Backend, guest: &str) -> Serving {
    let guest = component(guest);
    let mut command = bellwether(&["serve", guest.to_str().unwrap(), "--listen", "127.0.0.1:0", "--allow", "127.0.0.1:*"]);
    Serving::of(command.args(["--timeout", "2m"]).env("SSL_CERT_FILE", backend.certificate.path()))
}

/// `order` is a method, a path, and settings of the guest as `name=value`.
pub(super) fn relay(serving: &Serving, (scheme, authority): (&str, &str), order: &str) -> String {
    let (method, rest) = order.split_once(' ').unwrap();
    let settings = format!("scheme={scheme} authority={authority} method={method} path={rest}");
    let lines: Vec<_> = settings.split(' ').map(|setting| setting.replacen('=', ": ", 1) + "\r\n").collect();
    body(&serving.get("/relay", &lines.concat())).to_owned()
}

#[test]
fn request_has_the_same_outcome_in_all_four_ways() {
    let mut table: Vec<(String, String)> = [
        ("GET /echo", "200 GET of 0 bytes without a body"),
        ("GET /bytes/1 ends-late=1", "200 x"),
        ("GET /echo parts=1 size=50 length=50", "200 GET of 50 bytes with the length 50"),
        ("GET /echo parts=1 size=50", "200 GET of 50 bytes in a stream"),
        ("GET /echo parts=1 size=50 pause=200", "200 GET of 50 bytes in a stream"),
        ("GET /echo parts=0 size=0", "200 GET of 0 bytes without a body"),
        ("DELETE /echo parts=3 size=50", "200 DELETE of 150 bytes in a stream"),
        ("POST /echo parts=0 size=0 length=0", "200 POST of 0 bytes with the length 0"),
        ("POST /echo", "200 POST of 0 bytes with the length 0"),
        ("POST /echo parts=0 size=0", "200 POST of 0 bytes with the length 0"),
        ("POST /echo parts=1 size=1 pause=300", "200 POST of 1 bytes in a stream"),
        ("PUT /echo", "200 PUT of 0 bytes with the length 0"),
        ("PATCH /echo", "200 PATCH of 0 bytes with the length 0"),
        ("DELETE /echo parts=0 size=0", "200 DELETE of 0 bytes without a body"),
        ("OPTIONS /echo parts=0 size=0", "200 OPTIONS of 0 bytes without a body"),
        ("POST /echo parts=1 size=1", "200 POST of 1 bytes in a stream"),
        ("PUT /echo parts=30 size=100000", "200 PUT of 3000000 bytes in a stream"),
        ("PUT /echo parts=30 size=100000 length=3000000", "200 PUT of 3000000 bytes with the length 3000000"),
        ("HEAD /bytes/0", "200 "),
        ("PUT /early/200/1000000 parts=20 size=4096 pause=10 length=81920", "200 early"),
        ("PUT /early/200/1000000 parts=20 size=4096 pause=10", "200 early"),
        ("PUT /early/200/20000 parts=1000 size=4096 pause=10 length=4096000", "200 early; the upload failed"),
        ("PUT /early/200/20000 parts=1000 size=4096 pause=10", "200 early; the upload failed"),
        ("PUT /early/401/20000 parts=20 size=4096 pause=10 length=81920", "401 early"),
        ("PUT /early/401/20000 parts=1000 size=4096 pause=10", "401 early; the upload failed"),
        ("GET /head/130000", "200 large"),
        ("GET /fields/990", "200 many"),
        ("GET /head/132000", LARGE_HEAD),
        ("GET /head/280000", LARGE_HEAD),
        ("GET /head/5000000", LARGE_HEAD),
        ("GET /fields/1001", LARGE_HEAD),
        ("GET /cut", "ErrorCode::HttpResponseIncomplete"),
        ("POST /hang-up parts=1 size=20 length=20", "ErrorCode::ConnectionTerminated"),
        // A GET is sent once more. A POST is not, so the second one gets the answer.
        ("GET /flaky", "200 up"),
        ("POST /flaky", "ErrorCode::ConnectionTerminated"),
        ("POST /flaky", "200 up"),
        ("GET /hang-up", "ErrorCode::ConnectionTerminated"),
        ("GET /never first-byte=100", "ErrorCode::ConnectionReadTimeout"),
        ("GET /stall between-bytes=100", "ErrorCode::ConnectionReadTimeout"),
        ("GET /echo authority=localhost:1", "ErrorCode::HttpRequestDenied"),
    ]
    .map(|(order, outcome)| (order.to_owned(), outcome.to_owned()))
    .into();
    table
        .extend([AHEAD - 1, AHEAD, AHEAD + 1, 3_000_000].map(|size| (format!("GET /bytes/{size}"), format!("200 {size} bytes"))));
    table.push((format!("GET /echo authority=127.0.0.1:{}", free_port()), "ErrorCode::ConnectionRefused".to_owned()));
    let (backend, mut wrong) = (Backend::with(answer), Vec::new());
    for guest in ["test-http-0-2", "test-http"] {
        let serving = serving(&backend, guest);
        for way in [("http", &*backend.plain), ("https", &*backend.secure)] {
            for (order, expected) in &table {
                let outcome = relay(&serving, way, order);
                if outcome != *expected {
                    wrong.push(format!("{guest}, {}, {order}: {outcome}", way.0));
                }
            }
            // The server must not take a part of a body for the whole.
            for order in ["PUT /echo parts=1 size=50 length=51", "PUT /echo parts=2 size=50 length=51"] {
                let outcome = relay(&serving, way, order);
                if !outcome.starts_with("ErrorCode::") {
                    wrong.push(format!("{guest}, {}, {order}: {outcome}", way.0));
                }
            }
            // A guest of WASI 0.2 shows that its body is empty only when it waits. On a busy machine, the head has left by then.
            let outcome = relay(&serving, way, "GET /echo ends-late=1");
            if guest == "test-http" {
                assert_eq!(outcome, "200 GET of 0 bytes without a body");
            } else {
                assert!(outcome.starts_with("200 GET of 0 bytes"), "{outcome}");
                let outcome = relay(&serving, way, "GET /echo ends-late=1 writes-late=1");
                assert!(outcome.ends_with("; the upload failed"), "{outcome}");
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn upload_that_is_lost_after_an_early_success_is_not_logged() {
    let backend = Backend::with(answer);
    for guest in ["test-http-0-2", "test-http"] {
        let serving = serving(&backend, guest);
        let outcome = relay(&serving, ("http", &backend.plain), "PUT /early/200/20000 parts=1000 size=4096 pause=10");
        let notes = serving.notes();
        assert!(
            outcome == "200 early; the upload failed" && !notes.contains("connection terminated"),
            "{guest}: {outcome}; {notes}"
        );
    }
}

#[test]
fn requests_beyond_the_streams_of_a_connection_reach_their_server() {
    let backend = Backend::with(answer);
    let (serving, way) = (serving(&backend, "test-http"), ("https", &*backend.secure));
    assert_eq!(relay(&serving, way, "GET /bytes/1"), "200 x");
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| assert_eq!(relay(&serving, way, "GET /together"), "200 together"));
        }
    });
}

/// The address of a balancer, and a flag that has it drop all bytes of its first connection of HTTP/2.
fn balancer_of(backend: &Backend) -> (String, Arc<AtomicBool>) {
    let (listener, is_lost) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(AtomicBool::new(false)));
    let (balancer, target, loses) = (listener.local_addr().unwrap().to_string(), backend.secure.clone(), Arc::clone(&is_lost));
    std::thread::spawn(move || {
        // The very first one offers only HTTP/1.1.
        for (number, front) in listener.incoming().map(Result::unwrap).enumerate() {
            let back = TcpStream::connect(&target).unwrap();
            for (mut from, mut to) in [(front.try_clone().unwrap(), back.try_clone().unwrap()), (back, front)] {
                let (loses, mut buffer) = (Arc::clone(&loses), [0; 4096]);
                std::thread::spawn(move || {
                    while let Ok(size @ 1..) = from.read(&mut buffer)
                        && (number == 1 && loses.load(Relaxed) || to.write_all(&buffer[..size]).is_ok())
                    {}
                });
            }
        }
    });
    (balancer, is_lost)
}

#[test]
fn silent_connection_of_http_2_is_left_after_several_short_timeouts() {
    let backend = Backend::with(answer);
    let (balancer, is_lost) = balancer_of(&backend);
    let (serving, way) = (serving(&backend, "test-http"), ("https", &*balancer));
    assert_eq!(relay(&serving, way, "GET /bytes/1"), "200 x");
    is_lost.store(true, Relaxed);
    for _ in 0..3 {
        relay(&serving, way, "GET /bytes/1 first-byte=200");
    }
    assert_eq!(relay(&serving, way, "GET /bytes/1 first-byte=10000"), "200 x");
}

#[test]
fn silent_connection_of_http_2_costs_one_request() {
    let backend = Backend::with(answer);
    let (balancer, is_lost) = balancer_of(&backend);
    let (serving, way) = (serving(&backend, "test-http"), ("https", &*balancer));
    assert_eq!(relay(&serving, way, "GET /bytes/1"), "200 x");
    is_lost.store(true, Relaxed);
    assert_eq!(relay(&serving, way, "GET /bytes/1 first-byte=1000"), "ErrorCode::ConnectionReadTimeout");
    assert_eq!(relay(&serving, way, "POST /echo parts=1 size=1"), "200 POST of 1 bytes in a stream");
}
