//! A shared cache in front of HTTP handlers (RFC 9111), as a layer for tower services such as those of axum and hyper.
//!
//! All processes that open a layer by the same name share the responses. If many requests want a response that is not stored, one of them asks
//! the handler, and the others wait for its response. What is stored, and for how long, follows from the headers of the handler's responses.
//!
//! ```
//! use bellwether::Caches;
//! use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
//! use bellwether::store::StoreBuilder;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), bellwether::Error> {
//! let caches = Caches::new(StoreBuilder::new("memory:").open().await?);
//! let layer = HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default())?;
//! // With axum: Router::new().route("/books/{id}", get(book)).layer(layer.clone())
//!
//! // Responses with the header `Cache-Tag: author-7` are no longer served by any process.
//! layer.purge_tag("author-7").await?;
//! # Ok(())
//! # }
//! ```
//!
//! The rules are pure functions of heads and the time, each in its file. `exchange` applies them to one request.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use tower_layer::Layer;
use tower_service::Service;
use tracing::Instrument as _;

use self::entry::Entry;
use self::exchange::Exchange;
use self::lookup::ResponseStore;
use self::metrics::Metrics;
use self::uri::IgnoredParameters;
use crate::cache::{Cache, Caches};
use crate::error::Error;

mod answer;
mod body;
mod conditional;
mod date;
mod directives;
mod entry;
mod exchange;
mod fill;
mod freshness;
mod invalidation;
mod lookup;
mod metrics;
mod options;
mod outliving;
mod range;
mod request;
mod status;
mod storage;
#[cfg(test)]
mod tests;
mod uri;
mod vary;

pub use body::{BoxError, HttpCacheBody};
pub use options::HttpCacheOptions;

/// The room that the head of a response has in its entry.
const HEAD_ROOM: usize = 64 << 10;

/// Puts a cache in front of services. Cheap to clone; the clones share the cache.
#[derive(Debug, Clone)]
pub struct HttpCacheLayer {
    store: Arc<ResponseStore>,
}

/// A service behind a cache. [`HttpCacheLayer`] creates it.
///
/// A request that a stored response answers never reaches the service, and does not wait until the service is ready. The cache needs a tokio
/// runtime; elsewhere, all requests go to the service.
#[derive(Clone, derive_more::Debug)]
#[debug("HttpCache({store:?})")]
pub struct HttpCache<S> {
    store: Arc<ResponseStore>,
    service: S,
}

impl HttpCacheLayer {
    /// Opens the cache `name`, in which the responses are stored. Does not access the store.
    ///
    /// Give each service a name of its own: an entry is found by scheme, host, path and query.
    ///
    /// The cache has the compressor of its settings, except for a built-in one that is only the default of all caches.
    ///
    /// # Errors
    /// Those of [`CacheBuilder::open`](crate::cache::CacheBuilder::open). The cache has no herd protection, and stores CBOR in an envelope; a policy must not
    /// pin these to something else.
    pub fn open(caches: &Caches, name: &str, options: HttpCacheOptions) -> Result<Self, Error> {
        let cache = caches.responses(name).near(options.near).open()?;
        let max_body = options.max_body.min(cache.limits().value_bytes.saturating_sub(HEAD_ROOM));
        let metrics = Arc::new(Metrics::new(if caches.is_in_metrics(name) { name } else { "other" }));
        let ignored = IgnoredParameters::default();
        Ok(Self { store: Arc::new(ResponseStore { cache, options, max_body, ignored, metrics }) })
    }

    /// The same cache, in which these query parameters do not tell responses apart, such as `fbclid`. A name that ends in `*` stands for
    /// all that begin so. The handler does not get them with a request whose response may be for all.
    #[must_use]
    pub fn ignore_parameters(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let ignored = IgnoredParameters(names.into_iter().map(Into::into).collect());
        Self { store: Arc::new(ResponseStore { ignored, ..ResponseStore::clone(&self.store) }) }
    }

    /// The cache that has the responses, for tools that count or compare its entries. Their format is not stable.
    #[must_use]
    pub fn cache(&self) -> &Cache {
        &self.store.cache
    }

    /// Whether the value of an entry is a response. A tool tells by this that a cache is an HTTP cache.
    #[doc(hidden)]
    #[must_use]
    pub fn is_response(value: &Bytes) -> bool {
        matches!(Entry::read(value), Entry::Response(_))
    }
}

impl<S> Layer<S> for HttpCacheLayer {
    type Service = HttpCache<S>;

    fn layer(&self, service: S) -> HttpCache<S> {
        HttpCache { store: Arc::clone(&self.store), service }
    }
}

impl<S, A, B> Service<Request<A>> for HttpCache<S>
where
    S: Service<Request<A>, Response = Response<B>, Future: Send, Error: Send> + Clone + Send + 'static,
    A: Body + Send + 'static,
    B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<HttpCacheBody<B>>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    /// Always ready: a request waits for the service only if it needs it.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let (store, handler, (request, body)) = (Arc::clone(&self.store), self.service.clone(), request.into_parts());
        let (cache, method) = (&self.store.cache, request.method.as_str());
        let span = tracing::debug_span!("http_cache", cache = cache.name(), method, tenant = cache.tenant());
        Box::pin(Exchange { store, handler, request, body }.run().instrument(span))
    }
}
