//! A handler with a cache in front, and the requests to it.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use tokio::time::sleep;
use tower_layer::Layer as _;
use tower_service::Service;

use super::{HttpCache, HttpCacheLayer, HttpCacheOptions};
use crate::Caches;
use crate::store::unreliable::UnreliableStore;

mod bad_input;
mod bodies;
mod cookies;
mod freshness;
mod invalidation;
mod keys;
mod outages;
mod progress;
mod requests;
mod sharing;
mod stale;
mod storage;
mod variants;

const SECOND: Duration = Duration::from_secs(1);

type TestBody = UnsyncBoxBody<Bytes, io::Error>;

type Answer = dyn Fn(&Method, &HeaderMap) -> io::Result<Response<TestBody>> + Send + Sync;

/// A handler that takes a second, and remembers the requests that it got.
#[derive(Clone)]
struct Handler {
    answer: Arc<Answer>,
    seen: Arc<Mutex<Vec<(Method, HeaderMap)>>>,
}

impl Service<Request<TestBody>> for Handler {
    type Response = Response<TestBody>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Response<TestBody>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<TestBody>) -> Self::Future {
        let (method, headers) = (request.method().clone(), request.headers().clone());
        self.seen.lock().unwrap().push((method.clone(), headers.clone()));
        let answer = self.answer.clone();
        Box::pin(async move {
            sleep(SECOND).await;
            answer(&method, &headers)
        })
    }
}

/// One handler behind the caches of two processes.
struct Site {
    store: Arc<UnreliableStore>,
    layers: [HttpCacheLayer; 2],
    handler: Handler,
}

/// A response as a client gets it.
#[derive(Debug)]
struct Reply {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

type Headers<'a> = &'a [(&'a str, &'a str)];

impl Site {
    fn new(answer: impl Fn(&Method, &HeaderMap) -> io::Result<Response<TestBody>> + Send + Sync + 'static) -> Self {
        Self::with(HttpCacheOptions::default(), answer)
    }

    fn with(
        options: HttpCacheOptions,
        answer: impl Fn(&Method, &HeaderMap) -> io::Result<Response<TestBody>> + Send + Sync + 'static,
    ) -> Self {
        let store = Arc::new(UnreliableStore::default());
        let layer = || HttpCacheLayer::open(&Caches::new(store.clone()), "pages", options).unwrap();
        let layers = [layer(), layer()];
        Self { layers, store, handler: Handler { answer: Arc::new(answer), seen: Arc::default() } }
    }

    /// A site whose pages have these headers, and a body that says how many requests the handler has got.
    fn counting(headers: Headers<'static>) -> Self {
        let count = Arc::new(Mutex::new(0));
        Self::new(move |_, _| {
            let mut count = count.lock().unwrap();
            *count += 1;
            Ok(page(headers, &count.to_string()))
        })
    }

    fn service(&self, process: usize) -> HttpCache<Handler> {
        self.layers[process].layer(self.handler.clone())
    }

    async fn send(&self, process: usize, method: Method, uri: &str, headers: Headers<'_>) -> io::Result<Reply> {
        let mut request = Request::builder().method(method).uri(uri).header("host", "example.com");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let response = self.service(process).call(request.body(empty()).unwrap()).await?;
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        Ok(Reply { status: parts.status, headers: parts.headers, body })
    }

    /// The response to a GET in the first process.
    async fn get(&self, uri: &str, headers: Headers<'_>) -> Reply {
        self.send(0, Method::GET, uri, headers).await.unwrap()
    }

    /// How many requests the handler has got.
    fn calls(&self) -> usize {
        self.handler.seen.lock().unwrap().len()
    }

    /// The headers of the last request that the handler has got.
    fn last_request(&self) -> HeaderMap {
        self.handler.seen.lock().unwrap().last().unwrap().1.clone()
    }
}

impl Reply {
    fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    fn is_hit(&self) -> bool {
        self.header("cache-status").contains("; hit")
    }

    /// The detail of `Cache-Status`.
    fn detail(&self) -> &str {
        self.header("cache-status").split_once("detail=").map_or("", |(_, detail)| detail)
    }
}

fn empty() -> TestBody {
    Full::new(Bytes::new()).map_err(|never| match never {}).boxed_unsync()
}

fn page(headers: Headers<'_>, body: &str) -> Response<TestBody> {
    let body = Full::new(Bytes::copy_from_slice(body.as_bytes())).map_err(|never| match never {}).boxed_unsync();
    let mut response = Response::new(body);
    for (name, value) in headers {
        let value = HeaderValue::from_bytes(value.as_bytes()).unwrap();
        response.headers_mut().append(HeaderName::from_bytes(name.as_bytes()).unwrap(), value);
    }
    response
}

fn with_status(status: u16, mut response: Response<TestBody>) -> Response<TestBody> {
    *response.status_mut() = StatusCode::from_u16(status).unwrap();
    response
}

fn headers(all: Headers<'_>) -> HeaderMap {
    page(all, "").headers().clone()
}
