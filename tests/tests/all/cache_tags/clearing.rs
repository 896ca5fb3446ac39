//! Tags after `clear` and `delete_pattern`.

use std::sync::Arc;

use bellwether::names::{Prefix, entry_prefix, tag_key};
use bellwether::store::{Entry, Store};

use super::*;

/// A value that was computed before its tag was invalidated is not stored, even if `clear` removed the tag in between.
async fn clear_restores_no_invalidated_value(store: Arc<dyn Store>) {
    let caches = Caches::new(store.clone());
    let (here, there) = (caches.cache("pages").open().unwrap(), caches.cache("pages").open().unwrap());
    let key = here.entry_key("a").await.unwrap();
    for (named, found) in [(&["x"][..], &[][..]), (&[], &["x"])] {
        there.with_tags(["x"]).unwrap().set("b", &1, Some(LONG)).await.unwrap();
        let kept = vacancy(&here, "a", named).await;
        // The clock of a memory store is paused, and the claim and the invalidation need different times.
        sleep(Duration::from_millis(1)).await;
        assert!(there.invalidate_tag("x").await.unwrap());
        let placeholder = store.get(&key).await.unwrap().unwrap();
        assert_eq!(there.clear().await.unwrap(), 1, "an invalidated entry should count until it is deleted");
        assert!(store.get(&key).await.unwrap().is_none(), "`clear` should delete the placeholder of a claim");
        // The sweep may pass the entry's key before the claim, and the tag's key after it. Then the placeholder remains.
        store.set(&[Entry { key: key.clone(), bytes: placeholder }], None).await.unwrap();
        assert!(!kept.fill_tagged(&2, None, found).await.unwrap(), "tags given before the computation: {}", !named.is_empty());
        assert_eq!(there.get::<u8>("a").await.unwrap(), None);

        // Here `clear` deletes the placeholder, and the claim with it.
        let kept = vacancy(&here, "a", named).await;
        there.clear().await.unwrap();
        assert!(!kept.fill_tagged(&3, None, found).await.unwrap());
        // A computation that begins after `clear` is stored.
        let end = Instant::now() + PATIENCE;
        while !vacancy(&here, "a", named).await.fill_tagged(&4, Some(LONG), found).await.unwrap() {
            // With a slow reply, the store cannot tell which came first, and rejects the value.
            assert!(Instant::now() < end, "a value computed after `clear` is never stored");
        }
        assert_eq!(there.get::<u8>("a").await.unwrap(), Some(4));
        assert_eq!(there.clear().await.unwrap(), 1);
        assert!(!there.invalidate_tag("x").await.unwrap(), "`clear` should forget tags");
    }
    // `delete_pattern` deletes entries only. Tags stay, and running computations are void as after any `delete`.
    let tagged = here.with_tags(["x"]).unwrap();
    tagged.set("b", &1, Some(LONG)).await.unwrap();
    let kept = vacancy(&here, "a", &["x"]).await;
    assert_eq!(there.delete_pattern("*").await.unwrap(), 1);
    assert!(!kept.fill(&2, None).await.unwrap());
    assert!(there.invalidate_tag("x").await.unwrap(), "`delete_pattern` should keep tags");
    assert!(store.get(&tag_key(&entry_prefix(&Prefix::default(), "pages").unwrap(), "x")).await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn clear_in_memory_restores_no_invalidated_value() {
    clear_restores_no_invalidated_value(StoreBuilder::new("memory:").open().await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clear_on_a_server_restores_no_invalidated_value() {
    let server = Server::start().unwrap();
    clear_restores_no_invalidated_value(StoreBuilder::new(server.url()).open().await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clear_removes_foreign_data_under_a_tag_key() {
    let server = Server::start().unwrap();
    let cache = plain(&server.url()).await;
    cache.set("a", &1, None).await.unwrap();
    let tag = tag_key(&entry_prefix(&Prefix::default(), "pages").unwrap(), "x");
    server.command::<i64>(&["LPUSH", &tag, "a list"]).unwrap();
    assert_eq!(cache.clear().await.unwrap(), 1);
    assert_eq!(server.command::<u64>(&["DBSIZE"]).unwrap(), 0);
}
