//! The HTTP cache: its options, which `serve` and `cache purge` share, and that command.

use std::time::Duration;

use bellwether::Caches;
use bellwether::config::HttpConfig;
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use clap::Args;

use crate::failure::Failure;
use crate::owner::CacheAccess;
use crate::settings::Settings;
use crate::time;

const HEADING: &str = "HTTP cache";

/// Options that take the place of those in `[http.caches.NAME]`, for all HTTP caches.
#[derive(Debug, Default, Args)]
pub(crate) struct CacheOptions {
    /// The largest body that is stored. By default 4MiB.
    #[arg(long = "cache-max-body", id = "cache_max_body", value_name = "SIZE", value_parser = bellwether::units::size, help_heading = HEADING)]
    max_body: Option<u64>,

    /// How long a request waits for the response to another one, and how long that goes on without its client. By default 30s.
    #[arg(long = "cache-max-wait", value_name = "TIME", value_parser = time::parse_nonzero, help_heading = HEADING)]
    max_wait: Option<Duration>,

    /// Keeps copies of responses in this process.
    #[arg(long = "cache-near", help_heading = HEADING)]
    near: bool,

    /// Serves a fresh response even to a client that reloads it.
    #[arg(long, help_heading = HEADING)]
    no_client_refresh: bool,

    /// Leaves out the header `Cache-Status`.
    #[arg(long, help_heading = HEADING)]
    no_cache_status: bool,

    #[command(flatten)]
    ignored: Ignored,
}

#[derive(Debug, Clone, Default, Args)]
struct Ignored {
    /// A query parameter that does not change a response, such as fbclid or 'utm_*'. Can be repeated.
    #[arg(long = "ignore-parameter", value_name = "NAME", help_heading = HEADING)]
    parameters: Vec<String>,
}

impl CacheOptions {
    /// Opens a cache with these options, and otherwise with those of the configuration.
    pub(crate) fn open(&self, caches: &Caches, config: &HttpConfig, name: &str) -> Result<HttpCacheLayer, Failure> {
        let configured = config.caches.get(name).cloned().unwrap_or_default();
        let mut options = HttpCacheOptions::default()
            .near(self.near || configured.near == Some(true))
            .client_refresh(!self.no_client_refresh && configured.client_refresh != Some(false))
            .cache_status(!self.no_cache_status && configured.cache_status != Some(false));
        if let Some(bytes) = self.max_body.or(configured.max_body) {
            options = options.max_body(usize::try_from(bytes).unwrap_or(usize::MAX));
        }
        if let Some(wait) = self.max_wait.or(configured.max_wait) {
            options = options.max_wait(wait);
        }
        let ignored = configured.ignore_parameters.iter().chain(&self.ignored.parameters);
        Ok(HttpCacheLayer::open(caches, name, options)?.ignore_parameters(ignored))
    }
}

/// Ends all responses that an HTTP cache has stored for URLs.
///
/// That includes both schemes, all spellings and all variants. For the pages with a tag, use `cache invalidate --tag`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether cache purge pages 'https://example.com/books?page=2'")]
pub(crate) struct Purge {
    /// The cache's name.
    cache: String,

    /// The pages, with the host that clients use.
    #[arg(value_name = "URL", required = true)]
    urls: Vec<String>,

    #[command(flatten)]
    ignored: Ignored,

    #[command(flatten)]
    access: CacheAccess,
}

/// Performs [`Purge`].
pub(crate) async fn purge(settings: &Settings, command: &Purge) -> Result<u8, Failure> {
    let options = CacheOptions { ignored: command.ignored.clone(), ..CacheOptions::default() };
    let owned = command.access.cache(settings, &command.cache).await?;
    let cache = options.open(&owned.caches, &settings.http()?, &command.cache)?;
    for url in &command.urls {
        cache.purge(url).await?;
    }
    Ok(0)
}
