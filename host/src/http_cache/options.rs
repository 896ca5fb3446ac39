//! How an HTTP cache behaves.

use std::time::Duration;

use crate::cache::CacheLimits;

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
    /// The largest body that is stored, in bytes. A larger one is passed on while it arrives, and never kept whole in memory. Default: 4
    /// MiB. [`CacheLimits::value_bytes`] limits the whole entry.
    pub fn max_body(mut self, bytes: usize) -> Self {
        self.max_body = bytes;
        self
    }

    /// How long a request waits for the response to another one, before the handler answers it too; how long a body can take that is
    /// stored; and how long the handler goes on with a shared or unsafe request whose client has left. Default: 30 s.
    pub fn max_wait(mut self, wait: Duration) -> Self {
        self.max_wait = wait;
        self
    }

    /// Whether this process keeps copies of the responses that it serves: see [`CacheSettings::near`](crate::cache::CacheSettings::near).
    /// Default: false.
    pub fn near(mut self, near: bool) -> Self {
        self.near = near;
        self
    }

    /// Whether clients can have the handler asked although there is a fresh response, by `no-cache`, `max-age` or `min-fresh`. Browsers do so
    /// when a page is reloaded. Default: true.
    pub fn client_refresh(mut self, allowed: bool) -> Self {
        self.client_refresh = allowed;
        self
    }

    /// Whether responses have the header `Cache-Status`. Default: true.
    pub fn cache_status(mut self, shown: bool) -> Self {
        self.cache_status = shown;
        self
    }

    /// The largest body that fits into an entry of this cache.
    pub(super) fn largest_body(&self, limits: CacheLimits) -> usize {
        // The head takes some of the entry.
        self.max_body.min(limits.value_bytes.saturating_sub(HEAD_ROOM))
    }
}

/// Room for the head of a response.
const HEAD_ROOM: usize = 64 << 10;
