//! Listings, statistics and lifetimes.

use super::*;

#[tokio::test]
async fn listing_shows_the_stages_that_wrote_each_entry() {
    let caches = caches();
    let json = caches.cache("pages").settings(staged("default", "json", "zlib")).open().unwrap();
    json.set("a:{1}", &page(1), Some(Duration::from_mins(1))).await.unwrap();
    json.set(Key::with_content("b", &1).unwrap(), &1, None).await.unwrap();
    let bare = staged("default", "json", "none").envelope(EnvelopeChoice::None);
    caches.cache("pages").settings(bare).open().unwrap().set("c", "plain", None).await.unwrap();
    caches.cache("other").open().unwrap().set("d", &1, None).await.unwrap();

    let listing = json.list("*", 10).await.unwrap();
    assert!(!listing.more);
    let [a, b, c] = listing.entries.as_slice() else { panic!("{listing:?}") };
    assert_eq!((a.key.as_str(), &a.content, a.stored.as_str()), ("a:{1}", &None, "cache:pages:a%3A%7B1%7D"));
    assert_eq!((b.key.as_str(), b.content.as_ref().unwrap().len()), ("b", 43));
    let about = |entry: &FoundEntry| entry.about.clone().unwrap();
    assert!(about(a).expires.is_some_and(|left| left <= Duration::from_mins(1)) && about(b).expires.is_none());
    let EntryForm::Enveloped { serializer, compressor, compressed, created, tags } = about(a).form else { panic!("{a:?}") };
    assert_eq!((serializer.as_deref(), compressor.as_deref(), compressed), (Some("json"), Some("zlib"), true));
    assert!(created > 0 && tags.is_empty());
    assert_eq!((about(c).form, about(c).bytes), (EntryForm::Bare, "\"plain\"".len() as u64));

    assert_eq!(json.list("?", 10).await.unwrap().entries.len(), 2);
    let first = json.list("*", 1).await.unwrap();
    assert_eq!((first.entries.len(), first.more), (1, true));
    assert!(matches!(json.list("[", 1).await, Err(Error::Invalid(_))));
}

#[tokio::test]
async fn stats_count_entries_sizes_and_stages() {
    let caches = caches();
    let cache = cache_of(&caches, "cbor", "none");
    cache.set_many((0..900).map(|n| (format!("{n}"), n)), Some(Duration::from_mins(1))).await.unwrap();
    cache_of(&caches, "json", "zlib").set("large", &vec![0; 9_999], None).await.unwrap();
    let stats = cache.stats(u64::MAX).await.unwrap();
    assert_eq!((stats.entries, stats.looked_at, stats.expiring, stats.compressed), (901, 901, 900, 1));
    assert_eq!(stats.serializers, [("cbor".to_owned(), 900), ("json".to_owned(), 1)].into());
    assert_eq!(stats.compressors, [("none".to_owned(), 900), ("zlib".to_owned(), 1)].into());
    assert_eq!(stats.largest.map(|(_, key)| key).as_deref(), Some("cache:pages:large"));
    let sampled = cache.stats(1).await.unwrap();
    assert!(sampled.entries == 901 && (1..901).contains(&sampled.looked_at), "{sampled:?}");
    assert_eq!(cache.clear().await.unwrap(), 901);
    assert_eq!(cache.stats(1).await.unwrap(), Stats::default());
}

#[tokio::test]
async fn stats_count_placeholders_and_failures_apart() {
    let cache = cache();
    cache.set("a", &1, None).await.unwrap();
    let computing = vacancy_of(&cache, "b", Duration::ZERO).await;
    assert!(vacancy_of(&cache, "c", Duration::ZERO).await.fail("no", Duration::from_mins(1)).await.unwrap());
    let found = cache.list("*", 10).await.unwrap().entries;
    let forms: Vec<_> = found.iter().map(|entry| entry.about.as_ref().unwrap().form.clone()).collect();
    assert!(matches!(forms[..], [EntryForm::Enveloped { .. }, EntryForm::Vacant, EntryForm::Failed]), "{forms:?}");
    assert_eq!(found.iter().map(FoundEntry::has_value).collect::<Vec<_>>(), [true, false, false]);

    let stats = cache.stats(u64::MAX).await.unwrap();
    assert_eq!((stats.entries, stats.looked_at, stats.vacant, stats.failed, stats.expiring), (1, 1, 1, 1, 0));
    assert_eq!(stats.serializers, [("cbor".to_owned(), 1)].into());
    let unseen = cache.stats(0).await.unwrap();
    assert_eq!(unseen, Stats { entries: 3, ..Stats::default() });
    drop(computing);
}

fn cache_of(caches: &Caches, serializer: &str, compressor: &str) -> Cache {
    caches.cache("pages").settings(staged("default", serializer, compressor)).open().unwrap()
}

#[tokio::test(start_paused = true)]
async fn lifetime_tells_stale_from_expired() {
    let caches = caches();
    let herd = Herd { herd_timeout: HOUR, extend_timeout: 10 * SECOND };
    let cache = caches.cache("c").herd(herd).open().unwrap();
    assert_eq!(cache.lifetime("k").await.unwrap(), None);
    cache.set("k", &1, Some(10 * SECOND)).await.unwrap();
    cache.set("for ever", &1, None).await.unwrap();

    tokio::time::advance(SECOND).await;
    let lifetime = Lifetime { fresh: Some(9 * SECOND), kept: Some(HOUR + 9 * SECOND) };
    assert_eq!(cache.lifetime("k").await.unwrap(), Some(lifetime));
    assert_eq!(cache.ttl("k").await.unwrap(), Ttl::Remaining(HOUR + 9 * SECOND));
    let listing = cache.list("*", 10).await.unwrap();
    let lifetimes: Vec<_> = listing.entries.iter().map(|entry| entry.lifetime).collect();
    assert_eq!(listing.entries.iter().map(|entry| &*entry.key).collect::<Vec<_>>(), ["for ever", "k"]);
    assert_eq!(lifetimes, [Some(Lifetime { fresh: None, kept: None }), Some(lifetime)]);

    tokio::time::advance(10 * SECOND).await;
    let stale = Some(Lifetime { fresh: Some(Duration::ZERO), kept: Some(59 * MINUTE + 59 * SECOND) });
    assert_eq!(cache.lifetime("k").await.unwrap(), stale);
    // A claim does not make it fresh.
    assert_eq!(cache.get::<u8>("k").await.unwrap(), None);
    assert_eq!(cache.lifetime("k").await.unwrap(), stale);
}

#[tokio::test(start_paused = true)]
async fn lifetime_without_herd_protection_is_the_ttl() {
    let caches = caches();
    let cache = caches.cache("c").open().unwrap();
    cache.set("k", &1, Some(HOUR)).await.unwrap();
    assert_eq!(cache.lifetime("k").await.unwrap(), Some(Lifetime { fresh: Some(HOUR), kept: Some(HOUR) }));
    // A placeholder is not an entry.
    let _vacancy = cache.lookup::<u8>("vacant", SECOND).await.unwrap();
    assert_eq!(cache.lifetime("vacant").await.unwrap(), None);
    assert_eq!(cache.list("vacant", 10).await.unwrap().entries[0].lifetime, None);
}
