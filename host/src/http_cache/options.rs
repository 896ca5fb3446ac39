//! How an HTTP cache behaves.

use std::time::Duration;

use crate::util::setters;

/// How an HTTP cache behaves, apart from what requests and responses say.
///
/// ```
/// # use std::time::Duration;
/// # use bellwether::http_cache::HttpCacheOptions;
/// let options = HttpCacheOptions::default().max_body(256 << 10).max_wait(Duration::from_secs(5)).near(true);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "options do nothing until a layer is opened with them"]
pub struct HttpCacheOptions {
    pub(super) max_body: usize,
    pub(super) max_wait: Duration,
    pub(super) near: bool,
    pub(super) client_refresh: bool,
    pub(super) cache_status: bool,
}

impl Default for HttpCacheOptions {
    fn default() -> Self {
        Self { max_body: 4 << 20, max_wait: Duration::from_secs(30), near: false, client_refresh: true, cache_status: true }
    }
}

impl HttpCacheOptions {
    setters! {
        /// The largest body that is stored, in bytes. A larger one is passed on while it arrives, and never kept whole in memory. Default: 4
        /// MiB. [`CacheLimits::value_bytes`](crate::cache::CacheLimits::value_bytes) limits the whole entry.
        max_body: usize,
        /// How long a request waits for the response to another one, before the handler answers it too; how long a body can take that is
        /// stored; and how long the handler goes on with a shared or unsafe request whose client has left. Default: 30 s.
        max_wait: Duration,
        /// Whether this process keeps copies of the responses that it serves: see [`CacheSettings::near`](crate::cache::CacheSettings::near).
        /// Default: false.
        near: bool,
        /// Whether clients can have the handler asked although there is a fresh response, by `no-cache`, `max-age` or `min-fresh`. Browsers do so
        /// when a page is reloaded. Default: true.
        client_refresh: bool,
        /// Whether responses have the header `Cache-Status`. Default: true.
        cache_status: bool,
    }
}
