//! A client with a cookie shares a page with others only if the page says so.

use futures_util::future::join_all;

use super::*;

const FIRST: Headers<'static> = &[("cookie", "session=first")];
const SECOND_CLIENT: Headers<'static> = &[("cookie", "session=second")];

/// A site whose pages have these headers, and show the cookie. It confirms any page.
fn showing_cookies(response: Headers<'static>) -> Site {
    Site::new(move |_, request| {
        let page = page(response, request.get("cookie").map_or("", |cookie| cookie.to_str().unwrap()));
        Ok(if request.contains_key("if-none-match") { with_status(304, page) } else { page })
    })
}

#[tokio::test(start_paused = true)]
async fn page_of_a_cookie_is_not_shared_in_any_order() {
    let unclear: [Headers<'static>; 5] = [
        &[("cache-control", "max-age=60")],
        &[("cache-control", "max-age=60, must-revalidate")],
        &[("cache-control", "max-age=60"), ("vary", "accept-encoding")],
        &[("cdn-cache-control", "max-age=60"), ("cache-control", "private")],
        &[("expires", "Fri, 31 Dec 9999 23:59:59 GMT")],
    ];
    for response in unclear {
        for clients in [[FIRST, SECOND_CLIENT, &[]], [&[], FIRST, SECOND_CLIENT]] {
            let site = showing_cookies(response);
            let check = async |client: Headers<'_>| {
                assert_eq!(site.get("/", client).await.text(), client.first().map_or("", |line| line.1), "{response:?}");
            };
            for client in clients {
                check(client).await;
            }
            assert!(site.get("/", &[]).await.is_hit(), "{response:?}: clients without a cookie still share their page");
            site.layers[0].purge("example.com/").await.unwrap();
            join_all(clients.iter().cycle().take(12).copied().map(&check)).await;
        }
    }
    assert_eq!(showing_cookies(unclear[0]).get("/", FIRST).await.detail(), "cookie");
}

#[tokio::test(start_paused = true)]
async fn page_of_a_cookie_is_shared_if_it_says_so() {
    let public: [Headers<'static>; 2] = [&[("cache-control", "public, max-age=60")], &[("cache-control", "s-maxage=60")]];
    for response in public {
        let site = showing_cookies(response);
        site.get("/", FIRST).await;
        assert!(site.get("/", SECOND_CLIENT).await.is_hit() && site.get("/", &[]).await.is_hit());
    }
    let site = showing_cookies(&[("cache-control", "max-age=60"), ("vary", "Cookie")]);
    site.get("/", FIRST).await;
    assert!(site.get("/", FIRST).await.is_hit() && !site.get("/", SECOND_CLIENT).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn stale_page_is_neither_served_to_a_cookie_nor_confirmed_by_it() {
    let site = showing_cookies(&[("cache-control", "max-age=10, stale-while-revalidate=600"), ("etag", "\"a\"")]);
    site.get("/", &[]).await;
    sleep(20 * SECOND).await;
    assert_eq!(site.get("/", FIRST).await.text(), "session=first");
    assert_eq!(site.get("/", &[]).await.text(), "");
}

#[tokio::test(start_paused = true)]
async fn cookies_neither_wait_for_each_other_nor_shorten_the_page_of_others() {
    let site = showing_cookies(&[("cache-control", "max-age=3600")]);
    let began = tokio::time::Instant::now();
    join_all((0..16).map(|_| site.get("/", FIRST))).await;
    assert_eq!(began.elapsed(), 2 * SECOND);
    join_all((0..16).map(|_| site.get("/", &[("bellwether-has-cookie", "1")]))).await;
    assert_eq!(site.calls(), 17);
    sleep(3000 * SECOND).await;
    assert!(site.get("/", &[]).await.is_hit());
}
