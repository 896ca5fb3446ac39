//! What is stored, and what is not.

use super::*;

/// Whether a response with these headers is stored; if not, why not.
async fn stores(request: Headers<'_>, response: Headers<'static>) -> Result<(), String> {
    let site = Site::counting(response);
    let first = site.get("/", request).await;
    let second = site.get("/", request).await;
    assert_eq!(second.is_hit(), first.detail().is_empty(), "{response:?}");
    if second.is_hit() { Ok(()) } else { Err(first.detail().to_owned()) }
}

#[tokio::test(start_paused = true)]
async fn storage_follows_cache_control_in_any_case() {
    let refused = |why: &str| Err(why.to_owned());
    assert_eq!(stores(&[], &[("cache-control", "MAX-AGE=\"10\" , foo=\"a,no-store\"")]).await, Ok(()));
    assert_eq!(stores(&[], &[("cache-control", "max-age=10"), ("cache-control", "No-Store")]).await, refused("no-store"));
    assert_eq!(stores(&[], &[("cache-control", "max-age=10, PRIVATE")]).await, refused("private"));
    assert_eq!(stores(&[], &[("cache-control", "max-age=10, Private=\"x-user\"")]).await, refused("private"));
    assert_eq!(stores(&[], &[("cache-control", "max-age=10,No-Cache")]).await, refused("no-cache"));
    assert_eq!(stores(&[("cookie", "a=1")], &[("cache-control", "no-cache"), ("etag", "\"a\"")]).await, refused("no-cache"));
    assert_eq!(stores(&[("cache-control", "NO-STORE")], &[("cache-control", "max-age=10")]).await, refused("no-store"));
    assert_eq!(stores(&[], &[]).await, refused("no-lifetime"), "there is no heuristic");
    assert_eq!(stores(&[], &[("cache-control", "public")]).await, refused("no-lifetime"));
    assert_eq!(stores(&[], &[("expires", "Fri, 31 Dec 9999 23:59:59 GMT")]).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn response_ends_at_the_max_expire_of_its_cache() {
    let mut site = Site::counting(&[("cache-control", "max-age=9999, stale-while-revalidate=9999"), ("vary", "accept")]);
    let caches = Caches::new(site.store.clone()).with_defaults(crate::cache::CacheSettings::default().max_expire(100 * SECOND));
    site.layers[0] = HttpCacheLayer::open(&caches.unwrap(), "pages", HttpCacheOptions::default()).unwrap();
    for (wait, is_hit) in [(0, false), (99, true), (2, false), (1, true)] {
        sleep(wait * SECOND).await;
        assert_eq!(site.get("/", &[]).await.is_hit(), is_hit, "{wait}");
    }
}

#[tokio::test(start_paused = true)]
async fn response_to_authorized_request_is_shared_only_if_it_says_so() {
    let authorized: Headers<'_> = &[("authorization", "Basic YTpi")];
    for allowed in ["max-age=10, public", "s-maxage=10", "max-age=5, s-maxage=10"] {
        let response: Headers<'static> = Box::leak(Box::new([("cache-control", allowed)]));
        assert_eq!(stores(authorized, response).await, Ok(()), "{allowed}");
    }
    for refused in [
        "max-age=10",
        "max-age=10, must-revalidate",
        "max-age=10, s-maxage=foo",
        "max-age=10, proxy-revalidate",
        "max-age=10, s-maxage",
        "s-maxage=-1",
    ] {
        let response: Headers<'static> = Box::leak(Box::new([("cache-control", refused)]));
        assert_eq!(stores(authorized, response).await, Err("authorization".to_owned()), "{refused}");
    }
    // What is not shared among them does not keep others from sharing.
    let site = Site::counting(&[("cache-control", "max-age=10")]);
    site.get("/", authorized).await;
    site.get("/", &[]).await;
    assert!(site.get("/", &[]).await.is_hit());
    assert_eq!(site.get("/", authorized).await.detail(), "not-shared");
}

#[tokio::test(start_paused = true)]
async fn cookie_of_one_client_never_reaches_another() {
    let site = Site::counting(&[("cache-control", "public, max-age=1, stale-if-error=99"), ("set-cookie", "session=1")]);
    assert_eq!(site.get("/", &[]).await.detail(), "set-cookie");
    sleep(5 * SECOND).await;
    for wish in ["max-stale", "max-stale=100", "only-if-cached, max-stale", "stale-if-error=100"] {
        assert!(!site.get("/", &[("cache-control", wish)]).await.is_hit(), "{wish}");
    }
}

#[tokio::test(start_paused = true)]
async fn hit_has_every_line_of_a_repeated_header() {
    let site = Site::counting(&[
        ("cache-control", "max-age=10"),
        ("link", "</a>"),
        ("link", "</b>"),
        ("connection", "x-hop"),
        ("x-hop", "1"),
        ("link", "</a>"),
        ("x-bytes", "\u{e4}"),
    ]);
    site.get("/", &[]).await;
    let reply = site.get("/", &[]).await;
    assert!(reply.is_hit());
    assert_eq!(reply.headers.get_all("link").iter().collect::<Vec<_>>(), ["</a>", "</b>", "</a>"]);
    assert_eq!(reply.headers["x-bytes"].as_bytes(), "\u{e4}".as_bytes());
    assert!(!reply.headers.contains_key("x-hop") && !reply.headers.contains_key("connection"));
}

#[tokio::test(start_paused = true)]
async fn status_decides_what_is_stored() {
    for (status, stored) in
        [(200, true), (204, true), (301, true), (404, true), (206, false), (304, false), (299, true), (429, false), (500, true)]
    {
        let site = Site::new(move |_, _| Ok(with_status(status, page(&[("cache-control", "max-age=10")], ""))));
        site.get("/", &[]).await;
        let reply = site.get("/", &[]).await;
        assert_eq!((reply.status.as_u16(), reply.is_hit()), (status, stored));
    }
}

#[tokio::test(start_paused = true)]
async fn entry_of_a_later_version_is_left_alone() {
    let site = Site::counting(&[("cache-control", "max-age=10")]);
    let cache = Caches::new(site.store.clone()).cache("pages").compressor("none").open().unwrap();
    cache.set("example.com/", &(2, "something new"), None).await.unwrap();
    for text in ["1", "2"] {
        let reply = site.get("/", &[]).await;
        assert_eq!((reply.text(), reply.detail()), (text, "format"));
    }
    assert_eq!(cache.get::<(u8, String)>("example.com/").await.unwrap().unwrap().0, 2);
}

#[tokio::test(start_paused = true)]
async fn failure_is_stored_for_ten_seconds_at_most() {
    let site = Site::new(|_, _| Ok(with_status(503, page(&[("cache-control", "max-age=600, stale-while-revalidate=600")], ""))));
    site.get("/", &[]).await;
    sleep(9 * SECOND).await;
    assert!(site.get("/", &[]).await.is_hit());
    sleep(SECOND).await;
    assert!(!site.get("/", &[]).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn cdn_cache_control_overrules_the_other_headers_if_it_is_well_formed() {
    const EXPIRES: (&str, &str) = ("expires", "Fri, 31 Dec 9999 23:59:59 GMT");
    let refused = |why: &str| Err(why.to_owned());
    assert_eq!(stores(&[], &[("cdn-cache-control", "other, max-age=10"), ("cache-control", "no-store")]).await, Ok(()));
    assert_eq!(stores(&[], &[("cdn-cache-control", "private"), ("cache-control", "max-age=10")]).await, refused("private"));
    assert_eq!(stores(&[], &[("cdn-cache-control", "public"), EXPIRES]).await, refused("no-lifetime"));
    assert_eq!(stores(&[], &[("cdn-cache-control", "max-age=10, &"), ("cache-control", "no-store")]).await, refused("no-store"));
    assert_eq!(stores(&[], &[("cdn-cache-control", ""), EXPIRES]).await, Ok(()));
    assert_eq!(stores(&[], &[("cdn-cache-control", "max-age=10"), ("set-cookie", "s=1")]).await, refused("set-cookie"));
}

#[tokio::test(start_paused = true)]
async fn requests_are_counted_by_their_outcome() {
    let recorder = crate::telemetry::test_recorder::TestRecorder::of("bellwether_http_cache_");
    let _local = ::metrics::set_default_local_recorder(&recorder);
    let site = Site::counting(&[("cache-control", "max-age=10, stale-while-revalidate=60")]);
    for pause in [0, 0, 0, 20] {
        sleep(pause * SECOND).await;
        site.get("/", &[]).await;
    }
    site.get("/other", &[("cache-control", "no-store")]).await;
    site.send(0, Method::POST, "/", &[]).await.unwrap();
    let counted = ["miss", "hit", "stale", "pass", "bypass"]
        .map(|outcome| recorder.all()[&format!("requests_total cache=other outcome={outcome}")].0);
    assert_eq!(counted, [1, 2, 1, 1, 1]);
}
