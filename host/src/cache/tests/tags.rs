//! Entries that are invalidated by their tags.

use super::*;
use crate::envelope::{TagState, is_tagged};
use crate::names::tag_key;
use crate::store::unreliable::{Fate, Fault, Op, UnreliableStore};

const LONG: Duration = Duration::from_mins(10);

/// A store at which the request with this number arrives after two seconds.
fn with_late_request(late: u64) -> Arc<UnreliableStore> {
    Arc::new(UnreliableStore::new(move |number, _| if number == late { Fate::Late(2 * SECOND) } else { Fate::Done }))
}

async fn read(cache: &Cache) -> Option<u8> {
    cache.get("a").await.unwrap()
}

#[tokio::test]
async fn tagged_entry_exists_until_one_of_its_tags_is_invalidated() {
    let [here, there] = both();
    let tagged = here.with_tags(["x", "y"]).unwrap();
    for tag in ["x", "y"] {
        tagged.set("a", &1, None).await.unwrap();
        tagged.set_many([("b", 2), ("c", 3)], Some(LONG)).await.unwrap();
        tagged.set_bytes("d", b"4", None).await.unwrap();
        here.with_tags(["z"]).unwrap().set("e", &5, None).await.unwrap();
        here.set("f", &6, None).await.unwrap();
        assert_eq!(there.get_many::<u8, _>(["a", "b", "c", "e", "f"]).await.unwrap(), [1, 2, 3, 5, 6].map(Some));
        assert!(!there.invalidate_tag("other").await.unwrap());
        assert!(there.invalidate_tag(tag).await.unwrap());
        assert!(!there.invalidate_tag(tag).await.unwrap(), "there is nothing left of it");
        assert!(!here.exists("a").await.unwrap());
        assert_eq!(here.ttl("b").await.unwrap(), Ttl::Absent);
        let found = here.get_many::<u8, _>(["a", "b", "c", "e", "f"]).await.unwrap();
        assert_eq!(found, [None, None, None, Some(5), Some(6)]);
        assert_eq!(here.get_bytes("d").await.unwrap(), None);
        // A new entry with the tag exists.
        tagged.set("a", &7, None).await.unwrap();
        assert_eq!(read(&there).await, Some(7));
        assert!(there.exists("a").await.unwrap());
    }
    // Setting it again replaces its tags.
    here.with_tags(["z"]).unwrap().set("a", &8, None).await.unwrap();
    here.invalidate_tag("x").await.unwrap();
    assert_eq!(read(&there).await, Some(8));
    here.set("a", &9, None).await.unwrap();
    assert!(here.invalidate_tag("z").await.unwrap());
    assert_eq!(read(&there).await, Some(9));
}

#[tokio::test]
async fn invalidated_entry_is_deleted_by_its_next_reader() {
    let (store, [cache, _]) = two(&CacheSettings::default());
    let tagged = cache.with_tags(["x"]).unwrap();
    tagged.set_many([("a", 1), ("b", 2), ("c", 3)], None).await.unwrap();
    let stored = async |key: &str| store.get(&cache.entry_key(key).await.unwrap()).await.unwrap();
    assert!(is_tagged(&stored("a").await.unwrap()));
    cache.invalidate_tag("x").await.unwrap();
    assert_eq!(read(&cache).await, None);
    assert_eq!(cache.get_many::<u8, _>(["b"]).await.unwrap(), [None]);
    assert!(stored("a").await.is_none() && stored("b").await.is_none() && stored("c").await.is_some());
    drop(vacancy_of(&cache, "c", Duration::ZERO).await);
    cache.inner.ongoing.claims.background.wait_idle().await;
    assert!(stored("c").await.is_none());
}

#[tokio::test(start_paused = true)]
async fn tag_generation_outlives_its_entries_and_restores_none_if_lost() {
    let (store, [cache, _]) = two(&CacheSettings::default());
    let tagged = cache.with_tags(["x"]).unwrap();
    let key = tag_key(&cache.inner.pipeline.key_prefix, "x");
    tagged.set("a", &1, Some(10 * SECOND)).await.unwrap();
    assert_eq!(store.ttl_and_tags(&key).await.unwrap().0, Ttl::Remaining(20 * SECOND), "longer than needed");
    tokio::time::advance(5 * SECOND).await;
    tagged.set("b", &2, Some(10 * SECOND)).await.unwrap();
    assert_eq!(store.ttl_and_tags(&key).await.unwrap().0, Ttl::Remaining(15 * SECOND), "long enough");
    tagged.set("c", &3, Some(60 * SECOND)).await.unwrap();
    assert_eq!(store.ttl_and_tags(&key).await.unwrap().0, Ttl::Remaining(120 * SECOND));
    tagged.set("d", &4, None).await.unwrap();
    assert_eq!(store.ttl_and_tags(&key).await.unwrap().0, Ttl::Persistent);
    tagged.set("e", &5, Some(SECOND)).await.unwrap();
    assert_eq!(store.ttl_and_tags(&key).await.unwrap().0, Ttl::Persistent);
    let keys = ["a", "c", "d"];
    assert_eq!(cache.get_many::<u8, _>(keys).await.unwrap(), [1, 3, 4].map(Some));
    assert_eq!(store.delete(&[key]).await.unwrap(), 1, "evicted");
    tagged.set("e", &5, None).await.unwrap();
    assert_eq!(cache.get_many::<u8, _>(keys).await.unwrap(), [None; 3]);
    assert_eq!(cache.get::<u8>("e").await.unwrap(), Some(5));
}

#[tokio::test]
async fn tags_are_not_entries_and_belong_to_one_cache() {
    let (store, [cache, _]) = two(&CacheSettings::default());
    let other = Caches::new(store.clone()).cache("pages:x").open().unwrap();
    for cache in [&cache, &other] {
        cache.with_tags(["x", "*"]).unwrap().set("a", &1, None).await.unwrap();
        cache.set("x", &2, None).await.unwrap();
    }
    assert_eq!(cache.stats(u64::MAX).await.unwrap().entries, 2);
    let listing = cache.list("*", 10).await.unwrap();
    assert_eq!(listing.entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["a", "x"]);
    let tags = |at: usize| match listing.entries[at].about.as_ref().map(|about| &about.form) {
        Some(EntryForm::Enveloped { tags, .. }) => tags.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!((tags(0), tags(1)), (vec!["*".to_owned(), "x".to_owned()], Vec::new()));
    assert_eq!(cache.delete_pattern("*").await.unwrap(), 2);
    assert!(cache.invalidate_tag("x").await.unwrap(), "a pattern leaves tags alone");
    assert_eq!(read(&other).await, Some(1));
    cache.with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    assert_eq!(cache.clear().await.unwrap(), 1);
    assert!(!cache.invalidate_tag("*").await.unwrap(), "clearing the cache invalidates all tags");
    assert_eq!(read(&other).await, Some(1));
    assert!(other.invalidate_tag("x").await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn invalidated_entry_is_computed_once() {
    let [here, there] = both();
    here.with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    for waits in [Duration::ZERO, LONG] {
        there.invalidate_tag("x").await.unwrap();
        let vacancy = vacancy_of(&here, "a", waits).await;
        assert!(matches!(there.lookup::<u8>("a", Duration::ZERO).await.unwrap(), Found::Busy));
        let waiting = async { there.lookup::<u8>("a", LONG).await.unwrap() };
        let filling = async {
            tokio::time::sleep(SECOND).await;
            assert!(vacancy.fill_tagged(&2, None, ["x"]).await.unwrap());
        };
        let (waited, ()) = tokio::join!(waiting, filling);
        assert!(matches!(waited, Found::Hit(2)));
    }
    // A value that a waiter finds is checked too, because it may be invalidated by then.
    let kept = {
        here.invalidate_tag("x").await.unwrap();
        vacancy_of(&here, "a", Duration::ZERO).await
    };
    let waiting = async { there.lookup::<u8>("a", LONG).await.unwrap() };
    let filling = async {
        tokio::time::sleep(SECOND).await;
        assert!(kept.fill_tagged(&3, None, ["x"]).await.unwrap());
        here.invalidate_tag("x").await.unwrap();
    };
    let (waited, ()) = tokio::join!(waiting, filling);
    assert!(matches!(waited, Found::Vacant(_)), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn value_is_not_stored_if_its_tag_was_invalidated_meanwhile() {
    let [here, there] = both();
    // The tag is known before the computation.
    let tagged = here.with_tags(["x", "y"]).unwrap();
    let kept = vacancy_of(&tagged, "a", Duration::ZERO).await;
    assert!(there.invalidate_tag("x").await.unwrap());
    assert!(!kept.fill(&1, None).await.unwrap());
    assert!(!there.exists("a").await.unwrap());
    // The claim is released at once, so that the next caller can compute.
    let kept = vacancy_of(&tagged, "a", Duration::ZERO).await;
    assert!(!there.invalidate_tag("other").await.unwrap());
    assert!(kept.fill(&2, None).await.unwrap());
    assert_eq!(read(&there).await, Some(2));

    // The tag becomes known during the computation.
    there.invalidate_tag("x").await.unwrap();
    let kept = vacancy_of(&here, "a", Duration::ZERO).await;
    tokio::time::advance(SECOND).await;
    assert!(!there.invalidate_tag("x").await.unwrap());
    tokio::time::advance(SECOND).await;
    assert!(!kept.fill_one(Bytes::from_static(b"\x03"), None, &["x".into()]).await.unwrap());
    assert!(!kept.fill_one(Bytes::from_static(b"\x03"), None, &["y".into()]).await.unwrap(), "it had its answer");
    let kept = vacancy_of(&here, "a", Duration::ZERO).await;
    tokio::time::advance(SECOND).await;
    there.invalidate_tag("z").await.unwrap();
    assert!(kept.fill_tagged(&4, None, ["x"]).await.unwrap(), "`x` was invalidated before, and `y` is another tag");
    assert_eq!(read(&there).await, Some(4));
    assert!(there.invalidate_tag("x").await.unwrap());
    assert_eq!(read(&there).await, None);
    // Invalidations are not remembered for longer.
    let kept = vacancy_of(&here, "a", Duration::ZERO).await;
    tokio::time::sleep(Duration::from_mins(61)).await;
    assert!(!kept.fill_tagged(&5, None, ["x"]).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn tags_of_the_stale_value_apply_to_the_new_one() {
    let [here, there] = herds();
    here.with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    tokio::time::sleep(10 * SECOND).await;
    let kept = vacancy_of(&here, "a", Duration::ZERO).await;
    assert_eq!(read(&there).await, Some(1), "the old value is served");
    assert!(there.invalidate_tag("x").await.unwrap());
    assert!(!kept.fill(&2, None).await.unwrap());
    assert_eq!(read(&here).await, None);
}

#[tokio::test(start_paused = true)]
async fn late_set_is_discarded_if_its_tag_was_invalidated() {
    let [here, there] = herds();
    let tagged = here.with_tags(["x"]).unwrap();
    tagged.set_many([("a", 1), ("b", 1), ("c", 1)], None).await.unwrap();
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(here.get_many::<u8, _>(["a", "b", "c"]).await.unwrap(), [None; 3]);
    tokio::time::sleep(10 * SECOND).await;
    tagged.set("a", &2, None).await.unwrap();
    assert_eq!(read(&there).await, Some(2), "nothing was there, and nothing was invalidated");
    assert!(there.invalidate_tag("x").await.unwrap());
    tagged.set_many([("b", 2)], None).await.unwrap();
    here.set("c", &2, None).await.unwrap();
    assert_eq!(there.get_many::<u8, _>(["b", "c"]).await.unwrap(), [None; 2]);
    tagged.set_many([("b", 3), ("c", 3)], None).await.unwrap();
    assert_eq!(there.get_many::<u8, _>(["b", "c"]).await.unwrap(), [Some(3); 2]);
    // It is no longer known whether the tag was invalidated.
    let tagged = here.with_tags(["y"]).unwrap();
    tagged.set("b", &3, None).await.unwrap();
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(here.get_many::<u8, _>(["b"]).await.unwrap(), [None]);
    tokio::time::sleep(100 * SECOND).await;
    tagged.set("b", &4, None).await.unwrap();
    assert_eq!(there.get::<u8>("b").await.unwrap(), None);
    tagged.set("b", &5, None).await.unwrap();
    assert_eq!(there.get::<u8>("b").await.unwrap(), Some(5));
}

#[tokio::test(start_paused = true)]
async fn invalidated_stale_value_is_not_served() {
    let [here, there] = herds();
    let tagged = here.with_tags(["x"]).unwrap();
    tagged.set("a", &1, None).await.unwrap();
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(read(&tagged).await, None, "it is to compute it");
    assert_eq!(read(&there).await, Some(1));
    tokio::time::advance(SECOND / 2).await;
    assert!(there.invalidate_tag("x").await.unwrap());
    tokio::time::advance(SECOND / 2).await;
    tagged.set("a", &2, None).await.unwrap();
    assert_eq!(read(&there).await, None, "it was computed from outdated data");
    assert_eq!(there.get_many::<u8, _>(["a"]).await.unwrap(), [None]);
    // A set that failed can be repeated, and still answers the same claim.
    tagged.set("a", &2, None).await.unwrap();
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(read(&tagged).await, None, "it is to compute it");
    let large = vec![0_u8; 17 << 20];
    assert!(matches!(tagged.set_bytes("a", &large, None).await, Err(Error::Limit(_))));
    assert!(there.invalidate_tag("x").await.unwrap());
    tagged.set("a", &2, None).await.unwrap();
    assert_eq!(read(&there).await, None, "it was computed from outdated data");
    // After a `get` that found no entry at all, the set is a normal set.
    tagged.set("a", &3, None).await.unwrap();
    assert_eq!(read(&there).await, Some(3));
    // Neither does `get_many` serve it, nor does a failed computation return it.
    tokio::time::sleep(10 * SECOND).await;
    let kept = vacancy_of(&there, "a", Duration::ZERO).await;
    assert!(there.invalidate_tag("x").await.unwrap());
    assert!(!kept.fail("no luck", SECOND).await.unwrap(), "it has failed on outdated data");
    assert!(matches!(here.lookup::<u8>("a", Duration::ZERO).await.unwrap(), Found::Vacant(_)));
    assert_eq!(read(&here).await, None);
}

#[tokio::test(start_paused = true)]
async fn get_or_insert_stores_the_value_with_its_tags() {
    let [here, there] = both().map(|cache| cache.with_tags(["x"]).unwrap());
    let compute = |value: u8| move || async move { Ok::<u8, &str>(value) };
    assert_eq!(here.get_or_try_insert_with("a", compute(1)).await, Ok(1));
    assert_eq!(there.get_or_try_insert_with("a", compute(2)).await, Ok(1));
    there.invalidate_tag("x").await.unwrap();
    assert_eq!(here.get_or_try_insert_with("a", compute(3)).await, Ok(3));
    let invalidating = here.get_or_try_insert_with("b", || async {
        there.invalidate_tag("x").await.unwrap();
        Ok::<u8, &str>(4)
    });
    assert_eq!(invalidating.await, Ok(4), "the caller gets what it computed");
    assert!(!there.exists("b").await.unwrap(), "and nobody else");
}

#[tokio::test(start_paused = true)]
async fn entry_that_is_newer_than_the_tags_that_were_read_ahead_stays() {
    for call in ["get", "lookup", "get_many"] {
        let store = with_late_request(0);
        let [here, there] = [(); 2].map(|()| Caches::new(store.clone()).cache("pages").open().unwrap().with_tags(["x"]).unwrap());
        let read = async {
            match call {
                "get" => here.get("a").await.unwrap(),
                "lookup" => here.get_or_insert_with("a", || async { 2 }).await.ok(),
                _ => here.get_many(["a"]).await.unwrap()[0],
            }
        };
        let set = async {
            tokio::time::sleep(SECOND).await;
            there.set("a", &1, None).await.unwrap();
        };
        assert_eq!((tokio::join!(read, set).0, there.get("a").await), (Some(1), Ok(Some(1))), "{call}");
    }
}

#[tokio::test(start_paused = true)]
async fn tags_that_are_read_ahead_delay_no_entry_without_them() {
    let store = Arc::new(UnreliableStore::slow());
    let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    store.fail(Op::GetMany, Fault::Late(2 * LONG), usize::MAX);
    assert_eq!(tokio::time::timeout(LONG, read(&cache.with_tags(["x"]).unwrap())).await, Ok(Some(1)));
}

#[tokio::test(start_paused = true)]
async fn tags_of_a_lost_claim_spend_no_write_quota() {
    let store = with_late_request(1);
    let open =
        |bytes| Caches::new(store.clone()).with_write_quota(bytes).cache("pages").open().unwrap().with_tags(["x"]).unwrap();
    let (winner, loser) = (open(None), open(Some(1_000)));
    let overtake = async {
        tokio::time::sleep(SECOND).await;
        vacancy_of(&winner, "a", Duration::ZERO).await
    };
    let (lost, _won) = tokio::join!(loser.lookup::<u8>("a", Duration::ZERO), overtake);
    assert!(matches!(lost, Ok(Found::Busy)) && loser.may_write(1_000), "{lost:?}");
}

#[tokio::test]
async fn invalid_tags_are_refused() {
    let cache = cache();
    assert_eq!(cache.with_tags([""]).unwrap_err(), Invalid::Empty { what: "tag" }.into());
    assert_eq!(cache.invalidate_tag("").await, Err(Invalid::Empty { what: "tag" }.into()));
    let long = "x".repeat(129);
    assert!(matches!(cache.with_tags([&long]), Err(Error::Limit(Limit::Size { what: "tag", max: 128, .. }))));
    assert!(matches!(cache.invalidate_tag(&long).await, Err(Error::Limit(_))));
    let many: Vec<_> = (0..17).map(|n| n.to_string()).collect();
    assert!(matches!(cache.with_tags(&many), Err(Error::Limit(Limit::Count { max: 16, .. }))));
    let twice = cache.with_tags(["b", "a", "b"]).unwrap();
    assert_eq!(twice.tags(), ["a", "b"]);
    twice.set("a", &1, None).await.unwrap();
    let kept = vacancy_of(&twice, "b", Duration::ZERO).await;
    let refused = kept.fill_one(Bytes::from_static(b"\x01"), None, &many[..15]).await;
    assert!(matches!(refused, Err(Error::Limit(Limit::Count { max: 16, .. }))), "there are two already");
    assert!(kept.fill_one(Bytes::from_static(b"\x01"), None, &many[..14]).await.unwrap());

    let bare = CacheSettings::default().envelope(EnvelopeChoice::None);
    let bare = caches().cache("bare").settings(bare).open().unwrap();
    let needs: Error = Invalid::NeedsEnvelope { what: "tags" }.into();
    assert_eq!(bare.with_tags(["a"]).unwrap_err(), needs);
    assert_eq!(bare.invalidate_tag("a").await, Err(needs));
    assert!(bare.with_tags::<&str>([]).unwrap().tags().is_empty());
}

#[tokio::test]
async fn corrupt_tags_are_an_error() {
    let (store, [cache, _]) = two(&CacheSettings::default());
    cache.with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    let key = cache.entry_key("a").await.unwrap();
    let mut stored = store.get(&key).await.unwrap().unwrap().to_vec();
    // The length of the tag.
    stored[52] = 200;
    store.set(&[Entry { key, bytes: stored.into() }], None).await.unwrap();
    assert!(matches!(cache.get::<u8>("a").await, Err(Error::Corrupt(Corrupt::Checksum { .. }))));
    let tag = tag_key(&cache.inner.pipeline.key_prefix, "x");
    assert!(TagState::read(&store.get(&tag).await.unwrap().unwrap()).generation.is_some());
}
