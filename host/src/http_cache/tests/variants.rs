//! Responses that depend on request headers.

use futures_util::future::join_all;

use super::*;

/// A site that varies on some headers, and sends their values back.
fn echo(names: &'static [&'static str]) -> Site {
    Site::new(move |_, headers| {
        let lines = names.iter().flat_map(|name| headers.get_all(*name)).map(|value| value.to_str().unwrap());
        let body = lines.collect::<Vec<_>>().join("|");
        let mut response = page(&[("cache-control", "max-age=60")], &body);
        for name in names {
            response.headers_mut().append("vary", name.to_uppercase().parse().unwrap());
        }
        Ok(response)
    })
}

#[tokio::test(start_paused = true)]
async fn vary_compares_all_lines_of_a_header() {
    let site = echo(&["x-a", "x-b"]);
    let requests: [Headers<'_>; 8] = [
        &[],
        &[("x-a", "")],
        &[("x-a", "1")],
        &[("x-a", "1"), ("x-a", "2")],
        &[("x-a", "1"), ("x-a", "3")],
        &[("x-a", "1"), ("x-b", "2")],
        &[("x-b", "1")],
        &[("x-a", "1\t"), ("x-a", ":2")],
    ];
    for hit in [false, true] {
        for (number, headers) in requests.iter().enumerate() {
            let reply = site.get("/", headers).await;
            let sent: Vec<_> = headers.iter().map(|(_, value)| *value).collect();
            assert_eq!((reply.text(), reply.is_hit()), (sent.join("|").as_str(), hit), "{number}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn compressed_body_goes_only_to_clients_that_accept_it() {
    let site = echo(&["accept-encoding"]);
    assert_eq!(site.get("/", &[("accept-encoding", "gzip, br")]).await.text(), "gzip, br");
    assert_eq!(site.get("/", &[]).await.text(), "");
    assert_eq!(
        site.get("/", &[("accept-encoding", "identity")]).await.header("cache-status"),
        "bellwether; fwd=vary-miss; stored"
    );
    let same = site.get("/", &[("accept-encoding", "br,GZIP")]).await;
    assert_eq!((same.text(), same.is_hit()), ("gzip, br", true), "case, order and spaces do not matter");
}

#[tokio::test(start_paused = true)]
async fn single_flight_is_only_for_requests_with_the_same_headers() {
    let site = echo(&["accept-language"]);
    let languages = ["de", "en", "fr"];
    let began = tokio::time::Instant::now();
    let ask = |n: usize| {
        let site = &site;
        async move { site.send(n % 2, Method::GET, "/", &[("accept-language", languages[n % 3])]).await.unwrap() }
    };
    for (n, reply) in join_all((0..60).map(ask)).await.iter().enumerate() {
        assert_eq!(reply.text(), languages[n % 3]);
    }
    assert_eq!(site.calls(), 3);
    assert_eq!(began.elapsed(), 2 * SECOND, "once the headers are known, nobody waits for another's response");
}

#[tokio::test(start_paused = true)]
async fn vary_on_anything_is_not_stored() {
    let site = Site::counting(&[("cache-control", "max-age=60"), ("vary", "accept, *")]);
    assert_eq!(site.get("/", &[]).await.detail(), "vary");
    assert_eq!(site.get("/", &[]).await.text(), "2");
}

#[tokio::test(start_paused = true)]
async fn responses_of_one_uri_can_vary_on_different_headers() {
    // A page for users of a beta also depends on the language.
    let site = Site::new(|_, headers| {
        let language = headers.get("accept-language").map_or("", |value| value.to_str().unwrap());
        Ok(if headers.contains_key("x-beta") {
            page(&[("cache-control", "max-age=60"), ("vary", "x-beta"), ("vary", "accept-language")], language)
        } else {
            page(&[("cache-control", "max-age=60"), ("vary", "x-beta")], "all")
        })
    });
    for hit in [false, true] {
        for (headers, text) in [
            (&[("accept-language", "de")][..], "all"),
            (&[("x-beta", "1"), ("accept-language", "de")], "de"),
            (&[("x-beta", "1"), ("accept-language", "en")], "en"),
        ] {
            let reply = site.get("/", headers).await;
            assert_eq!((reply.text(), reply.is_hit()), (text, hit));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn vary_takes_several_lines_for_one() {
    let site = echo(&["x-a"]);
    site.get("/", &[("x-a", "1, 2")]).await;
    assert!(site.get("/", &[("x-a", "1"), ("x-a", "2")]).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn response_that_cannot_be_shared_affects_only_its_variant() {
    let site = Site::new(|_, headers| {
        Ok(page(
            &[("cache-control", if headers.contains_key("cookie") { "private" } else { "max-age=60" }), ("vary", "cookie")],
            "",
        ))
    });
    assert_eq!(site.get("/", &[("cookie", "user=1")]).await.detail(), "private");
    join_all((0..16).map(|_| site.get("/", &[]))).await;
    assert_eq!((site.calls(), site.get("/", &[("cookie", "user=1")]).await.detail()), (2, "not-shared"));
}

#[tokio::test(start_paused = true)]
async fn entry_that_names_headers_lasts_as_long_as_its_pages() {
    let site = echo(&["x-a"]);
    for variant in ["1", "2", "3"] {
        site.get("/", &[("x-a", variant)]).await;
        sleep(50 * SECOND).await;
        assert!(site.get("/", &[("x-a", variant)]).await.is_hit(), "{variant}");
    }
    sleep(20 * SECOND).await;
    assert_eq!(Caches::new(site.store.clone()).cache("pages").open().unwrap().stats(0).await.unwrap().entries, 0);
}

#[tokio::test(start_paused = true)]
async fn page_that_has_stopped_to_vary_is_shared_again() {
    let site = Site::new(|_, headers| {
        Ok(page(
            &[("cache-control", "public, max-age=10"), ("vary", if headers["cookie"] == "id=0" { "cookie" } else { "" })],
            "",
        ))
    });
    for visitor in 0..15 {
        site.get("/", &[("cookie", &format!("id={visitor}"))]).await;
    }
    assert!(site.get("/", &[("cookie", "id=new")]).await.is_hit());
}
