//! What the operations of the contract do beyond the calls of Rust programs.

use tokio::time::sleep;

use super::*;
use crate::cache::contract::{Filling, GetOptions, Reading, WriteOptions};
use crate::store::unreliable::UnreliableStore;

const HERD: Herd = Herd { herd_timeout: Duration::from_mins(1), extend_timeout: Duration::from_secs(10) };

/// One letter for the result of each key. The keys are one letter each too.
async fn get(cache: &Cache, keys: &str, joined: bool) -> String {
    let keys: Vec<_> = keys.chars().map(String::from).collect();
    let letter = |answer: Result<contract::Answer, Error>| match answer.map(contract::Answer::deliver) {
        Ok(Reading::Hit(_)) => 'h',
        Ok(Reading::Miss) => 'm',
        Ok(Reading::Deferred) => 'd',
        Err(_) => 'e',
    };
    contract::get(cache, &keys, GetOptions { content: None, joined }).await.unwrap().into_iter().map(letter).collect()
}

async fn vacancy(cache: &Cache) -> Vacancy {
    let Ok(Found::Vacant(vacancy)) = cache.guest_lookup("a", Duration::MAX).await else { panic!("a has a value") };
    vacancy
}

#[tokio::test(start_paused = true)]
async fn joined_gets_have_their_own_errors_and_defer_large_and_stale_values() {
    let cache = caches().for_guest(1 << 30).cache("pages").herd(HERD).open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    cache.set("s", &1, Some(SECOND)).await.unwrap();
    cache.set("l", &"x".repeat(20_000), None).await.unwrap();
    cache.inner.store.set(&[Entry { key: cache.entry_key("c").await.unwrap(), bytes: "damaged".into() }], None).await.unwrap();
    sleep(2 * SECOND).await;
    assert_eq!(get(&cache, "acnslsa", true).await, "hemdddh");
    assert!(contract::get(&cache, &["s", "c"], GetOptions::default()).await.is_err());
    cache.inner.ongoing.claims.background.wait_idle().await;
    assert_eq!(get(&cache, "anslsa", false).await, "hmmhmh");
    assert_eq!(get(&cache, "s", true).await, "h", "another caller refreshes it");
}

#[tokio::test]
async fn joined_gets_are_not_limited_by_the_size_of_a_call() {
    let limits = CacheLimits { batch_bytes: 2_500, ..CacheLimits::default() };
    let cache = caches().with_defaults(CacheSettings::default().limits(limits)).unwrap().cache("pages").open().unwrap();
    for key in ["a", "b", "c"] {
        cache.set(key, &key.repeat(1_000), None).await.unwrap();
    }
    for keys in [["a", "b", "c"], ["a"; 3]] {
        assert!(matches!(contract::get(&cache, &keys.map(String::from), GetOptions::default()).await, Err(Error::Limit(_))));
    }
    assert_eq!(get(&cache, "abcn", true).await, "hhhm");
}

#[tokio::test(start_paused = true)]
async fn joined_gets_make_and_read_copies() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("pages").near(true).open().unwrap();
    cache.set_many([("a", 1), ("b", 2)], None).await.unwrap();
    assert_eq!(get(&cache, "ab", true).await, "hh");
    let before = store.requests();
    assert_eq!((get(&cache, "ab", true).await.as_str(), store.requests()), ("hh", before));
}

#[tokio::test(start_paused = true)]
async fn guest_set_says_which_refreshes_were_discarded() {
    let (_, [cache, other]) = two(&CacheSettings::default().herd(HERD));
    cache.set_many([("a", 1), ("b", 1), ("c", 1)], Some(SECOND)).await.unwrap();
    sleep(2 * SECOND).await;
    assert_eq!(get(&cache, "abc", false).await, "mmm");
    other.delete_many(&["b".into(), "c".into()], None).await.unwrap();
    let set = async |keys: &str| {
        let entries: Vec<_> = keys.chars().map(|key| (key.to_string(), vec![2].into())).collect();
        contract::set(&cache, entries, None, WriteOptions::default()).await.unwrap().into_vec()
    };
    assert_eq!((set("nnab").await, set("c").await), (vec![true, true, true, false], vec![false]));
}

#[tokio::test(start_paused = true)]
async fn guest_failure_without_a_pause_hands_the_task_on_before_the_drop() {
    for (is_away, filling) in [(false, Filling::Stored), (true, Filling::WithoutStore)] {
        let store = Arc::new(UnreliableStore::default());
        let cache = Caches::new(store.clone()).cache("pages").open().unwrap();
        store.go(is_away);
        let first = vacancy(&cache).await;
        let fail = async {
            sleep(SECOND).await;
            contract::fail(&first, "it is down", None).await.unwrap()
        };
        let (second, _) = tokio::time::timeout(5 * SECOND, async { tokio::join!(vacancy(&cache), fail) }).await.unwrap();
        assert_eq!(contract::fill(&[(&second, vec![1].into())], WriteOptions::default()).await[..], [Ok(filling)]);
    }
}
