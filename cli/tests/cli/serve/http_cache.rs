//! The options of the HTTP cache, its metrics, and `cache purge`.

use super::*;
use crate::support::on;

#[test]
fn http_cache_has_the_options_of_the_configuration_and_is_purged_by_url() {
    let (redis, guest, port) = (redis(), component::component("test-http").unwrap(), free_port());
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, "version = 1\ncache.in_metrics = [\"pages\"]\nguest = { caches = [\"*\"], locks = [\"*\"] }\n[http.caches.pages]\nignore_parameters = [\"utm_*\"]").unwrap();
    let (url, config, metrics) = (redis.url(), config.path().to_str().unwrap(), format!("127.0.0.1:{port}"));
    let args =
        ["serve", guest.to_str().unwrap(), "--listen", "127.0.0.1:0", "--store", &url, "--config", config, "--metrics", &metrics];
    let serving = Serving::of(bellwether(&args).args(["--http-cache", "pages", "--no-client-refresh"]));
    let is_hit = |path, lines| serving.get(path, lines).contains("cache-status: bellwether; hit");
    assert!(!is_hit("/cacheable?utm_source=a", ""));
    assert!(is_hit("/cacheable?utm_source=b", "Cache-Control: no-cache\r\n"));
    assert!(scrape(port).contains("bellwether_http_cache_requests_total{cache=\"pages\",outcome=\"hit\"} 1\n"));

    let purge = |page| on(&url, &["cache", "purge", "pages", page, "--config", config]);
    assert!(purge("/cacheable").failed(2).contains("has no host"));
    assert!(is_hit("/cacheable", ""));
    purge("https://example.com/cacheable?utm_medium=c").ok();
    assert!(!is_hit("/cacheable", ""));
}
