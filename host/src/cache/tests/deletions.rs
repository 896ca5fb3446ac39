//! A deletion that an outage has failed is repeated.

use std::sync::Mutex;

use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::account::TenantQuotas;
use crate::store::unreliable::{Fate, Request, UnreliableStore};

const WAYS: [&str; 6] = ["key", "batch", "pattern", "clear", "tag", "tenant"];

/// Deletes the entry `a`, which has the tag `x`.
async fn delete(caches: &Caches, how: &str) -> Result<(), Error> {
    let cache = pages(caches);
    match how {
        "key" => cache.delete("a").await.map(drop),
        "batch" => cache.delete_many(&["z".to_owned(), "a".to_owned()], None).await.map(drop),
        "pattern" => cache.delete_pattern("a*").await.map(drop),
        "clear" => cache.clear().await.map(drop),
        "tag" => cache.invalidate_tag("x").await.map(drop),
        _ => caches.clear_all().await.map(drop),
    }
}

fn pages(caches: &Caches) -> Cache {
    caches.cache("pages").open().unwrap()
}

/// Two processes, of which the first has failed to delete the entry `a`. The store is still away.
async fn after_failure(how: &str) -> (Arc<UnreliableStore>, [Caches; 2]) {
    let store = Arc::new(UnreliableStore::default());
    let [here, there] = [(); 2].map(|()| Caches::new(store.clone()));
    pages(&here).with_tags(["x"]).unwrap().set("a", &1, None).await.unwrap();
    pages(&here).set("b", &1, None).await.unwrap();
    store.go(true);
    let error = delete(&here, how).await.unwrap_err();
    assert!(error.may_have_happened() && error.is_transient(), "{how}: {error}");
    (store, [here, there])
}

/// A store whose writes have the fate in the returned place.
fn with_writes() -> (Arc<UnreliableStore>, Arc<Mutex<Fate>>) {
    let fate = Arc::new(Mutex::new(Fate::Done));
    let of_writes = Arc::clone(&fate);
    let store =
        UnreliableStore::new(move |_, request| if request == Request::Write { *of_writes.lock().unwrap() } else { Fate::Done });
    (Arc::new(store), fate)
}

#[tokio::test(start_paused = true)]
async fn deleted_value_does_not_return_to_any_call_of_the_process() {
    for how in WAYS {
        for call in 0..8 {
            let (store, [here, _]) = after_failure(how).await;
            store.go(false);
            let cache = pages(&here.with_tenant("other"));
            let is_gone = match call {
                0 => cache.get::<u8>("a").await == Ok(None),
                1 => cache.get_many::<u8, _>(["a"]).await == Ok(vec![None]),
                2 => cache.exists("a").await == Ok(false),
                3 => matches!(cache.lookup::<u8>("a", SECOND).await, Ok(Found::Vacant(_))),
                4 => cache.with_tags(["x"]).unwrap().get::<u8>("a").await == Ok(None),
                5 => cache.increment("a", 5, None).await == Ok(5),
                6 => cache.set_if_absent("a", &2, None).await == Ok(true),
                // A list includes the entries that a tag has invalidated.
                _ => how == "tag" || cache.list("a", 9).await.unwrap().entries.is_empty(),
            };
            assert!(is_gone, "{how} {call}");
            assert_eq!(cache.exists("b").await, Ok(!matches!(how, "clear" | "tenant")), "{how}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failed_deletion_reaches_other_processes_after_any_outage_and_only_once() {
    for how in WAYS {
        let (store, [here, there]) = after_failure(how).await;
        sleep(HOUR).await;
        store.go(false);
        sleep(3 * SECOND).await;
        assert_eq!(pages(&there).get::<u8>("a").await, Ok(None), "{how}");
        let requests = store.requests();
        sleep(MINUTE).await;
        assert!(store.requests() == requests && here.store.deletions.is_empty(), "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn write_after_a_failed_deletion_stays() {
    for how in WAYS {
        let (store, [here, there]) = after_failure(how).await;
        let tagged = pages(&here).with_tags(["x"]).unwrap();
        assert!(!tagged.set("a", &2, None).await.unwrap_err().may_have_happened());
        store.go(false);
        tagged.set("a", &3, None).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(pages(&there).get::<u8>("a").await, Ok(Some(3)), "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn deletion_that_its_caller_has_repeated_is_not_repeated_again() {
    for how in WAYS {
        let (store, [here, there]) = after_failure(how).await;
        store.go(false);
        delete(&here, how).await.unwrap();
        pages(&there).with_tags(["x"]).unwrap().set("a", &2, None).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(pages(&here).get::<u8>("a").await, Ok(Some(2)), "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_deletion_voids_a_computation_from_before_the_outage() {
    for how in WAYS {
        let store = Arc::new(UnreliableStore::default());
        let caches = Caches::new(store.clone());
        let vacancy = vacancy_of(&pages(&caches).with_tags(["x"]).unwrap(), "a", SECOND).await;
        store.go(true);
        delete(&caches, how).await.unwrap_err();
        store.go(false);
        assert_eq!(vacancy.fill(&1, None).await, Ok(false), "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_value_is_not_served_by_a_store_that_only_reads() {
    let (store, writes) = with_writes();
    let caches = Caches::new(store);
    let copying = caches.with_near_limits(NearLimits::default()).cache("pages").near(true).open().unwrap();
    copying.set_many([("a", 1), ("b", 1)], None).await.unwrap();
    assert_eq!(copying.get::<u8>("a").await, Ok(Some(1)));
    *writes.lock().unwrap() = Fate::Away;
    delete(&caches, "key").await.unwrap_err();
    assert!(copying.get::<u8>("a").await.is_err());
    assert_eq!(copying.get_or_insert_with("a", || async { 2_u8 }).await.unwrap(), 2);
    assert_eq!(copying.get::<u8>("b").await, Ok(Some(1)));
}

#[tokio::test(start_paused = true)]
async fn dropped_deletion_is_repeated_and_never_overtakes_a_write() {
    let (store, writes) = with_writes();
    let cache = pages(&Caches::new(store));
    cache.set("a", &1, None).await.unwrap();
    *writes.lock().unwrap() = Fate::Late(3 * SECOND);
    assert!(cache.delete("a").now_or_never().is_none());
    let error = cache.increment("a", 1, None).await.unwrap_err();
    assert!(error.is_transient() && !error.may_have_happened(), "{error}");
    *writes.lock().unwrap() = Fate::Done;
    cache.set("a", &2, None).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(cache.get::<u8>("a").await, Ok(Some(2)));
}

#[tokio::test(start_paused = true)]
async fn wait_idle_repeats_deletions_at_once_and_does_not_outwait_an_outage() {
    let (store, [here, there]) = after_failure("key").await;
    timeout(4 * SECOND, here.wait_idle()).await.unwrap();
    store.go(false);
    let began = Instant::now();
    here.wait_idle().await;
    assert_eq!((pages(&there).get::<u8>("a").await, began.elapsed()), (Ok(None), Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn wait_idle_repeats_deletions_until_the_return_of_the_store_is_noticed() {
    for how in WAYS {
        let (store, [here, there]) = after_failure(how).await;
        let notice = async {
            sleep(2 * SECOND).await;
            store.go(false);
        };
        let exit = async {
            here.wait_idle().await;
            here.store.deletions.is_empty()
        };
        assert!(tokio::join!(notice, exit).1, "{how}");
        assert_eq!(pages(&there).get::<u8>("a").await, Ok(None), "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn deletions_of_a_tenant_without_quotas_push_out_no_others() {
    let store = Arc::new(UnreliableStore::default());
    let platform = Caches::new(store.clone());
    let [greedy, other] = ["a", "b"].map(|id| platform.with_account(id, &Account::new(id, TenantQuotas::default(), false, None)));
    store.go(true);
    for number in 0..100 {
        let error = pages(&greedy).delete_pattern(&format!("{number}*")).await.unwrap_err();
        assert_eq!(error.may_have_happened(), number < 64);
    }
    for (caches, key) in [(&other, "b"), (&platform, "c")] {
        assert!(pages(caches).delete(key).await.unwrap_err().may_have_happened(), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn deletion_beyond_the_bound_says_that_it_has_not_happened() {
    let (store, [here, _]) = after_failure("key").await;
    let mut repeated = 0;
    while pages(&here).delete_pattern(&format!("{repeated}*")).await.unwrap_err().may_have_happened() {
        repeated += 1;
        assert!(repeated < 100);
    }
    store.go(false);
    assert_eq!(pages(&here).get_many::<u8, _>(["a", "b"]).await, Ok(vec![None, Some(1)]));
}

#[tokio::test(start_paused = true)]
async fn deleted_value_does_not_return_to_a_bucket() {
    let store = Arc::new(UnreliableStore::default());
    let bucket = Caches::new(store.clone()).bucket("b").unwrap();
    bucket.increment_in_store("n", 5).await.unwrap();
    store.go(true);
    bucket.delete("n").await.unwrap_err();
    store.go(false);
    assert_eq!(bucket.increment_in_store("n", 1).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn deletions_of_a_tenant_stay_within_its_quota_of_memory() {
    let store = Arc::new(UnreliableStore::default());
    let account = Account::new("a", TenantQuotas::default().memory(1 << 20), true, None);
    let cache = pages(&Caches::new(store.clone()).with_account("a", &account));
    store.go(true);
    for number in 0..10 {
        assert_eq!(cache.delete_pattern(&format!("{number}*")).await.unwrap_err().may_have_happened(), number < 4);
    }
}
