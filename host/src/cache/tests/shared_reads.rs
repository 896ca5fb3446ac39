use std::pin::pin;

use futures_util::future::join_all;
use futures_util::poll;
use tokio::time::{Instant, sleep};

use super::*;
use crate::account::TenantQuotas;
use crate::store::unreliable::{Fault, Op, UnreliableStore};

const TRIP: Duration = Duration::from_millis(2);

/// A cache with the entry `a`, whose store answers reads after this time.
async fn distant(trip: Duration) -> (Arc<UnreliableStore>, Caches, Cache) {
    let store = Arc::new(UnreliableStore::default());
    let caches = Caches::new(store.clone());
    let cache = caches.cache("pages").open().unwrap();
    cache.set("a", &page(1), None).await.unwrap();
    store.fail(Op::OtherRead, Fault::Late(trip), usize::MAX);
    (store, caches, cache)
}

#[tokio::test(start_paused = true)]
async fn shared_read_is_requested_and_decoded_once_for_all_handles() {
    let (store, caches, _) = distant(TRIP).await;
    let (handles, began) = ([(); 20].map(|()| caches.cache("pages").open().unwrap()), Instant::now());
    let values = join_all(handles.iter().map(|cache| async { cache.get_cbor("a", None).await.unwrap().unwrap() })).await;
    // The first reader does not wait for company.
    assert_eq!((store.calls(Op::OtherRead), began.elapsed()), (2, TRIP));
    assert!(values[1..].iter().all(|value| *value == values[0] && value.as_ptr() == values[1].as_ptr()));
    assert_eq!(join_all(handles.iter().map(|cache| cache.get::<u8>("missing"))).await, vec![Ok(None); 20]);
    assert_eq!(store.calls(Op::OtherRead), 4);
    assert!(caches.ongoing.reads.is_empty());
}

#[tokio::test(start_paused = true)]
async fn shared_read_gathers_readers_that_come_back_at_once() {
    let (store, _, cache) = distant(TRIP).await;
    let read = |cache: Cache| async move {
        for _ in 0..50 {
            assert_eq!(cache.get("a").await, Ok(Some(page(1))));
        }
    };
    (0..20).map(|_| read(cache.clone())).collect::<tokio::task::JoinSet<()>>().join_all().await;
    assert_eq!(store.calls(Op::OtherRead), 51);
}

#[tokio::test(start_paused = true)]
async fn shared_read_is_not_joined_after_it_was_sent() {
    let (_, _, cache) = distant(TRIP).await;
    let read = || join_all([(); 3].map(|()| cache.get::<Page>("a")));
    let (earlier, later) = tokio::join!(read(), async {
        sleep(TRIP / 2).await;
        cache.set("a", &page(2), None).await.unwrap();
        read().await
    });
    assert_eq!((earlier, later), (vec![Ok(Some(page(1))); 3], vec![Ok(Some(page(2))); 3]));
}

#[tokio::test(start_paused = true)]
async fn shared_read_survives_a_leader_that_is_cancelled_or_stuck() {
    for (is_sent, is_cancelled) in [(false, false), (false, true), (true, false), (true, true)] {
        let (_, caches, cache) = distant(TRIP).await;
        let (read, began) = (|| cache.get::<Page>("a"), Instant::now());
        let (mut first, mut leader, mut follower) = (pin!(read()), Box::pin(read()), pin!(read()));
        assert!(poll!(&mut first).is_pending() && poll!(&mut leader).is_pending() && poll!(&mut follower).is_pending());
        assert!(!is_sent || poll!(&mut leader).is_pending());
        let _stuck = (!is_cancelled).then_some(leader);
        assert_eq!(follower.await, Ok(Some(page(1))));
        assert_eq!(began.elapsed(), TRIP + Duration::from_millis(if is_cancelled { 0 } else { 50 }));
        assert!(caches.ongoing.reads.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn shared_read_of_a_slow_store_takes_one_round_trip() {
    let ((_, _, cache), began) = (distant(100 * TRIP).await, Instant::now());
    assert_eq!(join_all([(); 5].map(|()| cache.get("a"))).await, vec![Ok(Some(page(1))); 5]);
    assert_eq!(began.elapsed(), 100 * TRIP);
}

#[tokio::test(start_paused = true)]
async fn shared_read_gives_no_value_to_a_handle_that_could_not_read_it() {
    let (_, caches, cache) = distant(TRIP).await;
    let small = CacheSettings::default().limits(CacheLimits { value_bytes: 10, ..CacheLimits::default() });
    for settings in [small, staged("default", "json", "zlib"), staged("default", "cbor", "lz4")] {
        let other = caches.cache("pages").settings(settings).open().unwrap();
        let values = join_all([&cache, &cache, &other, &other, &cache].map(|cache| cache.get::<Page>("a"))).await;
        assert_eq!(values.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, false, true]);
    }
}

#[tokio::test(start_paused = true)]
async fn shared_read_charges_each_reader_and_stays_within_its_tenant() {
    let (store, caches, _) = distant(TRIP).await;
    let handles = [("poor", 4), ("rich", 100)].map(|(name, requests)| {
        let account = Account::new(name, TenantQuotas::default().requests(requests, Duration::from_hours(1)), true, None);
        caches.with_account(name, &account).cache("pages").open().unwrap()
    });
    let values = join_all(handles.iter().map(|cache| join_all([(); 10].map(|()| cache.get::<Page>("a"))))).await;
    assert_eq!(values.iter().map(|values| values.iter().flatten().count()).collect::<Vec<_>>(), [4, 10]);
    assert_eq!(store.calls(Op::OtherRead), 3);
}
