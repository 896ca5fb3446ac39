//! One request gets a response for all.

use futures_util::future::join_all;

use super::*;

#[tokio::test(start_paused = true)]
async fn single_flight_asks_the_handler_once_for_all_processes() {
    let site = Site::counting(&[("cache-control", "max-age=60")]);
    let replies = join_all((0..64).map(|n| site.send(n % 2, Method::GET, "/a?b=c", &[]))).await;
    assert!(replies.iter().all(|reply| reply.as_ref().unwrap().text() == "1"));
    assert_eq!(site.calls(), 1);
    let hits = replies.iter().filter(|reply| reply.as_ref().unwrap().is_hit()).count();
    assert_eq!(hits, 63);
    sleep(10 * SECOND).await;
    let reply = site.get("/a?b=c", &[]).await;
    assert_eq!((reply.text(), reply.header("cache-status")), ("1", "bellwether; hit; ttl=49"));
    assert_eq!((reply.header("age"), reply.header("content-length")), ("11", "1"));
    assert!(!reply.header("date").is_empty());
    assert_eq!(site.get("/a?b=d", &[]).await.text(), "2");
    assert_eq!(site.get("/a?b=c", &[("host", "other.example")]).await.detail(), "host", "two hosts are ambiguous");
}

#[tokio::test(start_paused = true)]
async fn response_that_cannot_be_shared_keeps_nobody_waiting() {
    let site = Site::counting(&[("cache-control", "private, max-age=60")]);
    let began = tokio::time::Instant::now();
    let replies = join_all((0..64).map(|n| site.send(n % 2, Method::GET, "/", &[]))).await;
    let mut bodies: Vec<_> = replies.iter().map(|reply| reply.as_ref().unwrap().text()).collect();
    bodies.sort_unstable();
    bodies.dedup();
    assert_eq!(bodies.len(), 64, "each has its own");
    assert!(began.elapsed() < 3 * SECOND, "all but the first go to the handler together");
    assert_eq!(site.get("/", &[]).await.detail(), "not-shared");
    // One request finds out from time to time whether that has changed, and the others still do not wait for it.
    sleep(11 * SECOND).await;
    let began = tokio::time::Instant::now();
    let replies = join_all((0..8).map(|_| site.get("/", &[]))).await;
    assert_eq!(began.elapsed(), SECOND);
    assert_eq!(replies.iter().filter(|reply| reply.detail() == "private").count(), 1);
}

#[tokio::test(start_paused = true)]
async fn shared_request_outlives_its_client() {
    let site = Site::counting(&[("cache-control", "max-age=60")]);
    let first = tokio::time::timeout(SECOND / 2, site.get("/", &[]));
    let (first, second) = tokio::join!(first, site.get("/", &[]));
    assert!(first.is_err());
    assert_eq!((second.text(), site.calls()), ("1", 1));
    assert!(site.get("/", &[]).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn wait_for_another_request_is_limited() {
    let options = HttpCacheOptions::default().max_wait(SECOND / 2);
    let site = Site::with(options, |_, _| Ok(page(&[("cache-control", "max-age=60")], "")));
    let (_, second) = tokio::join!(site.get("/", &[]), site.get("/", &[]));
    assert_eq!((second.detail(), site.calls()), ("timeout", 2));
}

#[tokio::test(start_paused = true)]
async fn reload_by_many_clients_asks_the_handler_once() {
    let site = Site::counting(&[("cache-control", "max-age=60"), ("etag", "\"1\"")]);
    site.get("/", &[]).await;
    sleep(SECOND).await;
    for reload in ["no-cache", "max-age=0", "min-fresh=100"] {
        let before = site.calls();
        let wish = [("cache-control", reload)];
        let replies = join_all((0..32).map(|n| site.send(n % 2, Method::GET, "/", &wish))).await;
        let text = (before + 1).to_string();
        assert!(replies.iter().all(|reply| reply.as_ref().unwrap().text() == text), "{reload}");
        assert_eq!(site.calls(), before + 1, "{reload}");
        assert_eq!(site.last_request()["if-none-match"], "\"1\"");
        sleep(SECOND).await;
    }
    assert_eq!(site.get("/", &[("cache-control", "max-age=30")]).await.text(), "4");
    let site =
        Site::with(HttpCacheOptions::default().client_refresh(false), |_, _| Ok(page(&[("cache-control", "max-age=9")], "")));
    site.get("/", &[]).await;
    sleep(SECOND).await;
    assert!(site.get("/", &[("cache-control", "no-cache")]).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn waiters_get_a_response_that_is_stale_when_it_arrives() {
    for (lifetime, calls) in [("max-age=1", 1), ("max-age=1, must-revalidate", 1), ("max-age=0", 32)] {
        for vary in ["", "x-a"] {
            let site = Site::new(move |_, _| Ok(page(&[("cache-control", lifetime), ("vary", vary)], "")));
            join_all((0..32).map(|n| site.send(n % 2, Method::GET, "/", &[]))).await;
            assert_eq!(site.calls(), calls, "{lifetime}");
            assert!(!site.get("/", &[]).await.is_hit(), "a later request does not get it");
        }
    }
}

/// A site whose page says in `Cache-Control` what is given, and which answers one visitor otherwise.
fn with_odd_visitor(lifetime: &'static str) -> Site {
    Site::new(move |_, headers| {
        let shared = ("cache-control", lifetime);
        Ok(match headers.get("x-visitor").map(|visitor| visitor.to_str().unwrap()) {
            None => page(&[shared], "page"),
            Some("private") => page(&[("cache-control", "private")], "odd"),
            Some("session") => page(&[shared, ("set-cookie", "s=1")], "odd"),
            Some("confirmed") => page(&[("cache-control", "no-cache"), ("etag", "\"odd\"")], "odd"),
            Some("cut off") => page(&[shared, ("vary", "x-visitor"), ("content-length", "9")], "odd"),
            Some("large") => page(&[shared, ("content-length", "99999999")], "odd"),
            Some("broken") => return Err(io::Error::other("broken")),
            Some(status) => with_status(status.parse().unwrap(), page(&[shared], "odd")),
        })
    })
}

const ODD_VISITORS: [&str; 9] = ["private", "session", "confirmed", "cut off", "large", "broken", "400", "429", "503"];

#[tokio::test(start_paused = true)]
async fn reload_that_cannot_be_shared_leaves_the_page() {
    for visitor in ODD_VISITORS {
        let site = with_odd_visitor("max-age=600");
        site.get("/", &[]).await;
        sleep(SECOND).await;
        let (began, reload) = (tokio::time::Instant::now(), [("cache-control", "max-age=0"), ("x-visitor", visitor)]);
        let replies = join_all((0..8).map(|_| site.send(0, Method::GET, "/", &reload))).await;
        assert!(
            replies.iter().all(|reply| reply.as_ref().map_or(visitor == "broken", |reply| reply.text() == "odd")),
            "{visitor}"
        );
        assert!(began.elapsed() < 3 * SECOND, "reloads do not take turns");
        for _ in 0..5 {
            assert_eq!((site.get("/", &[]).await.text(), site.calls()), ("page", 9), "{visitor}");
            sleep(100 * SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn refresh_that_cannot_be_shared_leaves_the_page_until_its_end() {
    for visitor in ODD_VISITORS {
        let site = with_odd_visitor("max-age=10, stale-while-revalidate=60");
        site.get("/", &[]).await;
        for _ in 0..5 {
            sleep(11 * SECOND).await;
            assert_eq!(site.get("/", &[("x-visitor", visitor)]).await.text(), "page", "{visitor}");
        }
        sleep(2 * SECOND).await;
        assert!(site.get("/", &[]).await.is_hit(), "{visitor}");
        assert_eq!(site.calls(), 6, "{visitor}");
        sleep(20 * SECOND).await;
        assert!(!site.get("/", &[]).await.is_hit(), "{visitor}");
    }
}

#[tokio::test(start_paused = true)]
async fn reload_that_fails_does_not_put_a_purged_page_back() {
    for visitor in ODD_VISITORS {
        let site = with_odd_visitor("max-age=600");
        site.get("/", &[]).await;
        sleep(SECOND).await;
        let purge = async {
            sleep(SECOND / 2).await;
            site.layers[1].purge("example.com/").await.unwrap();
        };
        let reload = [("cache-control", "max-age=0"), ("x-visitor", visitor)];
        drop(tokio::join!(site.send(0, Method::GET, "/", &reload), purge));
        assert!(!site.get("/", &[]).await.is_hit(), "{visitor}");
    }
}

#[tokio::test(start_paused = true)]
async fn reload_that_is_confirmed_with_no_cache_leaves_the_page() {
    let site = Site::new(|_, headers| {
        let tagged = |directives| page(&[("cache-control", directives), ("etag", "\"a\"")], "");
        Ok(if headers.contains_key("if-none-match") { with_status(304, tagged("no-cache")) } else { tagged("max-age=600") })
    });
    for headers in [&[][..], &[("cache-control", "max-age=0")]] {
        site.get("/", headers).await;
        sleep(SECOND).await;
    }
    assert_eq!((site.get("/", &[]).await.is_hit(), site.calls()), (true, 2));
}

#[tokio::test(start_paused = true)]
async fn reload_with_a_new_vary_is_stored_when_it_is_whole() {
    let site = Site::new(|_, headers| {
        let fresh = ("cache-control", "max-age=600");
        Ok(if headers.contains_key("x-new") { page(&[fresh, ("vary", "x-new")], "new") } else { page(&[fresh], "old") })
    });
    site.get("/", &[]).await;
    sleep(SECOND).await;
    site.get("/", &[("cache-control", "no-cache"), ("x-new", "1")]).await;
    sleep(SECOND).await;
    let reply = site.get("/", &[("x-new", "1")]).await;
    assert_eq!((reply.text(), reply.is_hit()), ("new", true));
}
