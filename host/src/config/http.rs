//! `[http]`: which guest answers which HTTP requests.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;

use crate::error::{Error, Invalid};

/// The table `[http]`: the settings of `bellwether serve`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpConfig {
    /// The address to listen on.
    pub listen: Option<SocketAddr>,
    /// The Unix socket to listen on, in the place of an address.
    pub unix_socket: Option<PathBuf>,
    /// Whether plugins without a token are served beyond loopback.
    pub allow_anonymous: bool,
    /// How long a handler can take until its response begins.
    pub timeout: Option<Duration>,
    /// The largest body of a request, in bytes.
    pub max_body: Option<u64>,
    /// How many requests one guest handles at once.
    pub concurrency: Option<usize>,
    /// Which guest answers which requests.
    pub routes: Vec<HttpRoute>,
    /// How long a client can stand still before its connection is closed.
    pub idle_timeout: Option<Duration>,
    /// How long the server goes on accepting connections after SIGTERM.
    pub shutdown_delay: Option<Duration>,
    /// The proxies whose forwarded headers are believed.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// The settings of HTTP caches, by name.
    pub caches: BTreeMap<String, HttpCacheConfig>,
}

/// A table `[http.caches.NAME]`: the options of an HTTP cache. `None` is the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpCacheConfig {
    /// The largest body that is stored, in bytes.
    pub max_body: Option<u64>,
    /// How long a request waits for the response to another one.
    pub max_wait: Option<Duration>,
    /// Whether this process keeps copies of responses.
    pub near: Option<bool>,
    /// Whether a client's reload reaches the handler while a response is fresh.
    pub client_refresh: Option<bool>,
    /// Whether responses have the header `Cache-Status`.
    pub cache_status: Option<bool>,
    /// The query parameters that do not change a response.
    pub ignore_parameters: Vec<String>,
}

/// The address of a proxy, such as `10.0.0.7`, or a network of proxies, such as `10.0.0.0/8`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedProxy(IpNet);

impl TrustedProxy {
    /// Whether it has this address. One of IPv4 can be written as one of IPv6.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl FromStr for TrustedProxy {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        text.parse().or_else(|_| text.parse::<IpAddr>().map(|address| address.to_canonical().into())).map(Self).map_err(|_| {
            let why = "is neither an address nor a network: write 10.0.0.7 or 10.0.0.0/8, without a port".to_owned();
            Invalid::Config { what: format!("the proxy {text:?}"), why }.into()
        })
    }
}

/// An entry `[[http.route]]`: the requests that a guest answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpRoute {
    /// In lower case, and without a dot at its end.
    host: Option<String>,
    /// Segments without the slashes around them.
    pub(super) path: Vec<String>,
    guest: String,
    pub(super) is_plugin: bool,
    cache: Option<String>,
}

impl HttpRoute {
    /// Gives all requests to this guest.
    pub fn to_guest(guest: impl Into<String>) -> Self {
        Self { host: None, path: Vec::new(), guest: guest.into(), is_plugin: false, cache: None }
    }

    /// An error names the field and the problem.
    pub(super) fn new(
        host: Option<&str>,
        path: Option<&str>,
        guest: String,
        cache: Option<String>,
    ) -> Result<Self, (&'static str, &'static str)> {
        let host = host.map(checked_host).transpose().map_err(|why| ("host", why))?;
        if cache.as_deref() == Some("") {
            return Err(("cache", "is empty: name a cache, or leave it out"));
        }
        let path = path.unwrap_or("/");
        if !path.starts_with('/') {
            return Err(("path", "does not begin with a slash: write \"/shop\""));
        }
        if path.contains(['*', '?', '#']) {
            return Err(("path", "is no pattern: write \"/shop\" for that path and all paths below it"));
        }
        let path = path.split('/').filter(|segment| !segment.is_empty()).map(str::to_owned).collect();
        Ok(Self { host, path, guest, is_plugin: false, cache })
    }

    /// Keeps the responses in a cache, as their headers say.
    #[must_use]
    pub fn with_cache(self, cache: Option<String>) -> Self {
        Self { cache, ..self }
    }

    /// The path at and below which it matches, such as `/` or `/shop`.
    #[must_use]
    pub fn path(&self) -> String {
        format!("/{}", self.path.join("/"))
    }

    /// The name of the guest.
    #[must_use]
    pub fn guest(&self) -> &str {
        &self.guest
    }

    /// Whether the guest is a plugin, whose functions are called with JSON.
    #[must_use]
    pub fn is_plugin(&self) -> bool {
        self.is_plugin
    }

    /// Whether it is only for some hosts.
    #[must_use]
    pub fn has_host(&self) -> bool {
        self.host.is_some()
    }

    /// Its host, or `*.example.com` for all hosts below that.
    #[doc(hidden)]
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        self.host.as_deref()
    }

    /// The rest of a matching request's path: `/sell` of `/shop/sell`, for a route at `/shop`.
    #[must_use]
    pub fn rest_of<'a>(&self, path: &'a str) -> &'a str {
        self.path.iter().fold(path, |rest, segment| rest.trim_start_matches('/').strip_prefix(segment).unwrap_or(rest))
    }

    /// The cache that keeps the responses, if one does.
    #[must_use]
    pub fn cache(&self) -> Option<&str> {
        self.cache.as_deref()
    }
}

fn checked_host(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("*.").unwrap_or(text);
    // An IPv6 address has colons between its brackets.
    if name.contains('/') || name.rsplit(']').next().unwrap_or_default().contains(':') {
        return Err("is more than a host: leave out the scheme, the port and the path");
    }
    if name.trim_end_matches('.').is_empty() || name.contains(['*', ' ']) {
        return Err("is no host: write \"shop.example.com\", or \"*.example.com\" for all hosts below that");
    }
    Ok(text.trim_end_matches('.').to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn route_that_is_no_host_or_path_is_refused() {
        for (host, path, field) in [
            ("https://example.com", "/", "host"),
            ("example.com:80", "/", "host"),
            ("example.com/shop", "/", "host"),
            ("*", "/", "host"),
            ("www.*.com", "/", "host"),
            ("example.com", "shop", "path"),
            ("example.com", "/shop/*", "path"),
        ] {
            assert_eq!(HttpRoute::new(Some(host), Some(path), String::new(), None).unwrap_err().0, field, "{host} {path}");
        }
    }
}
