//! What updates and rate limiters do beyond the store: turns, deadlines, locks, faults and settings.

use futures_util::FutureExt as _;
use futures_util::future::{join_all, poll_immediate};
use tokio::time::{Instant, advance};

use super::*;
use crate::error::{Unavailable, UnavailableReason};
use crate::lock::{LockOptions, Locks};
use crate::store::unreliable::{Fate, Fault, Op, Request, UnreliableStore};

const SECOND: Duration = Duration::from_secs(1);

fn open(store: &Arc<UnreliableStore>) -> Cache {
    Caches::new(store.clone()).cache("sales").open().unwrap()
}

#[tokio::test(start_paused = true)]
async fn updates_of_one_process_take_turns() {
    let store = Arc::new(UnreliableStore::new(|_, _| Fate::Late(SECOND / 50)));
    let cache = open(&store);
    let sums = join_all((0..100).map(|_| cache.increment("k", 1, None))).await;
    assert_eq!(sums, (1..=100).map(Ok).collect::<Vec<_>>());
    assert_eq!(store.requests(), 200);
    assert!(cache.inner.key_turns.is_empty());
}

#[tokio::test(start_paused = true)]
async fn update_that_stands_still_holds_up_the_others_only_once() {
    let (cache, began) = (cache(), Instant::now());
    let (_, forgotten) = contract::revise(&cache, "k", None).await.unwrap();
    let mut unpolled = Box::pin(cache.increment("k", 1, None));
    assert!(poll_immediate(&mut unpolled).await.is_none());
    for sum in 1..10 {
        assert_eq!(cache.increment("k", 1, None).await, Ok(sum));
    }
    assert_eq!((unpolled.await, began.elapsed()), (Ok(10), SECOND));
    let commit = || contract::commit(&forgotten, contract::CborChange::Increment(1), contract::WriteOptions::default());
    assert!(matches!(commit().await, Ok(contract::Committed::Conflict(Some(_)))));
    assert!(matches!(commit().await, Ok(contract::Committed::Sum(11))));
    assert!(matches!(commit().await, Err(Error::Invalid(Invalid::RevisionEnded))));
}

#[tokio::test(start_paused = true)]
async fn update_gives_up_at_its_deadline() {
    let (cache, began) = (cache(), Instant::now());
    let overtaken = |count: Option<i32>| {
        cache.set("k", &(count.unwrap_or(0) + 1), None).now_or_never().unwrap().unwrap();
        -1
    };
    let error = cache.update("k", overtaken).await.unwrap_err();
    assert!(matches!(error, Error::Unavailable(Unavailable { why: UnavailableReason::Contended { .. }, .. })), "{error}");
    assert_eq!((error.is_transient(), error.may_have_happened(), began.elapsed().as_secs()), (true, false, 10));
    assert!(cache.get("k").await.unwrap() > Some(100));
}

#[tokio::test(start_paused = true)]
async fn update_under_a_lost_lock_never_replaces_the_value_of_the_next_holder() {
    for late in [Request::Read, Request::Write] {
        let is_first = std::sync::atomic::AtomicBool::new(true);
        let is_late = move |request| request == late && is_first.swap(false, std::sync::atomic::Ordering::Relaxed);
        let store =
            Arc::new(UnreliableStore::new(move |_, request| if is_late(request) { Fate::Late(5 * SECOND) } else { Fate::Done }));
        let lock = Locks::new(Arc::new(MemoryStore::new())).lock("k").options(LockOptions::default().lease(SECOND).renew(false));
        let write = async |value: u8| open(&store).update_under(&lock.acquire().await.unwrap(), "k", |_: Option<u8>| value).await;
        assert!(matches!(tokio::join!(write(1), write(2)), (Err(Error::NotHeld(_)), Ok(2))), "{late}");
        assert_eq!(open(&store).get("k").await, Ok(Some(2)));
    }
}

#[tokio::test]
async fn update_may_have_happened_only_if_its_write_was_sent() {
    let store = Arc::new(UnreliableStore::default());
    let cache = open(&store).with_tags(["t"]).unwrap();
    store.fail(Op::Swap, Fault::ReplyLost, 1);
    assert!(cache.increment("k", 1, None).await.unwrap_err().may_have_happened());
    store.fail(Op::GetMany, Fault::ReplyLost, 1);
    let error = cache.increment("k", 1, None).await.unwrap_err();
    assert!(error.is_transient() && !error.may_have_happened(), "{error}");
    assert_eq!(cache.get("k").await, Ok(Some(1)));
}

#[tokio::test]
async fn update_ignores_and_ends_near_copies() {
    let store = Arc::new(UnreliableStore::default());
    let cache = Caches::new(store.clone()).cache("sales").near(true).open().unwrap();
    cache.set_many([("k", 1), ("other", 5)], None).await.unwrap();
    assert_eq!(cache.get("k").await, Ok(Some(1)));
    let bytes = store.get("cache:sales:other").await.unwrap().unwrap();
    store.inner.set(&Entry { key: "cache:sales:k".to_owned(), bytes }, None).await.unwrap();
    assert_eq!(cache.get("k").await, Ok(Some(1)));
    assert_eq!((cache.increment("k", 1, None).await, cache.get("k").await), (Ok(6), Ok(Some(6))));
}

#[tokio::test(start_paused = true)]
async fn rate_limiter_decides_as_an_exact_token_bucket() {
    let limiter = caches().rate_limiter("api", Rate::new(7, SECOND / 10).capacity(5)).unwrap();
    // In hundredths of a unit.
    let mut saved = 500;
    for step in 0..20_000_u32 {
        let random = crc32fast::hash(&step.to_le_bytes());
        let (pause, cost) = (random % 41, random % 6);
        advance(Duration::from_millis(pause.into())).await;
        saved = (saved + 7 * pause).min(500);
        let lacking = (100 * cost).saturating_sub(saved);
        saved -= if lacking == 0 { 100 * cost } else { 0 };
        let retry_after = Duration::from_millis(lacking.div_ceil(7).into());
        assert_eq!(limiter.take("k", cost).await, Ok(Decision { allowed: lacking == 0, remaining: saved / 100, retry_after }));
    }
}

#[tokio::test]
async fn rate_limiter_checks_its_rate() {
    let rate = Rate::per_minute(5);
    let caches = caches().with_settings("pinned", CacheSettings::default().rate(rate).pin([Pinned::Rate])).unwrap();
    for (own, remaining) in [(None, 4), (Some(rate), 3)] {
        assert_eq!(caches.rate_limiter("pinned", own).unwrap().take("k", 1).await.unwrap().remaining, remaining);
    }
    assert!(matches!(caches.rate_limiter("pinned", rate.capacity(6)), Err(Error::Denied(Denied::Pinned { .. }))));
    let wrong = [
        Rate::per_second(0),
        rate.capacity(0),
        rate.capacity(u32::MAX),
        Rate::new(1, Duration::ZERO),
        Rate::new(1, Duration::MAX),
    ];
    for rate in wrong.map(Some).into_iter().chain([None]) {
        assert!(matches!(caches.rate_limiter("api", rate), Err(Error::Invalid(_))), "{rate:?}");
    }
}
