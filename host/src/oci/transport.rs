//! Sends the requests of a transfer: follows redirects, repeats what a busy server refuses, and decides where secrets can go.

use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{AUTHORIZATION, LOCATION, RETRY_AFTER};
use http::{Method, StatusCode, Uri};
use http_body_util::BodyExt as _;
use hyper_util::client::proxy::matcher::Matcher;
use tokio::time::Instant;
use url::Url;

use super::client::{Client, Request, Response};
use super::reference::Host;
use super::{Registry, faults};
use crate::error::RegistryFault;
use crate::tls::{self, Trust};

const MAX_REDIRECTS: usize = 10;
const MAX_RETRIES: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// A registry that asks for more is probably wrong, and must not stop updates for good.
const MAX_PAUSE: Duration = Duration::from_hours(24);

pub(super) struct Transport {
    client: Client,
    registry: Registry,
    /// When the transfer has to end.
    end: Instant,
    /// The pause that a server asked for when the transfer gave up.
    pub(super) retry_after: OnceLock<Duration>,
}

impl Transport {
    /// This blocks the thread, because it reads the system's certificates.
    pub(super) fn new(registry: Registry, end: Instant) -> Result<Self, RegistryFault> {
        let failed = |why: String| faults::failed(why, "check the system's certificates, or SSL_CERT_FILE");
        let trust = match Trust::of_system() {
            Err(why) if !registry.is_plain() => return Err(failed(format!("it {why}"))),
            // A small container has no certificates, and plain HTTP needs none.
            trust => trust.unwrap_or_default(),
        };
        let config = tls::client(trust).map_err(|why| failed(why.to_string()))?.with_no_client_auth();
        let proxies = if registry.uses_proxies { Matcher::from_system() } else { Matcher::builder().build_lossy() };
        Ok(Self { client: Client::new(config, proxies), registry, end, retry_after: OnceLock::new() })
    }

    /// Returns the first response that is no redirect.
    pub(super) async fn send(&self, mut request: Request) -> Result<Response, RegistryFault> {
        for _ in 0..=MAX_REDIRECTS {
            if request.url.scheme() == "http" && !self.allows_plain(&request.url) {
                let why = format!("it refers to a host with plain HTTP, {}", faults::host(&request.url));
                return Err(faults::failed(why, "have the registry name an address with https"));
            }
            let response = self.send_with_retries(&request).await?;
            if !matches!(response.status.as_u16(), 301..=303 | 307 | 308) {
                return Ok(response);
            }
            let next = location(&response)?;
            if response.status == StatusCode::SEE_OTHER && request.method != Method::HEAD {
                (request.method, request.body) = (Method::GET, Bytes::new());
            }
            if next.origin() != request.url.origin() {
                if request.has_secret_body {
                    return Err(faults::misbehaves(format!("it redirects the identity token to {}", faults::host(&next))));
                }
                request.headers.retain(|(name, _)| name != AUTHORIZATION);
            }
            request.url = next;
        }
        Err(faults::misbehaves("it redirects too often"))
    }

    /// Every request can be repeated, because content is named by its digest.
    async fn send_with_retries(&self, request: &Request) -> Result<Response, RegistryFault> {
        let mut retries = 0;
        loop {
            let response = match self.client.send(request).await {
                Ok(response) => response,
                Err(unanswered) if unanswered.is_cut_off && retries < MAX_RETRIES => {
                    tokio::time::sleep(FIRST_PAUSE * (1 << retries)).await;
                    retries += 1;
                    continue;
                }
                Err(unanswered) => return Err(unanswered.fault),
            };
            if !faults::is_busy(response.status) {
                return Ok(response);
            }
            let asked = response.headers.get(RETRY_AFTER).and_then(|value| pause_of(value.to_str().ok()?, SystemTime::now()));
            if retries == MAX_RETRIES || asked.is_some_and(|pause| pause >= self.end.saturating_duration_since(Instant::now())) {
                if let Some(pause) = asked.filter(|pause| !pause.is_zero()) {
                    self.retry_after.get_or_init(|| pause);
                }
                return Ok(response);
            }
            tokio::time::sleep(asked.unwrap_or(FIRST_PAUSE * (1 << retries))).await;
            retries += 1;
        }
    }

    /// Without this rule, a registry could make its password travel unencrypted.
    fn allows_plain(&self, url: &Url) -> bool {
        let host = url.host_str().unwrap_or_default();
        match (self.registry.plain_http, self.registry.is_plain()) {
            (Some(true), _) => true,
            (_, true) => Host::parse(host).is_some_and(|host| host.is_loopback()),
            (_, false) => self.registry.uses_proxies && is_exempt_from_proxy(host),
        }
    }
}

/// Reads `Retry-After`, which has seconds or a date.
fn pause_of(value: &str, now: SystemTime) -> Option<Duration> {
    let until_date = || Some(httpdate::parse_http_date(value).ok()?.duration_since(now).ok()?.as_secs() + 1);
    value.parse().ok().or_else(until_date).map(|seconds| Duration::from_secs(seconds).min(MAX_PAUSE))
}

/// Whether the environment has a proxy, and `NO_PROXY` names this host as one of the user's own network.
fn is_exempt_from_proxy(host: &str) -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"].into_iter().any(is_set) && {
        let exempt = ["NO_PROXY", "no_proxy"].into_iter().find(|name| is_set(name)).and_then(|name| std::env::var(name).ok());
        is_listed(host, &exempt.unwrap_or_default())
    }
}

/// `*` only turns the proxy off for IP addresses. It does not let a password reach them unencrypted.
fn is_listed(host: &str, no_proxy: &str) -> bool {
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let entries: Vec<_> = no_proxy.split(',').filter(|entry| !is_address || entry.trim() != "*").collect();
    let matcher = Matcher::builder().all("http://unused.invalid").no(entries.join(",")).build_lossy();
    format!("http://{host}/").parse::<Uri>().is_ok_and(|uri| matcher.intercept(&uri).is_none())
}

/// Where a response sends its client next.
pub(super) fn location(response: &Response) -> Result<Url, RegistryFault> {
    let named = response.headers.get(LOCATION).and_then(|location| response.url.join(location.to_str().ok()?).ok());
    named.ok_or_else(|| faults::misbehaves(format!("its answer with the status {} names no valid location", response.status)))
}

/// The body, or `None` if it has more than `max` bytes. `report` gets the number of bytes so far.
pub(super) async fn read(mut response: Response, max: u64, mut report: impl FnMut(u64)) -> Result<Option<Bytes>, RegistryFault> {
    let mut bytes = Vec::new();
    while let Some(frame) = response.body.frame().await {
        // Trailers come last.
        let Ok(chunk) = frame.map_err(|why| faults::of_connection(&why, &response.url))?.into_data() else { break };
        let size = (bytes.len() + chunk.len()) as u64;
        if size > max {
            return Ok(None);
        }
        bytes.extend_from_slice(&chunk);
        report(size);
    }
    Ok(Some(bytes.into()))
}

#[cfg(test)]
mod tests {
    use super::is_listed;

    #[test]
    fn wildcard_allows_plain_http_to_no_address() {
        for no_proxy in ["*", "example.com, * ,198.51.100.0/24"] {
            assert!(is_listed("blobs.example", no_proxy));
            assert!(!is_listed("192.0.2.1", no_proxy) && !is_listed("[2001:db8::1]", no_proxy), "{no_proxy}");
        }
        assert!(is_listed("192.0.2.1", "*,192.0.2.0/24") && is_listed("[2001:db8::1]", "2001:db8::1,*"));
        assert!(!is_listed("blobs.example", "example.com"));
    }
}
