//! Versions of one cache.

use super::*;

fn versions(identity: &str) -> [Cache; 3] {
    let caches = caches().with_defaults(CacheSettings::default().version(1)).unwrap();
    let caches = caches.with_settings("others", CacheSettings::default().version(2)).unwrap();
    let open = || caches.cache("pages").identity(identity);
    [open().version(""), open(), open().version(2)].map(|cache| cache.open().unwrap())
}

#[tokio::test]
async fn versions_keep_their_own_entries() {
    let [none, one, two] = versions("default");
    assert_eq!(none.entry_key("a").await.unwrap(), "cache:pages:a");
    assert_eq!(one.entry_key("a").await.unwrap(), "cache:pages:a:{}v:1");
    one.set("a", "text", None).await.unwrap();
    assert_eq!(two.get_or_insert_with("a", || async { 2 }).await, Ok(2));
    assert_eq!((none.delete("a").await, none.delete("a:{}v:1").await), (Ok(false), Ok(false)));
    assert_eq!(two.delete("a").await, Ok(true));
    assert_eq!(one.get("a").await, Ok(Some("text".to_owned())));
    assert!(matches!(caches().cache("pages").version("\n").open(), Err(Error::Invalid(_))));
}

#[tokio::test]
async fn versions_share_tags_patterns_and_clear() {
    for (identity, how) in ["default", "none"].into_iter().flat_map(|identity| (0..3).map(move |how| (identity, how))) {
        let all = versions(identity);
        for cache in &all {
            cache.with_tags(["t"]).unwrap().set("a", &1, None).await.unwrap();
        }
        let listed = all[0].list("a", 9).await.unwrap().entries;
        assert!(listed.len() == 3 && listed.iter().all(|entry| entry.key == "a" && entry.content.is_none()), "{listed:?}");
        match how {
            0 => assert_eq!(all[1].invalidate_tag("t").await, Ok(true)),
            1 => assert_eq!(all[1].delete_pattern("a").await, Ok(3)),
            _ => assert_eq!(all[1].clear().await, Ok(3)),
        }
        for cache in &all {
            assert_eq!(cache.exists("a").await, Ok(false));
        }
    }
}
