//! Entries, as every store must handle them.

use super::*;

pub(crate) async fn entries_are_kept(store: Shared, name: &str) {
    let first = entry(name, "first");
    assert_eq!(store.get(name).await.unwrap(), None);
    assert!(!store.exists(name).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Absent);
    store.set(&first, None).await.unwrap();
    assert_eq!(store.get(name).await.unwrap().unwrap(), "first");
    assert!(store.exists(name).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
    store.set(&entry(name, "second"), Some(ms(LONG))).await.unwrap();
    assert_eq!(store.get(name).await.unwrap().unwrap(), "second");
    match store.ttl(name).await.unwrap() {
        Ttl::Remaining(left) => assert!(left <= ms(LONG).duration() && left > ms(LONG / 2).duration()),
        other => panic!("{other:?}"),
    }
    store.set(&first, None).await.unwrap();
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
}

pub(crate) async fn entries_expire(store: Shared, name: &str) {
    store.set(&entry(name, "brief"), Some(ms(20))).await.unwrap();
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
        store.set(&entry(name, bytes.clone()), None).await.unwrap();
        assert!(store.get(name).await.unwrap().unwrap() == bytes, "an entry of {} bytes was changed", bytes.len());
    }
}

pub(crate) async fn many_entries_are_kept_in_order(store: Shared, name: &str) {
    assert!(store.get_many(&[]).await.unwrap().is_empty());
    store.set_many(&[], None).await.unwrap();
    let entries: Vec<_> = (0..200).map(|number| entry(&format!("{name}-{number}"), number.to_string())).collect();
    store.set_many(&entries, Some(ms(LONG))).await.unwrap();
    assert!(matches!(store.ttl(&entries[7].key).await.unwrap(), Ttl::Remaining(_)));
    // Every second key exists, and one is listed twice.
    let mut keys: Vec<_> = (0..200).map(|number| format!("{name}-{}", number * 2)).collect();
    keys.push(keys[3].clone());
    let values = store.get_many(&keys).await.unwrap();
    assert_eq!(values.len(), keys.len());
    for (number, value) in values.iter().take(200).enumerate() {
        let stored = (number < 100).then(|| Bytes::from((number * 2).to_string()));
        assert_eq!(*value, stored, "{number}");
    }
    assert_eq!(values[200], values[3]);
}

pub(crate) async fn large_entries_can_be_left_out(store: Shared, name: &str) {
    assert!(store.get_within(&[], &[]).await.unwrap().is_empty());
    let entries: Vec<_> = (1..100).map(|size| entry(&format!("{name}-{size}"), "x".repeat(size))).collect();
    store.set_many(&entries, None).await.unwrap();
    let keys: Vec<_> = (0..100).map(|size| format!("{name}-{size}")).collect();
    let found = store.get_within(&keys, &[50; 100]).await.unwrap();
    assert_eq!(found.len(), 100);
    for (size, found) in found.into_iter().enumerate() {
        match size {
            0 => assert_eq!(found, Ok(None)),
            1..=50 => assert_eq!(found, Ok(Some(Bytes::from("x".repeat(size)))), "{size}"),
            _ => assert_eq!(found, Err(size)),
        }
    }
}

pub(crate) async fn entries_are_deleted(store: Shared, name: &str) {
    assert_eq!(store.delete(&[]).await.unwrap(), 0);
    let entries: Vec<_> = (0..50).map(|number| entry(&format!("{name}-{number}"), "x")).collect();
    store.set_many(&entries, None).await.unwrap();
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
        store.set_many(&inside, None).await.unwrap();
        store.set(&outside, None).await.unwrap();
        let but_one = store.delete_matching(&prefix, &Glob::any(), &|rest| rest != "b*").await.unwrap();
        assert_eq!(but_one, 3, "{prefix}");
        assert!(store.exists(&inside[1].key).await.unwrap());
        assert_eq!(store.delete_matching(&prefix, &Glob::new("b\\*").unwrap(), &|_| true).await.unwrap(), 1, "{prefix}");
        assert!(store.exists(&outside.key).await.unwrap(), "an entry outside {prefix} was deleted");
    }
}

pub(crate) async fn many_entries_are_deleted_by_pattern(store: Shared, name: &str) {
    let entries: Vec<_> = (0..3000).map(|number| entry(&format!("{name}:{number}"), "x")).collect();
    store.set_many(&entries, None).await.unwrap();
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
    assert_eq!(store.increment(name, i64::MAX - 1, Some(ms(LONG))).await.unwrap(), i64::MAX - 1);
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(_)));
    assert_eq!(store.increment(name, 1, None).await.unwrap(), i64::MAX, "it is exact");
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(_)), "it keeps its time to live");
    assert!(matches!(store.increment(name, 1, None).await, Err(Error::Invalid(Invalid::NotANumber { .. }))));
    store.set(&entry(name, "one"), None).await.unwrap();
    assert!(matches!(store.increment(name, 1, None).await, Err(Error::Invalid(Invalid::NotANumber { .. }))));
    assert_eq!(store.get(name).await.unwrap().unwrap(), "one");
}

pub(crate) async fn entry_is_replaced_if_it_is_unchanged(store: Shared, name: &str) {
    let (one, two) = (entry(name, "1"), entry(name, ""));
    assert!(!store.replace(&one, Some(&Bytes::new()), None).await.unwrap(), "no entry is not an empty one");
    assert!(store.replace(&one, None, Some(ms(LONG))).await.unwrap());
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(_)));
    assert!(!store.replace(&two, None, None).await.unwrap());
    assert!(store.replace(&two, Some(&one.bytes), None).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
    assert!(store.replace(&one, Some(&two.bytes), None).await.unwrap());
}
