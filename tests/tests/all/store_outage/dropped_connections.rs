//! Connections that the network has dropped without notice to either end.

use super::*;
use crate::entry_calls::EntryCalls as _;

pub(super) async fn behind_proxy() -> (Server, Proxy, Arc<dyn Store>) {
    let server = Server::start().unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    let store = open(&proxy.url()).await;
    store.set(&[entry("key")], None).await.unwrap();
    (server, proxy, store)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_is_repeated_over_another_connection_within_its_timeout() {
    let (_server, proxy, store) = behind_proxy().await;
    for _ in 0..2 {
        proxy.silence("HELLO").unwrap();
        let keys = ["key".to_owned(), "other".to_owned()];
        let (one, many, left) = tokio::join!(store.get("key"), store.get_whole(&keys), store.ttl("key"));
        assert!(one.unwrap().is_some() && many.unwrap()[0].is_some());
        left.unwrap();
        // The store knows by now that the old connection is dead.
        store.set(&[entry("key")], None).await.unwrap();
    }
}

#[tokio::test]
async fn connection_is_tested_before_use_after_a_long_idle_time() {
    let (_server, proxy, store) = behind_proxy().await;
    proxy.silence("HELLO").unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(1)).await;
    tokio::time::resume();
    // A write without a reply may or may not have been applied, so the connection is tested before the write is sent.
    let (lock, token) = (lock("lock"), Token::random().unwrap());
    let entry = entry("key");
    let (set, attempt) = tokio::join!(store.set(std::slice::from_ref(&entry), None), store.acquire(&lock, &token, None));
    set.unwrap();
    assert!(matches!(attempt.unwrap(), Attempt::Acquired { .. }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn set_whose_reply_is_lost_does_not_undo_a_later_write() {
    let (server, proxy, store) = behind_proxy().await;
    proxy.lose_replies();
    let set = tokio::spawn(async move { store.set(&[entry("twice")], None).await });
    until("the first write", || server.command::<Option<String>>(&["GET", "twice"])).unwrap();
    server.command::<()>(&["SET", "twice", "later"]).unwrap();
    proxy.disconnect();
    outage(set.await.unwrap());
    assert_eq!(server.command::<String>(&["GET", "twice"]).unwrap(), "later");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_for_locks_are_repeated_over_another_connection() {
    let (_server, proxy, store) = behind_proxy().await;
    let (lock, token) = (lock("lock"), Token::random().unwrap());
    proxy.silence("HELLO").unwrap();
    assert!(matches!(store.acquire(&lock, &token, None).await.unwrap(), Attempt::Acquired { .. }));
    proxy.silence("HELLO").unwrap();
    assert_eq!(store.release(&lock, Release::of(&token)).await.unwrap(), ReleaseOutcome::Now);
}
