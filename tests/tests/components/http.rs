//! Guests that handle HTTP requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bellwether::Runtime;
use bellwether::guest::Grant;
use bellwether::runtime::{CallLimits, CallMeter, GuestPolicy, GuestRun, HttpGuest, ResponseBody, TenantQuotas};
use bellwether_tests::Server;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, StreamBody};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::{call_in_overload, is_locked, unlisted};

mod disconnects;

async fn runtime(store: &str) -> Runtime {
    Runtime::builder().store(store).code_cache(code_cache()).build().await.unwrap()
}

/// A policy that grants all locks and caches, with exactly these limits.
fn limited(limits: CallLimits) -> GuestPolicy {
    GuestPolicy::default().grant(Grant::all()).call_limits(limits)
}

async fn load(runtime: &Runtime, package: &'static str) -> HttpGuest {
    load_under(runtime, package, limited(CallLimits::default())).await
}

async fn load_under(runtime: &Runtime, package: &'static str, policy: GuestPolicy) -> HttpGuest {
    unlisted(runtime, policy).load_http(compiled(package)).await.unwrap()
}

/// The handlers of WASI 0.3 and 0.2, and then the same inline.
async fn both() -> (Runtime, [HttpGuest; 4]) {
    let runtime = runtime("memory:").await;
    let (new, old) = (load(&runtime, "test-http").await, load(&runtime, "test-http-0-2").await);
    (runtime, [new.clone(), old.clone(), new.inline(), old.inline()])
}

async fn send(guest: &HttpGuest, path: &str) -> Response<ResponseBody> {
    guest.handle(Request::get(path).header("host", "example.com").body(Full::<Bytes>::default()).unwrap()).await
}

/// The status and the whole body; `None` if the body broke off.
async fn get(guest: &HttpGuest, path: &str) -> (u16, Option<String>) {
    let response = send(guest, path).await;
    let status = response.status().as_u16();
    (status, response.collect().await.ok().map(|body| String::from_utf8(body.to_bytes().into()).unwrap()))
}

fn ok(text: &str) -> (u16, Option<String>) {
    (200, Some(text.to_owned()))
}

#[tokio::test]
async fn http_guest_knows_the_host_and_sends_large_responses() {
    let (_runtime, guests) = both().await;
    for guest in &guests {
        assert_eq!(get(guest, "/hello").await, ok("hello from example.com"));
        assert_eq!(get(guest, "/big/3000000").await.1.unwrap().len(), 3_000_000);
        let without_host = guest.handle(Request::get("/hello").body(Full::<Bytes>::default()).unwrap()).await;
        assert_eq!(without_host.status(), 400);
    }
}

#[tokio::test]
async fn http_guest_that_is_inline_has_ended_with_a_short_response_of_known_length() {
    use http_body::Body as _;
    let (_runtime, [_, _, new, old]) = both().await;
    for guest in [new, old] {
        // On a busy machine, a guest can yield after its last byte.
        let mut whole = 0;
        for _ in 0..100 {
            let response = send(&guest, "/hello").await;
            let has_ended = guest.wait_idle().now_or_never().is_some();
            whole += u32::from(has_ended && response.body().size_hint().exact() == Some(22));
            assert_eq!(response.collect().await.unwrap().to_bytes(), "hello from example.com");
        }
        assert!(whole > 0);
        let head = guest.handle(Request::head("http://example.com/hello").body(String::new()).unwrap()).await;
        assert_eq!(head.body().size_hint().exact(), None);
    }
}

#[tokio::test]
async fn http_guests_of_two_runtimes_share_locks_and_caches() {
    let server = Server::start().unwrap();
    let (one, two) = (runtime(&server.url()).await, runtime(&server.url()).await);
    let guests = [load(&one, "test-http").await, load(&two, "test-http").await, load(&two, "test-http-0-2").await];
    let counts = join_all((0..18).map(|n| get(&guests[n % 3], "/count/home"))).await;
    let mut counts: Vec<u8> = counts.into_iter().map(|(_, count)| count.unwrap().parse().unwrap()).collect();
    counts.sort_unstable();
    assert_eq!(counts, (1..=18).collect::<Vec<_>>());
}

#[tokio::test]
async fn http_guest_is_refused_an_overloaded_lock_before_its_response_is_due() {
    let (runtime, limit) = (runtime("memory:").await, Duration::from_secs(4));
    let guest = load_under(&runtime, "test-http", limited(CallLimits::default().http_response(limit))).await;
    let (status, text) = call_in_overload(&runtime, limit, async || get(&guest, "/stall/busy").await).await;
    assert!(status == 503 && text.as_ref().unwrap().contains("the lock \"busy\" is overloaded"), "{status}: {text:?}");
}

#[tokio::test]
async fn http_guest_echoes_a_body_up_to_its_limit() {
    let runtime = runtime("memory:").await;
    let guest = load_under(&runtime, "test-http", limited(CallLimits::default().http_body(100_000))).await;
    let echo = async |sizes: &[usize], known: bool| {
        let frames = sizes.iter().map(|size| Ok::<_, std::io::Error>(http_body::Frame::data(Bytes::from(vec![b'x'; *size]))));
        let body = StreamBody::new(futures_util::stream::iter(frames.collect::<Vec<_>>()));
        let request = Request::post("http://example.com/echo");
        let response = if known {
            guest.handle(request.body(Full::from(vec![b'x'; sizes.iter().sum()])).unwrap()).await
        } else {
            guest.handle(request.body(body).unwrap()).await
        };
        let status = response.status().as_u16();
        (status, response.collect().await.map_or(0, |body| body.to_bytes().len()))
    };
    assert_eq!(echo(&[40_000, 60_000], false).await, (200, 100_000));
    assert_eq!(echo(&[100_001], true).await.0, 413);
    assert_eq!(echo(&[60_000, 60_000], false).await.0, 413);
}

#[tokio::test]
async fn http_guest_that_fails_gives_an_error_and_harms_no_other_request() {
    let (_runtime, guests) = both().await;
    assert_eq!(get(&guests[0], "/refuse").await.0, 500);
    assert_eq!(get(&guests[1], "/nothing").await.0, 500, "no response at all");
    for guest in &guests {
        let answers = join_all((0..100).map(|n| get(guest, if n == 50 { "/trap" } else { "/hello" }))).await;
        assert_eq!(answers.iter().filter(|answer| **answer == ok("hello from example.com")).count(), 99);
        assert_eq!(answers[50].0, 500);
        let (status, body) = get(guest, "/trap-later").await;
        assert_eq!((status, body), (200, None), "the response breaks off");
    }
}

#[tokio::test]
async fn http_guest_that_does_not_respond_in_time_is_ended() {
    let runtime = runtime("memory:").await;
    let _guard = runtime.locks().lock("busy").try_acquire().await.unwrap().unwrap();
    let guest = load_under(&runtime, "test-http", limited(CallLimits::default().http_response(Duration::from_millis(300)))).await;
    for guest in [guest.inline(), guest] {
        for path in ["/loop", "/wait/busy"] {
            assert_eq!(get(&guest, path).await.0, 504, "{path}");
        }
        tokio::time::timeout(Duration::from_secs(30), guest.wait_idle()).await.unwrap();
    }
}

#[tokio::test]
async fn http_response_that_has_begun_outlives_its_time_limit_among_guests_that_compute() {
    const LIMIT: Duration = Duration::from_secs(4);
    let runtime = runtime("memory:").await;
    let guest = load_under(&runtime, "test-http", limited(CallLimits::default().http_response(LIMIT))).await;
    // After this request, the next one begins in the scheduler.
    assert_eq!(get(&guest, "/loop").await.0, 504);
    let response = send(&guest, "/big/3000000").await;
    tokio::time::sleep(LIMIT + Duration::from_secs(1)).await;
    assert_eq!(response.collect().await.unwrap().to_bytes().len(), 3_000_000);
}

#[tokio::test]
async fn http_responses_that_have_begun_are_no_backlog_for_new_requests() {
    const STEPS: u128 = 10_000_000;
    const LIMIT: Duration = Duration::from_secs(8);
    let runtime = runtime("memory:").await;
    let sample = load(&runtime, "test-http").await;
    let (_, usage) = CallMeter::default().measure(get(&sample, &format!("/export/{STEPS}"))).await;
    let export = format!("/export/{}", STEPS * Duration::from_millis(400).as_nanos() / usage.processor_time.as_nanos());
    let policy = limited(CallLimits::default().http_response(LIMIT)).tenant_quotas(TenantQuotas::default().cores(0.25));
    let guest = load_under(&runtime, "test-http", policy).await;
    // The scheduler learns the cost of an export. Twenty of them then need four times the limit.
    assert_eq!(get(&guest, &export).await, ok("first last"));
    let exports = join_all((0..20).map(|_| get(&guest, &export)));
    let later = async {
        tokio::time::sleep(LIMIT / 2).await;
        send(&guest, &export).await.status()
    };
    tokio::select! {
        ends = exports => panic!("{ends:?}"),
        status = later => assert_eq!(status, 200),
    }
}

#[tokio::test]
async fn http_request_over_the_limit_is_told_to_come_again() {
    let runtime = runtime("memory:").await;
    let guard = runtime.locks().lock("busy").try_acquire().await.unwrap().unwrap();
    let limits = CallLimits::default().http_concurrency(2).http_wait(Duration::from_millis(200));
    let guest = load_under(&runtime, "test-http", limited(limits)).await;
    let release = async {
        // Both turns are taken, until the lock is free.
        let third = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            send(&guest, "/hello").await
        };
        let third = third.await;
        assert_eq!((third.status().as_u16(), &third.headers()["retry-after"]), (503, &http::HeaderValue::from_static("1")));
        guard.release().await.unwrap();
    };
    let (first, second, ()) = tokio::join!(get(&guest, "/wait/busy"), get(&guest, "/wait/busy"), release);
    assert_eq!((first, second), (ok("waited"), ok("waited")));
    assert_eq!(get(&guest, "/hello").await.0, 200);
}

#[tokio::test]
async fn http_client_that_leaves_ends_its_guest() {
    let runtime = runtime("memory:").await;
    let guard = runtime.locks().lock("busy").try_acquire().await.unwrap().unwrap();
    let guest = load_under(&runtime, "test-http", limited(CallLimits::default().http_concurrency(1))).await;
    for guest in [guest.inline(), guest] {
        assert!(tokio::time::timeout(Duration::from_millis(300), get(&guest, "/wait/busy")).await.is_err());
        assert_eq!(get(&guest, "/hello").await.0, 200, "its turn is free");
        let unread = send(&guest, "/big/100000000").await;
        drop(unread);
        assert_eq!(get(&guest, "/hello").await.0, 200, "its turn is free");
    }
    guard.release().await.unwrap();
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "busy").await);
}

#[tokio::test]
async fn http_guest_releases_its_locks_after_each_request() {
    let runtime = runtime("memory:").await;
    let guest = load(&runtime, "test-http").await;
    for _ in 0..2 {
        assert_eq!(tokio::time::timeout(Duration::from_secs(30), get(&guest, "/hold/kept")).await.unwrap(), ok("held"));
    }
    guest.wait_idle().await;
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "kept").await);
}

/// The handlers of WASI 0.3 and 0.2, with reuse.
async fn both_reused() -> (Runtime, [HttpGuest; 4]) {
    let runtime = runtime("memory:").await;
    let load = |package| load_under(&runtime, package, limited(CallLimits::default()).reuse(u32::MAX));
    let (new, old) = ("test-http", "test-http-0-2");
    let guests = [load(new).await, load(old).await, load(new).await.inline(), load(old).await.inline()];
    (runtime, guests)
}

/// How often the instance that gets the next request has been asked this.
async fn served(guest: &HttpGuest) -> u32 {
    guest.wait_idle().await;
    let count = get(guest, "/served").await.1.unwrap().parse().unwrap();
    guest.wait_idle().await;
    count
}

#[tokio::test]
async fn http_guest_with_reuse_serves_a_thousand_requests_in_one_instance() {
    let (_runtime, guests) = both_reused().await;
    // Each guest is finished before the next, because an instance ends after 10 s without a request.
    for (guest, is_0_3) in guests.iter().zip([true, false, true, false]) {
        for count in 1..=1_000 {
            assert_eq!(served(guest).await, count);
        }
        assert_eq!(get(guest, "/big/3000000").await.1.unwrap().len(), 3_000_000);
        guest.wait_idle().await;
        assert_eq!(get(guest, "/count/home").await.0, 200);
        guest.wait_idle().await;
        let unread = guest.handle(Request::post("http://example.com/hello").body("unread".to_owned()).unwrap()).await;
        unread.collect().await.unwrap();
        assert_eq!(served(guest).await, 1_001);
        if is_0_3 {
            let echo = guest.handle(Request::post("http://example.com/echo").body("read".to_owned()).unwrap()).await;
            assert_eq!(echo.collect().await.unwrap().to_bytes(), "read");
        } else {
            // A guard that was released holds nothing.
            assert_eq!(get(guest, "/keep-released/job").await, ok("kept"));
        }
        assert_eq!(served(guest).await, 1_002);
    }
}

#[tokio::test]
async fn http_guest_with_reuse_ends_an_instance_that_fails_or_keeps_a_part_of_its_request() {
    let (runtime, [new, old, new_inline, old_inline]) = both_reused().await;
    let of_both = ["/trap", "/trap-later", "/keep-request", "/keep-response"];
    let (of_new, of_old) = (&["/refuse", "/exit-later/10", "/hold/kept"][..], &["/nothing"][..]);
    for (guest, own) in [(&new, of_new), (&old, of_old), (&new_inline, of_new), (&old_inline, of_old)] {
        assert_eq!(served(guest).await, 1);
        for path in of_both.iter().chain(own) {
            let request = Request::post(format!("http://example.com{path}")).body("a body".to_owned()).unwrap();
            let ended = async { drop(guest.handle(request).await.collect().await) };
            tokio::time::timeout(Duration::from_secs(30), ended).await.expect(path);
            assert_eq!(served(guest).await, 1, "{path}");
        }
    }
    runtime.wait_idle().await;
    assert!(!is_locked(&runtime, "kept").await);
    drop(send(&new, "/big/100000000").await);
    assert_eq!(served(&new).await, 1, "the client has left");
}

#[tokio::test]
async fn http_guest_goes_on_after_the_last_byte_of_its_content_length() {
    let (_runtime, [.., guest]) = both_reused().await;
    assert_eq!(served(&guest).await, 1);
    // A server does not ask for the end of such a body.
    let mut body = send(&guest, "/announced").await.into_body();
    assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "ok");
    drop(body);
    guest.wait_idle().await;
    assert_eq!(served(&guest).await, 2);
}

#[tokio::test]
async fn http_guest_goes_on_after_it_has_broken_its_response_off() {
    let (_runtime, [.., guest]) = both_reused().await;
    assert_eq!(served(&guest).await, 1);
    assert_eq!(get(&guest, "/give-up").await, (200, None));
    guest.wait_idle().await;
    assert_eq!(served(&guest).await, 2);
}

#[tokio::test]
async fn http_guest_with_reuse_keeps_an_instance_until_its_work_after_the_response_ends() {
    let runtime = runtime("memory:").await;
    let reused = |limits| limited(limits).reuse(u32::MAX);
    let tenant = unlisted(&runtime, reused(CallLimits::default()));
    let guest = tenant.load_http(compiled("test-http")).await.unwrap();
    // New settings mean new instances.
    for guest in [guest.with_settings(GuestRun::default()).inline(), guest] {
        let guard = runtime.locks().lock("busy").acquire().await.unwrap();
        tenant.set_policy(reused(CallLimits::default().http_response(Duration::from_secs(2)))).unwrap();
        assert_eq!(served(&guest).await, 1);
        for path in ["/wait-later/busy", "/wait/busy"] {
            get(&guest, path).await;
            assert_eq!(served(&guest).await, 1, "{path} has timed out");
        }
        tenant.set_policy(reused(CallLimits::default())).unwrap();
        assert_eq!(served(&guest).await, 1);
        assert_eq!(get(&guest, "/wait-later/busy").await, ok("later"));
        assert_eq!(get(&guest, "/served").await, ok("1"), "the first instance is still busy");
        guard.release().await.unwrap();
        assert_eq!(served(&guest).await, 2);
    }
}

/// A server that answers each request with its head. Returns its port and the number of connections that it has accepted.
async fn mirror() -> (u16, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, connections) = (listener.local_addr().unwrap().port(), Arc::<AtomicUsize>::default());
    let count = Arc::clone(&connections);
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            count.fetch_add(1, Relaxed);
            tokio::spawn(async move {
                let mut head = Vec::new();
                while stream.read_buf(&mut head).await.is_ok_and(|read| read > 0) {
                    if head.ends_with(b"\r\n\r\n") {
                        let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", head.len());
                        stream.write_all(&[answer.as_bytes(), &head].concat()).await.unwrap();
                        head.clear();
                    }
                }
            });
        }
    });
    (port, connections)
}

#[tokio::test]
async fn http_guest_sends_requests_to_allowed_hosts_only() {
    let (port, _) = mirror().await;
    let (other, _) = mirror().await;
    let runtime = runtime("memory:").await;
    let policy = GuestPolicy::default().allow(format!("localhost:{port}").parse().unwrap());
    let guest = load_under(&runtime, "test-http", policy).await;
    let (status, there) = get(&guest, &format!("/fetch/http/localhost:{port}/1000")).await;
    let there = there.unwrap().to_ascii_lowercase();
    assert_eq!((status, there.lines().next()), (200, Some("get /there http/1.1")), "{there}");
    let hosts: Vec<_> = there.lines().filter(|line| line.starts_with("host:")).collect();
    assert_eq!(hosts, [format!("host: localhost:{port}")], "one, and not that of the request that came in");
    for refused in [format!("localhost:{other}"), format!("127.0.0.1:{port}"), "localhost".to_owned()] {
        let (status, why) = get(&guest, &format!("/fetch/http/{refused}/1000")).await;
        assert_eq!((status, why.as_deref()), (502, Some("ErrorCode::HttpRequestDenied")), "{refused}");
    }
}

#[tokio::test]
async fn http_guests_use_connections_again() {
    let (port, connections) = mirror().await;
    let runtime = runtime("memory:").await;
    let policy = GuestPolicy::default().allow(format!("localhost:{port}").parse().unwrap());
    let guest = load_under(&runtime, "test-http", policy).await;
    for _ in 0..500 {
        assert_eq!(get(&guest, &format!("/fetch/http/localhost:{port}/1000")).await.0, 200);
    }
    assert!(connections.load(Relaxed) < 5, "{connections:?}");
}

#[tokio::test]
async fn http_request_to_a_server_without_tls_ends_at_its_connect_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = silent.local_addr().unwrap().port();
    let runtime = runtime("memory:").await;
    let policy = GuestPolicy::default().allow(format!("localhost:{port}").parse().unwrap());
    let guest = load_under(&runtime, "test-http", policy).await;
    let fetch = format!("/fetch/https/localhost:{port}/200");
    let answer = tokio::time::timeout(Duration::from_secs(20), get(&guest, &fetch)).await.unwrap();
    assert_eq!(answer, (502, Some("ErrorCode::ConnectionTimeout".to_owned())));
}

#[tokio::test]
async fn http_guest_that_exits_after_its_response_loses_no_byte() {
    let runtime = runtime("memory:").await;
    let guest = load(&runtime, "test-http").await;
    for _ in 0..5 {
        let (status, body) = get(&guest, "/exit-later/2000000").await;
        assert_eq!((status, body.map(|body| body.len())), (200, Some(2_000_000)));
    }
}

#[tokio::test]
async fn component_without_an_http_handler_is_refused() {
    let runtime = runtime("memory:").await;
    let why = unlisted(&runtime, GuestPolicy::default()).load_http(compiled("test-probe")).await.unwrap_err().to_string();
    assert!(why.contains("wasi:cli/run") && why.contains("wasi:http/handler@0.3.0"), "{why}");
}
