//! Different requests neither get nor end each other's responses.

use super::*;
use crate::http_cache::uri::{IgnoredParameters, Target, key_of_text};

const FRESH: Headers<'static> = &[("cache-control", "max-age=600")];

fn target(host: &str, target: &str) -> Option<Target> {
    Target::of(&Request::get(target).header("host", host).body(()).unwrap().into_parts().0, &IgnoredParameters::default())
}

fn key_of(host: &str, uri: &str) -> Option<String> {
    Some(target(host, uri)?.key)
}

#[test]
fn key_needs_a_plain_host_and_a_path() {
    for host in ["shop.test/docs", "shop.test/?", "shop.test?", "shop.test#", "shop.test\\docs", "a@shop.test", "a b", ""] {
        assert_eq!(key_of(host, "/intro"), None, "{host}");
    }
    for target in ["*", "shop.test", "http://other.test/"] {
        assert_eq!(key_of("shop.test", target), None, "{target}");
    }
    assert_eq!(key_of("", "http://shop.test/"), None);
    assert_eq!(key_of("[::1]:80", "/A?b").unwrap(), "[::1]/A?b");
    assert_eq!(key_of("My_Shop.test", "http://my_shop.test?a/b").unwrap(), "my_shop.test/?a/b");
}

#[tokio::test(start_paused = true)]
async fn host_with_a_slash_neither_stores_nor_ends_another_page() {
    let site = Site::counting(FRESH);
    for method in [Method::GET, Method::POST] {
        let request = Request::builder().method(method).uri("/intro").header("host", "example.com/docs").body(empty()).unwrap();
        site.service(0).call(request).await.unwrap().into_body().collect().await.unwrap();
        assert_eq!(site.get("/docs/intro", &[]).await.text(), "2");
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn space_within_a_language_makes_another_variant() {
    let site = Site::counting(&[("cache-control", "max-age=600"), ("vary", "accept-language")]);
    for (language, text) in [("d e;q=1", "1"), ("de;q=1", "2"), ("de ; q=1", "2")] {
        assert_eq!(site.get("/", &[("accept-language", language)]).await.text(), text);
    }
}

#[test]
fn purge_ignores_a_uri_in_the_query() {
    assert_eq!(
        key_of_text("a.test/go?to=https://b.test/", &IgnoredParameters::default()).unwrap(),
        "a.test/go?to=https://b.test/"
    );
}

#[test]
fn location_ends_only_the_page_that_it_names() {
    let changed = target("shop", "/a/b?q=/x").unwrap();
    let also = |location| changed.changed(&headers(&[("location", location)]), &IgnoredParameters::default()).split_off(1);
    for location in ["//other/c", "http://other/c", "http://shop:81/c", "mailto:shop", "", "#top"] {
        assert!(also(location).is_empty(), "{location}");
    }
    for location in ["//shop/c", "/c#d", "https://SHOP/c", "https://shop:443/%63", "../c", "../../c"] {
        assert_eq!(also(location), ["shop/c"], "{location}");
    }
    assert_eq!([also("shop"), also("?page=2"), also(".")], [["shop/a/shop"], ["shop/a/b?page=2"], ["shop/a/"]]);
}

#[tokio::test(start_paused = true)]
async fn schemes_and_spellings_have_their_own_responses_and_one_purge() {
    let site = Site::counting(&[("cache-control", "s-maxage=600")]);
    let uris = ["/caf%C3%A9", "https://example.com/caf%C3%A9", "/caf%c3%a9", "/%63af%C3%A9", "/a/../caf%C3%A9", "/caf%C3%A9?"];
    for (round, purge) in
        [" https://example.com:443/café\n", "example.com/caf%c3%a9#top", "HTTP://Example.com:80/./café"].into_iter().enumerate()
    {
        for is_hit in [false, true] {
            let requests = uris.into_iter().flat_map(|uri| [(uri, &[][..]), (uri, &[("authorization", "a")])]);
            for (number, (uri, headers)) in (round * 12 + 1..).zip(requests) {
                let reply = site.get(uri, headers).await;
                assert_eq!((reply.text(), reply.is_hit()), (number.to_string().as_str(), is_hit), "{uri} {headers:?}");
            }
        }
        site.layers[1].purge(purge).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn scheme_can_be_an_extension_of_the_request() {
    let site = Site::counting(FRESH);
    site.get("https://example.com/", &[]).await;
    let request = Request::get("/").header("host", "example.com").extension(http::uri::Scheme::HTTPS).body(empty()).unwrap();
    assert_eq!(site.service(0).call(request).await.unwrap().collect().await.unwrap().to_bytes(), "1");
}

#[tokio::test(start_paused = true)]
async fn purge_that_cannot_match_is_an_error() {
    let site = Site::counting(FRESH);
    for uri in [
        "",
        "/books",
        "https:///books",
        "ftp://example.com/",
        "https://user@example.com/",
        "https://bücher.example/",
        "example.com/*",
    ] {
        assert!(site.layers[0].purge(uri).await.unwrap_err().to_string().contains("nothing is purged"), "{uri}");
    }
    for tag in ["a, b", " a"] {
        assert!(site.layers[0].purge_tag(tag).await.is_err(), "{tag}");
    }
    // A request without a host can have such a URI.
    let response = site.service(0).call(Request::get("/books").body(empty()).unwrap()).await.unwrap();
    response.into_body().collect().await.unwrap();
    sleep(SECOND).await;
    site.layers[0].purge("/books").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn ignored_parameters_reach_neither_the_key_nor_the_shared_page() {
    let layer = Site::counting(FRESH).layers[0].ignore_parameters(["fbclid", "utm_*"]);
    let mut service = layer.layer(ShowsUri);
    let mut get = async |uri: &str| {
        let response = service.call(Request::get(uri).header("host", "example.com").body(empty()).unwrap()).await.unwrap();
        let is_hit = response.headers()["cache-status"].to_str().unwrap().contains("hit");
        (response.collect().await.unwrap().to_bytes(), is_hit)
    };
    assert_eq!(get("/a?utm_source=mine&page=2&fbclid").await, ("/a?page=2".into(), false));
    assert_eq!(get("/a?page=2&fbclid=7").await, ("/a?page=2".into(), true));
    assert_eq!(get("/a?fbclids=7").await, ("/a?fbclids=7".into(), false));
    layer.purge("example.com/a?page=2&utm_medium=x").await.unwrap();
    assert!(!get("/a?page=2").await.1);
}

#[derive(Clone)]
struct ShowsUri;

impl Service<Request<TestBody>> for ShowsUri {
    type Response = Response<TestBody>;
    type Error = io::Error;
    type Future = std::future::Ready<io::Result<Response<TestBody>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<TestBody>) -> Self::Future {
        std::future::ready(Ok(page(FRESH, &request.uri().to_string())))
    }
}

#[tokio::test(start_paused = true)]
async fn nested_routers_have_the_entries_of_their_whole_paths() {
    use axum::body::{Body, to_bytes};
    use axum::extract::OriginalUri;
    let layer = Site::counting(FRESH).layers[0].ignore_parameters(["utm"]);
    let show = async |OriginalUri(uri): OriginalUri| ([("cache-control", "max-age=600")], uri.to_string());
    let part =
        axum::Router::new().route("/", axum::routing::any(show)).route("/x", axum::routing::any(show)).layer(layer.clone());
    let router: axum::Router = axum::Router::new().nest("/a", part.clone()).nest("/shops/{shop}", part);
    let ask = async |method: Method, uri: &str| {
        let request = Request::builder().method(method).uri(uri).header("host", "example.com").body(Body::empty()).unwrap();
        let (head, body) = router.clone().call(request).await.unwrap().into_parts();
        let body = to_bytes(body, 100).await.unwrap();
        sleep(SECOND).await;
        Reply { status: head.status, headers: head.headers, body }
    };
    for is_hit in [false, true] {
        for uri in ["/a/x", "/a/x?b", "/a", "/shops/1/x", "/shops/2/x", "/shops/1"] {
            let reply = ask(Method::GET, uri).await;
            assert_eq!((reply.text(), reply.is_hit()), (uri, is_hit));
        }
    }
    layer.purge("example.com/a/x").await.unwrap();
    ask(Method::POST, "/shops/1/x").await;
    for (uri, is_hit) in [("/a/x", false), ("/shops/1/x", false), ("/shops/2/x", true)] {
        assert_eq!(ask(Method::GET, uri).await.is_hit(), is_hit, "{uri}");
    }
    assert_eq!(ask(Method::GET, "/shops/3?utm=mine").await.text(), "/shops/3");
}

#[tokio::test(start_paused = true)]
async fn forwarded_host_has_responses_of_its_own() {
    let site = Site::counting(FRESH);
    let clients: [Headers<'_>; 4] =
        [&[("x-forwarded-host", "a.test")], &[("x-forwarded-host", "b.test")], &[("forwarded", "for=x; Host=a.test")], &[]];
    for is_hit in [false, true] {
        for client in clients {
            assert_eq!(site.get("/", client).await.is_hit(), is_hit, "{client:?}");
        }
    }
    assert!(site.get("/", &[("x-forwarded-host", "example.com"), ("forwarded", "for=y")]).await.is_hit());
    site.layers[0].purge("example.com/").await.unwrap();
    assert!(!site.get("/", clients[0]).await.is_hit());
}
