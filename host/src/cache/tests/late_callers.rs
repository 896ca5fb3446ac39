//! Claims of callers that run late, or never again.

use std::pin::{Pin, pin};

use futures_util::future::poll_immediate;
use tokio::time::{Instant, advance, sleep, timeout};

use super::*;
use crate::envelope::EntryHeader;
use crate::store::unreliable::{Fate, Fault, Op, Request, UnreliableStore};
use crate::telemetry::test_log::TestLog;
use crate::telemetry::test_recorder::TestRecorder;

/// The cache in a process of its own.
fn open(store: &Arc<UnreliableStore>) -> Cache {
    let herd = Herd { herd_timeout: 12 * SECOND, extend_timeout: 10 * SECOND };
    // With this serializer, every increment is a read and a swap.
    Caches::new(store.clone()).cache("pages").herd(herd).serializer("postcard").open().unwrap()
}

async fn is_claimed(store: &UnreliableStore) -> bool {
    store.inner.get(KEY).await.unwrap().and_then(|stored| EntryHeader::read(&stored)?.claim).is_some()
}

/// Polls a call until the store has its claim.
async fn send_claim(store: &UnreliableStore, mut call: Pin<&mut impl Future>) {
    while !is_claimed(store).await {
        assert!(poll_immediate(call.as_mut()).await.is_none());
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn late_caller_stores_its_value_however_it_has_claimed() {
    for (way, seconds) in ["missing", "batch", "stale", "unreadable"].into_iter().flat_map(|way| [(way, 0), (way, 600)]) {
        let (store, log) = (Arc::new(UnreliableStore::slow()), TestLog::install());
        let cache = open(&store);
        match way {
            "stale" => cache.set("a", &0, Some(SECOND)).await.unwrap(),
            "unreadable" => cache.set("a", "text", None).await.unwrap(),
            _ => {}
        }
        sleep(SECOND).await;
        let mut call = pin!(async {
            match way {
                "batch" => cache.get_or_insert_many_with(["a", "b"], |keys| async move { vec![1; keys.len()] }).await.unwrap()[0],
                _ => cache.get_or_insert_with("a", || async { 1 }).await.unwrap(),
            }
        });
        send_claim(&store, call.as_mut()).await;
        sleep(15 * SECOND).await;
        assert!(is_claimed(&store).await, "{way}");
        assert_eq!(open(&store).get::<u8>("a").await, Ok(None), "{way}: a renewal does not make a stale value last longer");
        sleep(seconds * SECOND).await;
        assert_eq!((call.await, cache.get("a").await), (1, Ok(Some(1))), "{way} after {seconds} s");
        let lines = log.take("claim");
        assert!(!lines.is_empty() && lines.iter().all(|line| line.contains("this process is late")), "{way}: {lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_caller_keeps_its_second_claim_for_longer() {
    let store = Arc::new(UnreliableStore::slow());
    let cache = open(&store);
    let mut call = pin!(cache.get_or_insert_with("a", || async { 1 }));
    for is_kept in [false, true] {
        send_claim(&store, call.as_mut()).await;
        sleep(300 * SECOND).await;
        assert_eq!(is_claimed(&store).await, is_kept);
    }
    assert_eq!((call.await, cache.get("a").await), (Ok(1), Ok(Some(1))));
}

#[tokio::test(start_paused = true)]
async fn claim_ends_if_its_caller_is_never_polled_again() {
    let late_tags = |number, request| if number < 3 && request == Request::Write { Fate::Late(SECOND) } else { Fate::Done };
    for store in [UnreliableStore::slow(), UnreliableStore::new(late_tags)].map(Arc::new) {
        let cache = open(&store).with_tags(["all"]).unwrap();
        let mut call = pin!(cache.get_or_insert_with("a", || async { 1 }));
        send_claim(&store, call.as_mut()).await;
        assert_eq!(timeout(21 * SECOND, cache.get_or_insert_with("a", || async { 2 })).await, Ok(Ok(2)));
        assert_eq!(call.await, Ok(2), "it does not compute without its claim");
    }
}

#[tokio::test(start_paused = true)]
async fn expired_claim_is_counted_with_its_cause() {
    for cause in ["this process is late", "switched it off", "deleted"] {
        let (recorder, log) = (TestRecorder::of("bellwether_"), TestLog::install());
        let _installed = ::metrics::set_default_local_recorder(&recorder);
        let store = Arc::new(UnreliableStore::default());
        let Ok(Found::<u8>::Vacant(vacancy)) = open(&store).lookup("a", Duration::ZERO).await else { panic!("it is missing") };
        match cause {
            "deleted" => drop(open(&store).delete("a").await),
            "switched it off" => store.go(true),
            _ => advance(20 * SECOND).await,
        }
        sleep(20 * SECOND).await;
        store.go(false);
        assert_eq!(vacancy.fill(&1, None).await, Ok(false));
        let (lines, expected) = (log.take("has expired"), usize::from(cause != "deleted"));
        assert!(lines.len() == expected && lines.iter().all(|line| line.contains(cause)), "{cause}: {lines:?}");
        assert_eq!(fallbacks::count(&recorder, "expired_claim"), expected as u64);
    }
}

#[tokio::test(start_paused = true)]
async fn late_pending_fill_keeps_its_claim_while_its_runtime_computes_others() {
    let store = Arc::new(UnreliableStore::default());
    let settings = CacheSettings::default().fill_in_background(true);
    let cache = Caches::new(store.clone()).with_defaults(settings).unwrap().cache("pages").open().unwrap();
    store.fail(Op::Fill, Fault::Hangs, 1);
    for key in ["a", "b", "c", "d", "e"] {
        cache.get_or_insert_with(key, || async { 1 }).await.unwrap();
        sleep(12 * SECOND).await;
    }
    assert!(is_claimed(&store).await);
}

#[test]
fn increment_does_not_follow_a_leader_of_another_runtime() {
    let cache = open(&Arc::default());
    let [idle, other] = [(); 2].map(|()| tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap());
    let turn = other.block_on(contract::revise(&cache, "a", None)).unwrap();
    let [mut first, mut second] = [(); 2].map(|()| Box::pin(cache.increment("a", 1, Some(60 * SECOND))));
    assert!(idle.block_on(poll_immediate(&mut first)).is_none());
    assert!(other.block_on(poll_immediate(&mut second)).is_none());
    // After a finished turn, the oldest waiter is next. After a dropped one, that would depend on the ages of the two.
    other.block_on(contract::commit(&turn.1, contract::CborChange::Keep, contract::WriteOptions::default())).unwrap();
    idle.block_on(poll_immediate(first));
    drop(idle);
    assert_eq!(other.block_on(second), Ok(2));
}

#[tokio::test(start_paused = true)]
async fn leader_of_an_increment_gets_its_own_sum_after_its_follower_has_given_up() {
    let store = Arc::new(UnreliableStore::default());
    let cache = open(&store);
    store.fail(Op::Swap, Fault::Late(30 * SECOND), 1);
    let turn = contract::revise(&cache, "a", None).await.unwrap();
    let add = |by| cache.increment("a", by, Some(600 * SECOND));
    let (leader, follower, ()) = tokio::join!(biased; add(1), add(10), async { drop(turn) });
    assert!(follower.unwrap_err().may_have_happened());
    assert_eq!((leader, cache.get("a").await), (Ok(1), Ok(Some(11))));
}

#[tokio::test(start_paused = true)]
async fn follower_of_an_increment_gives_up_if_its_leader_stands_still() {
    let (store, began) = (Arc::new(UnreliableStore::default()), Instant::now());
    let cache = open(&store);
    store.fail(Op::Swap, Fault::Hangs, 1);
    let turn = contract::revise(&cache, "a", None).await.unwrap();
    let add = || timeout(60 * SECOND, cache.increment("a", 1, Some(SECOND)));
    let follower = async { (add().await, began.elapsed()) };
    let (_, (sum, time), ()) = tokio::join!(biased; add(), follower, async { drop(turn) });
    assert!(sum.unwrap().unwrap_err().may_have_happened() && time < 15 * SECOND, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn followers_of_an_increment_each_have_their_own_timeout() {
    let store = Arc::new(UnreliableStore::default());
    let caches = Caches::new(store.clone());
    let settings = CacheSettings::default().serializer("postcard");
    let open = |limit: u32| caches.cache("pages").settings(settings.clone().update_timeout(limit * SECOND)).open().unwrap();
    let [hasty, patient] = [1, 60].map(open);
    store.fail(Op::Swap, Fault::Late(30 * SECOND), 1);
    let turn = contract::revise(&patient, "a", None).await.unwrap();
    let [first, second, third] =
        [(&patient, 1), (&hasty, 10), (&patient, 100)].map(|(it, by)| it.increment("a", by, Some(600 * SECOND)));
    let (leader, hasty, patient, ()) = tokio::join!(biased; first, second, third, async { drop(turn) });
    assert!(hasty.unwrap_err().may_have_happened());
    assert_eq!((leader, patient), (Ok(1), Ok(111)));
}
