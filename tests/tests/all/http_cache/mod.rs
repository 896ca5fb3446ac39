//! The HTTP cache on a real server: processes share responses, and an outage is not an error.

mod outages;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bellwether::guest::Grant;
use bellwether::http_cache::{HttpCacheLayer, HttpCacheOptions};
use bellwether::runtime::GuestPolicy;
use bellwether::store::StoreBuilder;
use bellwether::{Caches, Runtime};
use bellwether_tests::Server;
use bellwether_tests::commands::Counting;
use bellwether_tests::wait::PATIENCE;
use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::shared_servers::CLUSTER;

/// How long the handler takes.
const WORK: Duration = Duration::from_millis(200);

/// One process: a cache with connections of its own, in front of a handler.
#[derive(Clone)]
struct Process {
    cache: HttpCacheLayer,
    /// How many requests the handlers of all processes have got.
    calls: Arc<AtomicUsize>,
}

impl Process {
    async fn start(server: &Server, options: HttpCacheOptions, calls: &Arc<AtomicUsize>) -> Self {
        let builder = StoreBuilder::new(server.url()).response_timeout(PATIENCE).connect_timeout(PATIENCE);
        let caches = Caches::new(builder.open().await.unwrap());
        Self { cache: HttpCacheLayer::open(&caches, "pages", options).unwrap(), calls: calls.clone() }
    }

    /// Sends a GET. Returns the body, and whether it was stored.
    async fn get(&self, path: &str) -> (String, bool) {
        let calls = self.calls.clone();
        let handler = service_fn(move |request: Request<Full<Bytes>>| {
            let calls = calls.clone();
            async move {
                tokio::time::sleep(WORK).await;
                let count = calls.fetch_add(1, Ordering::Relaxed) + 1;
                let mut response = Response::new(Full::new(Bytes::from(count.to_string())));
                let headers = response.headers_mut();
                headers.insert("cache-control", "max-age=600".parse().unwrap());
                if request.uri().path().starts_with("/varying") {
                    headers.insert("vary", "accept-encoding".parse().unwrap());
                }
                if request.uri().path().starts_with("/tagged") {
                    headers.insert("cache-tag", "a".parse().unwrap());
                }
                Ok::<_, Infallible>(response)
            }
        });
        let request = Request::get(path).header("host", "example.com").body(Full::new(Bytes::new())).unwrap();
        let response = self.cache.layer(handler).oneshot(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        let is_hit = response.headers()["cache-status"].to_str().unwrap().contains("hit");
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (String::from_utf8(body.to_vec()).unwrap(), is_hit)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_cache_asks_the_handler_once_for_all_processes() {
    let server = Server::start().unwrap();
    let calls = Arc::default();
    let one = Process::start(&server, HttpCacheOptions::default(), &calls).await;
    let other = Process::start(&server, HttpCacheOptions::default(), &calls).await;
    for (count, path) in ["/plain", "/varying", "/tagged"].into_iter().enumerate() {
        let replies = join_all((0..64).map(|n| if n % 2 == 0 { one.get(path) } else { other.get(path) })).await;
        let text = (count + 1).to_string();
        assert!(replies.iter().all(|(body, _)| *body == text), "{path}: {replies:?}");
        assert_eq!(replies.iter().filter(|(_, is_hit)| *is_hit).count(), 63, "{path}");
    }
    assert_eq!(calls.load(Ordering::Relaxed), 3);
    assert!(one.cache.purge_tag("a").await.unwrap());
    assert_eq!(other.get("/tagged").await, ("4".to_owned(), false));
    one.cache.purge("example.com/varying").await.unwrap();
    assert_eq!(other.get("/varying").await, ("5".to_owned(), false));
    assert_eq!(one.get("/plain").await, ("1".to_owned(), true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_cache_keeps_two_tenants_apart_on_a_cluster() {
    let calls = Arc::<AtomicUsize>::default();
    let runtime = Runtime::builder().store(&*CLUSTER.url()).build().await.unwrap();
    let [shop, blog] = ["http-shop", "http-blog"].map(|id| {
        let caches = runtime.tenant(id, GuestPolicy::default().grant(Grant::all())).unwrap().caches();
        Process { cache: HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default()).unwrap(), calls: calls.clone() }
    });
    let paths: Vec<_> = (0..20).flat_map(|n| ["plain", "varying", "tagged"].map(|kind| format!("/{kind}/{n}"))).collect();
    let computed = async |tenant: &Process, times: usize| {
        let before = calls.load(Ordering::Relaxed);
        join_all(paths.iter().cycle().take(times * paths.len()).map(|path| tenant.get(path))).await;
        calls.load(Ordering::Relaxed) - before
    };
    assert_eq!([computed(&shop, 2).await, computed(&blog, 2).await], [60, 60]);
    assert!(shop.cache.purge_tag("a").await.unwrap());
    shop.cache.purge("example.com/varying/0").await.unwrap();
    // Once each, because a response that is requested right after the purge of its tag is not always stored.
    assert_eq!([computed(&shop, 1).await, computed(&blog, 1).await], [21, 0]);
}

/// Has a process store these pages and end. It would otherwise send commands in the background after a page can be read.
fn store_pages(server: &Server, paths: [&str; 3]) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let writer = Process::start(server, HttpCacheOptions::default(), &Arc::default()).await;
        for path in paths {
            writer.get(path).await;
            // Waits until the response is stored.
            assert!(writer.get(path).await.1);
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_cache_hit_costs_one_get_or_nothing() {
    let server = Server::start().unwrap();
    tokio::task::block_in_place(|| store_pages(&server, ["/plain", "/varying", "/tagged"]));
    let calls = Arc::default();
    let plain = Process::start(&server, HttpCacheOptions::default(), &calls).await;
    let near = Process::start(&server, HttpCacheOptions::default().near(true), &calls).await;
    let mut counting = Counting::on(&server).unwrap();
    // Varying responses are found by the entry that names the headers, and tagged ones are checked.
    for (path, gets) in [("/plain", 1), ("/varying", 2), ("/tagged", 2)] {
        counting.restart().unwrap();
        assert!(plain.get(path).await.1);
        let commands = counting.so_far().unwrap();
        assert_eq!((commands.of("get"), commands.all()), (gets, gets), "{path}: {commands}");
    }
    for path in ["/plain", "/varying"] {
        let begun = Instant::now();
        loop {
            assert!(near.get(path).await.1);
            counting.restart().unwrap();
            assert!(near.get(path).await.1);
            if counting.so_far().unwrap().of("get") == 0 {
                break;
            }
            assert!(begun.elapsed() < PATIENCE, "{path} is not copied");
        }
    }
}

#[test]
fn http_cache_claim_ends_although_the_runtime_that_is_to_store_the_response_idles() {
    let (server, idle) = (Server::start().unwrap(), crate::fixtures::runtime());
    let options = HttpCacheOptions::default().max_wait(5 * WORK);
    let process = idle.block_on(Process::start(&server, options, &Arc::default()));
    idle.block_on(process.get("/plain"));
    let keys = || server.command::<u32>(&["DBSIZE"]);
    assert_eq!(keys().unwrap(), 1, "the placeholder");
    bellwether_tests::until("the end of the claim", || Ok((keys()? == 0).then_some(()))).unwrap();
}
