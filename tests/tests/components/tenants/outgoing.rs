//! What guests reach under a pattern, and the platform's layer around their requests.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bellwether::runtime::{CallLimits, Caller, GuestPolicy, OutgoingBody, OutgoingError, OutgoingHttp};
use bellwether::{GuestError, Runtime};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tower::layer::layer_fn;
use tower::{BoxError, ServiceExt as _, service_fn};

use super::harness::{KINDS, Kind, build, runtime, until, until_held};
use crate::compiled::compiled;
use crate::fixtures::granted;

/// The port of a server that answers 204, and what it has read from each connection.
async fn server() -> (u16, UnboundedReceiver<String>) {
    let (listener, (sender, heads)) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), unbounded_channel());
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") && stream.read_buf(&mut head).await.is_ok_and(|read| read > 0) {}
            sender.send(String::from_utf8(head).unwrap()).unwrap();
            _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await;
        }
    });
    (port, heads)
}

fn allowing(host: &str) -> GuestPolicy {
    granted().allow(host.parse().unwrap())
}

type Answer = Result<Response<OutgoingBody>, BoxError>;

async fn with_layer<F: Future<Output = Answer> + Send + 'static>(
    answer: impl Fn(Request<OutgoingBody>, OutgoingHttp) -> F + Clone + Send + Sync + 'static,
) -> Runtime {
    let layer = layer_fn(|inner: OutgoingHttp| {
        let answer = answer.clone();
        service_fn(move |request| answer(request, inner.clone()))
    });
    build(Runtime::builder().outgoing_http_layer(layer)).await
}

#[tokio::test]
async fn any_guest_reaches_nothing_inside_under_a_pattern() {
    let (runtime, (port, mut heads)) = (runtime().await, server().await);
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", allowing("*:*")).await;
        for host in ["127.0.0.1", "[::ffff:127.0.0.1]", "[::1]"] {
            guest.is_refused(&format!("fetch {host}:{port}"), &["HttpRequestDenied"]).await;
        }
        guest.is_refused(&format!("connect 127.0.0.1:{port}"), &["PermissionDenied"]).await;
        for host in ["2130706433", "127.1", "0x7f.0.0.1"] {
            guest.is_refused(&format!("fetch {host}:{port}"), &["HttpRequestDenied"]).await;
        }
        guest.is_refused(&format!("fetch localhost:{port}"), &["DestinationIpProhibited"]).await;
        assert_ne!(guest.call(&format!("connect localhost:{port}")).await.unwrap(), "ok");
        assert!(heads.is_empty(), "{kind:?}");

        tenant.set_policy(allowing("*:*").allow(format!("localhost:{port}").parse().unwrap())).unwrap();
        guest.answers(&format!("connect localhost:{port}; fetch localhost:{port}"), "204").await;
        assert!(heads.recv().await.unwrap().is_empty() && heads.recv().await.unwrap().starts_with("GET / "));
    }
}

#[tokio::test]
async fn any_guest_without_sockets_still_sends_requests() {
    let (runtime, (port, mut heads)) = (build(Runtime::builder().allow_sockets(false)).await, server().await);
    let mut whole = granted();
    whole.grant.network = true;
    for kind in KINDS {
        for (name, policy) in [("one", allowing(&format!("127.0.0.1:{port}"))), ("all", whole.clone())] {
            let (_, guest) = kind.add(&runtime, name, policy).await;
            guest.is_refused(&format!("connect 127.0.0.1:{port}"), &["PermissionDenied"]).await;
            guest.answers(&format!("fetch 127.0.0.1:{port}"), "204").await;
            assert!(heads.recv().await.unwrap().starts_with("GET / "), "{kind:?}");
        }
    }
}

#[tokio::test]
async fn layer_adds_the_credential_of_each_caller() {
    let (port, mut heads) = server().await;
    let runtime = with_layer(async |mut request, inner| {
        let credential = format!("key-of-{}", request.extensions().get::<Caller>().unwrap().tenant());
        request.headers_mut().insert("authorization", credential.parse()?);
        Ok(inner.oneshot(request).await?)
    })
    .await;
    let policy = allowing(&format!("127.0.0.1:{port}"));
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        guest.answers(&format!("fetch 127.0.0.1:{port}"), "204").await;
        assert!(heads.recv().await.unwrap().contains(&format!("authorization: key-of-{}\r\n", tenant.id())));
    }
    let handler = runtime.tenant("wasi-0-3", policy).unwrap().load_http(compiled("test-http")).await.unwrap();
    for _ in 0..1_000 {
        let request = Request::get(format!("http://shop.test/fetch/http/127.0.0.1:{port}/60000")).body(String::new());
        assert_eq!(handler.handle(request.unwrap()).await.status(), 200);
        assert!(heads.recv().await.unwrap().contains("authorization: key-of-wasi-0-3\r\n"));
    }
}

#[tokio::test]
async fn layer_answers_and_refuses_within_the_hosts_of_the_policy() {
    let (port, heads) = server().await;
    let runtime = with_layer(move |mut request, inner| async move {
        match request.uri().host().unwrap() {
            "answered.test" | "other.example" => Ok(Response::builder().status(201).body(OutgoingBody::default())?),
            "refused.test" => Err(OutgoingError::HttpRequestDenied.into()),
            "failed.test" => Err("the vault has refused s3cret".into()),
            "redirected.test" => {
                *request.uri_mut() = format!("http://127.0.0.1:{port}/").parse()?;
                Ok(inner.oneshot(request).await?)
            }
            _ => Ok(inner.oneshot(Request::get(format!("http://127.0.0.1:{port}/")).body(String::new())?).await?),
        }
    })
    .await;
    let (_, guest) = Kind::Plugin.add(&runtime, "shop", allowing("*.test:80")).await;
    guest.answers("fetch answered.test", "201").await;
    for host in ["other.example", "refused.test", "redirected.test"] {
        guest.is_refused(&format!("fetch {host}"), &["HttpRequestDenied"]).await;
    }
    guest.is_refused("fetch without-extensions.test", &["ConfigurationError"]).await;
    let failed = guest.call("fetch failed.test").await.unwrap();
    assert!(failed.contains("InternalError") && !failed.contains("s3cret"), "{failed}");
    guest.is_refused("trace answered.test", &["HttpRequestDenied"]).await;
    assert!(heads.is_empty());
}

#[tokio::test]
async fn layer_that_hangs_ends_with_the_deadline_or_the_host() {
    let alive = Arc::new(());
    let counted = Arc::downgrade(&alive);
    let runtime = with_layer(move |request, _| {
        let alive = counted.upgrade();
        async move {
            if request.uri().host() == Some("head.test") {
                pending::<()>().await;
            }
            drop(alive);
            let frames = futures_util::stream::pending::<Result<http_body::Frame<Bytes>, OutgoingError>>();
            Ok(Response::new(StreamBody::new(frames).boxed_unsync()))
        }
    })
    .await;
    let hurried = allowing("*.test:80").call_limits(CallLimits::default().deadline(Duration::from_secs(1)));
    let (_, guest) = Kind::Plugin.add(&runtime, "hurried", hurried).await;
    assert!(matches!(guest.call("fetch head.test").await, Err(GuestError::Deadline { .. })));
    until("the end of the layer's work", async || Arc::strong_count(&alive) == 1).await;

    let (tenant, guest) = Kind::Plugin.add(&runtime, "patient", allowing("*.test:80")).await;
    let (head, body) = (guest.spawn("fetch head.test"), guest.spawn("download body.test begun"));
    until_held(&runtime, &tenant, "begun").await;
    until("the request", async || Arc::strong_count(&alive) == 2).await;
    tenant.set_policy(granted()).unwrap();
    assert!(head.await.unwrap().unwrap().contains("HttpRequestDenied"));
    assert!(body.await.unwrap().unwrap().contains("LastOperationFailed"));
}

#[tokio::test]
async fn layer_leaves_a_guest_its_number_of_open_requests() {
    let runtime = with_layer(async |_, _| Ok(Response::new(OutgoingBody::default()))).await;
    let policy = allowing("a.test:80").call_limits(CallLimits::default().memory(8 << 20));
    let (_, guest) = Kind::Plugin.add(&runtime, "shop", policy).await;
    guest.answers(&["keep-response a.test"; 16].join(";"), "ok").await;
    guest.is_refused("repeat keep-response a.test", &["16 open requests"]).await;
}

#[tokio::test]
async fn layer_leaves_a_guest_its_short_unread_replies() {
    let (port, _heads) = server().await;
    let runtime = with_layer(async |request, inner| Ok(inner.oneshot(request).await?)).await;
    let policy = allowing(&format!("127.0.0.1:{port}")).call_limits(CallLimits::default().memory(8 << 20));
    let (_, guest) = Kind::Plugin.add(&runtime, "shop", policy).await;
    guest.answers(&vec![format!("keep-response 127.0.0.1:{port}"); 40].join(";"), "ok").await;
}
