//! Stale responses: served during a refresh or an error, confirmed, or not at all.

use futures_util::future::join_all;

use super::*;

#[tokio::test(start_paused = true)]
async fn stale_response_is_served_at_once_while_one_request_gets_a_new_one() {
    let site = Site::counting(&[("cache-control", "s-maxage=10, stale-while-revalidate=20")]);
    site.get("/", &[]).await;
    sleep(15 * SECOND).await;
    let began = tokio::time::Instant::now();
    let replies = join_all((0..64).map(|n| site.send(n % 2, Method::GET, "/", &[]))).await;
    assert!(replies.iter().all(|reply| reply.as_ref().unwrap().text() == "1"));
    assert_eq!(began.elapsed(), Duration::ZERO, "nobody waits");
    sleep(2 * SECOND).await;
    assert_eq!((site.get("/", &[]).await.text(), site.calls()), ("2", 2));
    // After that time, all wait for the new one.
    sleep(31 * SECOND).await;
    let replies = join_all((0..64).map(|n| site.send(n % 2, Method::GET, "/", &[]))).await;
    assert!(replies.iter().all(|reply| reply.as_ref().unwrap().text() == "3"));
    assert_eq!(site.calls(), 3);
}

#[tokio::test(start_paused = true)]
async fn stale_response_is_confirmed_by_the_handler_for_all() {
    let site = Site::new(|_, headers| {
        let same = headers.get("if-none-match").is_some_and(|tag| tag == "\"a\"");
        let all: Headers<'_> = &[("cache-control", "max-age=10"), ("etag", "\"a\"")];
        Ok(if same { with_status(304, page(all, "")) } else { page(all, "body") })
    });
    assert_eq!(site.get("/", &[]).await.header("cache-status"), "bellwether; fwd=uri-miss; stored");
    sleep(12 * SECOND).await;
    let replies = join_all((0..32).map(|n| site.send(n % 2, Method::GET, "/", &[]))).await;
    let replies: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    assert!(replies.iter().all(|reply| reply.status == 200 && reply.text() == "body"));
    assert_eq!(site.calls(), 2);
    let confirmed = replies.iter().find(|reply| !reply.is_hit()).unwrap();
    assert_eq!(confirmed.header("cache-status"), "bellwether; fwd=stale; fwd-status=304; stored");
    sleep(5 * SECOND).await;
    assert_eq!(site.get("/", &[]).await.header("age"), "6");
}

#[tokio::test(start_paused = true)]
async fn revalidation_keeps_the_tag_of_the_stored_body() {
    let site = Site::new(|_, headers| {
        let tagged = |tag, body| page(&[("cache-control", "max-age=10"), ("etag", tag)], body);
        Ok(if headers.contains_key("if-none-match") { with_status(304, tagged("\"b\"", "")) } else { tagged("\"a\"", "a") })
    });
    site.get("/", &[]).await;
    sleep(12 * SECOND).await;
    let reply = site.get("/", &[]).await;
    assert_eq!((reply.text(), reply.header("etag"), site.calls()), ("a", "\"a\"", 2));
}

#[tokio::test(start_paused = true)]
async fn revalidation_adds_new_headers_and_drops_the_old_age() {
    let site = Site::new(|_, headers| {
        Ok(if headers.contains_key("if-modified-since") {
            with_status(
                304,
                page(&[("cache-control", "max-age=20"), ("x-new", "1"), ("x-old", "2"), ("content-length", "0")], ""),
            )
        } else {
            let modified = ("last-modified", "Sun, 06 Nov 1994 08:49:37 GMT");
            page(
                &[("cache-control", "max-age=10"), modified, ("age", "5"), ("x-old", "1"), ("x-old", "1"), ("x-kept", "1")],
                "body",
            )
        })
    });
    site.get("/", &[]).await;
    sleep(3 * SECOND).await;
    let reply = site.get("/", &[]).await;
    assert_eq!((reply.header("age"), reply.headers.get_all("age").iter().count()), ("9", 1));
    sleep(3 * SECOND).await;
    for age in ["1", "3"] {
        let reply = site.get("/", &[]).await;
        assert_eq!((reply.header("age"), reply.text(), reply.header("content-length")), (age, "body", "4"));
        let all = |name| reply.headers.get_all(name).iter().map(|value| value.to_str().unwrap()).collect::<Vec<_>>();
        assert_eq!([all("x-new"), all("x-old"), all("x-kept")], [["1"], ["2"], ["1"]]);
        sleep(2 * SECOND).await;
    }
    assert_eq!(site.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn stale_response_stands_in_for_an_error_if_it_says_so() {
    for fails_with_status in [true, false] {
        let count = Mutex::new(0);
        let site = Site::new(move |_, _| {
            let mut count = count.lock().unwrap();
            *count += 1;
            match *count {
                2 if fails_with_status => Ok(with_status(503, page(&[], "down"))),
                2 => Err(io::Error::other("down")),
                count => Ok(page(&[("cache-control", "max-age=10, stale-if-error=60"), ("cache-tag", "a")], &count.to_string())),
            }
        });
        site.get("/", &[]).await;
        sleep(20 * SECOND).await;
        let replies = join_all((0..16).map(|_| site.get("/", &[]))).await;
        assert!(replies.iter().all(|reply| reply.status == 200 && reply.text() == "1"));
        assert_eq!(site.calls(), 2, "the handler is spared for a while");
        assert_eq!(replies.iter().filter(|reply| reply.detail() == "stale-if-error").count(), 1);
        sleep(6 * SECOND).await;
        assert_eq!(site.get("/", &[]).await.text(), "3");
        assert!(site.layers[0].purge_tag("a").await.unwrap());
        assert_eq!(site.get("/", &[]).await.text(), "4");
    }
}

#[tokio::test(start_paused = true)]
async fn error_without_a_stale_response_is_for_one_client() {
    let count = Mutex::new(0);
    let site = Site::new(move |_, _| {
        let mut count = count.lock().unwrap();
        *count += 1;
        let all: Headers<'_> = &[("cache-control", "max-age=10")];
        Ok(if *count == 2 { with_status(500, page(&[], "2")) } else { page(all, &count.to_string()) })
    });
    site.get("/", &[]).await;
    sleep(20 * SECOND).await;
    let (one, other) = tokio::join!(site.get("/", &[]), site.get("/", &[]));
    assert_eq!([one.status, other.status], [500, 200]);
    assert_eq!((one.detail(), other.detail()), ("error", "not-shared"));
    sleep(2 * SECOND).await;
    site.get("/", &[]).await;
    assert!(site.get("/", &[]).await.is_hit(), "responses are soon stored again");
}

#[tokio::test(start_paused = true)]
async fn response_with_no_cache_is_confirmed_for_each_client() {
    let site = Site::new(|_, headers| {
        let all: Headers<'_> = &[("cache-control", "no-cache"), ("etag", "\"a\"")];
        Ok(match headers.get("if-none-match") {
            _ if headers.contains_key("x-stranger") => with_status(403, page(&[], "forbidden")),
            Some(_) => with_status(304, page(all, "")),
            None => page(all, "body"),
        })
    });
    site.get("/", &[]).await;
    // The second round is when the entry is due.
    for round in 1..3 {
        let began = tokio::time::Instant::now();
        let replies = join_all((0..8).map(|_| site.get("/", &[]))).await;
        assert!(replies.iter().all(|reply| reply.text() == "body" && reply.header("cache-status").contains("fwd-status=304")));
        assert_eq!((site.get("/", &[("x-stranger", "")]).await.text(), site.calls()), ("forbidden", 1 + round * 9));
        assert_eq!(began.elapsed(), 2 * SECOND, "nobody waits for another");
        sleep(20 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn wait_idle_waits_until_a_revalidation_is_stored() {
    let mut site = Site::counting(&[("cache-control", "s-maxage=10, stale-while-revalidate=20")]);
    let caches = Caches::new(site.store.clone());
    site.layers[0] = HttpCacheLayer::open(&caches, "pages", HttpCacheOptions::default()).unwrap();
    site.get("/", &[]).await;
    sleep(15 * SECOND).await;
    assert_eq!(site.get("/", &[]).await.text(), "1");
    caches.wait_idle().await;
    assert_eq!(site.send(1, Method::GET, "/", &[]).await.unwrap().text(), "2");
}
