use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::*;
use crate::error::Invalid;
use crate::lock::Quorum;
use crate::lock::wait_queue::PLACES;

fn read_lock(locks: &Locks) -> LockHandle {
    locks.read_lock("lock").retry(20 * SECOND)
}

fn write_lock(locks: &Locks) -> LockHandle {
    locks.write_lock("lock").retry(20 * SECOND)
}

fn semaphore(locks: &Locks, permits: u32) -> LockHandle {
    locks.permit("lock", permits).retry(20 * SECOND)
}

#[tokio::test(start_paused = true)]
async fn read_write_lock_has_many_readers_or_one_writer() {
    let (_, locks) = setup();
    let (read, write) = (read_lock(&locks), write_lock(&locks));
    let (first, second) = (read.try_acquire().await.unwrap().unwrap(), read.try_acquire().await.unwrap().unwrap());
    assert!(second.fence() > first.fence() && write.is_locked().await.unwrap());
    assert!(write.try_acquire().await.unwrap().is_none());
    first.release().await.unwrap();
    assert!(write.try_acquire().await.unwrap().is_none());
    second.release().await.unwrap();
    let writer = write.try_acquire().await.unwrap().unwrap();
    assert!(writer.fence() > second.fence());
    assert!(read.try_acquire().await.unwrap().is_none() && write.try_acquire().await.unwrap().is_none());
    writer.release().await.unwrap();
    assert!(!write.is_locked().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn lock_types_of_one_name_exclude_each_other_and_follow_promptly() {
    let (_, locks) = setup();
    let mut guard = semaphore(&locks, 2).try_acquire().await.unwrap().unwrap();
    for next in [lock(&locks), write_lock(&locks), semaphore(&locks, 2), read_lock(&locks), lock(&locks)] {
        assert!(next.is_locked().await.unwrap() && next.try_acquire().await.unwrap().is_none());
        let mut waiting = Box::pin(next.acquire());
        assert!(tokio::time::timeout(3 * SECOND, &mut waiting).await.is_err());
        guard.release().await.unwrap();
        guard = tokio::time::timeout(Duration::from_millis(60), waiting).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_writer_keeps_later_readers_out_without_starving_them() {
    let (_, locks) = setup();
    let (read, write) = (read_lock(&locks), write_lock(&locks));
    let first = read.try_acquire().await.unwrap().unwrap();
    let mut writer = Box::pin(write.acquire());
    assert!((&mut writer).now_or_never().is_none());
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(read.try_acquire().await.unwrap().is_none(), "the writer came before");
    let mut readers = join_all((0..3).map(|_| read.acquire()));
    assert!((&mut readers).now_or_never().is_none());
    tokio::time::sleep(Duration::from_millis(1)).await;
    let began = Instant::now();
    first.release().await.unwrap();
    let writer = writer.await.unwrap();
    assert!((&mut readers).now_or_never().is_none());
    writer.release().await.unwrap();
    let readers = readers.await;
    assert!(readers.iter().all(|reader| reader.as_ref().unwrap().fence() > writer.fence()));
    assert_eq!(began.elapsed(), Duration::ZERO, "all were granted it by who released it");
}

#[tokio::test(start_paused = true)]
async fn writer_that_gives_up_lets_the_readers_behind_it_in() {
    let (_, locks) = setup();
    let (read, write) = (read_lock(&locks), write_lock(&locks));
    let _first = read.try_acquire().await.unwrap().unwrap();
    let mut writer = Box::pin(write.acquire());
    assert!((&mut writer).now_or_never().is_none());
    tokio::time::sleep(Duration::from_millis(1)).await;
    let mut reader = Box::pin(read.acquire());
    assert!((&mut reader).now_or_never().is_none());
    tokio::time::sleep(Duration::from_millis(1)).await;
    let began = Instant::now();
    drop(writer);
    assert!(reader.await.is_ok());
    assert!(began.elapsed() < SECOND, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn semaphore_limits_its_permits_and_each_has_a_lease() {
    let (_, locks) = setup();
    let two = locks.permit("lock", 2).lease(3 * SECOND).renew(false).retry(2 * SECOND);
    assert_eq!(locks.available_permits("lock", 2).await.unwrap(), 2);
    std::mem::forget(two.try_acquire().await.unwrap().unwrap());
    tokio::time::sleep(SECOND).await;
    let second = two.try_acquire().await.unwrap().unwrap();
    assert_eq!(locks.available_permits("lock", 2).await.unwrap(), 0);
    assert!(two.try_acquire().await.unwrap().is_none());
    let began = Instant::now();
    let third = two.acquire().await.unwrap();
    assert!((2 * SECOND..3 * SECOND).contains(&began.elapsed()), "the lease of the first ended: {:?}", began.elapsed());
    second.release().await.unwrap();
    assert_eq!(locks.available_permits("lock", 2).await.unwrap(), 1);
    assert!(third.remaining().await.unwrap().unwrap() > 2 * SECOND, "what was granted is confirmed");
    third.extend(SECOND).await.unwrap();
    assert!(third.remaining().await.unwrap().unwrap() > 3 * SECOND);
    third.renew().await.unwrap();
    assert!(third.held().await.unwrap());
    tokio::time::sleep(4 * SECOND).await;
    assert!(!third.held().await.unwrap());
    assert!(matches!(third.release().await, Err(Error::NotHeld(_))));
    assert_eq!(locks.available_permits("lock", 2).await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn semaphore_goes_by_the_number_of_permits_of_each_caller() {
    let (_, locks) = setup();
    let (one, three) = (semaphore(&locks, 1), semaphore(&locks, 3));
    let _first = three.try_acquire().await.unwrap().unwrap();
    let _second = three.try_acquire().await.unwrap().unwrap();
    assert!(one.try_acquire().await.unwrap().is_none());
    assert_eq!((locks.available_permits("lock", 1).await, locks.available_permits("lock", 3).await), (Ok(0), Ok(1)));
    assert!(three.try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn shared_lock_guards_are_renewed() {
    let (_, locks) = setup();
    let (read, write, semaphore) = (read_lock(&locks), write_lock(&locks), locks.permit("pool", 1));
    let (reader, permit) = (read.try_acquire().await.unwrap().unwrap(), semaphore.try_acquire().await.unwrap().unwrap());
    tokio::time::sleep(300 * SECOND).await;
    assert!(reader.held().await.unwrap() && permit.held().await.unwrap());
    assert!(write.try_acquire().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn shared_locks_refuse_what_they_cannot_do() {
    let (_, locks) = setup();
    assert_eq!(locks.permit("lock", 0).check().unwrap_err(), Invalid::NoPermits.into());
    for lock in [locks.read_lock("lock"), locks.write_lock("lock"), locks.permit("lock", 1)] {
        assert!(matches!(lock.quorum(Quorum::Majority).check(), Err(Error::Invalid(_))));
    }
    let guard = read_lock(&locks).try_acquire().await.unwrap().unwrap();
    assert!(matches!(guard.hand_over().await, Err(Error::Invalid(_))));
    assert!(guard.held().await.unwrap(), "it was not let go of");
}

#[tokio::test(start_paused = true)]
async fn shared_lock_goes_to_others_if_a_waiter_is_cancelled() {
    for (before, after) in (0..10).flat_map(|before| (0..8).map(move |after| (before, after))) {
        let store = Arc::new(UnreliableStore::slow());
        let locks = Locks::new(store);
        let (read, write) = (read_lock(&locks), write_lock(&locks));
        let guard = read.try_acquire().await.unwrap().unwrap();
        let mut waiter = Box::pin(write.acquire());
        for _ in 0..before {
            assert!((&mut waiter).now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        guard.release().await.unwrap();
        for _ in 0..after {
            if (&mut waiter).now_or_never().is_some() {
                break;
            }
            tokio::task::yield_now().await;
        }
        drop(waiter);
        locks.wait_idle().await;
        assert!(!write.is_locked().await.unwrap(), "cancelled after {before} and {after} polls");
        assert!(write.try_acquire().await.unwrap().is_some(), "no place is left either");
        locks.wait_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn shared_lock_settles_a_lost_reply() {
    let (store, locks) = setup();
    let write = write_lock(&locks);
    store.fail(Op::Attempt, Fault::ReplyLost, 1);
    assert!(write.try_acquire().await.is_err());
    locks.wait_idle().await;
    assert!(!write.is_locked().await.unwrap());
    store.fail(Op::Attempt, Fault::ReplyLost, 3);
    let guard = write.acquire_within(10 * SECOND).await.unwrap().unwrap();
    assert!(guard.held().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn shared_lock_never_has_too_many_holders() {
    let (store, locks) = setup();
    let (read, write, semaphore) = (read_lock(&locks), write_lock(&locks), semaphore(&locks, 3));
    let (reading, writing, inside) = (AtomicUsize::new(0), AtomicUsize::new(0), AtomicUsize::new(0));
    let pause = |n: u64| tokio::time::sleep(Duration::from_millis(n % 7));
    let handoffs = join_all((0..60).map(|n| {
        let (read, write, semaphore, reading, writing, inside) = (&read, &write, &semaphore, &reading, &writing, &inside);
        async move {
            for _ in 0..5 {
                let guard = if n % 3 == 0 {
                    let guard = write.acquire().await.unwrap();
                    assert_eq!((writing.fetch_add(1, Ordering::SeqCst), reading.load(Ordering::SeqCst)), (0, 0));
                    pause(n).await;
                    writing.fetch_sub(1, Ordering::SeqCst);
                    guard
                } else {
                    let guard = read.acquire().await.unwrap();
                    reading.fetch_add(1, Ordering::SeqCst);
                    assert_eq!(writing.load(Ordering::SeqCst), 0);
                    pause(n).await;
                    reading.fetch_sub(1, Ordering::SeqCst);
                    guard
                };
                guard.release().await.unwrap();
                let permit = semaphore.acquire().await.unwrap();
                assert!(inside.fetch_add(1, Ordering::SeqCst) < 3);
                pause(n).await;
                inside.fetch_sub(1, Ordering::SeqCst);
                drop(permit);
            }
        }
    }));
    let began = Instant::now();
    handoffs.await;
    assert!(began.elapsed() < 10 * SECOND, "nobody had to wait for a timer: {:?}", began.elapsed());
    locks.wait_idle().await;
    assert!(!write.is_locked().await.unwrap() && locks.available_permits("lock", 3).await.unwrap() == 3);
    let attempts = store.calls(Op::Attempt);
    assert!(attempts <= 3 * 2 * 300, "{attempts} attempts for 600 turns");
}

#[tokio::test(start_paused = true)]
async fn permits_are_given_in_the_order_of_the_requests() {
    let (_, locks) = setup();
    let semaphore = semaphore(&locks, 2);
    let _stays = semaphore.try_acquire().await.unwrap().unwrap();
    let goes = semaphore.try_acquire().await.unwrap().unwrap();
    let mut waiters = VecDeque::new();
    for _ in 0..10 {
        let semaphore = semaphore.clone();
        waiters.push_back(tokio::spawn(async move { semaphore.acquire().await.unwrap() }));
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let mut last = goes;
    while let Some(waiter) = waiters.pop_front() {
        assert!(waiters.iter().all(|waiter| !waiter.is_finished()));
        last.release().await.unwrap();
        let next = waiter.await.unwrap();
        assert!(next.fence() > last.fence());
        last = next;
    }
}

#[tokio::test(start_paused = true)]
async fn short_attempt_ends_no_other_wait() {
    let (store, locks) = setup();
    let ms = Duration::from_millis;
    let permit = |locks: &Locks, retry| locks.permit("lock", 1).retry(retry);
    for other in [locks.clone(), Locks::new(store)] {
        let holder = permit(&locks, SECOND).try_acquire().await.unwrap().unwrap();
        let patient = permit(&locks, 2 * SECOND);
        let waiter = tokio::spawn(async move { patient.acquire().await.unwrap() });
        tokio::time::sleep(ms(1)).await;
        assert!(permit(&other, ms(10)).acquire_within(ms(5)).await.unwrap().is_none());
        tokio::time::sleep(ms(560)).await;
        holder.release().await.unwrap();
        assert!(permit(&other, SECOND).try_acquire().await.unwrap().is_none(), "somebody was before it");
        let began = Instant::now();
        waiter.await.unwrap().release().await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
        other.wait_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn readers_and_writers_are_served_in_order() {
    let (store, locks) = setup();
    let (read, write) = (read_lock(&locks), write_lock(&locks));
    let holder = write.try_acquire().await.unwrap().unwrap();
    let order = Arc::new(std::sync::Mutex::new(Vec::new()));
    let before = store.calls(Op::Attempt);
    let crowd: Vec<_> = (0..100)
        .map(|number| {
            // 20 writers, 5 readers, and so on; readers come in together.
            let writes = number % 25 < 20;
            let group = if writes { number } else { number / 25 * 25 + 20 };
            let (lock, order) = (if writes { write.clone() } else { read.clone() }, Arc::clone(&order));
            tokio::spawn(async move {
                let guard = lock.acquire().await;
                order.lock().unwrap().push(group);
                tokio::time::sleep(Duration::from_millis(1)).await;
                guard.unwrap().release().await.unwrap();
            })
        })
        .collect();
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(store.calls(Op::Attempt) - before <= 2 * PLACES, "{} attempts", store.calls(Op::Attempt) - before);
    holder.release().await.unwrap();
    join_all(crowd).await;
    let order = order.lock().unwrap();
    assert!(order.is_sorted(), "{order:?}");
    assert_eq!(locks.shared.queues.len(), 1, "one queue for all who want it");
}

#[tokio::test(start_paused = true)]
async fn waiter_of_many_depends_on_no_other_and_leaves_nothing() {
    let (store, locks) = setup();
    let one = semaphore(&locks, 1);
    let holder = one.try_acquire().await.unwrap().unwrap();
    // Nothing polls these any longer.
    let mut stalled: Vec<_> = (0..3 * PLACES).map(|_| Box::pin(one.acquire())).collect();
    for waiter in &mut stalled {
        assert!(waiter.now_or_never().is_none());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (began, last) = (Instant::now(), one.clone());
    let last = tokio::spawn(async move { last.acquire_within(3600 * SECOND).await.unwrap() });
    assert!(one.acquire_within(5 * SECOND).await.unwrap().is_none());
    assert_eq!(began.elapsed(), 5 * SECOND, "its time runs from the beginning");
    // The first waiter of the queue asks now and then. Right after that, it does not for a while.
    let asked = store.calls(Op::Attempt);
    while store.calls(Op::Attempt) == asked {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let before = (store.calls(Op::Attempt), store.calls(Op::Release));
    let gone = tokio::time::timeout(SECOND / 10, one.acquire()).await;
    locks.wait_idle().await;
    assert!(gone.is_err() && before == (store.calls(Op::Attempt), store.calls(Op::Release)), "the store never heard of it");
    holder.release().await.unwrap();
    assert!(last.await.unwrap().is_some());
    drop(stalled);
    locks.wait_idle().await;
    assert!(one.try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn waiter_without_a_place_learns_that_the_store_is_unreachable() {
    let (store, locks) = setup();
    let one = semaphore(&locks, 1);
    let _holder = one.try_acquire().await.unwrap().unwrap();
    store.fail(Op::Attempt, Fault::RequestLost, usize::MAX);
    let mut crowd: Vec<_> = (0..2 * PLACES).map(|_| Box::pin(one.acquire())).collect();
    for waiter in &mut crowd {
        assert!(waiter.now_or_never().is_none());
    }
    assert!(matches!(one.acquire_within(SECOND).await, Err(Error::Unavailable(_))));
}

#[tokio::test(start_paused = true)]
async fn caller_that_asks_again_takes_none_of_the_places_beyond_the_limit() {
    let (_, locks) = setup();
    let one = semaphore(&locks, 1);
    let keys = LockKeys::with_mode(
        &crate::names::Prefix::default(),
        "lock",
        crate::names::LockMode::Permit { of: std::num::NonZeroU32::MIN },
    )
    .unwrap();
    let _holder = one.try_acquire().await.unwrap().unwrap();
    let mut crowd: Vec<_> = (0..PLACES).map(|_| Box::pin(one.acquire())).collect();
    for (before, waiter) in crowd.iter_mut().enumerate() {
        assert!(waiter.now_or_never().is_none());
        tokio::time::sleep(Duration::from_millis(1)).await;
        let again = locks.shared.queues.begin_attempt(&keys, Token::random().unwrap(), PLACES, true).unwrap();
        assert_eq!(again.joins, before + 1 < PLACES, "behind {before} others");
    }
}
