//! The workloads of [`crate::cache::tests::progress`], with a handler as their source.

use std::ops::Range;

use super::*;
use crate::cache::tests::progress::workload::{Change, Client, Disturbance, Source, TAG};
use crate::cache::tests::progress::{Exceptions, SEEDS, check};

const URI: &str = "http://example.com/home";

const DISTURBANCES: [Disturbance; 5] = [
    Disturbance::Slow,
    Disturbance::SlowWithoutStore,
    Disturbance::Failing,
    Disturbance::Import(Change::Invalidate),
    Disturbance::Import(Change::Delete),
];

struct Browser {
    layer: HttpCacheLayer,
    source: Arc<Source>,
    vary: Headers<'static>,
}

impl Client for Browser {
    async fn read(&self, _: u64) -> Option<u64> {
        let (source, vary) = (self.source.clone(), self.vary);
        let handler = tower::service_fn(move |_| -> BoxFuture<'static, io::Result<_>> {
            let source = source.clone();
            Box::pin(async move {
                let version = source.compute(vec!["home"]).await.map_err(io::Error::other)?;
                // The age of a response includes the time of its handler, and is counted in whole seconds.
                let control = format!("max-age={}", source.workload().ttl.as_secs() + 2);
                Ok(page(&[&[("cache-control", &*control), ("cache-tag", TAG)], vary].concat(), &version.to_string()))
            })
        });
        let response = self.layer.layer(handler).call(Request::get(URI).body(String::new()).unwrap()).await.ok()?;
        let body = response.into_body().collect().await.ok()?.to_bytes();
        Some(std::str::from_utf8(&body).unwrap().parse().unwrap())
    }

    async fn announce(&self, change: Change, _: u64) {
        match change {
            Change::Invalidate => _ = self.layer.purge_tag(TAG).await.unwrap(),
            Change::Delete | Change::Set => self.layer.purge(URI).await.unwrap(),
        }
    }
}

async fn check_pages(seeds: Range<u64>, vary: Headers<'static>) {
    let layer = |caches| HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default()).unwrap();
    // The first response only tells the waiters in which entry their variant is.
    let waits_twice: &[_] = if vary.is_empty() { &[] } else { &[Change::Invalidate] };
    let exceptions = Exceptions { unshared_after_failure: Some(SECOND), moves_at_expiry: !vary.is_empty(), waits_twice };
    check(seeds, &DISTURBANCES, exceptions, |caches, source| Browser { layer: layer(caches), source, vary }).await;
}

#[tokio::test(start_paused = true)]
async fn requests_make_progress() {
    check_pages(SEEDS, &[]).await;
}

#[tokio::test(start_paused = true)]
async fn requests_for_a_variant_make_progress() {
    check_pages(SEEDS, &[("vary", "accept-language")]).await;
}

mod long_runs {
    use super::check_pages;
    use crate::cache::tests::progress::FURTHER_SEEDS;

    #[tokio::test(start_paused = true)]
    async fn requests_make_progress() {
        check_pages(FURTHER_SEEDS, &[]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn requests_for_a_variant_make_progress() {
        check_pages(FURTHER_SEEDS, &[("vary", "accept-language")]).await;
    }
}
