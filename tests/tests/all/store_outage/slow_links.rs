//! Healthy servers behind a link that large values fill.

use super::dropped_connections::behind_proxy;
use super::*;
use crate::entry_calls::EntryCalls as _;

fn large(megabytes: usize) -> Entry {
    Entry { key: "key".into(), bytes: vec![7; megabytes * 1_000_000].into() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_write_does_not_overtake_the_next_one() {
    for cancels in [false, true] {
        let (server, proxy, store) = behind_proxy().await;
        // The value fits into the system's buffer, so it would arrive even after its connection was closed.
        proxy.throttle(200_000);
        if cancels {
            // A write that is cancelled before it has begun is never sent.
            let value = large(2);
            let mut write = store.set(std::slice::from_ref(&value), None);
            while proxy.bytes_sent() < 10_000 {
                tokio::time::timeout(LIMIT / 100, &mut write).await.unwrap_err();
            }
            drop(write);
            // This read is behind the write, and moves the store to a new connection.
            let _ = store.get("other").await;
        } else {
            assert_eq!(outage(store.set(&[large(2)], None).await), UnavailableReason::TimedOut(LIMIT));
        }
        // A write in that buffer shows no progress, so the server counts as down for a moment.
        wait_until_available(&*store, "other").await;
        store.set(&[entry("key")], None).await.unwrap();
        proxy.throttle(u32::MAX);
        until("the first connection to end", || Ok((!proxy.connections()[0]).then_some(()))).unwrap();
        assert_eq!(server.command::<usize>(&["STRLEN", "key"]).unwrap(), 10);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_on_which_bytes_arrive_is_kept() {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let store = StoreBuilder::new(proxy.url()).response_timeout(30 * LIMIT).open().await.unwrap();
    store.set(&[large(3)], None).await.unwrap();
    proxy.throttle(1_000_000);
    assert_eq!(store.get("key").await.unwrap().unwrap().len(), 3_000_000);
    assert_eq!(proxy.connections(), [true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_that_is_too_large_for_the_link_is_no_outage() {
    let (server, proxy, store) = behind_proxy().await;
    server.command::<()>(&["SETRANGE", "key", "30000000", "x"]).unwrap();
    proxy.throttle(300_000);
    assert_eq!(outage(store.get("key").await), UnavailableReason::TimedOut(LIMIT));
    assert_eq!(store.get("other").await.unwrap(), None);
    // The whole reply would now take much longer than the test waits.
    proxy.throttle(50_000);
    until("the rest of the reply to be dropped", || Ok((!proxy.connections()[0]).then_some(()))).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_behind_others_do_not_run_out_of_time_while_replies_arrive() {
    let (server, proxy, store) = behind_proxy().await;
    let keys: Vec<_> = (0..100).map(|number| format!("key-{number}")).collect();
    for key in &keys {
        server.command::<()>(&["SETRANGE", key, "39999", "x"]).unwrap();
    }
    // Each call needs four times the time-out.
    proxy.throttle(1_000_000);
    assert_eq!(store.get_whole(&keys).await.unwrap().iter().flatten().count(), keys.len());
    let (lock, token) = (lock("behind"), Token::random().unwrap());
    let reads = futures_util::future::try_join_all(keys.iter().map(|key| store.get(key)));
    let (values, attempt) = tokio::join!(biased; reads, store.acquire(&lock, &token, None));
    assert_eq!(values.unwrap().iter().flatten().count(), keys.len());
    assert!(matches!(attempt.unwrap(), Attempt::Acquired { .. }));
}
