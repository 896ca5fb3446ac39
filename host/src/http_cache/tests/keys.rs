//! Different requests neither get nor end each other's responses.

use super::*;
use crate::http_cache::request::{changed, key, key_of_text};

const FRESH: Headers<'static> = &[("cache-control", "max-age=600")];

fn key_of(host: &str, target: &str) -> Option<String> {
    key(&target.parse().unwrap(), &headers(&[("host", host)]))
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
    assert_eq!(key_of("[::1]:80", "/A?b").unwrap(), "[::1]:80/A?b");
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
    assert_eq!(key_of_text("a.test/go?to=https://b.test/"), "a.test/go?to=https://b.test/");
}

#[test]
fn location_ends_only_the_page_that_it_names() {
    let also = |location| changed("shop/a/b", &headers(&[("location", location)])).split_off(1);
    for location in ["//other/c", "http://other/c", "shop"] {
        assert!(also(location).is_empty(), "{location}");
    }
    for location in ["//shop/c", "/c#d", "https://SHOP/c"] {
        assert_eq!(also(location), ["shop/c"], "{location}");
    }
}
