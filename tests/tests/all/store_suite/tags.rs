//! Tags of entries, as every store must handle them.

use bellwether::envelope::{Claim, Envelope, Generation, Tag, TagState};
use bellwether::names::{is_tag, tag_key};
use bellwether::store::{
    ClaimOutcome, ClaimRequest, DiscardRequest, FillRequest, INVALIDATION_RETENTION, Presence, TagRequest, TagVersion,
    WriteCondition,
};

use super::*;
use crate::entry_calls::EntryCalls as _;

fn generation() -> Generation {
    Generation::random().unwrap()
}

fn tagging(key: &str, kept: Option<u64>) -> TagRequest {
    TagRequest { key: key.to_owned(), fresh: generation(), kept: kept.map(ms) }
}

async fn tag(store: &Shared, tagging: &TagRequest) -> TagVersion {
    store.tag(std::slice::from_ref(tagging)).await.unwrap().remove(0)
}

/// Returns an entry with a tag.
fn tagged(key: &str, payload: &str, expires: Option<u64>) -> Entry {
    let tags = [Tag { name: "tag".into(), generation: generation() }];
    let envelope = Envelope { created: 1, expires, ..Envelope::default() };
    entry(key, envelope.seal_with(&tags, payload.as_bytes()).unwrap())
}

pub(crate) async fn tag_generation_begins_once_and_ends_with_an_invalidation(store: Shared, name: &str) {
    assert!(!store.invalidate(name).await.unwrap(), "a new tag has no generation to end");
    let first = tagging(name, Some(LONG));
    let begun = tag(&store, &first).await;
    assert_eq!(begun.generation, first.fresh);
    assert_eq!(tag(&store, &first).await.generation, first.fresh, "a repeated request should have the same result");
    assert_eq!(tag(&store, &tagging(name, Some(LONG))).await.generation, first.fresh);
    let state = async || TagState::read(&store.get(name).await.unwrap().unwrap());
    assert_eq!(state().await.generation, Some(first.fresh));
    assert!(store.invalidate(name).await.unwrap());
    assert_eq!(state().await.generation, None);
    assert!(!store.invalidate(name).await.unwrap());
    let second = tagging(name, Some(LONG));
    assert_eq!(tag(&store, &second).await.generation, second.fresh);
    let begun: HashSet<_> = join_all((0..20).map(|_| {
        let (store, tagging) = (&store, tagging(&format!("{name}-many"), None));
        async move { tag(store, &tagging).await.generation }
    }))
    .await
    .into_iter()
    .collect();
    assert_eq!(begun.len(), 1);
}

pub(crate) async fn invalidation_is_remembered(store: Shared, name: &str) {
    assert_eq!(tag(&store, &tagging(name, None)).await.invalidated, None);
    let before = Instant::now();
    store.invalidate(name).await.unwrap();
    let after = Instant::now();
    sleep(Duration::from_millis(20)).await;
    let asked = Instant::now();
    let ago = tag(&store, &tagging(name, None)).await.invalidated.unwrap();
    // Servers count whole microseconds, and both ends of the period are rounded.
    let rounding = Duration::from_micros(2);
    assert!(ago + rounding >= asked - after && ago <= before.elapsed() + rounding, "{ago:?}");
    assert!(
        tag(&store, &tagging(name, None)).await.invalidated.unwrap() >= ago,
        "the time of the invalidation should be kept with the next generation"
    );
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent, "the tag should not expire before its entries");
    store.invalidate(name).await.unwrap();
    let remembered =
        |ttl| matches!(ttl, Ttl::Remaining(left) if left <= INVALIDATION_RETENTION && left > INVALIDATION_RETENTION / 2);
    assert!(remembered(store.ttl(name).await.unwrap()));
    tag(&store, &tagging(name, Some(1))).await;
    assert!(remembered(store.ttl(name).await.unwrap()), "a short-lived entry should not shorten the life of the tag");
}

pub(crate) async fn tag_generation_lasts_as_long_as_its_entries(store: Shared, name: &str) {
    let left = async || match store.ttl(name).await.unwrap() {
        Ttl::Remaining(left) => left,
        other => panic!("{other:?}"),
    };
    tag(&store, &tagging(name, Some(LONG))).await;
    let first = left().await;
    assert!(first > ms(LONG).duration() && first <= ms(2 * LONG).duration());
    tag(&store, &tagging(name, Some(LONG / 2))).await;
    assert!(left().await <= first, "a shorter entry should not prolong the life of the tag");
    tag(&store, &tagging(name, Some(4 * LONG))).await;
    assert!(left().await > ms(4 * LONG).duration());
    tag(&store, &tagging(name, None)).await;
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
    tag(&store, &tagging(name, Some(LONG))).await;
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
}

pub(crate) async fn many_tags_are_read_in_one_call(store: Shared, name: &str) {
    assert!(store.tag(&[]).await.unwrap().is_empty());
    let taggings: Vec<_> = (0..50).map(|n| tagging(&format!("{name}-{n}"), Some(LONG))).collect();
    let known = tag(&store, &tagging(&taggings[7].key, None)).await;
    let found = store.tag(&taggings).await.unwrap();
    for (n, (tagging, tagged)) in taggings.iter().zip(found).enumerate() {
        assert_eq!(tagged.generation, if n == 7 { known.generation } else { tagging.fresh });
    }
}

pub(crate) async fn remaining_time_is_returned_with_the_tags(store: Shared, name: &str) {
    assert_eq!(store.ttl_and_tags(name).await.unwrap(), (Ttl::Absent, Vec::new()));
    store.set(&[entry(name, "plain")], None).await.unwrap();
    assert_eq!(store.ttl_and_tags(name).await.unwrap(), (Ttl::Persistent, Vec::new()));
    let name_of = |n: u8| char::from(b'a' + n).to_string().repeat(128);
    let tags: Vec<_> = (0..16).map(|n| Tag { name: name_of(n), generation: generation() }).collect();
    for (count, expire) in [(1, None), (16, Some(ms(LONG)))] {
        let bytes = Envelope::default().seal_with(&tags[..count], &[7; 100]).unwrap();
        store.set(&[entry(name, bytes)], expire).await.unwrap();
        let (left, found) = store.ttl_and_tags(name).await.unwrap();
        assert_eq!(found, tags[..count]);
        assert_eq!(left == Ttl::Persistent, expire.is_none());
        assert!(store.exists(name).await.unwrap());
    }
    // These bytes begin like an envelope with tags, but are none.
    store.set(&[entry(name, &b"\x8bbwe\x03 and then it goes on, for as long as a header is"[..])], None).await.unwrap();
    assert_eq!(store.ttl_and_tags(name).await.unwrap(), (Ttl::Persistent, Vec::new()));
}

pub(crate) async fn entry_is_discarded_only_if_it_is_unchanged(store: Shared, name: &str) {
    let (one, other) = (tagged(name, "one", None), tagged(name, "other", None));
    store.set(std::slice::from_ref(&other), None).await.unwrap();
    store.discard(DiscardRequest::of(name, &one.bytes)).await.unwrap();
    assert_eq!(store.get(name).await.unwrap().unwrap(), other.bytes);
    let mut watch = store.watch_entry(name).await.unwrap();
    store.discard(DiscardRequest::of(name, &other.bytes)).await.unwrap();
    assert_eq!(store.get(name).await.unwrap(), None);
    assert!(has_no_notification(&mut watch).await, "there was no claim, so no waiter should be notified");
    store.discard(DiscardRequest::of(name, &other.bytes)).await.unwrap();
    // An entry with a claim can be discarded too, and its waiters are notified.
    let due = tagged(name, "due", Some(1));
    store.set(std::slice::from_ref(&due), None).await.unwrap();
    let bid = ClaimRequest {
        claim: Claim::random().unwrap(),
        lease: ms(LONG),
        cold: false,
        early: 0,
        seen: None,
        largest: None,
        presence: Presence::Any,
    };
    assert!(matches!(store.claim_one(name, &bid).await.unwrap(), ClaimOutcome::Yours { stale: Some(_) }));
    store.discard(DiscardRequest::of(name, &due.bytes)).await.unwrap();
    assert!(timeout(PATIENCE, watch.next()).await.is_ok());
    assert_eq!(store.get(name).await.unwrap(), None);
    for bytes in ["", "plain", "another program's text, which is as long as a header would be, or longer"] {
        store.set(&[entry(name, bytes)], None).await.unwrap();
        store.discard(DiscardRequest::of(name, &Bytes::from(bytes))).await.unwrap();
        assert!(store.exists(name).await.unwrap(), "data of other programs should stay");
    }
}

pub(crate) async fn tagged_entry_is_claimed_and_filled_like_any_other(store: Shared, name: &str) {
    let filled = async |filling: FillRequest| store.fill(&[filling]).await.remove(0).unwrap();
    let filling = |payload, replaces, due| FillRequest {
        entry: tagged(name, payload, Some(1)),
        replaces,
        due: Some(ms(due)),
        kept: Some(ms(LONG)),
        if_current: Vec::new(),
    };
    assert!(filled(filling("old", WriteCondition::Anything, 1)).await);
    sleep(Duration::from_millis(5)).await;
    let seen = store.get(name).await.unwrap();
    let bid = |seen| ClaimRequest {
        claim: Claim::random().unwrap(),
        lease: ms(LONG),
        cold: false,
        early: 0,
        seen,
        largest: None,
        presence: Presence::Any,
    };
    let (mine, theirs) = (bid(seen.clone()), bid(seen.clone()));
    let ClaimOutcome::Yours { stale: Some(stale) } = store.claim_one(name, &mine).await.unwrap() else {
        panic!("the stale entry should be claimable")
    };
    let payload = |bytes: &Bytes| Envelope::open(name, bytes.clone()).unwrap().1;
    assert_eq!(payload(&stale.bytes), "old");
    let ClaimOutcome::Hit(bytes) = store.claim_one(name, &theirs).await.unwrap() else {
        panic!("the claimed entry should be served")
    };
    assert_eq!(payload(&bytes), "old");
    assert_eq!(bellwether::envelope::tags(&bytes), bellwether::envelope::tags(&seen.unwrap()));
    assert!(!filled(filling("late", WriteCondition::Claimed(theirs.claim), LONG)).await);
    let new = filling("new", WriteCondition::Claimed(mine.claim), LONG);
    assert!(filled(new.clone()).await);
    assert!(filled(new.clone()).await, "a repeated request should have the same result");
    assert_eq!(payload(&store.get(name).await.unwrap().unwrap()), "new");
    assert!(matches!(store.claim_one(name, &theirs).await.unwrap(), ClaimOutcome::Hit(_)));
}

pub(crate) async fn delete_matching_invalidates_tags_and_does_not_count_them(store: Shared, name: &str) {
    let entries = format!("{name}:");
    let tags: Vec<_> = (0..20).map(|n| tagging(&tag_key(&entries, &format!("tag {n}")), None)).collect();
    store.tag(&tags).await.unwrap();
    let plain: Vec<_> = (0..20).map(|n| entry(&format!("{entries}{n}"), "x")).collect();
    store.set(&plain, None).await.unwrap();
    assert_eq!(store.delete_matching(&entries, &Glob::any(), &|rest| !is_tag(rest)).await.unwrap(), 20);
    assert!(store.invalidate(&tags[7].key).await.unwrap());
    store.set(&plain, None).await.unwrap();
    assert_eq!(store.delete_matching(&entries, &Glob::any(), &|_| true).await.unwrap(), 20);
    // A value that is being computed may be about to use one of the tags.
    assert!(store.tag(&tags).await.unwrap().iter().all(|tag| tag.invalidated.is_some()));
    for tag in &tags {
        assert!(store.invalidate(&tag.key).await.unwrap());
    }
    store.delete_matching(&entries, &Glob::any(), &|_| true).await.unwrap();
    for tag in &tags {
        assert!(!store.invalidate(&tag.key).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_data_under_a_tag_key_is_reported() {
    let store = opened(&SERVER.url()).await;
    SERVER.command::<i64>(&["LPUSH", "foreign-tag", "a list"]).unwrap();
    let foreign = |error: Error| matches!(&error, Error::Invalid(Invalid::ForeignKey { key, .. }) if key == "foreign-tag");
    assert!(foreign(store.tag(&[tagging("foreign-tag", None)]).await.unwrap_err()));
    assert!(foreign(store.invalidate("foreign-tag").await.unwrap_err()));
    // Bytes of another length are no generation, and are replaced.
    SERVER.command::<()>(&["SET", "foreign-text", "text"]).unwrap();
    assert!(!store.invalidate("foreign-text").await.unwrap());
    SERVER.command::<()>(&["SET", "foreign-text", "text"]).unwrap();
    let begun = tagging("foreign-text", None);
    assert_eq!(tag(&store, &begun).await, TagVersion { generation: begun.fresh, invalidated: None });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalidation_works_on_a_full_server() {
    let server = Server::start().unwrap();
    let store = opened(&server.url()).await;
    tag(&store, &tagging("tag", None)).await;
    server.command::<()>(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    assert!(matches!(store.tag(&[tagging("other", None)]).await, Err(Error::Limit(_))));
    assert!(store.invalidate("tag").await.unwrap());
    assert_eq!(store.get("tag").await.unwrap(), None);
}

pub(crate) async fn fill_with_tags_needs_their_generations_and_prolongs_them(store: Shared, name: &str) {
    let keys = ["one", "other"].map(|tag| format!("{name}-{tag}"));
    let mut if_current = Vec::new();
    for key in &keys {
        if_current.push((key.clone(), tag(&store, &tagging(key, Some(LONG))).await.generation));
    }
    let fill = async |payload, kept: Option<u64>| {
        let (entry, if_current) = (tagged(name, payload, None), if_current.clone());
        let request = FillRequest { entry, replaces: WriteCondition::Anything, due: None, kept: kept.map(ms), if_current };
        store.fill(&[request]).await.remove(0).unwrap()
    };
    let has_all_keys = store.locate(name).has_all_keys;
    assert_eq!(fill("first", Some(100 * LONG)).await, has_all_keys);
    for key in keys.iter().filter(|_| has_all_keys) {
        assert!(matches!(store.ttl(key).await, Ok(Ttl::Remaining(left)) if left > ms(100 * LONG).duration()));
    }
    assert_eq!(fill("second", None).await, has_all_keys);
    assert_eq!(store.ttl(&keys[1]).await == Ok(Ttl::Persistent), has_all_keys);

    let before = store.get(name).await.unwrap();
    store.invalidate(&keys[1]).await.unwrap();
    assert!(!fill("outdated", None).await);
    assert_eq!(store.get(name).await.unwrap(), before);
}
