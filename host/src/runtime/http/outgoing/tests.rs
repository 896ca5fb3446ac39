//! Uploads against a server that breaks the usual order. `tests/requests` tries the same through the SDKs.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::*;
use crate::account::{Account, TenantQuotas};

const PATIENCE: Duration = Duration::from_mins(2);
static PART: [u8; 1 << 20] = [b'x'; 1 << 20];

/// More than the system's buffers take.
const PARTS: usize = 64;

/// A body as a guest writes it. The receiver gets the number of parts that were taken before the body was dropped.
fn written(parts: usize) -> (WasiBody, oneshot::Receiver<usize>) {
    struct Taken(AtomicUsize, Option<oneshot::Sender<usize>>);
    impl Drop for Taken {
        fn drop(&mut self) {
            let _ = self.1.take().unwrap().send(self.0.load(Relaxed));
        }
    }
    let (sender, receiver) = oneshot::channel();
    let taken = Taken(AtomicUsize::new(0), Some(sender));
    let frames = stream::iter(0..parts).map(move |_| {
        let Taken(count, _) = &taken;
        count.fetch_add(1, Relaxed);
        Ok::<_, Infallible>(Frame::data(Bytes::from_static(&PART)))
    });
    (WasiBody::new(StreamBody::new(frames).map_err(|never| match never {})), receiver)
}

fn pool() -> Arc<Pool> {
    let connections = Connections::new(&Account::new("a", TenantQuotas::default(), true, None));
    connections.pool(&HttpClient::new(false, None, None), Reach::Anywhere).unwrap()
}

async fn read_until(server: &mut TcpStream, end: &[u8]) -> Vec<u8> {
    let mut got = Vec::new();
    while !got.ends_with(end) {
        got.push(server.read_u8().await.unwrap());
    }
    got
}

/// Starts a request, and returns its task, the server's end of the connection, and the head that has arrived there.
async fn begin(method: Method, length: Option<usize>, body: WasiBody) -> (Task, TcpStream, String) {
    begin_with(RequestOptions::default(), method, length, body).await
}

async fn begin_with(options: RequestOptions, method: Method, length: Option<usize>, body: WasiBody) -> (Task, TcpStream, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = Request::builder().method(method).uri(format!("http://{}/", listener.local_addr().unwrap()));
    let request = length.into_iter().fold(request, |request, length| request.header(CONTENT_LENGTH, length)).body(body).unwrap();
    let task = tokio::spawn(send(pool(), request, options, Arc::default()));
    let mut server = listener.accept().await.unwrap().0;
    let head = read_until(&mut server, b"\r\n\r\n").await;
    (task, server, String::from_utf8(head).unwrap())
}

type Task = tokio::task::JoinHandle<Result<Response<WasiBody>, Error>>;

/// Waits until the client has closed its socket. Reading would end the stall, so the server writes until the system refuses that.
async fn is_closed(mut server: TcpStream) -> bool {
    let probing = async {
        while server.write_all(b"H").await.is_ok() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, probing).await.is_ok()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems may drop what has arrived before a reset")]
async fn socket_leaves_a_reset_to_its_reader() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = socket::Socket::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
    let mut server = listener.accept().await.unwrap().0;
    client.write_all(b"unread").await.unwrap();
    server.peek(&mut [0]).await.unwrap();
    server.write_all(b"answer").await.unwrap();
    drop(server);
    for _ in 0..PARTS {
        client.write_all(&PART).await.unwrap();
    }
    let mut answer = Vec::new();
    assert_eq!(client.read_to_end(&mut answer).await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    assert_eq!(answer, b"answer");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems may drop what has arrived before a reset")]
async fn refusal_of_an_upload_arrives_although_the_server_resets_the_connection() {
    let (body, taken) = written(PARTS);
    let (task, mut server, _) = begin(Method::POST, Some(PARTS << 20), body).await;
    server.write_all(b"HTTP/1.1 401 No\r\ncontent-length: 3\r\n\r\nwho").await.unwrap();
    drop(server);
    let response = task.await.unwrap().unwrap();
    assert_eq!(response.status(), 401);
    assert_eq!((response.collect().await.unwrap().to_bytes(), taken.await.unwrap()), ("who".into(), PARTS));
}

#[tokio::test]
async fn refusal_ends_a_stalled_upload_before_its_guest_looks_at_it() {
    for (length, parts) in [(Some(PARTS << 20), PARTS), (None, usize::MAX)] {
        let (body, taken) = written(parts);
        let (task, mut server, _) = begin(Method::POST, length, body).await;
        server.write_all(b"HTTP/1.1 413 No\r\ncontent-length: 3\r\n\r\nbig").await.unwrap();
        let taken = timeout(PATIENCE, taken).await.unwrap().unwrap();
        assert_eq!(taken == PARTS, length.is_some(), "only a body with a length is discarded to its end");
        assert!(is_closed(server).await);
        assert_eq!(task.await.unwrap().unwrap().collect().await.unwrap().to_bytes(), "big");
    }
}

#[tokio::test]
async fn upload_goes_on_after_an_early_success() {
    let (task, mut server, _) = begin(Method::PUT, Some(PARTS << 20), written(PARTS).0).await;
    server.write_all(b"HTTP/1.1 202 Yes\r\ncontent-length: 0\r\n\r\n").await.unwrap();
    drop(task.await.unwrap().unwrap());
    let received = tokio::io::copy(&mut server.take((PARTS << 20) as u64), &mut tokio::io::sink()).await.unwrap();
    assert_eq!(received, (PARTS << 20) as u64);
}

#[tokio::test]
async fn upload_that_stalls_after_an_answer_fails_at_its_timeout() {
    for answer in [
        "202 Yes\r\ncontent-length: 0\r\n\r\n",
        "200 Yes\r\ncontent-length: 2\r\n\r\nok",
        "413 No\r\ncontent-length: 200000\r\n\r\n",
    ] {
        let options = RequestOptions { first_byte_timeout: Some(Duration::from_secs(1)), ..RequestOptions::default() };
        // The upload begins after the answer, so only the timeout after the head can end it.
        let ((body, taken), (answered, has_answer)) = (written(PARTS), oneshot::channel::<()>());
        let body = StreamBody::new(stream::once(has_answer).filter_map(async |_| None).chain(BodyStream::new(body)));
        let (task, mut server, _) = begin_with(options, Method::POST, Some(PARTS << 20), WasiBody::new(body)).await;
        server.write_all(format!("HTTP/1.1 {answer}").as_bytes()).await.unwrap();
        let response = task.await.unwrap().unwrap();
        drop(answered);
        assert!(timeout(PATIENCE, taken).await.unwrap().unwrap() < PARTS, "the guest's writes have to fail");
        assert!(is_closed(server).await);
        assert!(matches!(response.collect().await, Err(Error::ConnectionWriteTimeout)), "{answer}");
    }
}

#[tokio::test]
async fn abort_closes_the_connection_of_a_stalled_upload() {
    let (task, server, _) = begin(Method::POST, Some(PARTS << 20), written(PARTS).0).await;
    sleep(Duration::from_millis(100)).await;
    task.abort();
    assert!(is_closed(server).await);
}

#[tokio::test]
async fn empty_body_is_framed_as_servers_expect() {
    for (method, body, framing) in [
        (Method::DELETE, written(0).0, None),
        (Method::OPTIONS, written(0).0, None),
        (Method::DELETE, written(1).0, Some("transfer-encoding: chunked")),
        (Method::POST, WasiBody::default(), Some("content-length: 0")),
        (Method::GET, WasiBody::default(), None),
        (Method::GET, written(0).0, None),
    ] {
        let (_task, _server, head) = begin(method, None, body).await;
        assert_eq!(head.lines().find(|line| line.starts_with("transfer-") || line.starts_with("content-")), framing, "{head}");
    }
}

#[tokio::test]
async fn upload_that_breaks_after_an_early_success_fails_its_writes_and_its_result() {
    let (body, taken) = written(PARTS);
    let (task, mut server, _) = begin(Method::PUT, Some(PARTS << 20), body).await;
    server.write_all(b"HTTP/1.1 200 Yes\r\ncontent-length: 0\r\n\r\n").await.unwrap();
    let response = task.await.unwrap().unwrap();
    drop(server);
    assert!(timeout(PATIENCE, taken).await.unwrap().unwrap() < PARTS, "the guest's writes have to fail");
    let result = response.extensions().get::<Delivery>().unwrap().clone().result().await;
    assert!(matches!(result, Err(Error::ConnectionTerminated)), "{result:?}");
}

#[tokio::test]
async fn get_with_a_late_body_is_sent_once_in_chunks() {
    let (writes, content) = oneshot::channel::<Bytes>();
    let body = StreamBody::new(stream::once(content).map(|content| Ok(Frame::data(content.unwrap()))));
    let (task, mut server, head) = begin(Method::GET, None, WasiBody::new(body)).await;
    assert!(head.contains("transfer-encoding: chunked"), "{head}");
    writes.send("query".into()).unwrap();
    let mut chunks = [0; 15];
    server.read_exact(&mut chunks).await.unwrap();
    assert_eq!(&chunks, b"5\r\nquery\r\n0\r\n\r\n");
    // The listener is closed, so a second attempt would be refused.
    drop(server);
    assert!(matches!(task.await.unwrap(), Err(Error::ConnectionTerminated)));
}

#[tokio::test]
async fn get_that_is_sent_again_reports_no_lost_upload() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = Request::get(format!("http://{}/", listener.local_addr().unwrap())).body(WasiBody::default()).unwrap();
    let task = tokio::spawn(send(pool(), request, RequestOptions::default(), Arc::default()));
    for answer in ["", "HTTP/1.1 204 Yes\r\n\r\n"] {
        let mut server = listener.accept().await.unwrap().0;
        read_until(&mut server, b"\r\n\r\n").await;
        server.write_all(answer.as_bytes()).await.unwrap();
    }
    let response = task.await.unwrap().unwrap();
    assert!(response.status() == 204 && response.extensions().get::<Delivery>().is_none());
}

#[tokio::test]
async fn headers_of_a_reply_keep_no_buffer_of_their_connection() {
    let (task, mut server, _) = begin(Method::GET, None, WasiBody::default()).await;
    server.write_all(b"HTTP/1.1 204 Yes\r\na: 1\r\nb: 2\r\n\r\n").await.unwrap();
    let response = task.await.unwrap().unwrap();
    let [a, b] = ["a", "b"].map(|name| response.headers()[name].as_bytes().as_ptr().addr());
    assert_ne!(b.wrapping_sub(a), "1\r\nb: ".len(), "the values are parts of the bytes that were read");
}

/// A frame of HTTP/2 for the first stream, or for the connection.
fn frame(kind: u8, flags: u8, stream: u8, content: &[u8]) -> Vec<u8> {
    [&[0, 0, u8::try_from(content.len()).unwrap(), kind, flags, 0, 0, 0, stream], content].concat()
}

/// Accepts a connection of HTTP/2, and reads until its request has this content.
async fn accept_http_2(listener: &TcpListener, content: &[u8]) -> TcpStream {
    let mut server = listener.accept().await.unwrap().0;
    server.write_all(&frame(4, 0, 0, &[])).await.unwrap();
    read_until(&mut server, content).await;
    // The client's window applies only once its settings are acknowledged.
    server.write_all(&frame(4, 1, 0, &[])).await.unwrap();
    server
}

fn begin_grpc(listener: &TcpListener) -> Task {
    begin_grpc_with(listener, b"order")
}

fn begin_grpc_with(listener: &TcpListener, content: &[u8]) -> Task {
    let request = Request::post(format!("http://{}/", listener.local_addr().unwrap())).header("content-type", "application/grpc");
    let parts: Vec<_> = content.chunks(1_000).map(Bytes::copy_from_slice).collect();
    let body = StreamBody::new(stream::iter(parts).map(|part| Ok(Frame::data(part)))).boxed_unsync();
    tokio::spawn(send(pool(), request.body(body).unwrap(), RequestOptions::default(), Arc::default()))
}

#[tokio::test]
async fn post_is_sent_again_only_if_goaway_says_that_it_was_not_begun() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let task = begin_grpc(&listener);
    for last_begun in [0, 1] {
        let mut server = accept_http_2(&listener, b"order").await;
        server.write_all(&frame(7, 0, 0, &[0, 0, 0, last_begun, 0, 0, 0, 0])).await.unwrap();
        server.shutdown().await.unwrap();
        let _ = server.read_to_end(&mut Vec::new()).await;
    }
    // A third attempt would get no answer.
    assert!(matches!(timeout(PATIENCE, task).await.unwrap().unwrap(), Err(Error::ConnectionTerminated)));
}

#[tokio::test]
async fn unread_events_wait_in_the_connection_and_all_arrive() {
    // Read at once, they would take 90 MB.
    const EVENTS: usize = 350_000;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let task = begin_grpc(&listener);
    let mut server = accept_http_2(&listener, b"order").await;
    tokio::spawn(async move {
        let reply = [frame(1, 4, 1, &[0x88]), frame(0, 0, 1, b"x").repeat(EVENTS), frame(0, 1, 1, &[])].concat();
        server.write_all(&reply).await.unwrap();
        server.read_to_end(&mut Vec::new()).await
    });
    let mut body = task.await.unwrap().unwrap().into_body();
    let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(first.len() + body.collect().await.unwrap().to_bytes().len(), EVENTS);
}

#[tokio::test]
async fn upload_over_http_2_goes_on_behind_many_unread_events() {
    // The upload needs a larger window, which arrives after the events.
    const UPLOAD: usize = 100_000;
    let (events, event) = (3_000, [b'x'; 100]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let task = begin_grpc_with(&listener, &[&b"order"[..], &PART[..UPLOAD], b"end"].concat());
    let mut server = accept_http_2(&listener, b"order").await;
    let window = |stream| frame(8, 0, stream, &(1_u32 << 20).to_be_bytes());
    let reply = [frame(1, 4, 1, &[0x88]), frame(0, 0, 1, &event).repeat(events), window(0), window(1), frame(0, 1, 1, &[])];
    server.write_all(&reply[..4].concat()).await.unwrap();
    let response = task.await.unwrap().unwrap();
    timeout(PATIENCE, read_until(&mut server, b"end")).await.unwrap();
    server.write_all(&reply[4]).await.unwrap();
    assert_eq!(response.collect().await.unwrap().to_bytes().len(), events * event.len());
}

/// Leaves this many idle connections in a pool, after replies of this size. Returns the server's ends.
async fn idle_connections(listener: &TcpListener, pool: &Arc<Pool>, count: usize, size: usize) -> Vec<TcpStream> {
    let (tasks, mut servers): (Vec<_>, _) = ((0..count).map(|_| begin_post(listener, pool)).collect(), Vec::new());
    for _ in 0..count {
        servers.push(listener.accept().await.unwrap().0);
    }
    for server in &mut servers {
        read_until(server, b"\r\n\r\n").await;
        let head = format!("HTTP/1.1 200 Yes\r\ncontent-length: {size}\r\n\r\n");
        server.write_all(&[head.as_bytes(), &PART[..size]].concat()).await.unwrap();
    }
    for task in tasks {
        task.await.unwrap().unwrap().collect().await.unwrap();
    }
    // A connection is ready a moment after its reply.
    sleep(Duration::from_millis(100)).await;
    servers
}

fn begin_post(listener: &TcpListener, pool: &Arc<Pool>) -> Task {
    let request = Request::post(format!("http://{}/", listener.local_addr().unwrap())).body(WasiBody::default());
    tokio::spawn(send(Arc::clone(pool), request.unwrap(), RequestOptions::default(), Arc::default()))
}

/// Waits until exactly this many are open. They close by themselves only later.
async fn until_open(mut servers: Vec<TcpStream>, count: usize) {
    let closing = async {
        loop {
            sleep(Duration::from_millis(10)).await;
            servers.retain(|server| server.try_read(&mut [0; 1_024]).map_or(true, |bytes| bytes > 0));
            if servers.len() <= count {
                break;
            }
        }
    };
    timeout(Duration::from_secs(20), closing).await.unwrap();
    assert_eq!(servers.len(), count);
}

#[tokio::test]
async fn request_without_an_answer_ends_the_connections_that_were_idle_before_it() {
    let (listener, pool) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), pool());
    let servers = idle_connections(&listener, &pool, 5, 2).await;
    let task = begin_post(&listener, &pool);
    futures_util::future::select_all(servers.iter().map(|server| Box::pin(async { server.peek(&mut [0]).await })))
        .await
        .0
        .unwrap();
    task.abort();
    until_open(servers, 0).await;
}

#[tokio::test]
async fn pool_keeps_few_connections_whose_buffers_have_grown() {
    for (size, kept) in [(1_000, 40), (40_000, 32)] {
        let (listener, pool) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), pool());
        let servers = idle_connections(&listener, &pool, 40, size).await;
        until_open(servers, kept).await;
    }
}
