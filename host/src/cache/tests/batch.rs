//! Many entries in one call: each behaves as it does alone, and batches that overlap do not wait for each other.

use std::cell::RefCell;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::store::unreliable::{Fault, Op, UnreliableStore};

const HERD: Herd = Herd { herd_timeout: Duration::from_mins(1), extend_timeout: Duration::from_secs(10) };

/// A source that needs a second for each batch, and records them.
#[derive(Default)]
struct Source {
    batches: RefCell<Vec<String>>,
    is_down: bool,
}

impl Source {
    fn down() -> Self {
        Self { is_down: true, ..Self::default() }
    }

    /// The values of the keys, which are one letter each.
    async fn get(&self, cache: &Cache, keys: &str) -> Result<String, ComputeError<&'static str>> {
        let compute = |missing: Vec<String>| async move {
            self.batches.borrow_mut().push(missing.concat());
            sleep(SECOND).await;
            if self.is_down { Err("it is down") } else { Ok(missing.iter().map(|key| key.to_uppercase()).collect()) }
        };
        cache.get_or_try_insert_many_with(keys.chars().map(String::from), compute).await.map(|values| values.concat())
    }

    fn batches(&self) -> Vec<String> {
        self.batches.take()
    }
}

fn processes<const N: usize>() -> (Arc<UnreliableStore>, [Cache; N]) {
    let store = Arc::new(UnreliableStore::slow());
    (store.clone(), [(); N].map(|()| Caches::new(store.clone()).cache("pages").open().unwrap()))
}

fn kinds<T>(found: &[Found<T>]) -> String {
    let kind = |found: &Found<T>| match found {
        Found::Hit(_) => 'h',
        Found::Vacant(_) => 'v',
        Found::Busy => 'b',
        Found::Failed(_) => 'f',
    };
    found.iter().map(kind).collect()
}

fn keys(letters: &str) -> Vec<String> {
    letters.chars().map(String::from).collect()
}

#[tokio::test(start_paused = true)]
async fn batch_computes_each_missing_key_once_and_keeps_the_order() {
    let (cache, source) = (cache(), Source::default());
    cache.set("b", "x", None).await.unwrap();
    assert_eq!(source.get(&cache, "cbacab").await.unwrap(), "CxACAx");
    assert_eq!(source.get(&cache, "abc").await.unwrap(), "AxC");
    assert_eq!(source.get(&cache, "").await.unwrap(), "");
    assert_eq!(source.batches(), ["ca"]);
}

#[tokio::test(start_paused = true)]
async fn batches_that_overlap_compute_each_key_once() {
    for _ in 0..50 {
        let ((_, caches), source) = (processes::<3>(), Source::default());
        let (wanted, began) = (["abcd", "dcba", "cdef", "fa", "e", "bfg"], Instant::now());
        let values = join_all(wanted.iter().zip(caches.iter().cycle()).map(|(keys, cache)| source.get(cache, keys))).await;
        assert_eq!(values, wanted.map(|keys| Ok(keys.to_uppercase())));
        let mut computed: Vec<_> = source.batches().concat().chars().collect();
        computed.sort_unstable();
        assert_eq!(String::from_iter(computed), "abcdefg");
        assert!(began.elapsed() < 2 * SECOND, "nobody waits before it computes");
    }
}

#[tokio::test(start_paused = true)]
async fn batch_takes_over_the_keys_of_one_that_is_dropped() {
    let ((_, [one, other]), source) = (processes(), Source::default());
    let second = async {
        sleep(SECOND / 10).await;
        source.get(&other, "abc").await
    };
    let (dropped, values) = tokio::join!(timeout(SECOND / 2, source.get(&one, "ab")), second);
    assert!(dropped.is_err());
    assert_eq!(values.unwrap(), "ABC");
    assert_eq!(source.batches(), ["ab", "c", "ab"]);
}

#[tokio::test(start_paused = true)]
async fn batch_that_is_dropped_during_its_claims_releases_them() {
    let (store, [cache]) = processes();
    store.fail(Op::Claim, Fault::Late(SECOND), 2);
    assert!(timeout(SECOND / 2, cache.lookup_many::<u8, _>(["a", "b"], SECOND)).await.is_err());
    cache.inner.ongoing.claims.background.wait_idle().await;
    assert_eq!(kinds(&cache.lookup_many::<u8, _>(["a", "b"], Duration::ZERO).await.unwrap()), "vv");
}

#[tokio::test(start_paused = true)]
async fn batch_lookup_waits_only_while_all_entries_are_busy() {
    let (_, [one, other]) = processes();
    let held = one.lookup_many::<u8, _>(["a", "b", "a"], SECOND).await.unwrap();
    assert_eq!(kinds(&held), "vvb");
    let began = Instant::now();
    assert_eq!(kinds(&other.lookup_many::<u8, _>(["a", "c"], Duration::MAX).await.unwrap()), "bv");
    assert_eq!(began.elapsed(), Duration::ZERO);
    // The claims are renewed meanwhile.
    assert_eq!(kinds(&other.lookup_many::<u8, _>(["a", "b"], 60 * SECOND).await.unwrap()), "bb");
    assert_eq!(began.elapsed(), 60 * SECOND);
    other.delete("b").await.unwrap();
    let fills = held.into_iter().filter_map(|found| if let Found::Vacant(vacancy) = found { Some((vacancy, 1)) } else { None });
    assert_eq!(Vacancy::fill_many(fills, Some(SECOND)).await, [Ok(true), Ok(false)]);
    assert_eq!(other.ttl("a").await.unwrap(), Ttl::Remaining(SECOND));
}

#[tokio::test(start_paused = true)]
async fn batch_with_the_wrong_number_of_values_stores_none() {
    let cache = cache();
    for values in [0, 1, 3] {
        let result = cache.get_or_insert_many_with(["a", "b"], |_| async move { vec![1; values] }).await;
        assert_eq!(result, Err(Invalid::ValueCount { keys: 2, values }.into()));
        assert_eq!(cache.get_many::<u8, _>(["a", "b"]).await.unwrap(), [None, None]);
    }
}

#[tokio::test(start_paused = true)]
async fn batch_refuses_wrong_calls() {
    let (cache, source) = (cache(), Source::default());
    let one = |keys: Vec<&str>| std::future::ready(vec![1; keys.len()]);
    assert_eq!(cache.get_or_insert_many_with(["a", ""], one).await, Err(Invalid::Empty { what: "key" }.into()));
    assert!(matches!(cache.get_or_insert_many_with(std::iter::repeat("a"), one).await, Err(Error::Limit(Limit::Count { .. }))));
    let nested =
        cache.get_or_try_insert_many_with(["a", "b"], |_| source.get(&cache, "cb").map(|inner| inner.map(|_| vec![1, 2])));
    let Err(ComputeError::Compute(ComputeError::Cache(error))) = nested.await else { panic!("it has a value") };
    assert_eq!(error, Invalid::Recursive { cache: "pages".into(), key: "b".into() }.into());
}

#[tokio::test(start_paused = true)]
async fn batch_failure_is_retried_once_and_then_told_to_all_waiters() {
    for _ in 0..20 {
        let ((_, caches), source) = (processes::<2>(), Source::down());
        let began = Instant::now();
        let results = join_all(caches.iter().cycle().take(20).map(|cache| source.get(cache, "abc"))).await;
        assert!(results.iter().all(|result| result.as_ref().is_err_and(|error| error.to_string().contains("it is down"))));
        assert!(began.elapsed() < 4 * SECOND, "{:?} for {:?}", began.elapsed(), source.batches());
        assert_eq!(Source::default().get(&caches[0], "abc").await.unwrap(), "ABC", "a later caller tries again");
    }
}

#[tokio::test(start_paused = true)]
async fn batch_failure_is_cached_for_each_key() {
    let (cache, source) = (caches().cache("pages").cache_failures(10 * SECOND).open().unwrap(), Source::down());
    assert_eq!(source.get(&cache, "ab").await, Err(ComputeError::Compute("it is down")));
    assert_eq!(source.get(&cache, "cb").await, Err(ComputeError::Failed("it is down".into())));
    assert_eq!(source.batches(), ["ab"]);
}

#[tokio::test(start_paused = true)]
async fn batch_serves_stale_values_while_another_refreshes_them_or_fails() {
    let cache = caches().cache("pages").expire(10 * SECOND).herd(HERD).stale_if_error(60 * SECOND).open().unwrap();
    let source = Source::default();
    cache.set_many([("a", "x"), ("b", "y")], Some(SECOND)).await.unwrap();
    sleep(2 * SECOND).await;
    let meanwhile = sleep(SECOND / 2).then(|()| source.get(&cache, "ba"));
    assert_eq!(tokio::join!(source.get(&cache, "ab"), meanwhile), (Ok("AB".into()), Ok("yx".into())));
    assert_eq!(source.batches(), ["ab"]);
    sleep(11 * SECOND).await;
    assert_eq!(Source::down().get(&cache, "ab").await.unwrap(), "AB");
    assert_eq!(Source::down().get(&cache, "abc").await, Err(ComputeError::Compute("it is down")));
}

#[tokio::test(start_paused = true)]
async fn batch_in_an_outage_is_computed_once_in_each_process() {
    let ((store, caches), source) = (processes::<2>(), Source::default());
    store.go(true);
    let values = join_all(caches.iter().cycle().take(20).map(|cache| source.get(cache, "abc"))).await;
    assert!(values.iter().all(|value| value.as_deref() == Ok("ABC")));
    assert_eq!(source.batches(), ["abc", "abc"]);
    for wait in [Duration::ZERO, SECOND] {
        assert!(matches!(caches[0].lookup_many::<u8, _>(["a", "b"], wait).await, Err(Error::Unavailable(_))));
    }
    store.go(false);
    assert_eq!(caches[0].get_many::<String, _>(["a", "b"]).await.unwrap(), [None, None]);
}

#[tokio::test(start_paused = true)]
async fn batch_values_that_cannot_be_stored_reach_the_waiters_in_the_process() {
    let ((store, [cache]), source) = (processes(), Source::default());
    store.fail(Op::Fill, Fault::Full, usize::MAX);
    let values = join_all((0..10).map(|_| source.get(&cache, "abc"))).await;
    assert!(values.iter().all(|value| value.as_deref() == Ok("ABC")));
    assert_eq!(source.batches(), ["abc"]);
}

#[tokio::test(start_paused = true)]
async fn batch_replaces_unreadable_entries() {
    let (cache, source) = (cache(), Source::default());
    cache.set("a", &true, None).await.unwrap();
    let damaged = Entry { key: cache.entry_key("b").await.unwrap(), bytes: "no envelope".into() };
    cache.inner.store.set(std::slice::from_ref(&damaged), None).await.unwrap();
    for _ in 0..2 {
        assert_eq!(source.get(&cache, "abc").await.unwrap(), "ABC");
    }
    assert_eq!(source.batches(), ["abc"]);
}

#[tokio::test(start_paused = true)]
async fn batch_is_not_stored_if_its_tag_is_invalidated_meanwhile() {
    let (cache, source) = (cache().with_tags(["t"]).unwrap(), Source::default());
    let invalidate = sleep(SECOND / 2).then(|()| cache.invalidate_tag("t"));
    assert_eq!(tokio::join!(source.get(&cache, "ab"), invalidate), (Ok("AB".into()), Ok(true)));
    for _ in 0..2 {
        source.get(&cache, "ab").await.unwrap();
    }
    cache.invalidate_tag("t").await.unwrap();
    source.get(&cache, "ab").await.unwrap();
    assert_eq!(source.batches(), ["ab", "ab", "ab"]);
}

#[tokio::test(start_paused = true)]
async fn batch_makes_and_reads_copies() {
    let (store, source) = (Arc::new(UnreliableStore::default()), Source::default());
    let cache = Caches::new(store.clone()).cache("pages").near(true).open().unwrap();
    for _ in 0..2 {
        source.get(&cache, "ab").await.unwrap();
    }
    let before = store.requests();
    assert_eq!(source.get(&cache, "ab").await.unwrap(), "AB");
    assert_eq!(store.requests(), before);
    cache.set("a", "x", None).await.unwrap();
    assert_eq!(source.get(&cache, "ab").await.unwrap(), "xB");
}

#[tokio::test(start_paused = true)]
async fn batch_of_a_guest_stays_within_its_memory_and_the_size_of_a_call() {
    let limits = CacheLimits { value_bytes: 4096, batch_bytes: 4096, ..CacheLimits::default() };
    let caches = caches().with_defaults(CacheSettings::default().limits(limits)).unwrap().for_guest(1024);
    let cache = caches.cache("pages").open().unwrap();
    for key in ["a", "b", "c"] {
        cache.set(key, &key.repeat(3000), None).await.unwrap();
    }
    let found = cache.guest_lookup_many(&keys("abcd"), Duration::MAX, &[]).await.unwrap();
    assert_eq!(kinds(&found), "hhbv");
    let Found::Hit(first) = &found[0] else { panic!("a is missing") };
    let unreadable = [crc32fast::hash(first)];
    // The values keep their memory until then.
    drop(found);
    let found = cache.guest_lookup_many(&keys("ac"), Duration::MAX, &unreadable).await.unwrap();
    assert_eq!(kinds(&found), "vh");
}

#[tokio::test]
async fn batch_calls_can_be_spawned() {
    let cache = cache();
    let calls = async move {
        let names = keys("ab");
        let lengths = |missing: Vec<&String>| std::future::ready(missing.iter().map(|key| key.len()).collect());
        assert_eq!(cache.get_or_insert_many_with(&names, lengths).await.unwrap(), [1, 1]);
        let found = cache.guest_lookup_many(&keys("c"), SECOND, &[]).await.unwrap();
        let [Found::Vacant(vacancy)] = &found[..] else { panic!("c is set") };
        assert_eq!(Vacancy::fill_list(&[(vacancy, vec![1].into())], None, &keys("t")).await, [Ok(true)]);
        let Some(Found::Vacant(vacancy)) = cache.lookup_many::<u8, _>(["d"], SECOND).await.unwrap().pop() else {
            panic!("d is set")
        };
        assert_eq!(Vacancy::fill_many([(vacancy, 1)], None).await, [Ok(true)]);
    };
    tokio::spawn(calls).await.unwrap();
}
