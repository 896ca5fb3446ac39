//! Several requests on one connection of HTTP/2, as a proxy sends them.

use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, Request};

use super::*;

pub(super) async fn connect(serving: &Serving) -> SendRequest<Bytes> {
    let stream = tokio::net::TcpStream::connect(&serving.address).await.unwrap();
    let (sender, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    sender
}

pub(super) async fn post(sender: &SendRequest<Bytes>, path: &str, headers: HeaderMap) -> (ResponseFuture, SendStream<Bytes>) {
    let mut request = Request::post(format!("http://example.com{path}")).body(()).unwrap();
    *request.headers_mut() = headers;
    sender.clone().ready().await.unwrap().send_request(request, false).unwrap()
}

#[tokio::test]
async fn unread_upload_neither_stalls_nor_ends_the_other_requests_of_its_connection() {
    let serving = Serving::start(&["--timeout", "10m"]);
    for (frames, size) in [(100, 100_000), (65_000, 1)] {
        let sender = connect(&serving).await;
        let (_response, mut unread) = post(&sender, "/nap/500000", HeaderMap::new()).await;
        (0..frames).for_each(|_| unread.send_data(vec![0; size].into(), false).unwrap());
        // The client's frames take turns, so the first upload has filled its window before this one ends.
        let (response, mut upload) = post(&sender, "/upload", HeaderMap::new()).await;
        (0..66_000).for_each(|_| upload.send_data(vec![0; 200].into(), false).unwrap());
        upload.send_data(Bytes::new(), true).unwrap();
        assert_eq!(tokio::time::timeout(PATIENCE, response).await.unwrap().unwrap().status(), 200);
    }
}

#[tokio::test]
async fn silent_upload_does_not_end_a_slow_request_of_its_connection() {
    let serving = Serving::start(&["--idle-timeout", "2s"]);
    let sender = connect(&serving).await;
    let _silent = post(&sender, "/upload", HeaderMap::new()).await;
    let (response, mut body) = post(&sender, "/nap/4000", HeaderMap::new()).await;
    body.send_data(Bytes::new(), true).unwrap();
    assert_eq!(response.await.unwrap().status(), 200);
}
