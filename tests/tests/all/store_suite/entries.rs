//! Entries, as every store must handle them.

use bellwether::store::{Counter, IncrementRequest, ReadLimit, ReadOutcome, Replacement, SwapRequest};

use super::*;
use crate::entry_calls::EntryCalls as _;

pub(crate) async fn entries_are_kept(store: Shared, name: &str) {
    let first = entry(name, "first");
    assert_eq!(store.get(name).await.unwrap(), None);
    assert!(!store.exists(name).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Absent);
    store.set(std::slice::from_ref(&first), None).await.unwrap();
    assert_eq!(store.get(name).await.unwrap().unwrap(), "first");
    assert!(store.exists(name).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
    store.set(&[entry(name, "second")], Some(ms(LONG))).await.unwrap();
    assert_eq!(store.get(name).await.unwrap().unwrap(), "second");
    match store.ttl(name).await.unwrap() {
        Ttl::Remaining(left) => assert!(left <= ms(LONG).duration() && left > ms(LONG / 2).duration()),
        other => panic!("{other:?}"),
    }
    store.set(std::slice::from_ref(&first), None).await.unwrap();
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
}

pub(crate) async fn entries_expire(store: Shared, name: &str) {
    store.set(&[entry(name, "brief")], Some(ms(20))).await.unwrap();
    outlast(20).await;
    assert!(!store.exists(name).await.unwrap(), "an entry with 20 ms to live does not expire");
    assert_eq!(store.get(name).await.unwrap(), None);
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Absent);
    assert_eq!(store.delete(&[name.to_owned()]).await.unwrap(), 0);
}

pub(crate) async fn entry_can_contain_any_bytes(store: Shared, name: &str) {
    let all: Vec<u8> = (0..=255).collect();
    let large = all.repeat(8192);
    for bytes in [Vec::new(), all, large] {
        store.set(&[entry(name, bytes.clone())], None).await.unwrap();
        assert!(store.get(name).await.unwrap().unwrap() == bytes, "an entry of {} bytes was changed", bytes.len());
    }
}

pub(crate) async fn many_entries_are_kept_in_order(store: Shared, name: &str) {
    assert!(store.get_whole(&[]).await.unwrap().is_empty());
    store.set(&[], None).await.unwrap();
    let entries: Vec<_> = (0..200).map(|number| entry(&format!("{name}-{number}"), number.to_string())).collect();
    store.set(&entries, Some(ms(LONG))).await.unwrap();
    assert!(matches!(store.ttl(&entries[7].key).await.unwrap(), Ttl::Remaining(_)));
    // Every second key exists, and one is listed twice.
    let mut keys: Vec<_> = (0..200).map(|number| format!("{name}-{}", number * 2)).collect();
    keys.push(keys[3].clone());
    let values = store.get_whole(&keys).await.unwrap();
    assert_eq!(values.len(), keys.len());
    for (number, value) in values.iter().take(200).enumerate() {
        let stored = (number < 100).then(|| Bytes::from((number * 2).to_string()));
        assert_eq!(*value, stored, "{number}");
    }
    assert_eq!(values[200], values[3]);
}

pub(crate) async fn large_entries_can_be_left_out(store: Shared, name: &str) {
    assert!(store.get_many(&[], ReadLimit::Within(&[])).await.unwrap().is_empty());
    let entries: Vec<_> = (1..100).map(|size| entry(&format!("{name}-{size}"), "x".repeat(size))).collect();
    store.set(&entries, None).await.unwrap();
    let keys: Vec<_> = (0..100).map(|size| format!("{name}-{size}")).collect();
    let found = store.get_many(&keys, ReadLimit::Within(&[50; 100])).await.unwrap();
    assert_eq!(found.len(), 100);
    for (size, found) in found.into_iter().enumerate() {
        match size {
            0 => assert_eq!(found, ReadOutcome::Absent),
            1..=50 => assert_eq!(found, ReadOutcome::Found(Bytes::from("x".repeat(size))), "{size}"),
            _ => assert_eq!(found, ReadOutcome::TooLarge(size)),
        }
    }
}

pub(crate) async fn entries_are_deleted(store: Shared, name: &str) {
    assert_eq!(store.delete(&[]).await.unwrap(), 0);
    let entries: Vec<_> = (0..50).map(|number| entry(&format!("{name}-{number}"), "x")).collect();
    store.set(&entries, None).await.unwrap();
    let mut keys: Vec<_> = (25..75).map(|number| format!("{name}-{number}")).collect();
    keys.push(format!("{name}-30"));
    assert_eq!(store.delete(&keys).await.unwrap(), 25);
    assert_eq!(store.delete(&keys).await.unwrap(), 0);
    assert!(store.exists(&format!("{name}-24")).await.unwrap());
}

pub(crate) async fn prefix_is_literal(store: Shared, name: &str) {
    for prefix in
        [format!("{name}*:"), format!("{name}?[a-z]:"), format!("{name}{{tag}}:"), format!("{name}\\:"), format!("{name}^é")]
    {
        let inside: Vec<_> = ["a", "b*", "[c]", "é"].iter().map(|rest| entry(&format!("{prefix}{rest}"), "x")).collect();
        let outside = entry(&format!("{name}xb:{}", prefix.len()), "x");
        store.set(&inside, None).await.unwrap();
        store.set(std::slice::from_ref(&outside), None).await.unwrap();
        let but_one = store.delete_matching(&prefix, &Glob::any(), &|rest| rest != "b*").await.unwrap();
        assert_eq!(but_one, 3, "{prefix}");
        assert!(store.exists(&inside[1].key).await.unwrap());
        assert_eq!(store.delete_matching(&prefix, &Glob::new("b\\*").unwrap(), &|_| true).await.unwrap(), 1, "{prefix}");
        assert!(store.exists(&outside.key).await.unwrap(), "an entry outside {prefix} was deleted");
    }
}

pub(crate) async fn many_entries_are_deleted_by_pattern(store: Shared, name: &str) {
    let entries: Vec<_> = (0..3000).map(|number| entry(&format!("{name}:{number}"), "x")).collect();
    store.set(&entries, None).await.unwrap();
    let prefix = format!("{name}:");
    let pattern = Glob::new("1*").unwrap();
    // The pattern matches 1, 10 to 19, 100 to 199, and 1000 to 1999.
    assert_eq!(store.delete_matching(&prefix, &pattern, &|rest| pattern.matches(rest)).await.unwrap(), 1111);
    assert_eq!(store.delete_matching(&prefix, &Glob::any(), &|_| true).await.unwrap(), 3000 - 1111);
    assert_eq!(store.delete_matching(&prefix, &Glob::any(), &|_| true).await.unwrap(), 0);
}

pub(crate) async fn store_is_checked(store: Shared, _: &str) {
    store.check().await.unwrap();
    assert!(!store.address().is_empty());
}

pub(crate) async fn numbers_are_incremented(store: Shared, name: &str) {
    let add = async |by, kept| store.increment(&IncrementRequest { key: name, by, counter: Counter::Bare, kept }).await.unwrap();
    assert_eq!(add(i64::MAX - 1, Some(ms(LONG))).await, Some(i64::MAX - 1));
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(_)));
    assert_eq!(add(1, None).await, Some(i64::MAX), "it is exact");
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(_)), "it keeps its time to live");
    assert_eq!(add(1, None).await, None);
    store.set(&[entry(name, "one")], None).await.unwrap();
    assert_eq!(add(1, None).await, None);
    assert_eq!(store.get(name).await.unwrap().unwrap(), "one");
}

pub(crate) async fn entry_is_replaced_if_it_is_unchanged(store: Shared, name: &str) {
    let (one, two) = (entry(name, "1"), entry(name, ""));
    assert!(!replace(&store, &one, Some(&Bytes::new()), None).await, "no entry is not an empty one");
    assert!(replace(&store, &one, None, Some(ms(LONG))).await);
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(_)));
    assert!(!replace(&store, &two, None, None).await);
    assert!(replace(&store, &two, Some(&one.bytes), None).await);
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
    assert!(replace(&store, &one, Some(&two.bytes), None).await);
}

async fn replace(store: &Shared, Entry { key, bytes }: &Entry, seen: Option<&Bytes>, kept: Option<Millis>) -> bool {
    let new = Replacement::NewExpiry { bytes, due: None, kept };
    store.swap(&[SwapRequest { key, seen, is_exact: true, new, if_held: None }]).await.unwrap().is_empty()
}

pub(crate) async fn swap_of_several_entries_reports_each_conflict(store: Shared, name: &str) {
    let entries = ["old", "changed", "old"].iter().zip(0..).map(|(bytes, number)| entry(&format!("{name}-{number}"), *bytes));
    store.set(&entries.collect::<Vec<_>>(), None).await.unwrap();
    let (keys, [old, new]) = ([0, 1, 2, 3].map(|number| format!("{name}-{number}")), ["old", "new"].map(Bytes::from));
    let replacement = Replacement::SameExpiry(&new);
    let swaps = keys.each_ref().map(|key| SwapRequest { key, seen: Some(&old), is_exact: true, new: replacement, if_held: None });
    assert_eq!(store.swap(&swaps).await.unwrap(), [1, 3]);
    let found = |start: &'static str| ReadOutcome::Found(start.into());
    let starts = store.get_many(&keys, ReadLimit::Start(4)).await.unwrap();
    assert_eq!(starts, [found("new"), found("chan"), found("new"), ReadOutcome::Absent]);
}
