//! The store is away.

use futures_util::future::join_all;

use super::*;

#[tokio::test(start_paused = true)]
async fn outage_has_the_handler_answer() {
    let site = Site::counting(&[("cache-control", "max-age=60")]);
    site.get("/", &[]).await;
    site.store.go(true);
    let replies = join_all((0..64).map(|n| site.send(n % 2, Method::GET, "/", &[]))).await;
    assert!(replies.iter().all(|reply| reply.as_ref().unwrap().status == 200));
    assert_eq!(site.calls(), 3, "one request in each process, which the others there wait for");
    for (method, headers) in [(Method::HEAD, &[][..]), (Method::GET, &[("range", "bytes=0-1")]), (Method::POST, &[])] {
        assert_eq!(site.send(0, method, "/", headers).await.unwrap().status, 200);
    }
    site.store.go(false);
    // The invalidation by the POST is made up for.
    sleep(5 * SECOND).await;
    assert!(!site.get("/", &[]).await.is_hit());
    assert!(site.get("/", &[]).await.is_hit());
}

#[tokio::test(start_paused = true)]
async fn outage_does_not_have_private_responses_wait_for_each_other() {
    let site = Site::counting(&[("cache-control", "private")]);
    site.store.go(true);
    let began = tokio::time::Instant::now();
    join_all((0..64).map(|_| site.get("/", &[]))).await;
    assert_eq!((site.calls(), began.elapsed()), (64, 2 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn outage_during_a_response_does_not_harm_it() {
    let site = Site::counting(&[("cache-control", "max-age=60")]);
    let outage = async {
        sleep(SECOND / 2).await;
        site.store.go(true);
    };
    let (one, other, ()) = tokio::join!(site.get("/", &[]), site.get("/", &[]), outage);
    assert_eq!((one.status.as_u16(), other.status.as_u16()), (200, 200));
}

#[tokio::test(start_paused = true)]
async fn page_that_was_ended_during_a_long_outage_does_not_return() {
    for how in ["post", "purge", "tag"] {
        let site = Site::counting(&[("cache-control", "max-age=9999"), ("cache-tag", "a")]);
        site.get("/", &[]).await;
        assert!(site.get("/", &[]).await.is_hit());
        site.store.go(true);
        match how {
            "post" => drop(site.send(0, Method::POST, "/", &[]).await.unwrap()),
            "purge" => assert!(site.layers[0].purge("example.com/").await.unwrap_err().may_have_happened()),
            _ => assert!(site.layers[0].purge_tag("a").await.unwrap_err().may_have_happened()),
        }
        sleep(600 * SECOND).await;
        site.store.go(false);
        assert!(!site.get("/", &[]).await.is_hit(), "{how}");
    }
}
