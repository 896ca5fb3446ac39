//! The options of the HTTP cache, its metrics, and `cache purge`.

use super::*;
use crate::support::on;

#[test]
fn http_cache_has_the_options_of_the_configuration_and_is_purged_by_url() {
    let (redis, guest, port) = (redis(), component("test-http"), free_port());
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

#[test]
fn http_cache_is_tuned_and_follows_the_steps() {
    let (redis, guest, folder) = (redis(), component("test-http"), tempfile::tempdir().unwrap());
    let (url, config, zstd) = (redis.url(), folder.path().join("bellwether.toml"), component("stage-zstd"));
    let on_pages = |args: &[&str]| {
        let printed = on(&url, &[&["cache"], args, &["pages", "--json", "--config", config.to_str().unwrap()]].concat()).ok();
        serde_json::from_str::<serde_json::Value>(&printed).unwrap()
    };
    let serve = |step: &str| {
        std::fs::write(&config, format!("version = 1\nguest = {{ caches = [\"*\"], locks = [\"*\"] }}\n{step}")).unwrap();
        let args = ["serve", guest.to_str().unwrap(), "--listen", "127.0.0.1:0", "--store", &url, "--http-cache", "pages"];
        Serving::of(bellwether(&args).arg("--config").arg(&config))
    };
    let is_hit = |serving: &Serving, page: u32| {
        let mut stream = TcpStream::connect(&serving.address).unwrap();
        write!(stream, "GET /cacheable HTTP/1.1\r\nHost: site-{page}.example.com\r\nConnection: close\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap().contains("; hit")
    };
    let serving = serve("");
    (0..200).for_each(|page| until("the page is stored", || is_hit(&serving, page)));

    let report = on_pages(&["tune", "--zstd", zstd.to_str().unwrap(), "--output", folder.path().to_str().unwrap()]);
    assert_eq!(report["candidates"][0]["compressor"], "none");
    let serving = serve(report["steps"][1]["configuration"].as_str().unwrap_or_else(|| panic!("{report}")));
    assert!(is_hit(&serving, 0));
    until("the new page is stored", || is_hit(&serving, 200));
    assert_eq!(on_pages(&["stats"])["compressors"][report["best"]["compressor"].as_str().unwrap()], 1);
}
