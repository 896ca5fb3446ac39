//! Unsafe methods and purges end stored responses.

use super::*;

const PATHS: [&str; 4] = ["/a", "/b", "/c", "/d"];

#[tokio::test(start_paused = true)]
async fn unsafe_request_ends_what_is_stored_for_its_uris() {
    for (status, changes) in [(200, true), (303, true), (404, false), (500, false), (502, true), (504, true)] {
        let site = Site::new(move |method, _| {
            let fresh = ("cache-control", "max-age=60");
            Ok(if method == Method::GET {
                page(&[fresh, ("vary", "x-a")], "")
            } else {
                with_status(status, page(&[fresh, ("location", "/b"), ("content-location", "http://EXAMPLE.com/c")], ""))
            })
        });
        for path in PATHS {
            for process in [0, 1] {
                site.send(process, Method::GET, path, &[]).await.unwrap();
                site.send(process, Method::GET, path, &[("x-a", "1")]).await.unwrap();
            }
        }
        assert_eq!(site.calls(), 8);
        let changed = site.send(0, Method::DELETE, "/a", &[]).await.unwrap();
        assert_eq!(changed.header("cache-status"), "bellwether; fwd=method");
        for path in PATHS {
            let expected = !changes || path == "/d";
            for headers in [&[][..], &[("x-a", "1")]] {
                assert_eq!(site.send(1, Method::GET, path, headers).await.unwrap().is_hit(), expected, "{status} {path}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn response_that_was_computed_before_a_change_is_not_stored() {
    let site = Site::counting(&[("cache-control", "max-age=60")]);
    let change = async {
        sleep(SECOND / 2).await;
        // Its response comes after that of the GET, and the body of that is stored meanwhile.
        site.send(1, Method::POST, "/", &[]).await.unwrap()
    };
    tokio::join!(site.get("/", &[]), change);
    assert!(!site.get("/", &[]).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn post_is_never_answered_from_the_cache_nor_stored() {
    let site = Site::counting(&[("cache-control", "max-age=60")]);
    site.get("/", &[]).await;
    for text in ["2", "3"] {
        assert_eq!(site.send(0, Method::POST, "/", &[]).await.unwrap().text(), text);
    }
    assert_eq!(site.get("/", &[]).await.text(), "4");
}

#[tokio::test(start_paused = true)]
async fn purge_by_tag_is_for_all_processes() {
    for tags in [("cache-tag", "a, shop item ,b"), ("surrogate-key", "a shop b")] {
        let tags: Headers<'static> = Box::leak(Box::new([("cache-control", "max-age=60"), tags]));
        let site = Site::counting(tags);
        for path in PATHS {
            site.get(path, &[]).await;
        }
        assert!(site.send(1, Method::GET, "/a", &[]).await.unwrap().is_hit());
        assert!(!site.layers[1].purge_tag("unknown").await.unwrap());
        assert!(site.layers[1].purge_tag("b").await.unwrap());
        for path in PATHS {
            assert!(!site.get(path, &[]).await.is_hit());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn purge_by_tag_also_concerns_responses_that_are_on_their_way() {
    for vary in ["", "x-a"] {
        let site = Site::new(move |_, _| Ok(page(&[("cache-control", "max-age=60"), ("cache-tag", "a"), ("vary", vary)], "")));
        site.get("/other", &[]).await;
        let purge = async {
            sleep(SECOND / 2).await;
            site.layers[1].purge_tag("a").await.unwrap()
        };
        tokio::join!(site.get("/", &[]), purge);
        assert!(!site.get("/", &[]).await.is_hit());
    }
}

#[tokio::test(start_paused = true)]
async fn response_with_too_many_tags_is_not_stored() {
    let tags: Headers<'static> =
        Box::leak(Box::new([("cache-control", "max-age=60"), ("surrogate-key", "1 2 3 4 5 6 7 8 9 0 a b c d e f g")]));
    assert_eq!(Site::counting(tags).get("/", &[]).await.detail(), "tags");
}

#[tokio::test(start_paused = true)]
async fn purge_by_uri_ends_all_its_responses() {
    let site = Site::counting(&[("cache-control", "s-maxage=60"), ("vary", "accept")]);
    for (uri, purged) in [("/a?b", "https://Example.com/a?b#c"), ("/", "example.com"), ("/?b", "http://example.com?b")] {
        for headers in [&[][..], &[("accept", "*/*")], &[("authorization", "a")]] {
            site.get(uri, headers).await;
            assert!(site.get(uri, headers).await.is_hit());
            site.layers[1].purge(purged).await.unwrap();
            assert!(!site.get(uri, headers).await.is_hit(), "{purged}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unsafe_request_without_a_known_outcome_ends_the_page() {
    // The client leaves, and the handler answers or is too slow; or the handler fails.
    for (patience, max_wait, fails) in
        [(SECOND / 4, 30 * SECOND, false), (SECOND / 4, SECOND / 4, false), (2 * SECOND, SECOND, true)]
    {
        let site = Site::with(HttpCacheOptions::default().max_wait(max_wait), move |method, _| {
            if fails && method == Method::POST {
                Err(io::Error::other("broken"))
            } else {
                Ok(page(&[("cache-control", "max-age=60")], ""))
            }
        });
        site.get("/", &[]).await;
        assert!(!matches!(tokio::time::timeout(patience, site.send(0, Method::POST, "/", &[])).await, Ok(Ok(_))));
        sleep(SECOND).await;
        assert!(!site.get("/", &[]).await.is_hit(), "{max_wait:?}");
    }
}
