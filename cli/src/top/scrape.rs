//! Fetches the metrics of processes again and again.

use std::str::FromStr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

use super::exposition::{self, Values};
use crate::failure::Failure;
use crate::http_client;

/// How long a process has for its whole page.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The largest page, in MiB. That is enough for some 20,000 tenants.
const MAX_PAGE: usize = 16;

/// Where a process has its metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MetricsAddress(Url);

impl FromStr for MetricsAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let has_port = text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let url = if text.contains("://") {
            Url::parse(text).ok()
        } else {
            Url::parse(&format!("http://{text}")).ok().filter(|_| has_port)
        };
        let url = url.filter(|url| ["http", "https"].contains(&url.scheme()));
        let mut url = url.ok_or("write HOST:PORT, or a URL such as http://HOST:PORT/metrics")?;
        if url.path() == "/" {
            url.set_path("/metrics");
        }
        Ok(Self(url))
    }
}

impl MetricsAddress {
    /// Host and port. The rest of a URL can have a password.
    fn name(&self) -> String {
        format!("{}:{}", self.0.host_str().unwrap_or_default(), self.0.port_or_known_default().unwrap_or_default())
    }
}

/// The metrics of one process at one time.
#[derive(Debug)]
pub(super) struct Scrape {
    pub(super) at: Instant,
    pub(super) values: Values,
}

/// For each address its metrics, or why there are none.
pub(super) type Scrapes = Vec<Result<Scrape, String>>;

/// Reads the metrics of some addresses.
pub(super) struct Scraper {
    client: Client,
    addresses: Vec<MetricsAddress>,
}

impl Scraper {
    /// An address that is given twice counts once.
    ///
    /// # Errors
    /// If an address needs TLS, and the system has no certificates.
    pub(super) fn new(given: &[MetricsAddress]) -> Result<Self, Failure> {
        let mut addresses = Vec::new();
        for address in given {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        let needs_tls = addresses.iter().any(|address| address.0.scheme() == "https");
        let client = http_client::builder(needs_tls).map_err(|why| Failure::system("cannot read metrics", &why))?;
        // Prometheus does not use the proxies of the environment either.
        let client = client.timeout(TIMEOUT).no_proxy().redirect(Policy::none());
        let client = client.build().map_err(|why| Failure::system("cannot read metrics", &cause(&why)))?;
        Ok(Self { client, addresses })
    }

    /// The names of the addresses, in the order of [`Scrapes`].
    pub(super) fn names(&self) -> Vec<String> {
        self.addresses.iter().map(MetricsAddress::name).collect()
    }

    /// Sends the metrics of each interval until nobody receives them.
    pub(super) async fn run(self, interval: Duration, to: mpsc::Sender<Scrapes>) {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !to.is_closed() {
            ticks.tick().await;
            let _ = to.send(join_all(self.addresses.iter().map(|address| self.scrape(address))).await).await;
        }
    }

    async fn scrape(&self, address: &MetricsAddress) -> Result<Scrape, String> {
        const REMEDY: &str = "give the address that the process has as its --metrics";
        let mut response = self.client.get(address.0.clone()).send().await.map_err(|why| cause(&why))?;
        let (at, status) = (Instant::now(), response.status());
        if !status.is_success() {
            return Err(format!("it answers with {status}: {REMEDY}"));
        }
        let mut page = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|why| cause(&why))? {
            page.extend_from_slice(&chunk);
            if page.len() > MAX_PAGE << 20 {
                return Err(format!("its page has more than {MAX_PAGE} MiB: lower `tenants` under [metrics]"));
            }
        }
        let values = exposition::parse(&String::from_utf8_lossy(&page));
        // The page of a process that has counted nothing yet is empty.
        if values.is_empty() && !page.is_empty() {
            return Err(format!("its page has no metrics of bellwether: {REMEDY}"));
        }
        Ok(Scrape { at, values })
    }
}

fn cause(error: &reqwest::Error) -> String {
    if error.is_timeout() { format!("no answer within {}s", TIMEOUT.as_secs()) } else { http_client::cause(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_address_is_host_and_port_or_a_url() {
        let read = |text: &str| text.parse::<MetricsAddress>().ok().map(|address| format!("{} {}", address.name(), address.0));
        assert_eq!(read("web-1:9464").as_deref(), Some("web-1:9464 http://web-1:9464/metrics"));
        assert_eq!(read("[::1]:80").as_deref(), Some("[::1]:80 http://[::1]/metrics"));
        assert_eq!(read("https://me:secret@web-1/m?a=b").as_deref(), Some("web-1:443 https://me:secret@web-1/m?a=b"));
        for wrong in ["", "9464", ":9464", "web-1", "web-1:99999", "redis://web-1:6379", "http://"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
