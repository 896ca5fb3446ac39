#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;

use super::super::Caches;
use super::*;
use crate::envelope::StageId;
use crate::store::memory::MemoryStore;
use crate::store::unreliable::UnreliableStore;

fn state() -> InvalidationState {
    InvalidationState::new(copies(NearLimits::default().bytes), 0)
}

fn value(version: u64) -> Bytes {
    version.to_le_bytes().to_vec().into()
}

/// What can happen between a server, its notifications and two readers.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// Another process writes.
    Write,
    /// The oldest notification arrives.
    Hear,
    /// The connection for notifications breaks; those on their way are lost.
    Break,
    /// It is restored.
    Mend,
    /// All entries are deleted. That is notified at once, even on a connection that does not send all notifications yet, or no
    /// longer does.
    Flush,
    /// A reader sends a request, and the server answers it.
    Ask(usize),
    /// The answer arrives.
    Answer(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        Just(Event::Write),
        Just(Event::Hear),
        Just(Event::Break),
        Just(Event::Mend),
        Just(Event::Flush),
        (0..2_usize).prop_map(Event::Ask),
        (0..2_usize).prop_map(Event::Answer),
    ]
}

proptest! {
    /// In any order of events, a copy that is served is at least as new as the last notified change.
    #[test]
    fn near_copy_is_never_older_than_the_last_notification(events in proptest::collection::vec(event(), 0..60)) {
        let state = state();
        let (now, until) = (Instant::now(), Instant::now() + Duration::from_mins(1));
        let (mut version, mut heard, mut under_way, mut connected) = (0, 0, Vec::new(), false);
        let mut asked: [Option<(Option<ReadToken>, u64)>; 2] = [None, None];
        for event in events {
            match event {
                Event::Write => {
                    version += 1;
                    if connected { under_way.push(version) }
                }
                Event::Flush => {
                    version += 1;
                    heard = version;
                    state.all_changed();
                }
                Event::Hear if !under_way.is_empty() => {
                    heard = heard.max(under_way.remove(0));
                    state.changed("key");
                }
                Event::Break => {
                    connected = false;
                    under_way.clear();
                    state.doubt();
                }
                Event::Mend if !connected => {
                    connected = true;
                    // Earlier writes will not be notified.
                    heard = version;
                    state.trust();
                }
                Event::Hear | Event::Mend => {}
                Event::Ask(reader) => asked[reader] = Some((state.begin_read("key", now), version)),
                Event::Answer(reader) => if let Some((Some(token), version)) = asked[reader].take() {
                    state.insert("key", &value(version), token, until);
                },
            }
            if let Some(copy) = state.get("key", now) {
                prop_assert!(connected);
                prop_assert!(copy >= value(heard), "{copy:?} is older than {heard}");
            }
        }
    }
}

#[test]
fn near_copy_needs_notifications_and_expires() {
    let state = state();
    let now = Instant::now();
    assert_eq!(state.begin_read("a", now), None);
    state.trust();
    let token = state.begin_read("a", now).unwrap();
    state.insert("a", &value(1), token, now + Duration::from_secs(5));
    assert_eq!(state.get("a", now + Duration::from_secs(4)), Some(value(1)));
    assert_eq!(state.get("a", now + Duration::from_secs(5)), None);
    assert_eq!(state.get("b", now), None);
    state.all_changed();
    assert_eq!(state.get("a", now), None);
    assert!(state.begin_read("a", now).is_some(), "notifications still arrive");
    state.trust();
    state.doubt();
    state.doubt();
    assert_eq!(state.begin_read("a", now), None);
    state.trust();
    assert_eq!(state.get("a", now), None, "a copy from before the interruption is not served after it");
}

#[test]
fn near_copies_stay_within_their_limit() {
    const BYTES: u64 = 100_000;
    let near_caches = NearCaches::new(NearLimits { bytes: BYTES, ..NearLimits::default() });
    // All caches share the limit.
    let all = [0, 1].map(|number| InvalidationState::new(Copies::clone(&near_caches.copies), number));
    let (now, until) = (Instant::now(), Instant::now() + Duration::from_mins(1));
    let page: Bytes = vec![7; 1_000].into();
    for state in &all {
        state.trust();
        for number in 0..1_000 {
            let key = format!("{}/{number}", state.number);
            state.insert(&key, &page, state.begin_read(&key, now).unwrap(), until);
        }
        let large: Bytes = vec![7; 200_000].into();
        state.insert("large", &large, state.begin_read("large", now).unwrap(), until);
    }
    near_caches.copies.run_pending_tasks();
    assert!(near_caches.copies.weighted_size() <= BYTES, "{} bytes", near_caches.copies.weighted_size());
    let kept =
        |state: &InvalidationState| (0..1_000).filter(|n| state.get(&format!("{}/{n}", state.number), now).is_some()).count();
    let kept: usize = all.iter().map(kept).sum();
    // About 1,105 bytes each.
    assert!((45..=90).contains(&kept), "{kept} copies in {BYTES} bytes");
    assert!(all.iter().all(|state| state.get("large", now).is_none()));
}

#[tokio::test]
async fn near_cache_tracks_nothing_before_the_first_read() {
    let caches = Caches::new(Arc::new(MemoryStore::new()));
    for near in [true, false] {
        let cache = caches.cache("pages").near(near).open().unwrap();
        cache.set("a", &1, None).await.unwrap();
        cache.delete("a").await.unwrap();
        cache.clear().await.unwrap();
        assert!(cache.inner.near.opened.get().is_none());
        assert_eq!(cache.get::<u8>("a").await.unwrap(), None);
        assert_eq!(cache.inner.near.opened.get().is_some(), near);
    }
}

#[test]
fn near_copy_made_during_a_write_is_dropped() {
    let near_caches = NearCaches::new(NearLimits::default());
    let formats = [StageId::CBOR, StageId::JSON].map(|serializer| (None, [serializer, StageId::NONE], 0, None));
    let (now, until) = (Instant::now(), Instant::now() + Duration::from_mins(1));
    for (number, format) in formats.into_iter().enumerate() {
        // First without any near cache, then with one.
        let keys = near_caches.keys_to_invalidate("cache:", ["cache:a"].into_iter());
        assert_eq!(keys.is_some(), number > 0);
        let writing = near_caches.invalidate("cache:", keys);
        let near = near_caches.open("cache:", format, &UnreliableStore::default(), None).unwrap();
        near.state.trust();
        let token = near.state.begin_read("cache:a", now).unwrap();
        near.state.insert("cache:a", &value(1), token, until);
        assert_eq!(near.get("cache:a"), Some(value(1)));
        drop(writing);
        assert_eq!(near.get("cache:a"), None);
        near.state.insert("cache:a", &value(1), token, until);
        assert_eq!(near.get("cache:a"), None, "it was read before the write was done");
        // Writes to other caches do not invalidate the copy.
        let token = near.state.begin_read("cache:a", now).unwrap();
        near.state.insert("cache:a", &value(2), token, until);
        drop(near_caches.invalidate("cache:a", near_caches.keys_to_invalidate("cache:a", ["cache:a"].into_iter())));
        assert_eq!(near.get("cache:a"), Some(value(2)));
        near.state.all_changed();
    }
}

#[test]
fn read_that_began_in_an_evicted_near_cache_is_not_copied_by_its_successor() {
    let (shared, now) = (copies(1 << 20), Instant::now());
    let [evicted, successor] = [0, 1].map(|number| InvalidationState::new(shared.clone(), number));
    evicted.trust();
    successor.trust();
    successor.insert("k", &value(1), evicted.begin_read("k", now).unwrap(), now + Duration::from_secs(1));
    assert_eq!(successor.get("k", now), None);
}
